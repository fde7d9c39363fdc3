package records

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// decodeValues returns the values of the valid records and the raw input of the invalid ones.
func decodeValues(t *testing.T, format Format, key, input string) (good, bad []string) {
	t.Helper()
	in, err := Open(strings.NewReader(input), Options{Format: format, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	for range len(input) + 1 {
		record, err := in.Next()
		if passed, ok := err.(*BadRecord); ok { //nolint:errorlint // Next returns it unwrapped
			bad = append(bad, string(passed.Raw))
		} else if err != nil {
			return good, bad
		} else {
			good = append(good, string(record.Value))
		}
	}
	t.Fatal("decoder does not terminate")
	return nil, nil
}

func TestJSON_Layouts(t *testing.T) {
	const a, b = `{"id":"a","in":[{"n":1}]}`, `{"id":"b"}`
	cases := map[string]struct {
		input     string
		good, bad []string
	}{
		"one list":                      {"[" + a + "," + b + "]\n", []string{a, b}, nil},
		"a list of lines":               {"[\n" + a + ",\n" + b + "\n]\n", []string{a, b}, nil},
		"lines with blank ones between": {"\n" + a + "\r\n\r\n  \n" + b + "\n\n", []string{a, b}, nil},
		"an empty list":                 {" [ ]\n", nil, nil},
		"a list, indented":              {"[\n  {\n    \"id\": \"a\",\n    \"in\": [\n      {\n        \"n\": 1\n      }\n    ]\n  },\n  {\n    \"id\": \"b\"\n  }\n]", []string{a, b}, nil},
		"objects, indented":             {"{\n  \"id\": \"a\",\n  \"in\": [{\"n\": 1}]\n}\n{\n  \"id\": \"b\"\n}\n", []string{a, b}, nil},
		"lines without indentation":     {"[\n{\n\"id\": \"a\",\n\"in\": [\n{\n\"n\": 1\n}\n]\n},\n{\n\"id\": \"b\"\n}\n]", []string{a, b}, nil},
		"brackets in a string":          {`{"id":"a}]\"{"}` + "\n" + b, []string{`{"id":"a}]\"{"}`, b}, nil},
		"truncated lines":               {b + "\n" + `{"id":"c","in":[1,` + "\n" + b + "\n" + `{"id":"d` + "\noops\n" + a, []string{b, b, a}, []string{`{"id":"c","in":[1,`, `{"id":"d`, "oops"}},
		"truncated object in a list":    {`[{"id":"c",{"id":"b"}]`, []string{b}, []string{`{"id":"c",`}},
		"truncated indented object":     {"[\n  {\n    \"id\": \"c\",\n  {\n    \"id\": \"b\"\n  }\n]", []string{b}, []string{"{\n    \"id\": \"c\","}},
		"trailing garbage":              {b + "}\n" + b + ",\n" + a, []string{b, a}, []string{b + "}"}},
		"lists of scalars":              {`[["id"],["a"]]`, nil, []string{`["id"]`, `["a"]`}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			good, bad := decodeValues(t, NDJSON, "id", c.input)
			if diff := cmp.Diff(c.good, good); diff != "" {
				t.Errorf("values (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.bad, bad); diff != "" {
				t.Errorf("bad records (-want +got):\n%s", diff)
			}
		})
	}
}

// All unpaired surrogates decode to U+FFFD, so accepting them would merge distinct keys.
func TestJSON_RejectsLoneSurrogate(t *testing.T) {
	const whole = `{"id":"\ud83d\ude00\\ud83d","n":"\ud83d"}`
	good, bad := decodeAll(t, NDJSON, "id", `{"id":"x\ud83d"}`+"\n"+`{"id":"x\ud83e\u0041"}`+"\n"+`{"id":"\ude00\ud83d"}`+"\n"+whole)
	if len(good) != 1 || string(good[0].Value) != whole || len(bad) != 3 || !strings.Contains(bad[0], "half a character") {
		t.Errorf("records %+v, bad %q", good, bad)
	}
	good, bad = decodeAll(t, Export, "", `{"key":"x\ud83d","value":"a"}`+"\n"+`{"key":"x","value":"\ud83d"}`+"\n"+`{"key":"x","json":"\ud83d"}`)
	if len(good) != 1 || string(good[0].Value) != `"\ud83d"` || len(bad) != 2 {
		t.Errorf("export format: records %+v, bad %q", good, bad)
	}
}

func TestExport_RejectsUnknownField(t *testing.T) {
	for _, field := range []string{"ttl", "expires", "contentType"} {
		_, bad := decodeAll(t, Export, "", `{"key":"a","value":"x","`+field+`":"1"}`)
		if len(bad) != 1 || !strings.Contains(bad[0], `unknown field "`+field+`"`) {
			t.Errorf("%s: bad %q", field, bad)
		}
	}
}

func TestExport_CollapsesEqualSiblings(t *testing.T) {
	const equal = `{"key":"a","siblings":[{"id":"1","value":"x"},{"id":"2","value":"x"}]}`
	good, bad := decodeAll(t, Export, "", equal+"\n"+strings.Replace(equal, `"x"`, `"y"`, 1))
	if len(good) != 2 || string(good[0].Value) != "x" || len(good[1].Siblings) != 2 || len(bad) != 0 {
		t.Errorf("records %+v, bad %q", good, bad)
	}
}

// readAll returns the keys of an input, followed by its warnings and errors in the order in which they occurred.
func readAll(input io.Reader, o Options) (keys, problems []string) {
	o.Notify = func(text string) { problems = append(problems, text) }
	in, err := Open(input, o)
	for err == nil {
		var r Record
		if r, err = in.Next(); err == nil {
			keys = append(keys, r.Key)
		} else if errors.As(err, new(*BadRecord)) {
			problems, err = append(problems, err.Error()), nil
		}
	}
	if !errors.Is(err, io.EOF) {
		problems = append(problems, "fatal: "+err.Error())
	}
	return keys, problems
}

// An array is reported as truncated wherever it is cut.
func TestJSON_TruncatedArray(t *testing.T) {
	for _, whole := range []string{`[{"id":"a","in":["]"]},{"id":"b"}]`, "[\n  {\n    \"id\": \"a\"\n  },\n  {\"id\": \"b\"}\n]", `[[{"id":"a"}],[{"id":"b"}]]`} {
		for n := 1; n <= len(whole); n++ {
			keys, problems := readAll(strings.NewReader(whole[:n]), Options{Format: NDJSON, Key: "id"})
			if complete := n == len(whole); complete != (problems == nil) || complete && len(keys) != 2 {
				t.Errorf("%q: keys %q, problems %q", whole[:n], keys, problems)
			}
		}
	}
	_, problems := readAll(strings.NewReader("[{\"id\":\"a\"}]\n[{\"id\":\"b\"},\n"), Options{Key: "id"})
	if want := []string{"fatal: the JSON array does not end: the input is truncated at line 3"}; !cmp.Equal(problems, want) {
		t.Errorf("second array is truncated: %q, want %q", problems, want)
	}
}

func TestJSON_FindsFurtherPages(t *testing.T) {
	const first, last = `{"Items":[{"id":"a"}],"LastEvaluatedKey":{"id":{"S":"a"}}}`, `{"Items":[{"id":"b"}]}`
	for input, want := range map[string]string{
		first: "LastEvaluatedKey", last + first: "LastEvaluatedKey", first + last: "",
		`{"NextToken":"x","Items":[]}`: "NextToken", `{"Items":[],"NextToken":null}`: "",
		`{"Items":[],"has_more":true}`: "has_more", `{"Items":[],"has_more":false}`: "",
		`{"Items":[{"id":"a","next":"b"}]}`: "",
	} {
		in, err := Open(strings.NewReader(input), Options{Key: "id", Records: "Items"})
		if err != nil {
			t.Fatal(err)
		}
		if _, bad := drainDecoder(t, in); in.NextPageField() != want || bad != nil {
			t.Errorf("%s: got %q and the errors %q, want %q", input, in.NextPageField(), bad, want)
		}
	}
}
