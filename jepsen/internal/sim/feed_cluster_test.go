//go:build long

package sim_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

const (
	feedSkew = 15 * time.Second
	// detectionDelay exceeds the time in which the lab's nodes detect a failure.
	detectionDelay = 12 * time.Second
	// shortTTL ends within the step in which it is set.
	shortTTL = 20 * time.Second
)

var feedBuckets = map[string]henge.BucketSettings{
	"sib": {Policy: "siblings", Changes: true},
	"lww": {Policy: "lww", Changes: true, Expiries: true},
	"doc": {Policy: "merge", Changes: true},
	"lin": {Linearizable: true, Changes: true, Expiries: true},
}

var feedEvents = map[string]func(*feedCluster){
	"nothing":  func(*feedCluster) {},
	"cut":      (*feedCluster).cut,
	"off":      (*feedCluster).powerOff,
	"heal":     (*feedCluster).heal,
	"expel":    (*feedCluster).expel,
	"collect":  (*feedCluster).collect,
	"restart":  (*feedCluster).restart,
	"recreate": (*feedCluster).recreate,
	"trim":     (*feedCluster).trim,
	"age":      (*feedCluster).age,
	"one":      func(c *feedCluster) { c.replace(1, 1, "") },
	"revert":   func(c *feedCluster) { c.replace(1, 1, sim.InterruptRevert) },
	"all":      func(c *feedCluster) { c.replace(c.nodes, c.nodes, "") },
	"roll": func(c *feedCluster) {
		for range c.nodes {
			c.replace(1, 1, "")
		}
	},
	"healinone":  func(c *feedCluster) { c.healDuringChange(1, 1) },
	"healinall":  func(c *feedCluster) { c.healDuringChange(c.nodes, c.nodes) },
	"healingrow": func(c *feedCluster) { c.healDuringChange(c.nodes, 0) },
}

// A feedCluster carries out the events and writes of a schedule. Its members are replaced oldest first.
type feedCluster struct {
	feedSchedule
	t               *testing.T
	lab             *sim.Lab
	members, spares []string
	away            []string // the members that are cut off or down
	isCut           bool
	lastValue       atomic.Int64
}

func newFeedCluster(t *testing.T, l *sim.Lab, s feedSchedule) *feedCluster {
	c := &feedCluster{feedSchedule: s, t: t, lab: l, members: slices.Clone(l.Names()[:s.nodes]), spares: l.Names()[s.nodes:]}
	c.set(func(s *henge.Settings) {
		s.SkewMillis = feedSkew.Milliseconds()
		s.GraceMillis = (24 * time.Hour).Milliseconds()
	})
	for _, name := range s.buckets {
		must.Get(c.node().CreateBucket(t.Context(), name, feedBuckets[name].Change()))(t)
	}
	time.Sleep(2 * time.Second)
	return c
}

// node returns the newest member that is not away.
func (c *feedCluster) node() *henge.Node {
	present := slices.DeleteFunc(slices.Clone(c.members), c.isAway)
	return c.lab.Node(present[len(present)-1]).Process()
}

func (c *feedCluster) isAway(name string) bool { return slices.Contains(c.away, name) }

// sides returns a node on each side of the network, the larger side first.
func (c *feedCluster) sides() []*henge.Node {
	if !c.isCut {
		return []*henge.Node{c.node()}
	}
	return []*henge.Node{c.node(), c.lab.Node(c.away[0]).Process()}
}

func (c *feedCluster) set(edit func(*henge.Settings)) {
	must.Get(c.node().SetSettings(c.t.Context(), func(s henge.Settings) (henge.Settings, error) {
		edit(&s)
		return s, nil
	}))(c.t)
}

// cut isolates the oldest member and, if there are more than three, a second one. With zones, those form one.
func (c *feedCluster) cut() {
	c.away = []string{c.members[0]}
	if len(c.members) > 3 {
		c.away = append(c.away, c.members[3])
	}
	c.isCut = true
	c.lab.Net.Split(c.away, slices.DeleteFunc(c.lab.Names(), c.isAway))
	time.Sleep(detectionDelay)
}

func (c *feedCluster) powerOff() {
	c.away = []string{c.members[0]}
	c.lab.Node(c.members[0]).PowerOff(0)
	time.Sleep(detectionDelay)
}

func (c *feedCluster) heal() {
	must.Do(c.t, c.lab.Recover(c.t.Context()))
	c.away = nil
	c.isCut = false
	time.Sleep(2 * detectionDelay)
}

func (c *feedCluster) restart() {
	for _, name := range c.members {
		c.lab.Node(name).PowerOff(0)
	}
	c.heal()
}

// collect lets garbage collection remove every tombstone and expired value, and prune every other key.
func (c *feedCluster) collect() {
	c.set(func(s *henge.Settings) { s.GraceMillis = time.Minute.Milliseconds() })
	time.Sleep(130 * time.Second)
	c.set(func(s *henge.Settings) { s.GraceMillis = (24 * time.Hour).Milliseconds() })
}

func (c *feedCluster) recreate() {
	for _, name := range c.buckets {
		must.Do(c.t, c.node().DropBucket(c.t.Context(), name))
		must.Get(c.node().CreateBucket(c.t.Context(), name, feedBuckets[name].Change()))(c.t)
	}
}

