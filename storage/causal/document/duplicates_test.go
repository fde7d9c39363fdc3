package document

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/storage/causal"
)

// writeWithOp applies text under the given operation ID, as an update or, if it does not parse as one, as a put.
func (r *testReplica) writeWithOp(t testing.TB, op byte, text string) {
	t.Helper()
	must(t, r.write(causal.OpID{1: op}, func(d *Document, w *Writer) error {
		if u, err := ParseUpdate([]byte(text)); err == nil {
			return d.Apply(u, w)
		}
		return d.Replace([]byte(text), w)
	}))
}

func (r *testReplica) deleteDocument() {
	dot, ts, _ := r.nextDot()
	resets, _ := r.o.ResetCounters(r.o.Siblings, nil) // only a context can be too old
	write := causal.Write{Dot: dot, Stamp: ts, Op: causal.OpID{1: 255}, Policy: causal.Merge, Generation: 1, Tombstone: true, Resets: resets}
	r.o = RecordDelete(r.o, r.o.Put(write), &write, ReadState{}, 0)
}

// applyOnBoth starts two replicas from the same document, and applies the same write to each.
func applyOnBoth(t testing.TB, start, write string) (one, other *testReplica) {
	t.Helper()
	one, other = newReplica(1), newReplica(2)
	other.clock = one.clock
	one.writeWithOp(t, 1, start)
	other.o = one.o
	one.writeWithOp(t, 2, write)
	other.writeWithOp(t, 2, write)
	return one, other
}

// joinBoth joins two replicas in both orders, checks that they agree, and returns the document.
func joinBoth(t testing.TB, one, other *testReplica) string {
	t.Helper()
	a, b := causal.Join(one.o, other.o), causal.Join(other.o, one.o)
	one.o, other.o = a, b
	if x, y := one.readJSON(t), other.readJSON(t); x != y {
		t.Errorf("the replicas show %s and %s", x, y)
	}
	must(t, a.Invariant(), b.Invariant())
	return one.readJSON(t)
}

// A write is applied again after a later one has replaced its entry, as when a forwarded request arrives after the
// failover. The later write's value must survive.
func TestDuplicates_LateDuplicateKeepsSuccessor(t *testing.T) {
	for _, writes := range [][2]string{
		{`{"set":{"a":1}}`, `{"set":{"a":2}}`},
		{`{"set":{"a":1}}`, `{"set":{"a":1}}`},
		{`{"a":1}`, `{"a":2,"b":3}`},
		{`{"add":{"s":["X"]}}`, `{"add":{"s":["X"]}}`},
	} {
		r := newReplica(1)
		r.writeWithOp(t, 1, writes[0])
		r.writeWithOp(t, 2, writes[1])
		want := r.readJSON(t)
		r.writeWithOp(t, 1, writes[0])
		if got := r.readJSON(t); got != want {
			t.Errorf("%s: the duplicate changed the document from %s to %s", writes, want, got)
		}
	}
}

// Two replicas apply the same write, and one then removes what it added. The duplicate must not resurrect it.
func TestDuplicates_RemovalIsPermanent(t *testing.T) {
	const start = `{"set":{"keep":1}}`
	for name, tc := range map[string]struct {
		start, write string
		removals     []string
		want         string
	}{
		"a member":                          {write: `{"add":{"s":["X"]}}`, removals: []string{`{"remove":{"s":["X"]}}`}},
		"a field":                           {write: `{"set":{"a":{"b":1}}}`, removals: []string{`{"drop":["a"]}`}},
		"a field of a merge patch":          {write: `{"patch":{"a":1}}`, removals: []string{`{"patch":{"a":null}}`}},
		"a field whose value has changed":   {write: `{"set":{"a":1}}`, removals: []string{`{"set":{"a":2}}`, `{"drop":["a"]}`}},
		"a field of a put":                  {write: `{"a":1,"keep":1}`, removals: []string{`{"keep":1}`}},
		"a counter":                         {write: `{"inc":{"n":1}}`, removals: []string{`{"drop":["n"]}`}},
		"a counter with earlier increments": {start: `{"set":{"keep":1},"inc":{"n":5}}`, write: `{"inc":{"n":1}}`, removals: []string{`{"drop":["n"]}`}},
		"one of two fields":                 {write: `{"set":{"a":1,"b":2}}`, removals: []string{`{"drop":["a"]}`}, want: `{"b":2,"keep":1}`},
		"one of two members":                {write: `{"add":{"s":["X","Y"]}}`, removals: []string{`{"remove":{"s":["X"]}}`}, want: `{"keep":1,"s":["Y"]}`},
		"a member that another write adds again": {
			write: `{"add":{"s":["X"]}}`, removals: []string{`{"remove":{"s":["X"]}}`, `{"add":{"s":["X"]}}`}, want: `{"keep":1,"s":["X"]}`,
		},
		"member listed twice is not removed": {write: `{"add":{"s":["X","X"]}}`, removals: []string{`{"drop":["a"]}`}, want: `{"keep":1,"s":["X"]}`},
		"incremented counter is not removed": {write: `{"inc":{"n":1}}`, removals: []string{`{"inc":{"n":1}}`}, want: `{"keep":1,"n":2}`},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.start == "" {
				tc.start = start
			}
			if tc.want == "" {
				tc.want = `{"keep":1}`
			}
			one, other := applyOnBoth(t, tc.start, tc.write)
			for i, removal := range tc.removals {
				other.writeWithOp(t, byte(10+i), removal)
			}
			for i := range 2 * 8 { // more operations than an object remembers
				other.writeWithOp(t, byte(100+i), `{"set":{"keep":1}}`)
			}
			if got := joinBoth(t, one, other); got != tc.want {
				t.Errorf("after the partition: %s, want %s", got, tc.want)
			}
		})
	}
}

