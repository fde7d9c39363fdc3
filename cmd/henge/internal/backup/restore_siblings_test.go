package backup

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Siblings with 1,000 fields replace a document with as many, which is more than its history has. The latest sibling wins a
// conflict, and each field expires with its sibling.
func TestRestore_LargeSiblingsIntoDocument(t *testing.T) {
	document := func(value string, more map[string]any) map[string]any {
		for i := range 1000 {
			more[fmt.Sprint("field", i)] = value
		}
		return more
	}

	runMove(t, "siblings", wire.BucketChange{}, func(t *testing.T, m move) {
		put := func(bucket string, fields map[string]any, o henge.WriteOptions) {
			time.Sleep(time.Second)
			must.Get(m.Bucket(bucket).Put(t.Context(), "z", must.Get(json.Marshal(fields))(t), o))(t)
		}
		expect := func(want map[string]any) {
			t.Helper()
			var got map[string]any
			must.Do(t, json.Unmarshal(must.Get(m.Bucket("copy").Get(t.Context(), "z", henge.ReadOptions{}))(t).Latest(), &got))
			if !reflect.DeepEqual(got, want) {
				t.Errorf("the document has %d fields, with %v and %v; want %d", len(got), got["field0"], got["n"], len(want))
			}
		}

		read := must.Get(m.Bucket("b").Get(t.Context(), "z", henge.ReadOptions{}))(t)
		older := document("older", map[string]any{"n": map[string]any{"a/~": "<"}})
		put("b", older, henge.WriteOptions{Context: read.Context, TTL: time.Minute})
		latest := document("latest", map[string]any{"n": map[string]any{"b": nil}})
		put("b", latest, henge.WriteOptions{Context: read.Context})
		m.create(t, "copy", wire.BucketChange{Policy: new("merge")})
		put("copy", document("existing", map[string]any{"gone": 1}), henge.WriteOptions{})

		m.backUp()
		m.restore(RestoreOptions{IgnorePolicy: true, Replace: true}, "")
		both := maps.Clone(latest)
		both["n"] = map[string]any{"a/~": "<", "b": nil}
		expect(both)
		time.Sleep(time.Minute)
		expect(latest)
	})
}
