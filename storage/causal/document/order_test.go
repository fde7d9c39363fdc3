package document

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
)

// withoutEmptyObjects decodes a document. It omits empty objects, which a patch leaves where other removals leave nothing.
func withoutEmptyObjects(t *testing.T, text string) map[string]any {
	t.Helper()
	var prune func(object map[string]any)
	prune = func(object map[string]any) {
		maps.DeleteFunc(object, func(_ string, value any) bool {
			nested, isObject := value.(map[string]any)
			prune(nested)
			return isObject && len(nested) == 0
		})
	}

	object := make(map[string]any)
	if text != "" {
		must(t, json.Unmarshal([]byte(text), &object))
	}
	prune(object)
	return object
}

// Whichever three edits are combined, the update is rejected, or has the result of three separate updates.
func TestSearch_EditOrder(t *testing.T) {
	texts := []string{
		`{"patch":{"f":{"a":1}}}`, `{"patch":{"f":null}}`, `{"patch":{"g":2}}`, `{"drop":["f"]}`, `{"drop":["f/a"]}`, `{"set":{"f":[1]}}`,
		`{"set":{"f":{"b":3}}}`, `{"set":{"f/a":4}}`, `{"remove":{"f":[1]}}`, `{"remove":{"f/a":[1]}}`, `{"add":{"f":[1.0]}}`, `{"add":{"f":[2]}}`,
		`{"add":{"f/a":[1]}}`, `{"inc":{"f":5}}`, `{"inc":{"f/a":6}}`,
	}
	accepted, reordered := 0, 0
	n := len(texts)
	for i := range n * n * n {
		sequence := []string{texts[i%n], texts[i/n%n], texts[i/n/n]}
		var updates []Update
		var edits []edit
		for _, text := range sequence {
			u, err := ParseUpdate([]byte(text))
			must(t, err)
			updates = append(updates, *u)
			edits = u.appendEdits(edits)
		}
		combined, err := Combine(updates)
		if errors.Is(err, ErrInvalid) {
			continue
		}
		encoded, encodeErr := json.Marshal(combined)
		must(t, err, encodeErr)
		accepted++
		reordered += boolToInt(compareEdits(edits[0], edits[1]) > 0)

		for _, start := range []string{`{}`, `{"f":null}`, `{"f":[1,2]}`, `{"f":{"a":7,"b":8}}`, `{"f":{"a":[1]}}`} {
			together, apart := newReplica(1), newReplica(1)
			must(t, together.put(start), apart.put(start))
			if errors.Join(together.update(t, string(encoded)), apart.update(t, sequence[0]), apart.update(t, sequence[1]), apart.update(t, sequence[2])) != nil {
				continue // an edit does not match the type of its field
			}
			if got, want := together.readJSON(t), apart.readJSON(t); !reflect.DeepEqual(withoutEmptyObjects(t, got), withoutEmptyObjects(t, want)) {
				t.Fatalf("edits out of order: %s on %s: got %s, want %s", sequence, start, got, want)
			}
		}
	}

	t.Logf("%d of %d sequences are accepted, and in %d of them the node swaps the first two edits", accepted, n*n*n, reordered)
	if reordered == 0 {
		t.Error("no sequence was accepted whose edits commute")
	}
}

// The order of an update's JSON counts as that of its caller.
func TestParseUpdate_Order(t *testing.T) {
	for text, wantRejected := range map[string]string{
		`{"add":{"t":["x"]},"remove":{"t":["x"]}}`:      `remove "t"`,
		`{"add":{"t":[4]}, "Remove":{"t":[ 4.0 ]}}`:     `remove "t"`,
		`{"set":{"lines/a":1},"drop":["lines"]}`:        `drop "lines"`,
		`{"inc":{"n":5},"set":{"n":0}}`:                 `set "n"`,
		`{"set":{"a/b":1,"a":{}}}`:                      `set "a"`,
		`{"set":{"a/b":1},"patch":{"a":{"b":2}}}`:       `patch "a/b"`,
		`{"set":{"a":1},"restore":{"document":{}}}`:     `restore ""`,
		`{"add":{"t":["x"]},"remove":{"t":["y"]}}`:      "",
		`{"remove":{"t":["x"]},"drop":["t"]}`:           "",
		`{"inc":{"ab":1},"set":{"a":1},"drop":[null]}`:  "",
		`{"set":{"a/b":1},"patch":{"a":{"c":2}}}`:       "",
		`{"set":{"a":1},"restore":null,"patch":null}`:   "",
		`{"drop":["t"],"set":{"t":[]},"add":{"t":[1]}}`: "",
	} {
		_, err := ParseUpdate([]byte(text))
		if wantRejected == "" && err != nil || wantRejected != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), wantRejected)) {
			t.Errorf("%s: got %v, want the rejection of %q", text, err, wantRejected)
		}
	}
}