// A delete also removes the duplicates of all entries, even if there are more entries than markers.
func TestDuplicates_DeleteIsPermanent(t *testing.T) {
	for _, fields := range []int{1, 1000} {
		large := `{"0":0`
		for i := range fields {
			large += fmt.Sprintf(`,"%d":0`, i+1)
		}
		one, other := applyOnBoth(t, `{"set":{"keep":1},"inc":{"n":5}}`, large+`}`)
		other.deleteDocument()
		if got := joinBoth(t, one, other); got != "" {
			t.Errorf("after the partition: %.100s", got)
		}
	}
}

// Replicas apply writes and retries, remove items that they have, and occasionally sync. In the end all agree, and
// exactly the removed items are gone.
func TestDuplicates_NoResurrectionInRandomHistories(t *testing.T) {
	kinds := []struct{ write, removal string }{
		{`{"add":{"s":[%d]}}`, `{"remove":{"s":[%d]}}`},
		{`{"set":{"f%d":"x"}}`, `{"drop":["f%d"]}`},
		{`{"inc":{"n%d":1}}`, `{"drop":["n%d"]}`},
		{`{"patch":{"p%d":{"a":1}}}`, `{"patch":{"p%d":null}}`},
	}

	const items = 100
	duplicates, removals := 0, 0
	for seed := range uint64(seeds.Count(t, 20)) {
		r := rand.New(rand.NewPCG(seed, 0))
		nodes := [3]*testReplica{newReplica(1), newReplica(2), newReplica(3)}
		nodes[1].clock, nodes[2].clock = nodes[0].clock, nodes[0].clock
		var written, gone [items]bool
		took := make(map[[2]int]bool)

		for range 600 {
			at, item := r.IntN(3), r.IntN(items)
			n, kind := nodes[at], kinds[item%len(kinds)]
			switch x := r.IntN(10); {
			case x < 6:
				duplicates += boolToInt(written[item] && !took[[2]int{at, item}])
				n.writeWithOp(t, byte(1+item), fmt.Sprintf(kind.write, item))
				written[item], took[[2]int{at, item}] = true, true
			case x < 9 && took[[2]int{at, item}]:
				n.writeWithOp(t, byte(101+item), fmt.Sprintf(kind.removal, item))
				removals += boolToInt(!gone[item])
				gone[item] = true
			case x == 9:
				n.o = causal.Join(n.o, nodes[r.IntN(3)].o)
			}
		}

		for i := range 6 {
			nodes[i%3].o = causal.Join(nodes[i%3].o, nodes[(i+1)%3].o)
		}

		want := newReplica(9)
		for item := range items {
			if written[item] && !gone[item] {
				want.writeWithOp(t, byte(1+item), fmt.Sprintf(kinds[item%len(kinds)].write, item))
			}
		}
		for i, n := range nodes {
			if got, want := n.readJSON(t), want.readJSON(t); got != want {
				t.Fatalf("seed %d: replica %d shows %s, want %s", seed, i, got, want)
			}
			if !bytes.Equal(n.o.Append(nil), nodes[0].o.Append(nil)) {
				t.Fatalf("seed %d: replica %d differs from replica 0", seed, i)
			}
		}
	}

	t.Logf("%d writes were duplicated, %d were removed", duplicates, removals)
}

func boolToInt(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// Under endless updates, the context stays bounded and never loses a write, which would retire the actor. Clients do
// not receive removal markers.
func TestDuplicates_MarkersAreBounded(t *testing.T) {
	r := newReplica(1)
	for i := range 1000 {
		before := r.o
		must(t, r.update(t, fmt.Sprintf(`{"set":{"a":%d}}`, i)))
		if before != nil && !r.o.Context.Includes(before.Context) {
			t.Fatalf("context lost a write after %d updates", i)
		}
	}
	if all, visible := r.o.Context.Len(), r.o.Seen().Context.Len(); all != 129 || visible != 1 {
		t.Errorf("the context has %d dots, and clients get %d", all, visible)
	}
}

// The duplicate of a retried write stays without effect after more writes than a document remembers of the others.
func TestDuplicates_PinOutlastsHistory(t *testing.T) {
	const set, inc, drop = `{"set":{"a":1}}`, `{"inc":{"a":1}}`, `{"drop":["a"]}`
	for name, tc := range map[string]struct{ write, beforePin, afterPin, often, last, want string }{
		"removed field":            {write: set, afterPin: drop, often: `{"set":{"b":1}}`, want: `{"b":1}`},
		"removed before the retry": {write: set, beforePin: drop, often: `{"set":{"b":1}}`, want: `{"b":1}`},
		"increment":                {write: inc, often: inc, want: `{"a":301,"b":1}`},
		"removed counter":          {write: inc, often: inc, last: drop, want: `{"b":1}`},
	} {
		one, other := applyOnBoth(t, `{"set":{"b":1}}`, tc.write)
		writes := 0
		update := func(text string) {
			if text == "" {
				return
			}
			writes++
			*one.clock += 1 << 16 // a millisecond, by which markers are ordered
			u, err := ParseUpdate([]byte(text))
			must(t, err, one.write(causal.NewOpID("", fmt.Sprint(writes), "", nil), func(d *Document, w *Writer) error { return d.Apply(u, w) }))
		}

		update(tc.beforePin)
		one.o = one.o.Pin(causal.OpID{1: 2}, 0)
		update(tc.afterPin)
		for range 300 {
			update(tc.often)
		}
		update(tc.last)
		if got := joinBoth(t, one, other); got != tc.want {
			t.Errorf("%s: the document is %s, want %s", name, got, tc.want)
		}
	}
}
