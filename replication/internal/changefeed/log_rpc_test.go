package changefeed

import (
	"reflect"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Every field of a record reaches the other node, whichever of the optional ones it has.
func TestLogResponse_RoundTrip(t *testing.T) {
	key := storage.Key{Bucket: "b", Key: "k"}
	dots := []causal.Dot{{Actor: 1, Counter: 2}}
	want := logResponse{At: 9, changes: []storage.Change{
		{Key: key, At: 6, Dots: dots, Version: 3},
		{Key: key, At: 7, Dots: dots, Copied: true},
		{Key: key, At: 8, Dots: dots, Version: 4, Renewal: &causal.Revision{Dot: dots[0], Expiry: 5}},
		{Key: key, At: 9, Version: 4, Expiry: 5},
	}}

	got, err := decodeLogResponse(must.Get(want.encode())(t), key.Bucket)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v; want %+v", got, err, want)
	}
}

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
