package document

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

// An array becomes one update that ParseUpdate accepts, as a coordinator must.
func TestParseUpdateArray_Combines(t *testing.T) {
	for text, want := range map[string]string{
		`[{"drop":["t"]},{"add":{"t":["x"]}}]`:                            `{"drop":["t"],"add":{"t":["x"]}}`,
		"\n [ {\"set\": {\"n\": 1}}, {}, {\"inc\": {\"n\": 2}} ]":         `{"set":{"n":1},"inc":{"n":2}}`,
		`[{"inc":{"b":1}},{"set":{"a":1}},{"set":{"a":1234567890123e6}}]`: `{"set":{"a":1234567890123e6},"inc":{"b":1}}`,
		`[{"add":{"t":[1]}},{"add":{"t":[2]}},{"ttl":{"t":"1h"}}]`:        `{"add":{"t":[1,2]},"ttl":{"t":"1h"}}`,
		`[]`: `{}`,
	} {
		if !IsUpdateArray([]byte(text)) {
			t.Fatalf("%s is not recognized as an array", text)
		}
		u, err := ParseUpdateArray([]byte(text))
		must(t, err)
		encoded, err := json.Marshal(u)
		must(t, err)
		if _, err := ParseUpdate(encoded); err != nil || string(encoded) != want {
			t.Errorf("%s: got %s and the error %v, want %s", text, encoded, err, want)
		}
	}
}

func TestParseUpdateArray_Rejections(t *testing.T) {
	repeated := func(element string, n int) string { return "[" + strings.Repeat(element+",", n-1) + element + "]" }
	halfOfLimit := `{"drop":` + repeated(`"a"`, maxUpdateEntries/2+1) + `}`

	for name, tc := range map[string]struct {
		text string
		kind error
		want string
	}{
		"wrong order":             {`[{"add":{"t":["x"]}},{"drop":["t"]}]`, ErrInvalid, `drop "t" would be applied before`},
		"wrong order in one":      {`[{},{"add":{"t":["x"]},"drop":["t"]}]`, ErrInvalid, "element 1 of the array"},
		"truncated":               {`[{"drop":["t"]}`, ErrInvalid, "JSON"},
		"trailing text":           {`[]{}`, ErrInvalid, "JSON"},
		"null":                    {`[null]`, ErrInvalid, "element 0 of the array"},
		"a number":                {`[{},1]`, ErrInvalid, "element 1 of the array"},
		"nested":                  {`[[{}]]`, ErrInvalid, "element 0 of the array"},
		"JSON Patch":              {`[{"op":"remove","path":"/a"}]`, ErrInvalid, `unknown field "op"`},
		"invalid UTF-8":           {"[{\"set\":{\"a\":\"\xff\"}}]", ErrInvalid, "UTF-8"},
		"too many elements":       {repeated(`{}`, maxUpdateEntries+1), ErrTooLarge, "updates"},
		"too many entries in all": {repeated(halfOfLimit, 2), ErrTooLarge, "fields and set elements"},
	} {
		if _, err := ParseUpdateArray([]byte(tc.text)); !errors.Is(err, tc.kind) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q with %q", name, err, tc.kind, tc.want)
		}
	}
}

// Only the caller of an object is advised to send an array.
func TestCheckOrder_NamesArray(t *testing.T) {
	const advice = "send an array"
	if _, err := ParseUpdate([]byte(`{"add":{"t":["x"]},"drop":["t"]}`)); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("a sorted object: got %v, want %q", err, advice)
	}
	if _, err := ParseUpdateArray([]byte(`[{"add":{"t":["x"]}},{"drop":["t"]}]`)); err == nil || strings.Contains(err.Error(), advice) {
		t.Errorf("an array: got %v, want an error without %q", err, advice)
	}
}
