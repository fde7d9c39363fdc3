package document

import "testing"

// A null from below format level 12 that has won a conflict takes any edit. Members that its writer had not seen survive, but
// replaced values do not return.
func TestNull_AfterConflict(t *testing.T) {
	for _, tc := range []struct{ loser, update, want string }{
		{`{"add":{"f":["x"]}}`, `{"add":{"f":["y"]}}`, `{"f":["x","y"]}`},
		{`{"add":{"f":["x"]}}`, `{"inc":{"f":1}}`, `{"f":1}`},
		{`{"set":{"f":7}}`, `{"inc":{"f":1}}`, `{"f":1}`},
		{`{"set":{"f":["x"]}}`, `{"add":{"f":["y"]}}`, `{"f":["y"]}`},
		{`{"set":{"f":"x"}}`, `{"set":{"f/a":1}}`, `{"f":{"a":1}}`},
		{`{"set":{"f":"x"}}`, `{"remove":{"f/a":[1]}}`, `{"f":null}`},
	} {
		r := mergeConcurrent(t, `{"f":0}`, `{"drop":["f"],`+tc.loser[1:], `{"set":{"f":null}}`)
		for i := range r.o.Siblings {
			r.o.Siblings[i].Meta = nil // removes the mark
		}
		must(t, r.update(t, tc.update))
		if got := r.readJSON(t); got != tc.want {
			t.Errorf("%s, then %s: got %s, want %s", tc.loser, tc.update, got, tc.want)
		}
	}
}

// Two nodes replace a null in one retried write. A removal on one of them brings back neither the null nor the duplicate.
func TestNull_RetriedWrite(t *testing.T) {
	for write, removal := range map[string]string{
		`{"add":{"f":["x"]}}`: `{"remove":{"f":["x"]}}`,
		`{"set":{"f/a":1}}`:   `{"drop":["f/a"]}`,
		`{"inc":{"f":1}}`:     `{"drop":["f"]}`,
	} {
		one, other := applyOnBoth(t, `{"set":{"f":null,"g":1}}`, write)
		one.writeWithOp(t, 3, removal)
		if got := joinBoth(t, one, other); got != `{"g":1}` {
			t.Errorf("%s: got %s", write, got)
		}
	}
}

// A null loses against every concurrent value, but replaces what its writer has seen, and dates the objects around it.
func TestNull_LosesOnlyAgainstConcurrentValues(t *testing.T) {
	const setNull = `{"set":{"l":null}}`
	for other, want := range map[string]string{
		`{"set":{"l":"s"}}`:    `{"l":"s"}`,
		`{"set":{"l/a":1}}`:    `{"l":{"a":1}}`,
		`{"add":{"l":["x"]}}`:  `{"l":["x"]}`,
		`{"inc":{"l":1}}`:      `{"l":1}`,
		`{"set":{"l/a":null}}`: `{"l":{"a":null}}`,
	} {
		one, _, merged := snapshot{actor: 1}.concurrently(t, other, setNull)
		if got := merged.text(); got != want {
			t.Errorf("a null beside %s gives %s, want %s", other, got, want)
		}
		if got := one.mustWrite(t, setNull).text(); got != `{"l":null}` {
			t.Errorf("a null after %s gives %s", other, got)
		}
		if got := (snapshot{actor: 1}).mustWrite(t, setNull, other).text(); got != want {
			t.Errorf("a null before %s gives %s, want %s", other, got, want)
		}
	}
}
