package causal

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// randomDocumentWithHistory draws its fields from few values, so that the encoder's predictions often hold, and includes the
// extremes, for which distances wrap around.
func randomDocumentWithHistory(r *rand.Rand) *Object {
	pick := func(values ...uint64) uint64 { return values[r.IntN(len(values))] }
	randomEvent := func() event {
		dot := Dot{Actor(pick(1, 1, 1, 2)), pick(1, 2, 3, 300, maxDistance, maxDistance+1, maxDistance+2, math.MaxUint64)}
		return event{dot, Stamp(pick(0, 1, 2, 500, maxDistance)<<logicalBits | pick(0, 0, 1, 2, 1<<logicalBits-1))}
	}

	var records []ReplacedEntry
	var markers []Dot
	previous := randomEvent()
	for range pick(1, 3, 10, 2*MaxReplaced) {
		write, entry := []event{previous, previous.next(), randomEvent()}[r.IntN(3)], randomEvent()
		record := ReplacedEntry{
			By: write.dot, At: write.stamp, Entry: entry.dot, Written: entry.stamp, Removed: []Dot{{}, entry.dot, randomEvent().dot}[r.IntN(3)],
			Path: pick(0, 1, r.Uint64()), Hash: r.Uint32(), Kind: ReplacedKind(r.IntN(4)), IsFinal: r.IntN(2) == 0,
		}
		if record.Kind == ReplacedCounter {
			record.Sum = int64(pick(0, 1, r.Uint64()))
		}
		records = append(records, record)
		markers = append(markers, Dot{Actor(r.Uint64()), markerCounter(randomEvent().stamp) | pick(0, 0, markerPinned)})
		previous = []event{write, entry}[r.IntN(2)]
	}

	var o *Object
	for i := range uint64(1 + r.IntN(maxOps)) {
		o = o.Put(Write{Dot: Dot{Actor(pick(1, 2)), i + 1}, Stamp: randomEvent().stamp, Op: OpID{byte(i)}, Policy: Merge, Generation: 1})
	}
	o.Context = o.Context.Join(NewContext(0, markers...))
	return o.WithReplaced(records)
}

// A document with a history survives its encoding. No other bytes decode to it, and damaged ones cause no panic.
func TestHistory_EncodingIsLosslessAndCanonical(t *testing.T) {
	first := seeds.Next(t)
	for i := range uint64(seeds.Count(t, 300)) {
		r := rand.New(rand.NewPCG(first+i, 0))
		o := randomDocumentWithHistory(r)
		raw := o.Append(nil)
		decoded := must.Get(Decode(raw))(t)
		if !decoded.sameState(o) || !slices.Equal(decoded.History.list(), o.History.list()) || len(raw) != o.EncodedLen() {
			t.Fatalf("seed %d: %+v decodes to %+v", first+i, o, decoded)
		}

		for range 30 {
			damaged := bytes.Clone(raw)
			damaged[r.IntN(len(raw))] ^= 1 << r.IntN(8)
			checkHistoryIsCanonical(t, damaged)
		}
	}
}

// checkHistoryIsCanonical encodes valid records again, because a decoded history would only repeat its input.
func checkHistoryIsCanonical(t *testing.T, raw []byte) {
	o, err := Decode(raw)
	if err != nil {
		return
	}
	if records := o.History.list(); records != nil {
		o.History = newHistory(records)
	}
	if again := o.Append(nil); !bytes.Equal(again, raw) {
		t.Fatalf("%x decodes, but is encoded as %x", raw, again)
	}
}

func FuzzHistory(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(randomDocumentWithHistory(rand.New(rand.NewPCG(seed, 0))).Append(nil))
	}
	f.Fuzz(checkHistoryIsCanonical)
}
