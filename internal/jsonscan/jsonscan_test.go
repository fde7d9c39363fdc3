package jsonscan

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"
)

// Stored index entries depend on these results, including those for invalid JSON.
func TestCut_Golden(t *testing.T) {
	for _, c := range []struct{ in, value, rest string }{
		{``, ``, ``},
		{`"a":1}`, `"a"`, `1}`},
		{` 1 , 2]`, ` 1 `, ` 2]`},
		{`{"a":[1,"]"]},2]`, `{"a":[1,"]"]}`, `2]`},
		{`"a\",\\",1`, `"a\",\\"`, `1`},
		{`1],2`, `1`, ``},

		{`"a,1`, `"a,1`, ``},
		{`[1,2`, `[1,2`, ``},
		{`[1},2`, `[1}`, `2`},
		{`\,1`, `\`, `1`},
		{`\"a,"b,1`, `\"a,"b`, `1`},
	} {
		value, rest := Cut([]byte(c.in))
		if string(value) != c.value || string(rest) != c.rest {
			t.Errorf("Cut(%#q) = %#q, %#q; want %#q, %#q", c.in, value, rest, c.value, c.rest)
		}
	}
}

// Stored index entries, documents and Redis hashes depend on these results.
func TestUnquote_Golden(t *testing.T) {
	for in, want := range map[string]string{
		`12`:                   `12`,
		`""`:                   ``,
		`"\u00e9\/\n\"\u0000"`: "é/\n\"\x00",
		`"\ud83d\ude00"`:       "😀",
		`"\ud83d"`:             "\ufffd",
		`"\ude00\ud83dx\n"`:    "\ufffd\ufffdx\n",
		`"\ud83d\u0041"`:       "\ufffdA",
		"\"\xff\xe2\\n\"":      "\ufffd\ufffd\n",

		// Without a backslash, nothing is checked.
		"\"\xff\t\"": "\xff\t",
		`"`:          `"`,
		`"abc`:       `ab`,
		`"a"b"`:      `a"b`,
	} {
		if got := Unquote([]byte(in)); got == nil || string(got) != want {
			t.Errorf("Unquote(%q) = %q, want %q", in, got, want)
		}
	}

	for _, malformed := range []string{`"a\x"`, `"a\u12"`, `"a\"`, `"a\n"b`, `"a\n""b"`, "\"a\\n\t\"", "\"\xff\\x\"", `"\ud83d\u"`} {
		if got := Unquote([]byte(malformed)); got != nil {
			t.Errorf("Unquote(%q) = %q, want nil", malformed, got)
		}
	}
}

// A string with a backslash has the text that encoding/json finds, or none if that rejects it.
func FuzzUnquote(f *testing.F) {
	for _, seed := range []string{`a\n"`, `\ud800"`, `\ud800\udc00" `, "\\t\xed\xa0\x80\"", `\q"`, `\\"x`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, tail string) {
		value := []byte(`"` + tail)
		got := Unquote(value)
		if !bytes.Contains(value, []byte(`\`)) {
			return
		}

		var want string
		err := json.Unmarshal(value, &want)
		if string(got) != want || (got == nil) != (err != nil) {
			t.Errorf("Unquote(%q) = %q, want %q, %v", value, got, want, err)
		}
	})
}

// Any bytes can be scanned, and a valid array has the elements that encoding/json finds.
func FuzzCut(f *testing.F) {
	for _, seed := range []string{`1, -2e3 ,null,"a\\","\"],"]`, `{"a":[1,{"b":"}"}]},[],true]`, `"a`, `{]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, elements []byte) {
		var got []string
		for rest := elements; len(rest) > 0; {
			var value []byte
			length := ScalarLength(rest)
			if length > len(rest) {
				t.Fatalf("ScalarLength(%q) = %d", rest, length)
			}
			value, rest = Cut(rest)
			if value = bytes.TrimSpace(value); len(value) > 0 {
				got = append(got, string(value))
			}
		}

		var want []json.RawMessage
		if json.Unmarshal(append([]byte("["), elements...), &want) != nil {
			return
		}
		if !slices.EqualFunc(got, want, func(a string, b json.RawMessage) bool { return a == string(b) }) {
			t.Errorf("[%s has the elements %q, want %q", elements, got, want)
		}
		for _, element := range want {
			isScalar := element[0] != '{' && element[0] != '['
			if length := ScalarLength(slices.Concat(element, []byte(`,"x"]`))); isScalar && length != len(element) {
				t.Errorf("ScalarLength(%s) = %d", element, length)
			}
		}
	})
}
