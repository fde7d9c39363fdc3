package causal

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

func TestJoin_IsSemilattice(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		gen := anyObject(policy)
		a, b, c := gen.Draw(t, "a"), gen.Draw(t, "b"), gen.Draw(t, "c")
		ab := Join(a, b)
		if ba := Join(b, a); !equalObjects(ab, ba) {
			t.Fatalf("not commutative: %s\nand %s\ngive %s\nor   %s", formatObject(a), formatObject(b), formatObject(ab), formatObject(ba))
		}
		if left, right := Join(ab, c), Join(a, Join(b, c)); !equalObjects(left, right) {
			t.Fatalf("not associative: %s,\n%s\nand %s\ngive %s\nor   %s", formatObject(a), formatObject(b), formatObject(c), formatObject(left), formatObject(right))
		}
		if again := Join(a, cloneObject(a)); again != a {
			t.Fatalf("not idempotent: %s\nbecomes %s", formatObject(a), formatObject(again))
		}
		for name, part := range map[string]*Object{"a": a, "b": b} {
			if again := Join(ab, part); again != ab {
				t.Fatalf("joining %s again changes %s\nto %s", name, formatObject(ab), formatObject(again))
			}
		}
		// Contradictory objects, which no real schedule produces, can join to an object without siblings. The store
		// rejects that result.
		if err := ab.Invariant(); err != nil && len(ab.Siblings) > 0 {
			t.Fatalf("%s\nand %s\ngive %s: %v", formatObject(a), formatObject(b), formatObject(ab), err)
		}
	})
}

// The shortcut for an overwritten value applies to a put, and only where merge would return the same object.
func TestJoin_OverwriteEqualsMerge(t *testing.T) {
	shortcuts := 0
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		old := anyObject(policy).Draw(t, "old")
		write := Write{Dot: anyDot.Draw(t, "dot"), Stamp: anyStamp.Draw(t, "stamp"), Op: anyOp.Draw(t, "op"), Generation: old.Generation}
		next := old.Put(write)

		// A replica may know of more, or of other, writes than the coordinator did.
		other := anyObject(policy).Draw(t, "other")
		withOps, withContext := *old, *old
		withOps.Ops = other.Ops
		withContext.Context = old.Context.Join(other.Context)

		for _, stored := range []*Object{old, &withOps, &withContext} {
			if !stored.isOverwrittenBy(next) {
				continue
			}
			shortcuts++
			if merged := merge(stored, next); merged != next {
				t.Fatalf("%s\nand %s\nmerge to %s", formatObject(stored), formatObject(next), formatObject(merged))
			}
		}
	})
	if shortcuts == 0 {
		t.Error("no put has taken the shortcut")
	}
}

// cloneObject returns a deep copy.
func cloneObject(o *Object) *Object {
	c, err := Decode(o.Append(nil))
	if err != nil {
		panic(err)
	}
	return c
}

func TestJoin_ReturnsDominatingArgument(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		gen := anyObject(policy)
		a, b := gen.Draw(t, "a"), gen.Draw(t, "b")
		joined := Join(a, b)
		if equalObjects(joined, a) && joined != a {
			t.Fatalf("%s adds nothing to %s, but Join returned a new object", formatObject(b), formatObject(a))
		}
		if equalObjects(joined, b) && joined != b && joined != a {
			t.Fatalf("%s adds nothing to %s, but Join returned a new object", formatObject(a), formatObject(b))
		}
		if Join(a, nil) != a || Join(nil, a) != a || Join(nil, nil) != nil {
			t.Fatal("nil is not the identity of Join")
		}
	})
}

func TestJoin_DoesNotModifyArguments(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		gen := anyObject(policy)
		a, b := gen.Draw(t, "a"), gen.Draw(t, "b")
		wasA, wasB := a.Append(nil), b.Append(nil)
		next := Join(a, b)
		next.Put(Write{Dot: Dot{99, 1}, Stamp: 1 << 50, Policy: policy, Generation: 2})
		if !bytes.Equal(wasA, a.Append(nil)) || !bytes.Equal(wasB, b.Append(nil)) {
			t.Fatalf("the join of %x\nand %x changed them", wasA, wasB)
		}
	})
}

