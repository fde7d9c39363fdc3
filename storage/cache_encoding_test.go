package storage

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/storage/causal"
)

// randomObject returns the result of a few random writes, most of which simply replace the previous version.
func randomObject(rng *rand.Rand, policy causal.Policy) (o *causal.Object) {
	ts := causal.Stamp(rng.Uint64N(1 << 62))
	for n := range rng.Uint64N(12) + 1 {
		ts += causal.Stamp(rng.Uint64N(1 << (rng.Uint64N(40) + 1)))
		w := causal.Write{
			Dot: causal.Dot{Actor: 1 << 60, Counter: n*100 + 1}, Stamp: ts, Policy: policy, Generation: 3, Value: encodeUint(n),
		}
		for i := range w.Op {
			w.Op[i] = byte(rng.Uint64())
		}
		switch rng.IntN(20) {
		case 0:
			w.Dot.Actor = causal.Actor(rng.Uint64N(3) + 1)
		case 1:
			w.Seen = &causal.Seen{} // concurrent with all earlier versions
		case 2:
			w.Tombstone, w.Value = true, nil
		case 3:
			w.Expiry, w.ContentType = int64(rng.Uint64N(1<<50)), "text/plain"
		case 4:
			w.Meta = []causal.Pair{{Name: "a", Value: "b"}, {Name: "c", Value: ""}}
		case 5:
			w.Op = causal.OpID{}
		case 6:
			w.Stamp = causal.Stamp(rng.Uint64N(3))
		case 7:
			w.CopyOf = w.Stamp - 1
			w.RecordsReplaced = true
		case 8:
			w.IsExclusive = policy == causal.Siblings && w.Stamp > o.MaxStamp()
			w.InheritsExpiry = policy == causal.LWW
		}
		o = o.Put(w)
		if rng.IntN(20) == 0 && len(o.Siblings) == 1 && !o.Siblings[0].Tombstone {
			o = o.Renew(int64(n) + 1)
		}
	}
	return o
}

// The compact encoding preserves everything but the values, and is at least 20% smaller than the standard
// one.
func TestCompactEncoding_RoundTrip(t *testing.T) {
	brief, whole := 0, 0
	for seed := range uint64(seeds.Count(t, 2000)) {
		policy := []causal.Policy{causal.Siblings, causal.Siblings, causal.LWW, causal.Merge}[seed%4]
		o := randomObject(rand.New(rand.NewPCG(seed, 0)), policy)
		want := o.Append(nil)
		if policy != causal.Merge {
			want = o.Strip().Append(nil)
		}
		raw := appendCompact(nil, o)
		if got := decodeCompact(raw).Append(nil); !bytes.Equal(got, want) {
			t.Fatalf("seed %d: %x, want %x", seed, got, want)
		}
		if policy != causal.Merge {
			brief, whole = brief+len(raw), whole+len(want)
		}
		for i := range raw {
			if cut := decodeCompact(raw[:i]); cut != nil && bytes.Equal(cut.Append(nil), want) {
				t.Fatalf("seed %d: %d of %d bytes decode to the whole object", seed, i, len(raw))
			}
		}
	}
	if brief*10 > whole*8 {
		t.Errorf("objects take %d bytes instead of %d, want at least a fifth less", brief, whole)
	}
}

func FuzzDecodeCompact(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(appendCompact(nil, randomObject(rand.New(rand.NewPCG(seed, 0)), causal.Siblings)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if o := decodeCompact(raw); o != nil && o.Invariant() == nil {
			if again := decodeCompact(appendCompact(nil, o)); again == nil || !bytes.Equal(again.Append(nil), o.Append(nil)) {
				t.Errorf("%x decodes as %+v, but after a round trip as %+v", raw, o, again)
			}
		}
	})
}
