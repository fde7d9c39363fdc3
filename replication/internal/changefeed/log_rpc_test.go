package changefeed

import (
	"reflect"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Any response that decodes survives a round trip.
func FuzzDecodeLogResponse(f *testing.F) {
	seed := logResponse{At: 9, changes: []storage.Change{
		{Key: storage.Key{Key: "a"}, At: 7, Copied: true, Dots: []causal.Dot{{Actor: 1, Counter: 2}}},
		{Key: storage.Key{Key: "b"}, At: 8, Version: 6, Renewal: &causal.Revision{}},
	}}
	f.Add(must.Get(seed.encode())(f))
	f.Fuzz(func(t *testing.T, raw []byte) {
		first, err := decodeLogResponse(raw, "b")
		if err != nil {
			return
		}
		if again, err := decodeLogResponse(must.Get(first.encode())(t), "b"); err != nil || !reflect.DeepEqual(again, first) {
			t.Errorf("decoded %+v, but after a round trip %+v, %v", first, again, err)
		}
	})
}