func TestJoin_HigherGenerationWins(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		a, b := anyObject(policy).Draw(t, "a"), anyObject(policy).Draw(t, "b")
		a.Generation, b.Generation = 7, 8
		if Join(a, b) != b || Join(b, a) != b {
			t.Fatal("older generation affected the result")
		}
		w := Write{Dot: Dot{99, 1}, Stamp: 1, Policy: policy, Generation: 8}
		if got, want := a.Put(w), (*Object)(nil).Put(w); !equalObjects(got, want) {
			t.Fatalf("a put of a newer generation leaves %s, want %s", formatObject(got), formatObject(want))
		}
	})
}

// Join commutes with Strip, so a read that transfers no values still finds the right siblings.
func TestJoin_StrippedObjects(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		gen := anyObject(policy)
		a, b := gen.Draw(t, "a"), gen.Draw(t, "b")
		if got, want := Join(a.Strip(), b.Strip()), Join(a, b).Strip(); !equalObjects(got, want) {
			t.Fatalf("stripped, %s\nand %s\ngive %s\nwant %s", formatObject(a), formatObject(b), formatObject(got), formatObject(want))
		}
		if joined := Join(a, a.Strip()); joined != a {
			t.Fatalf("joining %s with its stripped copy lost the values", formatObject(a))
		}
	})
}

// Joining a put's result with the previous object does not resurrect what the put superseded.
func TestPut_DominatesPreviousObject(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		o := anyObject(policy).Draw(t, "object")
		w := Write{Dot: Dot{99, 1}, Stamp: anyStamp.Draw(t, "stamp"), Policy: policy, Generation: o.Generation, Op: anyOp.Draw(t, "op")}
		if rapid.Bool().Draw(t, "with a context") {
			seen := anyObject(policy).Draw(t, "seen").Context
			w.Seen = &Seen{Context: seen}
		}
		next := o.Put(w)
		if err := next.Invariant(); err != nil {
			t.Fatalf("put on %s: %s: %v", formatObject(o), formatObject(next), err)
		}
		if Join(o, next) != next || Join(next, o) != next {
			t.Fatalf("%s\nbecomes %s\nbut joining both gives %s", formatObject(o), formatObject(next), formatObject(Join(o, next)))
		}
	})
}

// These cases cover the example in the package comment and its variations.
func TestJoin_Examples(t *testing.T) {
	a1, a2, b1 := Dot{1, 1}, Dot{1, 2}, Dot{2, 1}
	put := func(o *Object, policy Policy, d Dot, ts Stamp, saw ...Dot) *Object {
		w := Write{Dot: d, Stamp: ts, Policy: policy, Generation: 1, Value: []byte{byte(d.Actor), byte(d.Counter)}}
		if saw != nil {
			seen := NewContext(0, saw...)
			w.Seen = &Seen{Context: seen}
		}
		return o.Put(w)
	}
	var none *Object
	first := put(none, Siblings, a1, 1)
	lww := put(none, LWW, a1, 5)
	for name, test := range map[string]struct {
		got  *Object
		want []Dot
	}{
		"write without context supersedes all":                         {put(first, Siblings, a2, 2), []Dot{a2}},
		"write supersedes the value it saw":                            {put(first, Siblings, a2, 2, a1), []Dot{a2}},
		"concurrent write becomes a sibling":                           {put(first, Siblings, a2, 2, Dot{9, 9}), []Dot{a1, a2}},
		"shared sibling is kept once":                                  {Join(first, cloneObject(first)), []Dot{a1}},
		"concurrent siblings are both kept":                            {Join(first, put(none, Siblings, b1, 2)), []Dot{a1, b1}},
		"superseded sibling is dropped":                                {Join(first, put(first, Siblings, b1, 2)), []Dot{b1}},
		"superseded sibling is dropped when it arrives late":           {Join(Join(first, put(first, Siblings, b1, 2)), first), []Dot{b1}},
		"lww: higher timestamp wins":                                   {Join(lww, put(none, LWW, b1, 4)), []Dot{a1}},
		"lww: higher dot breaks a tie":                                 {Join(lww, put(none, LWW, b1, 5)), []Dot{b1}},
		"lww: write from a slow clock loses":                           {put(lww, LWW, b1, 4), []Dot{a1}},
		"lww: write from a slow clock loses even if it saw the winner": {put(lww, LWW, b1, 4, a1), []Dot{a1}},
	} {
		t.Run(name, func(t *testing.T) {
			var dots []Dot
			for _, s := range test.got.Siblings {
				dots = append(dots, s.Dot)
				if !bytes.Equal(s.Value, []byte{byte(s.Dot.Actor), byte(s.Dot.Counter)}) {
					t.Errorf("dot %v has the value %x", s.Dot, s.Value)
				}
			}
			if len(dots) != len(test.want) || dots[0] != test.want[0] || dots[len(dots)-1] != test.want[len(dots)-1] {
				t.Errorf("%s, want the dots %v", formatObject(test.got), test.want)
			}
		})
	}
}

