package document

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/storage/causal"
)

// clientIncrement is one increment request, which may be sent to several replicas.
type clientIncrement struct {
	op causal.OpID
	by int64
	at int // step at which it is retried
	to int
}

// counterSim simulates three replicas and a fallback that increment one counter. Messages are lost and duplicated,
// nodes restart with new actors, and one increment in four is retried on a random node. GC rounds fold the counters of
// retired actors.
type counterSim struct {
	r          *rand.Rand
	nodes      [3]*testReplica
	epoch      [3]int
	started    [3]bool // restarted since the epoch was last raised
	hint       *testReplica
	inFlight   []objectMessage
	retries    []clientIncrement
	sent       uint64
	total      int64
	duplicates int // increments that a second replica also applied
	folds      int
	maxEntries int // largest number of entries in the counter
	now        int
}

// objectMessage is an object in flight to a replica.
type objectMessage struct {
	to, epoch int
	o         *causal.Object
}

func (c *counterSim) coordinate(t *testing.T, n int, i clientIncrement) {
	t.Helper()
	node, before := c.nodes[n], c.nodes[n].o
	c.applyIncrement(t, node, i)
	if i.at > 0 && node.o != before {
		c.duplicates++
	}
	for to := range c.nodes {
		if to != n && c.r.IntN(4) > 0 {
			c.inFlight = append(c.inFlight, objectMessage{to, c.epoch[n], node.o})
		}
	}
}

func (c *counterSim) applyIncrement(t *testing.T, node *testReplica, i clientIncrement) {
	t.Helper()
	u := &Update{Inc: map[string]json.RawMessage{"n": json.RawMessage(fmt.Sprint(i.by))}}
	must(t, node.write(i.op, func(d *Document, w *Writer) error { return d.Apply(u, w) }))
	c.maxEntries = max(c.maxEntries, len(node.o.Siblings))
}

// newIncrement creates an increment, and sometimes schedules a retry.
func (c *counterSim) newIncrement() clientIncrement {
	c.sent++
	i := clientIncrement{by: int64(c.r.IntN(7)) - 2}
	binary.BigEndian.PutUint64(i.op[:], c.sent)
	c.total += i.by
	if c.r.IntN(4) == 0 {
		again := i
		again.at, again.to = c.now+1+c.r.IntN(40), c.r.IntN(3)
		c.retries = append(c.retries, again)
	}
	return i
}

func (c *counterSim) step(t *testing.T) {
	t.Helper()
	c.now++
	c.retries = slices.DeleteFunc(c.retries, func(i clientIncrement) bool {
		if i.at > c.now {
			return false
		}
		c.coordinate(t, i.to, i)
		return true
	})
	switch x := c.r.IntN(100); {
	case x < 30:
		c.coordinate(t, c.r.IntN(3), c.newIncrement())
	case x < 35: // a fallback coordinates an increment, after reading from a replica
		if c.hint == nil {
			c.hint = newReplica(causal.Actor(c.r.Uint64()))
			c.hint.clock = c.nodes[0].clock
		}
		c.hint.o = causal.Join(c.hint.o, c.nodes[c.r.IntN(3)].o)
		c.applyIncrement(t, c.hint, c.newIncrement())
	case x < 38 && c.hint != nil: // hinted handoff
		n := c.nodes[c.r.IntN(3)]
		n.o, c.hint = causal.Join(n.o, c.hint.o), nil
	case x < 85 && len(c.inFlight) > 0:
		i := c.r.IntN(len(c.inFlight))
		m := c.inFlight[i]
		if m.epoch == c.epoch[m.to] { // stores reject objects that were read before a GC round
			c.nodes[m.to].o = causal.Join(c.nodes[m.to].o, m.o)
		}
		if c.r.IntN(5) > 0 { // otherwise it is delivered again later
			c.inFlight = slices.Delete(c.inFlight, i, i+1)
		}
	case x < 90: // a node restarts with a new actor
		i := c.r.IntN(3)
		c.nodes[i].actor, c.nodes[i].count, c.started[i] = causal.Actor(c.r.Uint64()), 0, true
	case x < 95: // anti-entropy
		a, b := c.nodes[c.r.IntN(3)], c.nodes[c.r.IntN(3)]
		a.o = causal.Join(a.o, b.o)
		b.o = a.o
	}
}

// randomSteps runs up to two steps, to interleave other activity with a GC round.
func (c *counterSim) randomSteps(t *testing.T) {
	t.Helper()
	for range c.r.IntN(3) {
		c.step(t)
	}
}

func (c *counterSim) digest(n int) causal.Digest { return c.nodes[n].o.Digest([]byte("s"), "b", "k") }

// runGCRound follows the phases of package gc.
func (c *counterSim) runGCRound(t *testing.T) {
	t.Helper()
	d := c.digest(0)
	converged := func() bool { return c.digest(0) == d && c.digest(1) == d && c.digest(2) == d }
	if c.nodes[0].o == nil || !converged() {
		return
	}
	c.randomSteps(t)
	if c.hint != nil {
		return
	}
	number := c.epoch[0] + 1
	c.epoch, c.started = [3]int{number, number, number}, [3]bool{}
	c.randomSteps(t)
	if !converged() || c.started != [3]bool{} {
		return
	}
	liveActors := []causal.Actor{c.nodes[0].actor, c.nodes[1].actor, c.nodes[2].actor}
	c.randomSteps(t)
	for n, node := range c.nodes {
		if c.r.IntN(6) == 0 || c.started[n] || c.digest(n) != d {
			continue // the replica missed the final phase, or has changed since
		}
		next, err := Shrink(node.o, liveActors, causal.Epoch{Number: uint64(number), Round: 1})
		must(t, err, next.Invariant())
		if len(next.Siblings) < len(node.o.Siblings) {
			c.folds++
		}
		node.o = next
	}
}

