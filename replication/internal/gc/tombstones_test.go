//go:build long

package gc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// countObjects returns the number of objects in the node's store.
func countObjects(t *testing.T, n *nodetest.Node) (count int) {
	t.Helper()
	for _, err := range n.Store.Scan(t.Context(), storage.ScanFrom{}, ^ring.Position(0)) {
		if err != nil {
			t.Fatal(err)
		}
		count++
	}
	return count
}

func TestGC_PurgesTombstonesAndPrunesContexts(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		c.SetOneSecondGrace(t)
		for i := range nodetest.GCKeys {
			key, p, _ := c.NthKey(i)
			p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
			v := p[1].MustGet(t, key, "v", request.ReadOptions{})
			p[1].MustPut(t, key, "w", request.WriteOptions{W: request.All, Context: v.Context}) // a different actor, so that the context has two entries
			if i%2 == 0 {
				must.Get(p[2].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
			}
		}

		time.Sleep(2 * nodetest.GCScanWait)
		nodetest.Settle()
		if got, want := c.TotalPurged(), int64(3*nodetest.GCKeys/2); got != want {
			t.Errorf("%d keys were purged, want %d", got, want)
		}

		for i := range nodetest.GCKeys {
			key, p, _ := c.NthKey(i)
			for _, n := range p {
				o, err := n.Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key})
				switch {
				case err != nil:
					t.Fatal(err)
				case i%2 == 0 && o != nil:
					t.Errorf("%s still has the deleted key %s: %s", n.Host, key, nodetest.JoinValues(o))
				case i%2 == 1 && (nodetest.JoinValues(o) != "w" || o.Context.Len() != 1):
					t.Errorf("%s stores %s for key %s, with %d context entries", n.Host, nodetest.JoinValues(o), key, o.Context.Len())
				}
			}
		}

		for _, n := range c.Nodes {
			if r := n.Work.GC.Report(); r.DeletedOrExpiring != 0 || r.Prunable != 0 || len(r.Blockers) > 0 {
				t.Errorf("%s has GC work left: %+v", n.Host, r)
			}
		}

		rounds := func() (n int64) {
			for _, node := range c.Nodes {
				n += node.Work.GC.Report().Rounds
			}
			return n
		}
		before := rounds()
		time.Sleep(10 * nodetest.GCScanWait)
		if after := rounds(); after != before {
			t.Errorf("%d more GC rounds ran in an idle cluster", after-before)
		}

		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "again", request.WriteOptions{})
		time.Sleep(2 * nodetest.GCScanWait)
		p[1].MustGet(t, key, "again", request.ReadOptions{R: request.All})
	})
}

func TestGC_PurgesExpiredValues(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.SetOneSecondGrace(t)
		n := c.Nodes[0]
		n.MustPut(t, "k", "v", request.WriteOptions{W: request.All, TTL: time.Minute})
		time.Sleep(time.Minute)
		if countObjects(t, n) != 1 {
			t.Error("the value was purged too early")
		}
		time.Sleep(2 * nodetest.GCScanWait)
		for _, n := range c.Nodes {
			if got := countObjects(t, n); got != 0 {
				t.Errorf("%s has %d objects", n.Host, got)
			}
		}
	})
}

// GC completes even if a node's I/O budget is too small to scan all of a round's keys within the RPC timeout.
func TestGC_SmallBudget(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			n.Work.Governor.SetBudget(1 << 20)
		}
		gone := (&causal.Object{}).Put(causal.Write{Tombstone: true, Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1})
		_, lead, _ := c.NthKey(0)
		for i, keys := 0, 0; keys < 5000; i++ {
			key, p, _ := c.NthKey(i)
			if p[0] != lead[0] {
				continue
			}
			keys++
			for _, n := range p {
				must.Get(n.Store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
					tx.SetObject(gone.At(tx.Partition().Epochs.Raised))
					return nil
				}))(t)
			}
		}
		c.SetOneSecondGrace(t)
		time.Sleep(15 * time.Minute)
		for _, n := range c.Nodes {
			if got := countObjects(t, n); got != 0 {
				t.Errorf("%s has %d objects: %+v", n.Host, got, n.Work.GC.Report())
			}
		}
	})
}

// A proposal that a voter accepted before its proposer disappeared delays GC only briefly, and is completed.
func TestGC_AbandonedProposal(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.SetOneSecondGrace(t)
		n, lost := c.Nodes[0], c.Nodes[1]
		remove := func() {
			n.MustPut(t, "k", "v", request.WriteOptions{W: request.All})
			must.Get(n.Delete(t.Context(), "default", "k", request.WriteOptions{W: request.All}))(t)
			time.Sleep(3 * nodetest.GCScanWait)
		}
		remove() // the first GC round needs a proposal of its own, which would complete the abandoned one
		base := n.Agent.ClusterState()
		next := must.Get(base.WithBucket(ring.Bucket{Name: "carts", Policy: ring.PolicySiblings}))(t)
		body := must.Get(consensus.Message{
			Kind: consensus.KindAccept, Base: base.Name(), Ballot: consensus.Ballot{Round: 1000, Node: lost.Self}, State: next.Raw(),
		}.Encode())(t)
		must.Get(n.Agent.Handle(t.Context(), lost.Self, body))(t)
		remove()
		for _, n := range c.Nodes {
			if _, err := n.Bucket("carts"); err != nil || countObjects(t, n) != 0 {
				t.Errorf("%s has %d objects; proposed bucket: %v; GC blocked by %v", n.Host, countObjects(t, n), err, n.Work.GC.Report().Blockers)
			}
		}
	})
}

// GC prunes the context of a key that changes more often than once per grace period. Otherwise it would keep an actor
// for every restart of its replicas.
func TestGC_PrunesContextOfHotKey(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = time.Hour.Milliseconds() }, c.Nodes...)
		key, p, _ := c.NthKey(0)
		const changes = 30
		for i := range changes {
			n := p[i%len(p)]
			n.SetClockOffset(time.Duration(i) * time.Minute) // the clock step changes the node's actor, as a restart would
			n.ClusterTime.Time()
			time.Sleep(time.Second) // let the nodes compare clocks first, or the put could miss its deadline
			n.MustPut(t, key, "v", request.WriteOptions{W: request.All})
			time.Sleep(7 * time.Minute)
		}
		o := must.Get(p[0].Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
		if got := o.Context.Len(); got > changes/2 {
			t.Errorf("after %d writes by as many actors, the context has %d entries", changes, got)
		}
	})
}

// A single-node cluster crashes after the cluster state that enables GC was decided, but before the store recorded its
// initial epochs. With no peer to fetch epochs from, it must still accept writes.
func TestGC_SingleNodeCrashesWhenEnabled(t *testing.T) {
	disk := vfs.NewMem()
	nodetest.RunWithDisks(t, 1, func(int) vfs.FS { return disk }, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		next := must.Get(n.Agent.ClusterState().WithGC())(t)
		n.Stop()
		n.OpenStore(t, disk)
		c.StartNode(n)
		must.Do(t, n.Agent.Adopt(t.Context(), next.Raw()))
		time.Sleep(time.Second)
		for i := range 20 {
			n.MustPut(t, fmt.Sprintf("key-%d", i), "v", request.WriteOptions{})
		}
	})
}