// Two different siblings with the same dot resolve the same way in either order, even if their values share a backing
// array.
func TestJoin_SameDotIsDeterministic(t *testing.T) {
	value := []byte("value")
	var none *Object
	put := func(expiry int64) *Object {
		return none.Put(Write{Dot: Dot{1, 1}, Stamp: 1, Policy: Siblings, Generation: 1, Value: value, Expiry: expiry})
	}
	a, b := put(1), put(2)
	if ab, ba := Join(a, b), Join(b, a); !equalObjects(ab, ba) {
		t.Errorf("%d and %d", ab.Siblings[0].Expiry, ba.Siblings[0].Expiry)
	}
}

// putValue applies a write whose timestamp grows with the actor ID.
func putValue(o *Object, p Policy, dot Dot, value string, seen *Seen) *Object {
	return o.Put(Write{
		Dot: dot, Stamp: Stamp(100*uint64(dot.Actor) + dot.Counter), Op: OpID{0, byte(dot.Actor), byte(dot.Counter)},
		Policy: p, ContentType: Register, Value: []byte(value), Seen: seen,
	})
}

func TestMisses_ConcurrentSiblings(t *testing.T) {
	write := func(p Policy, a Actor) *Object { return putValue(nil, p, Dot{a, 1}, "v", nil) }
	duplicate := func(a Actor) *Object {
		return (*Object)(nil).Put(Write{Dot: Dot{a, 1}, Stamp: 5, Op: OpID{1: 7}, Policy: Merge, ContentType: Register, Value: []byte("v")})
	}
	removed := duplicate(2).Put(Write{Dot: Dot{2, 2}, Stamp: 9, Op: OpID{1: 8}, Policy: Merge, Tombstone: true})
	for name, tc := range map[string]struct {
		o, held *Object
		want    bool
	}{
		"unseen value":                  {write(Siblings, 2), write(Siblings, 1), true},
		"superseded value":              {putValue(write(Siblings, 1), Siblings, Dot{2, 1}, "w", nil), write(Siblings, 1), false},
		"replica already has the write": {write(Siblings, 2), Join(write(Siblings, 1), write(Siblings, 2)), false},
		"older LWW value":               {write(LWW, 2), write(LWW, 1), false},
		"newer LWW value":               {write(LWW, 1), write(LWW, 2), true},
		"concurrent document entry":     {duplicate(2), write(Merge, 1), true},
		"duplicate of a removed entry":  {removed, duplicate(1), false},
		"empty replica":                 {write(Siblings, 1), nil, false},
	} {
		if got := tc.o.Misses(tc.held); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}

// A put may be applied again only if that cannot overwrite a later write.
func TestIsReplaced_LaterWrite(t *testing.T) {
	nothing := &Seen{}
	for _, p := range []Policy{Siblings, LWW, Merge} {
		local := putValue(nil, p, Dot{1, 1}, "own", nil)
		for name, tc := range map[string]struct {
			found *Object
			want  bool
		}{
			"no other write":                                 {local, false},
			"earlier concurrent value":                       {Join(putValue(nil, p, Dot{2, 1}, "old", nil), local), false},
			"later write on the same coordinator":            {putValue(local, p, Dot{1, 2}, "later", nil), true},
			"later concurrent write on the same coordinator": {putValue(local, p, Dot{1, 2}, "later", nothing), true},
			"later write on another node":                    {putValue(local, p, Dot{2, 1}, "later", nil), p != LWW},
			"no remote object":                               {nil, false},
		} {
			if got := local.IsReplaced(OpID{0, 1, 1}, tc.found); got != tc.want {
				t.Errorf("policy %d, %s: %v, want %v", p, name, got, tc.want)
			}
		}
	}
}
