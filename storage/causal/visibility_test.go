package causal

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// checkVisible checks that a sibling is hidden only if another version of its operation is visible or was superseded,
// and that at least one sibling remains. It returns the number of hidden siblings.
func checkVisible(t *rapid.T, where string, o *Object) (hidden int) {
	visible := o.dedupeOps()
	if len(visible) == 0 {
		t.Fatalf("%s: read hides all siblings of %s", where, formatObject(o))
	}
	isShown := func(d Dot) bool { return slices.ContainsFunc(visible, func(s Sibling) bool { return s.Dot == d }) }
	for _, s := range o.Siblings {
		if isShown(s.Dot) {
			continue
		}
		hidden++
		if o.Policy == LWW || !hasRepresentative(o, visible, s) {
			t.Fatalf("%s: read hides %v of %s", where, s.Dot, formatObject(o))
		}
	}
	for i, s := range visible {
		if s.Op != (OpID{}) && slices.ContainsFunc(visible[:i], func(u Sibling) bool { return u.Op == s.Op }) {
			t.Fatalf("%s: a read shows operation %x of %s twice", where, s.Op, formatObject(o))
		}
	}
	return hidden
}

func hasRepresentative(o *Object, visible []Sibling, s Sibling) bool {
	if slices.ContainsFunc(visible, func(u Sibling) bool { return u.Op == s.Op }) {
		return true
	}
	return slices.ContainsFunc(slices.Concat(o.Ops, o.Pins), func(op Operation) bool {
		held := slices.ContainsFunc(o.Siblings, func(u Sibling) bool { return u.Dot == op.Dot })
		return op.Op == s.Op && op.Dot != s.Dot && !held && o.Context.Covers(op.Dot)
	})
}

func TestLive_HidesOnlyDuplicates(t *testing.T) {
	forEachPolicy(t, func(t *rapid.T, policy Policy) {
		checkVisible(t, "an object", anyObject(policy).Draw(t, "object"))
	})
}

func TestLive_Examples(t *testing.T) {
	const x, y = 1, 2
	type sib struct {
		counter   uint64
		op        byte
		tombstone bool
		expiry    int64
	}
	for name, test := range map[string]struct {
		policy   Policy
		siblings []sib
		gone     []sib // superseded, but still in Ops
		known    []sib // in Ops, but not covered by the context
		want     []uint64
	}{
		"all siblings":                                   {siblings: []sib{{1, x, false, 0}, {2, y, false, 0}}, want: []uint64{1, 2}},
		"duplicate operation is shown once":              {siblings: []sib{{1, x, false, 0}, {2, x, false, 0}}, want: []uint64{1}},
		"duplicate of a superseded operation is hidden":  {siblings: []sib{{2, x, false, 0}, {3, y, false, 0}}, gone: []sib{{1, x, false, 0}}, want: []uint64{3}},
		"duplicate of an uncovered operation is shown":   {siblings: []sib{{2, x, false, 0}, {3, y, false, 0}}, known: []sib{{9, x, false, 0}}, want: []uint64{2, 3}},
		"only sibling is never hidden":                   {siblings: []sib{{2, x, false, 0}}, gone: []sib{{1, x, false, 0}}, want: []uint64{2}},
		"one is shown if all are superseded duplicates":  {siblings: []sib{{3, x, false, 0}, {4, y, false, 0}}, gone: []sib{{1, x, false, 0}, {2, y, false, 0}}, want: []uint64{3}},
		"zero operation IDs are not duplicates":          {siblings: []sib{{1, 0, false, 0}, {2, 0, false, 0}}, want: []uint64{1, 2}},
		"tombstone is hidden":                            {siblings: []sib{{1, x, true, 0}, {2, y, false, 0}}, want: []uint64{2}},
		"duplicate of a deleted operation is hidden":     {siblings: []sib{{2, x, false, 0}, {3, y, true, 0}}, gone: []sib{{1, x, false, 0}}},
		"copy without a value hides no value":            {siblings: []sib{{1, x, true, 0}, {2, x, false, 0}}, want: []uint64{2}},
		"reclaimed duplicate ends the TTL":               {siblings: []sib{{1, x, true, 100}, {2, x, false, 200}}},
		"only a tombstone":                               {siblings: []sib{{1, x, true, 0}}},
		"expires in the future":                          {siblings: []sib{{1, x, false, 101}}, want: []uint64{1}},
		"expires now":                                    {siblings: []sib{{1, x, false, 100}}},
		"already expired":                                {siblings: []sib{{1, x, false, 1}, {2, y, false, 99}}},
		"retry does not extend the TTL":                  {siblings: []sib{{1, x, false, 100}, {2, x, false, 200}}},
		"retry that sorts first does not extend the TTL": {siblings: []sib{{1, x, false, 200}, {2, x, false, 100}}},
		"only one duplicate has an expiry":               {siblings: []sib{{1, x, false, 0}, {2, x, false, 100}}},
		"LWW sibling is never hidden":                    {policy: LWW, siblings: []sib{{2, x, false, 0}}, gone: []sib{{1, x, false, 0}}, want: []uint64{2}},
	} {
		t.Run(name, func(t *testing.T) {
			o := &Object{Policy: max(test.policy, Siblings), Generation: 1}
			op := func(s sib) []Operation { return []Operation{{1, Dot{1, s.counter}, OpID{s.op}}} }
			for _, s := range test.gone {
				o.Context, o.Ops = o.Context.withDot(Dot{1, s.counter}, 0), joinOps(o.Ops, op(s))
			}
			for _, s := range test.known {
				o.Ops = joinOps(o.Ops, op(s))
			}
			for _, s := range test.siblings {
				d := Dot{1, s.counter}
				o.Context, o.Ops = o.Context.withDot(d, 0), joinOps(o.Ops, op(s))
				o.Siblings = append(o.Siblings, Sibling{Dot: d, Op: OpID{s.op}, Tombstone: s.tombstone, Expiry: s.expiry, Value: []byte{byte(s.counter)}, Size: 1})
			}
			var got []uint64
			for _, s := range o.Live(100) {
				got = append(got, s.Dot.Counter)
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("a read of %s shows %v, want %v", formatObject(o), got, test.want)
			}
		})
	}
	if got := (*Object)(nil).Live(0); got != nil {
		t.Errorf("read of a nil object shows %v", got)
	}
}

