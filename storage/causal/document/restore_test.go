package document

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/storage/causal"
)

// restoreFrom writes a snapshot of the source's document to r, as one operation at the given time.
func (r *testReplica) restoreFrom(source *testReplica, now int64) error {
	live := source.o.Live(0)
	d, err := Of(live)
	if err != nil {
		return err
	}
	fields, err := FieldExpiry(nil, live)
	if err != nil {
		return err
	}

	body, err := json.Marshal(Update{Restore: &Snapshot{Document: d.JSON(), FieldExpiry: fields}})
	if err != nil {
		return err
	}
	update, err := ParseUpdate(body)
	if err != nil {
		return err
	}
	return r.write(causal.OpID{1, 2, 3}, func(target *Document, w *Writer) error {
		w.Now, w.Expiry = now, d.latestExpiry()
		return target.Apply(update, w)
	})
}

// A restored document reads the same as the original at every later time, whatever it has replaced, and even if two
// nodes have applied the restore.
func TestRestore_KeepsFieldExpiry(t *testing.T) {
	updates := []string{
		`{"set":{"text":"x"}}`, `{"set":{"null":null}}`, `{"set":{"o":{}}}`, `{"set":{"o/a":1}}`, `{"set":{"o/b~1c":{"d":true}}}`,
		`{"set":{"n":10}}`, `{"inc":{"n":1}}`, `{"inc":{"n":-5}}`,
		`{"set":{"s":["z","a"]}}`, `{"add":{"s":["a"]}}`, `{"add":{"s":["b",{"k":1}]}}`,
	}
	property.Check(t, func(rt *rapid.T) {
		source := newReplica(1)
		for range rapid.IntRange(1, 10).Draw(rt, "updates") {
			source.actor = causal.Actor(rapid.IntRange(1, 3).Draw(rt, "actor"))
			source.writeWithExpiry(t, 100*rapid.Int64Range(0, 3).Draw(rt, "expiry"), rapid.SampledFrom(updates).Draw(rt, "update"))
		}

		first, second := newReplica(8), newReplica(9)
		first.writeWithExpiry(t, 250, `{"set":{"text":"x","other":1},"inc":{"n":7}}`)
		second.o = first.o
		now := rapid.SampledFrom([]int64{0, 150}).Draw(rt, "now")
		must(t, errors.Join(first.restoreFrom(source, now), second.restoreFrom(source, now)))
		first.o = causal.Join(first.o, second.o)

		for at := now; at <= 400; at += 50 {
			if got, want := first.readAt(t, at), source.readAt(t, at); got != want {
				rt.Fatalf("at %d, the restored document is %s, want %s", at, got, want)
			}
		}
	})
}

func TestRestore_RejectsInvalidSnapshot(t *testing.T) {
	withPart := func(part string) string { return `{"document":{"a":1},"field_expiry":[` + part + `]}` }
	for name, tc := range map[string]struct {
		snapshot string
		want     error
	}{
		"no document":      {`{}`, ErrNotDocument},
		"array":            {`{"document":[1]}`, ErrNotDocument},
		"parts in object":  {`{"document":{},"field_expiry":{}}`, ErrInvalid},
		"no operation":     {withPart(`{"path":"/a"}`), ErrInvalid},
		"two operations":   {withPart(`{"path":"/a","set":1,"inc":1}`), ErrInvalid},
		"nested fields":    {withPart(`{"path":"/a","set":{"b":1}}`), ErrInvalid},
		"scalar root":      {withPart(`{"path":"","set":1}`), ErrInvalid},
		"relative path":    {withPart(`{"path":"a","set":1}`), ErrInvalid},
		"deep path":        {withPart(`{"path":"` + strings.Repeat("/a", maxDepth+1) + `","set":1}`), ErrInvalid},
		"huge increment":   {withPart(`{"path":"/a","inc":99999999999999999999}`), ErrInvalid},
		"too many parts":   {withPart(strings.Repeat("0,", 2*maxRestoreFactor*MaxEntries) + "0"), ErrTooLarge},
		"beyond any merge": {fmt.Sprintf(`{"document":{"a":"%s"}}`, strings.Repeat("x", maxRestoreFactor*MaxBytes)), ErrTooLarge},
	} {
		if err := newReplica(1).update(t, `{"restore":`+tc.snapshot+`}`); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}