// trim writes a key across many restarts, and keeps it busy while garbage collection trims it and folds its counter.
func (c *feedCluster) trim() {
	const key = "busy-key" // too long for a history
	c.histories = append(c.histories, key)
	writeAll := func() {
		for _, bucket := range c.buckets {
			c.write(bucket, key, 'P')
		}
	}
	for range 18 {
		c.restart()
		writeAll()
	}

	before := c.read(c.buckets[0], key).Context
	c.set(func(s *henge.Settings) { s.GraceMillis = time.Minute.Milliseconds() })
	for range 40 {
		time.Sleep(30 * time.Second)
		writeAll()
	}
	c.set(func(s *henge.Settings) { s.GraceMillis = (24 * time.Hour).Milliseconds() })
	if after := c.read(c.buckets[0], key).Context; len(after) >= len(before) {
		c.t.Fatalf("the busy key was not trimmed: its context has grown from %d to %d characters", len(before), len(after))
	}
}

// age adds values that are large enough to be ingested, and lets the change logs forget them and all earlier writes.
func (c *feedCluster) age() {
	for i := range 32 {
		value := fmt.Appendf(nil, `{"f":"%s"}`, bytes.Repeat([]byte{'x'}, 20<<10))
		key := fmt.Sprint("large", i)
		must.Get(c.node().Bucket(c.buckets[0]).Put(c.t.Context(), key, value, henge.WriteOptions{}))(c.t)
		c.histories = append(c.histories, key)
	}
	c.set(func(s *henge.Settings) { s.FeedKeepMillis = (10 * time.Minute).Milliseconds() })
	time.Sleep(17 * time.Minute)
}

// wantIngestion checks that the newest member has received some of its data as sstables.
func (c *feedCluster) wantIngestion() {
	for _, family := range must.Get(c.node().Metrics().Gather())(c.t) {
		if family.GetName() == "henge_store_ingested_total" && family.GetMetric()[0].GetCounter().GetValue() > 0 {
			return
		}
	}
	c.t.Error("the layout change has ingested nothing")
}

func (c *feedCluster) replace(joining, leaving int, interruption sim.Interruption) {
	c.change(joining, sim.Step{Do: sim.ChangeMembers, Joining: slices.Clone(c.spares[:joining]), Leaving: slices.Clone(c.members[:leaving]), Interruption: interruption})
}

// healDuringChange ends a network partition while a layout change is in progress.
func (c *feedCluster) healDuringChange(joining, leaving int) {
	time.AfterFunc(10*time.Second, c.lab.Net.Heal)
	c.replace(joining, leaving, "")
	time.Sleep(10 * time.Second)
	c.heal()
}

// expel replaces the oldest member without its data, and ends the fault meanwhile.
func (c *feedCluster) expel() {
	time.AfterFunc(10*time.Second, c.lab.Net.Heal)
	c.change(1, sim.Step{Do: sim.ChangeSwap, Node: c.members[0], To: c.spares[0]})
	c.heal()
}

func (c *feedCluster) change(joining int, step sim.Step) {
	must.Do(c.t, c.lab.Do(c.t.Context(), step))
	time.Sleep(time.Second)
	must.Do(c.t, c.lab.AwaitStableLayout(c.t.Context()))

	hasLeft := func(name string) bool { return !slices.Contains(c.lab.Members(), c.lab.Node(name)) }
	c.members = slices.DeleteFunc(append(c.members, c.spares[:joining]...), hasLeft)
	c.spares = c.spares[joining:]
}

// writeStep applies the given step of every history. The writes are concurrent, so that many share a millisecond.
func (c *feedCluster) writeStep(step int) {
	var writes sync.WaitGroup
	for _, bucket := range c.buckets {
		for _, key := range c.histories {
			if history, _, _ := strings.Cut(key, "/"); len(history) == len(c.events)+1 && key[step] != '-' {
				writes.Go(func() { c.write(bucket, key, key[step]) })
			}
		}
	}
	writes.Wait()
}

// write applies one letter of a history: P puts, D deletes, F removes a field, S renews to shortTTL, and R to an hour.
// A lower-case letter is the same on the smaller side of a network partition, and X is p followed by P.
//
// It ignores errors, which are expected for an absent key or without a quorum. Readers are compared with the bucket, so
// it does not matter which writes have taken effect.
func (c *feedCluster) write(bucket, key string, op byte) {
	node, o := c.node(), henge.WriteOptions{}
	switch {
	case op == 'X':
		c.write(bucket, key, 'p')
		time.Sleep(time.Second)
		op = 'P'
	case op >= 'a':
		op -= 'a' - 'A'
		node = c.lab.Node(c.away[0]).Process()
		if len(c.away) == 1 && bucket != "lin" {
			o.W = 1
		}
	}

	ctx, b, value := c.t.Context(), node.Bucket(bucket), c.lastValue.Add(1)
	o.TTL = map[byte]time.Duration{'S': shortTTL, 'R': 10 * time.Hour}[op]
	switch isRenewal := o.TTL != 0; {
	case op == 'D' || op == 'F' && bucket != "doc":
		_, _ = b.Delete(ctx, key, o)
	case op == 'F':
		_, _ = b.MergeWith(ctx, key, o, henge.Drop("f"))
	case bucket == "doc" && isRenewal:
		_, _ = b.MergeWith(ctx, key, o, henge.Patch([]byte("{}")))
	case bucket == "doc":
		_, _ = b.MergeWith(ctx, key, o, henge.Set("f", value), henge.Inc("n", 1))
	case bucket != "sib" && isRenewal:
		_, _ = b.Renew(ctx, key, o.TTL)
	default:
		_, _ = b.Put(ctx, key, fmt.Append(nil, value), o)
	}
}

// read returns a key's value on all its replicas.
func (c *feedCluster) read(bucket, key string) henge.Value {
	value, err := c.node().Bucket(bucket).Get(c.t.Context(), key, henge.ReadOptions{R: henge.All})
	if err != nil && !henge.IsAbsent(err) {
		c.t.Fatal(err)
	}
	return value
}
