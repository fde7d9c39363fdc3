package document

import "testing"

// A null that has won a conflict takes any edit. Members that its writer had not seen survive, but replaced values do not return.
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
