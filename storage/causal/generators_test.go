package causal

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// The value ranges are small so that generated objects often collide.
const (
	testActors   = 4
	testCounters = 3
	// batches is the number of runs of 100 draws per property: ten times what it took to find each planted bug.
	batches = 10
)

var testSecret = []byte("secret")

// anyStamp includes extreme timestamps, as skewed clocks produce.
var anyStamp = rapid.Custom(func(t *rapid.T) Stamp {
	return Stamp(rapid.SampledFrom([]uint64{0, 1, 2, 3, 1 << 20, 1 << 40, 1<<64 - 1}).Draw(t, "stamp"))
})

var anyDot = rapid.Custom(func(t *rapid.T) Dot {
	return Dot{
		Actor:   Actor(rapid.Uint64Range(1, testActors).Draw(t, "actor")),
		Counter: rapid.Uint64Range(1, testCounters).Draw(t, "counter"),
	}
})

// anyOp draws from a few operation IDs, so that different dots often share one.
var anyOp = rapid.Custom(func(t *rapid.T) OpID {
	n := byte(rapid.IntRange(0, 3).Draw(t, "op"))
	return OpID{n, n} // IDs that differ only in the first byte are repeats of one write
})

var anyText = rapid.SampledFrom([]string{"", "a", "text/plain", "\x00\xff"})

// anySibling draws its content independently of the dot, so two siblings with the same dot may differ, as they would if
// a dot were reused.
func anySibling(t *rapid.T, d Dot) Sibling {
	s := Sibling{
		Dot: d, Op: anyOp.Draw(t, "op"), Stamp: anyStamp.Draw(t, "stamp"),
		Expiry: rapid.SampledFrom([]int64{0, 1, 50, 100, -1}).Draw(t, "expiry"), Tombstone: rapid.Bool().Draw(t, "tombstone"),
		ContentType: anyText.Draw(t, "type"), Value: []byte(anyText.Draw(t, "value")),
	}
	for range rapid.IntRange(0, 2).Draw(t, "pairs") {
		s.Meta = append(s.Meta, Pair{anyText.Draw(t, "name"), anyText.Draw(t, "value")})
	}
	slices.SortFunc(s.Meta, comparePairs)
	s.Size = len(s.Value)
	return s
}

// anyObject generates objects that satisfy Invariant, including ones that no sequence of writes produces.
func anyObject(policy Policy) *rapid.Generator[*Object] {
	return rapid.Custom(func(t *rapid.T) *Object {
		o := &Object{Policy: policy, Generation: rapid.Uint64Range(1, 2).Draw(t, "generation")}
		maxSiblings := 3
		if policy == LWW {
			maxSiblings = 1
		}
		o.Context = NewContext(anyStamp.Draw(t, "stamp"), rapid.SliceOfN(anyDot, 0, 4).Draw(t, "context")...)
		dots := rapid.SliceOfNDistinct(anyDot, 1, maxSiblings, func(d Dot) Dot { return d }).Draw(t, "dots")
		slices.SortFunc(dots, Dot.Compare)
		for _, d := range dots {
			s := anySibling(t, d)
			o.Siblings = append(o.Siblings, s)
			o.Context = o.Context.withDot(d, s.Stamp)
		}
		for range rapid.IntRange(0, maxOps).Draw(t, "operations") {
			o.Ops = joinOps(o.Ops, []Operation{{anyStamp.Draw(t, "stamp"), anyDot.Draw(t, "dot"), anyOp.Draw(t, "op")}})
		}
		for range rapid.IntRange(0, 2).Draw(t, "pins") {
			o.addPins([]Operation{{anyStamp.Draw(t, "stamp"), anyDot.Draw(t, "dot"), anyOp.Draw(t, "op")}})
		}
		if err := o.Invariant(); err != nil {
			t.Fatalf("generated an invalid object: %v", err)
		}
		return o
	})
}

// forEachPolicy checks a property under both Siblings and LWW.
func forEachPolicy(t *testing.T, law func(t *rapid.T, policy Policy)) {
	t.Helper()
	for name, policy := range map[string]Policy{"siblings": Siblings, "lww": LWW} {
		t.Run(name, func(t *testing.T) {
			for range seeds.Count(t, batches) {
				property.Check(t, func(r *rapid.T) { law(r, policy) })
			}
		})
	}
}

// equalObjects compares objects by their canonical encoding.
func equalObjects(a, b *Object) bool { return bytes.Equal(a.Append(nil), b.Append(nil)) }

// formatObject formats an object as {dot:op@timestamp ...} context ops.
func formatObject(o *Object) string {
	if o == nil {
		return "nothing"
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "policy %d generation %d {", o.Policy, o.Generation)
	for _, s := range o.Siblings {
		fmt.Fprintf(&b, " %d:%d op %d @%d", s.Dot.Actor, s.Dot.Counter, s.Op[0], s.Stamp)
	}
	fmt.Fprintf(&b, " } context %v @%d ops", o.Context.dots, o.Context.timestamp)
	for _, op := range o.Ops {
		fmt.Fprintf(&b, " %d:%d op %d @%d", op.Dot.Actor, op.Dot.Counter, op.Op[0], op.Stamp)
	}
	return b.String()
}
