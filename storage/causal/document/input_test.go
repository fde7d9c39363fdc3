package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"strings"
	"testing"

	testlevel "github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/causal"
)

// repeatJSON joins count copies of format, with # replaced by the index.
func repeatJSON(count int, format string) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = strings.ReplaceAll(format, "#", fmt.Sprint(i))
	}
	return strings.Join(parts, ",")
}

func nested(depth int, value string) string {
	return strings.Repeat(`{"a":`, depth) + value + strings.Repeat("}", depth)
}

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// A request past a limit is rejected before it creates an entry, in memory proportional to its size.
func TestInput_RejectedBeforeBuilding(t *testing.T) {
	testlevel.SkipUnlessLong(t)
	wide, large := "{"+repeatJSON(100_000, `"f#":1`)+"}", nested(30, `"`+strings.Repeat("x", maxInputBytes)+`"`)
	for name, tc := range map[string]struct {
		put, update string
		want        error
	}{
		"wide put":    {put: wide, want: ErrTooLarge},
		"large put":   {put: large, want: ErrTooLarge},
		"deep put":    {put: nested(maxDepth+1, wide), want: ErrInvalid},
		"wide patch":  {update: `{"Patch":` + wide + "}", want: ErrTooLarge},
		"deep patch":  {update: `{"patch":` + nested(maxDepth+1, wide) + "}", want: ErrInvalid},
		"large value": {update: `{"set":{"a":` + large + "}}", want: ErrTooLarge},
		"deep value":  {update: `{"set":{"a/b":` + nested(maxDepth-1, wide) + "}}", want: ErrInvalid},
		"increments":  {update: `{"inc":` + wide + "}", want: ErrTooLarge},
		"members":     {update: `{"add":{"s":[` + repeatJSON(200_000, "#") + "]}}", want: ErrTooLarge},
		"empty sets":  {update: `{"remove":{` + repeatJSON(100_000, `"s#":[]`) + "}}", want: ErrTooLarge},
		"drops":       {update: `{"drop":[` + repeatJSON(100_000, `"f#/a/b"`) + "]}", want: ErrTooLarge},
	} {
		r := newReplica(1)
		var err error
		allocated := allocatedBy(func() {
			if tc.put != "" {
				err = r.put(tc.put)
			} else {
				err = r.update(t, tc.update)
			}
		})
		if size := uint64(len(tc.put + tc.update)); !errors.Is(err, tc.want) || r.count > 0 || allocated > 8*size {
			t.Errorf("%s: %.200v after %d entries and %d allocated bytes for %d; want %v", name, err, r.count, allocated, size, tc.want)
		}
	}
}

// The limits on requests reject no document that can be stored, nor the write that puts back one that merges have grown.
func TestInput_StoredDocumentsStayWritable(t *testing.T) {
	testlevel.SkipUnlessLong(t)
	for _, value := range []string{
		"{" + repeatJSON(MaxEntries, `"f#":{"a":{"b":1}}`) + "}",
		`{"a":[` + repeatJSON(100_000, "[#]") + "]}",
		nested(maxDepth, strings.Repeat("[", 500)+strings.Repeat("]", 500)),
		"{" + repeatJSON(900, `"`+strings.Repeat(`\u0001`, 1000)+`#":1`) + "}",
	} {
		r := newReplica(1)
		must(t, r.put(value), newReplica(2).put(r.readJSON(t)), newReplica(3).update(t, `{"patch":`+value+"}"))
	}
	one, other := newReplica(1), newReplica(2)
	must(t, one.put("{"+repeatJSON(MaxEntries, `"a#":1`)+"}"), other.put("{"+repeatJSON(MaxEntries, `"b#":1`)+"}"))
	one.o = causal.Join(one.o, other.o)
	must(t, one.put(strings.Replace(one.readJSON(t), `"a0":1`, `"a0":2`, 1)), one.update(t, `{"drop":["b0"]}`))
	if got := len(one.o.Siblings); got != 2*MaxEntries-1 {
		t.Errorf("%d entries, want %d", got, 2*MaxEntries-1)
	}
}

// An update can name 800,000 objects before it is known to be too large, so each level of a path must be cheap.
func TestInput_DeepPathsAreCheap(t *testing.T) {
	const paths = 500
	levels := strings.Repeat("/a", maxDepth-1)
	update, r := `{"set":{`+repeatJSON(paths, `"f#`+levels+`":1`)+"}}", newReplica(1)
	if perLevel := allocatedBy(func() { must(t, r.update(t, update)) }) / (paths * maxDepth); perLevel > 300 {
		t.Errorf("%d bytes were allocated per level", perLevel)
	}
}

// The index of an object's fields stays correct while fields come and go within one update.
func TestUpdate_DropAndSetInWideObject(t *testing.T) {
	r, want := newReplica(1), newReplica(2)
	must(t, r.put(`{"o":{`+repeatJSON(20, `"f#":1`)+"}}"), want.put(`{"o":{`+repeatJSON(20, `"f#":2`)+"}}"))
	must(t, r.update(t, `{"drop":["o"],"set":{`+repeatJSON(20, `"o/f#":1`)+`},"inc":{`+repeatJSON(20, `"o/f#":1`)+"}}"))
	if got := r.readJSON(t); got != want.readJSON(t) {
		t.Errorf("read %s", got)
	}
}

// Ten times the set elements take about ten times the memory. Comparing escaped strings allocates, so this also counts
// the comparisons.
func TestSets_LinearCost(t *testing.T) {
	cost := func(count int) uint64 {
		r, members, others := newReplica(1), repeatJSON(count, `"\u00e9#"`), repeatJSON(count, `"\u00e8#"`)
		return allocatedBy(func() {
			must(t, r.put(`{"s":[`+others+"]}"), r.update(t, `{"add":{"s":[`+members+"]}}"))
			r.readJSON(t)
			must(t, r.update(t, `{"remove":{"s":[`+members+"]}}"))
		})
	}
	if small, large := cost(50), cost(500); large > 30*small {
		t.Errorf("%d bytes were allocated for 50 elements, and %d for 500", small, large)
	}
}

// children splits JSON as encoding/json does, and whatever a put or update accepts can be read and put back.
func FuzzInput(f *testing.F) {
	for _, in := range []string{
		`{"a":{"b":[1,{"c":"]"}],"\"\\":{}},"":null,"a":2}`, `{ "patch" : {"a/~":{"b":null}}, "drop":["x/y"] }`, `[1]`,
		`{"set":{"a/b":{"c":"\u00e9"}},"add":{"s":[1, {"a": 2},1]},"remove":{"t":[]},"inc":{"n":3e1},"ttl":{"n":"1h"}}`,
	} {
		f.Add([]byte(in))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if Check(in) == nil {
			var want map[string]json.RawMessage
			must(t, json.Unmarshal(compactJSON(in), &want))
			if got := maps.Collect(children(compactJSON(in))); !maps.EqualFunc(got, want, func(a []byte, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
				t.Errorf("%s has the fields %q, want %q", in, got, want)
			}
		}
		put, updated := newReplica(1), newReplica(2)
		for r, err := range map[*testReplica]error{put: put.put(string(in)), updated: updated.update(t, string(in))} {
			if read := r.readJSON(t); err == nil && read != "" {
				must(t, r.put(read))
				if again := r.readJSON(t); again != read {
					t.Errorf("%s was read as %s, and after putting that back as %s", in, read, again)
				}
			}
		}
	})
}