func TestCounter_ExactUnderRetriesAndFolds(t *testing.T) {
	worlds, duplicates, folds, longest := seeds.Count(t, 10), 0, 0, 0
	for seed := range uint64(worlds) {
		c := &counterSim{r: rand.New(rand.NewPCG(seed, 1))}
		ts := new(causal.Stamp)
		for n := range c.nodes {
			c.nodes[n] = newReplica(causal.Actor(c.r.Uint64()))
			c.nodes[n].clock = ts
		}

		for range 2000 {
			c.step(t)
			switch c.r.IntN(40) {
			case 0: // all replicas converge
				o := causal.Join(causal.Join(c.nodes[0].o, c.nodes[1].o), c.nodes[2].o)
				if c.hint != nil {
					o, c.hint = causal.Join(o, c.hint.o), nil
				}
				c.nodes[0].o, c.nodes[1].o, c.nodes[2].o = o, o, o
				fallthrough
			case 1, 2:
				c.runGCRound(t)
			}
		}

		o := causal.Join(causal.Join(c.nodes[0].o, c.nodes[1].o), c.nodes[2].o)
		if c.hint != nil {
			o = causal.Join(o, c.hint.o)
		}
		if got, want := (&testReplica{o: o}).readJSON(t), fmt.Sprintf(`{"n":%d}`, c.total); got != want {
			t.Fatalf("seed %d: %s, want %s", seed, got, want)
		}
		duplicates, folds, longest = duplicates+c.duplicates, folds+c.folds, max(longest, c.maxEntries)
	}

	if duplicates < 40*worlds || folds < 25*worlds {
		t.Errorf("only %d increments were duplicated, and %d objects folded", duplicates, folds)
	}
	t.Logf("%d increments were duplicated, %d objects folded; the counter had at most %d entries", duplicates, folds, longest)
}

// Two actors have applied one increment and know that. It counts once, also after both have added more than they can list.
func TestCounter_DuplicateLeavesOneList(t *testing.T) {
	one, other := applyOnBoth(t, `{"set":{"keep":1}}`, `{"inc":{"n":1000}}`)
	joinBoth(t, one, other)

	for round := 1; round <= 2; round++ {
		for range maxOps {
			must(t, one.update(t, oneIncrement), other.update(t, oneIncrement))
		}
		if got, want := joinBoth(t, one, other), fmt.Sprintf(`{"keep":1,"n":%d}`, 1000+2*round*maxOps); got != want {
			t.Errorf("round %d: got %s, want %s", round, got, want)
		}
	}
}

// A live actor keeps incrementing its entry, whose sum includes operations that are no longer listed. Folding that
// entry would count them twice.
func TestShrink_SkipsLiveActors(t *testing.T) {
	const times = maxOps + 50
	r := newReplica(1)
	for range times {
		must(t, r.update(t, `{"inc":{"n":1}}`))
	}
	for range 2 { // other actors, since retired
		r.actor++
		must(t, r.update(t, `{"inc":{"n":1}}`))
	}
	folded, err := Shrink(r.o, []causal.Actor{1}, causal.Epoch{Number: 1})
	if err != nil || len(folded.Siblings) != 2 {
		t.Fatalf("%d entries, %v; want the live actor's and a fold", len(folded.Siblings), err)
	}
	r.actor, r.count = 1, times
	must(t, r.update(t, `{"inc":{"n":1}}`))
	r.o = causal.Join(r.o, folded)
	if got, want := r.readJSON(t), fmt.Sprintf(`{"n":%d}`, times+3); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// A client can still supersede the counters that it read after they have been folded.
func TestKnows_CoversFoldOfSeenCounters(t *testing.T) {
	r := newReplica(1)
	for range 3 {
		must(t, r.update(t, `{"inc":{"n":1}}`))
		r.actor++
	}
	seen, before := r.o.Seen().Context, causal.NewContext(0, causal.Dot{Actor: 1, Counter: 1})
	folded, err := Shrink(r.o, nil, causal.Epoch{Number: 1})
	must(t, err)
	if f := folded.Siblings[0].Dot; !Knows(folded, seen).Covers(f) || Knows(folded, before).Covers(f) {
		t.Errorf("fold covered after reading all counters: %v, after reading one: %v", Knows(folded, seen).Covers(f), Knows(folded, before).Covers(f))
	}
}

// One actor's share of a number can overflow although the total does not, and would then wrap around by 2^64.
func TestIncrement_ShareOverflows(t *testing.T) {
	for share, edits := range map[string][3]string{
		"highest": {`{"inc":{"n":9223372036854775807}}`, `{"inc":{"n":-9223372036854775807}}`, `{"inc":{"n":5}}`},
		"lowest":  {`{"inc":{"n":-9223372036854775807}}`, `{"inc":{"n":9223372036854775807}}`, `{"inc":{"n":-5}}`},
	} {
		s := snapshot{actor: 1}.mustWrite(t, edits[0])
		for range maxOps { // only the sum of the entry still has the first increment
			s = s.mustWrite(t, `{"inc":{"n":0}}`)
		}
		s.actor = 2
		s = s.mustWrite(t, edits[1])
		s.actor = 1
		if s, err := s.write(edits[2], nil); !errors.Is(err, ErrOverflow) {
			t.Errorf("with the %s share, the increment gives %v, %v", share, s.fields(), err)
		}
	}
}