// Siblings that clients cannot tell apart are returned once. If stripped values prevent the comparison, the object is
// Doubtful.
func TestLive_DeduplicatesEqualValues(t *testing.T) {
	full := func(ts Stamp, value string) Sibling {
		return Sibling{Stamp: ts, Value: []byte(value), Size: len(value)}
	}
	bare := func(ts Stamp, size int, sum string) Sibling {
		return Sibling{Stamp: ts, Value: []byte(sum), Size: size, Stripped: true}
	}
	typed := func(s Sibling) Sibling { s.ContentType = "text/plain"; return s }
	for name, test := range map[string]struct {
		siblings []Sibling // with the dots 1, 2, ...
		want     []uint64
		doubtful bool
	}{
		"newest of equal values":                    {siblings: []Sibling{full(3, "a"), full(4, "a"), full(1, "b"), full(2, "a")}, want: []uint64{2, 3}},
		"highest dot on a timestamp tie":            {siblings: []Sibling{full(1, "a"), full(1, "a")}, want: []uint64{2}},
		"different content types":                   {siblings: []Sibling{full(1, "a"), typed(full(1, "a"))}, want: []uint64{1, 2}},
		"stripped, same size":                       {siblings: []Sibling{bare(1, 1, ""), bare(1, 1, "")}, want: []uint64{1, 2}, doubtful: true},
		"one stripped, one complete":                {siblings: []Sibling{full(1, "a"), bare(1, 1, "")}, want: []uint64{1, 2}, doubtful: true},
		"checksum equal to another sibling's value": {siblings: []Sibling{full(1, "a"), bare(1, 1, "a")}, want: []uint64{1, 2}, doubtful: true},
		"stripped, different sizes":                 {siblings: []Sibling{bare(1, 1, ""), bare(1, 2, "")}, want: []uint64{1, 2}},
		"stripped, different content types":         {siblings: []Sibling{bare(1, 1, ""), typed(bare(1, 1, ""))}, want: []uint64{1, 2}},
		"stripped, empty values":                    {siblings: []Sibling{bare(1, 0, ""), full(1, "")}, want: []uint64{2}},
		"stripped, equal checksums":                 {siblings: []Sibling{bare(1, 9, "x"), bare(1, 9, "x"), bare(1, 9, "y")}, want: []uint64{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			o := &Object{Policy: Siblings, Generation: 1, Siblings: test.siblings}
			for i := range o.Siblings {
				o.Siblings[i].Dot = Dot{1, uint64(i + 1)}
			}
			var got []uint64
			for _, s := range o.Live(0) {
				got = append(got, s.Dot.Counter)
			}
			if !slices.Equal(got, test.want) || o.NeedsValues(0) != test.doubtful {
				t.Errorf("read of %s shows %v, Doubtful %v; want %v, %v", formatObject(o), got, o.NeedsValues(0), test.want, test.doubtful)
			}
		})
	}
}

// Interleaved writers never leave more siblings than there are writers. This is the sibling explosion of riak_kv#746.
func TestPut_NoSiblingExplosion(t *testing.T) {
	const writers, rounds = 3, 50
	var o *Object
	var seen [writers]Context
	for n := range writers * rounds {
		w := n % writers
		o = o.Put(Write{Dot: Dot{7, uint64(n + 1)}, Op: OpID{byte(n), byte(n >> 8)}, Stamp: Stamp(n + 1), Seen: &Seen{Context: seen[w]}, Policy: Siblings, Generation: 1})
		seen[(w+1)%writers] = o.Context // each client reads before it writes, while the others keep writing
		if len(o.Siblings) > writers {
			t.Fatalf("after %d writes by %d writers: %s", n+1, writers, formatObject(o))
		}
	}
	if got := o.Context.Len(); got != 1 {
		t.Errorf("context has %d actors, want only the coordinator's", got)
	}
}
