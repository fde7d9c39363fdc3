package document

import "testing"

// A null that has won a conflict takes any edit. Members that its writer had not seen survive, but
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

// A null in a put with a context loses against every concurrent value, but replaces what its writer has seen. One that an update
// sets wins by its timestamp.
func TestNull_LosesOnlyAgainstConcurrentValues(t *testing.T) {
	start := snapshot{actor: 1}.mustWrite(t, `{"set":{"a":1}}`)
	for update, want := range map[string]string{
		`{"set":{"l":"s"}}`:    `{"a":1,"l":"s"}`,
		`{"set":{"l/a":1}}`:    `{"a":1,"l":{"a":1}}`,
		`{"add":{"l":["x"]}}`:  `{"a":1,"l":["x"]}`,
		`{"inc":{"l":1}}`:      `{"a":1,"l":1}`,
		`{"set":{"l/a":null}}`: `{"a":1,"l":{"a":null}}`,
	} {
		const cleared = `{"a":1,"l":null}`
		updated, _, merged := start.concurrently(t, update, `{"set":{"l":null}}`)
		if got := merged.text(); got != cleared {
			t.Errorf("a null that is set beside %s gives %s", update, got)
		}

		for read, want := range map[*heldRead]string{start.read(): want, updated.read(): cleared} {
			s, err := updated.write("put "+cleared, read)
			must(t, err)
			if got := s.text(); got != want {
				t.Errorf("a put of a null after %s gives %s, want %s", update, got, want)
			}
		}
	}
}

// A null that loses in its own field still dates the objects around it.
func TestNull_DatesItsObject(t *testing.T) {
	start := snapshot{actor: 1}.mustWrite(t, `{"set":{"a":1}}`)
	s, err := start.mustWrite(t, `{"set":{"l":"s"}}`).write(`put {"a":1,"l":{"b":null}}`, start.read())
	must(t, err)
	if got := s.text(); got != `{"a":1,"l":{"b":null}}` {
		t.Errorf("the document is %s", got)
	}
}
