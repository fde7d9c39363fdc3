package causal

import (
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
)

// putReplayable is put for a write without a deadline.
func (h *history) putReplayable(o *Object, actor Actor, value string) *Object {
	return h.put(o, actor, value).AddReplayRecord(opOf(value))
}

// A key keeps the newest replay records whatever else is written. They do not crowd out pins, and give GC no work.
func TestReplayRecord_Limits(t *testing.T) {
	for _, policy := range []Policy{Siblings, LWW} {
		h := history{policy: policy}
		var o *Object
		for i := range maxReplayRecords + 1 {
			o = h.putReplayable(o, 1, strconv.Itoa(i))
		}
		for range maxOps {
			o = h.put(o, 1, "plain")
		}
		if o.HasRecord(opOf("0")) || !o.HasRecord(opOf("1")) || o.IsPinned(opOf("1")) || o.IsPrunable() {
			t.Errorf("policy %d: the object must keep exactly the newest records, and not as pins", policy)
		}

		hot := h.retry(o, 1, "retried")
		for i := range MaxPins {
			hot = h.putReplayable(hot, 1, "hot"+strconv.Itoa(i))
		}
		if !hot.IsPinned(opOf("retried")) || hot.CountPins() != 1 || len(hot.Pins) != maxReplayRecords+1 {
			t.Errorf("policy %d: a hot key has %d pins and records, of which %d are pins", policy, len(hot.Pins), hot.CountPins())
		}
	}
}

// Replicas converge although each evicts records and pins by count and by age.
func TestReplayRecord_JoinIsAssociative(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		h := history{policy: rapid.SampledFrom([]Policy{Siblings, LWW}).Draw(t, "policy")}
		var replicas [3]*Object
		for i := range rapid.IntRange(1, 12).Draw(t, "bursts") {
			n := rapid.IntRange(0, 2).Draw(t, "replica")
			replicas[n] = h.put(replicas[n], Actor(n+1), strconv.Itoa(i))

			// Add many pins or some records at once, which is cheaper than a write for each.
			op, count := opOf("").replayID(), rapid.IntRange(1, maxReplayRecords).Draw(t, "count")
			if rapid.Bool().Draw(t, "is retried") {
				op, count = OpID{}, count*8
			}
			var added []Operation
			for j := range count {
				added = append(added, Operation{Stamp: h.now, Dot: Dot{Counter: uint64(count - j)}, Op: op})
			}
			replicas[n].addPins(added)
			h.now = StampOf(h.now.Time().Add(rapid.SampledFrom([]time.Duration{time.Second, PinWindow / 2}).Draw(t, "pause")))
		}

		a, b, c := replicas[0], replicas[1], replicas[2]
		left, right := Join(Join(a, b), c), Join(a, Join(c, b))
		if !left.sameState(right) || left.Invariant() != nil {
			t.Fatalf("the joins have %d and %d pins, and the error %v", len(left.Pins), len(right.Pins), left.Invariant())
		}
	})
}
