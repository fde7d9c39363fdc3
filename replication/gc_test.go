package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// setOneSecondGrace makes tombstones eligible for GC after one second.
func (c *cluster) setOneSecondGrace(t *testing.T) {
	t.Helper()
	c.updateSettings(t, func(s *ring.Settings) { s.GraceMillis = 1000 }, c.nodes...)
	settle()
}

// countObjects returns the number of objects in the node's store.
func (n *testNode) countObjects(t *testing.T) (count int) {
	t.Helper()
	for _, err := range n.store.Scan(t.Context(), storage.ScanFrom{}, ^ring.Position(0)) {
		if err != nil {
			t.Fatal(err)
		}
		count++
	}
	return count
}

// totalPurged returns the number of keys that GC has purged, summed over all nodes.
func (c *cluster) totalPurged() (keys int64) {
	for _, n := range c.nodes {
		keys += n.Work.GC.Report().Purged
	}
	return keys
}

const (
	gcKeys     = 40
	gcScanWait = 15 * time.Second // longer than the interval between GC scans
)

func TestGC_PurgesTombstonesAndPrunesContexts(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		c.setOneSecondGrace(t)
		for i := range gcKeys {
			key, p, _ := c.nthKey(i)
			p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
			v := p[1].mustGet(t, key, "v", request.ReadOptions{})
			p[1].mustPut(t, key, "w", request.WriteOptions{W: request.All, Context: v.Context}) // a different actor, so that the context has two entries
			if i%2 == 0 {
				must.Get(p[2].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
			}
		}

		time.Sleep(2 * gcScanWait)
		settle()
		if got, want := c.totalPurged(), int64(3*gcKeys/2); got != want {
			t.Errorf("%d keys were purged, want %d", got, want)
		}

		for i := range gcKeys {
			key, p, _ := c.nthKey(i)
			for _, n := range p {
				o, err := n.store.Read(t.Context(), storage.Key{Bucket: "default", Key: key})
				switch {
				case err != nil:
					t.Fatal(err)
				case i%2 == 0 && o != nil:
					t.Errorf("%s still has the deleted key %s: %s", n.host, key, joinValues(o))
				case i%2 == 1 && (joinValues(o) != "w" || o.Context.Len() != 1):
					t.Errorf("%s stores %s for key %s, with %d context entries", n.host, joinValues(o), key, o.Context.Len())
				}
			}
		}

		for _, n := range c.nodes {
			if r := n.Work.GC.Report(); r.DeletedOrExpiring != 0 || r.Prunable != 0 || len(r.Blockers) > 0 {
				t.Errorf("%s has GC work left: %+v", n.host, r)
			}
		}

		rounds := func() (n int64) {
			for _, node := range c.nodes {
				n += node.Work.GC.Report().Rounds
			}
			return n
		}
		before := rounds()
		time.Sleep(10 * gcScanWait)
		if after := rounds(); after != before {
			t.Errorf("%d more GC rounds ran in an idle cluster", after-before)
		}

		key, p, _ := c.nthKey(0)
		p[0].mustPut(t, key, "again", request.WriteOptions{})
		time.Sleep(2 * gcScanWait)
		p[1].mustGet(t, key, "again", request.ReadOptions{R: request.All})
	})
}

func TestGC_PurgesExpiredValues(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.setOneSecondGrace(t)
		n := c.nodes[0]
		n.mustPut(t, "k", "v", request.WriteOptions{W: request.All, TTL: time.Minute})
		time.Sleep(time.Minute)
		if n.countObjects(t) != 1 {
			t.Error("the value was purged too early")
		}
		time.Sleep(2 * gcScanWait)
		for _, n := range c.nodes {
			if got := n.countObjects(t); got != 0 {
				t.Errorf("%s has %d objects", n.host, got)
			}
		}
	})
}

// GC completes even if a node's I/O budget is too small to scan all of a round's keys within the RPC timeout.
func TestGC_SmallBudget(t *testing.T) {
	must.SkipUnlessLong(t)
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		for _, n := range c.nodes {
			n.Work.Governor.SetBudget(1 << 20)
		}
		gone := (&causal.Object{}).Put(causal.Write{Tombstone: true, Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1})
		_, lead, _ := c.nthKey(0)
		for i, keys := 0, 0; keys < 5000; i++ {
			key, p, _ := c.nthKey(i)
			if p[0] != lead[0] {
				continue
			}
			keys++
			for _, n := range p {
				must.Get(n.store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
					tx.SetObject(gone.At(tx.Partition().Epochs.Raised))
					return nil
				}))(t)
			}
		}
		c.setOneSecondGrace(t)
		time.Sleep(15 * time.Minute)
		for _, n := range c.nodes {
			if got := n.countObjects(t); got != 0 {
				t.Errorf("%s has %d objects: %+v", n.host, got, n.Work.GC.Report())
			}
		}
	})
}

// A proposal that a voter accepted before its proposer disappeared delays GC only briefly, and is completed.
func TestGC_AbandonedProposal(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.setOneSecondGrace(t)
		n, lost := c.nodes[0], c.nodes[1]
		remove := func() {
			n.mustPut(t, "k", "v", request.WriteOptions{W: request.All})
			must.Get(n.Delete(t.Context(), "default", "k", request.WriteOptions{W: request.All}))(t)
			time.Sleep(3 * gcScanWait)
		}
		remove() // the first GC round needs a proposal of its own, which would complete the abandoned one
		base := n.agent.ClusterState()
		next := must.Get(base.WithBucket(ring.Bucket{Name: "carts", Policy: ring.PolicySiblings}))(t)
		body := must.Get(consensus.Message{
			Kind: consensus.KindAccept, Base: base.Name(), Ballot: consensus.Ballot{Round: 1000, Node: lost.self}, State: next.Raw(),
		}.Encode())(t)
		must.Get(n.agent.Handle(t.Context(), lost.self, body))(t)
		remove()
		for _, n := range c.nodes {
			if _, err := n.Bucket("carts"); err != nil || n.countObjects(t) != 0 {
				t.Errorf("%s has %d objects; proposed bucket: %v; GC blocked by %v", n.host, n.countObjects(t), err, n.Work.GC.Report().Blockers)
			}
		}
	})
}

// GC prunes the context of a key that changes more often than once per grace period. Otherwise it would keep an actor
// for every restart of its replicas.
func TestGC_PrunesContextOfHotKey(t *testing.T) {
	must.SkipUnlessLong(t)
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.updateSettings(t, func(s *ring.Settings) { s.GraceMillis = time.Hour.Milliseconds() }, c.nodes...)
		key, p, _ := c.nthKey(0)
		const changes = 30
		for i := range changes {
			n := p[i%len(p)]
			n.setClockOffset(time.Duration(i) * time.Minute) // the clock step changes the node's actor, as a restart would
			n.clusterTime.Time()
			time.Sleep(time.Second) // let the nodes compare clocks first, or the put could miss its deadline
			n.mustPut(t, key, "v", request.WriteOptions{W: request.All})
			time.Sleep(7 * time.Minute)
		}
		o := must.Get(p[0].store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
		if got := o.Context.Len(); got > changes/2 {
			t.Errorf("after %d writes by as many actors, the context has %d entries", changes, got)
		}
	})
}

// A single-node cluster crashes after the cluster state that enables GC was decided, but before the store recorded its
// initial epochs. With no peer to fetch epochs from, it must still accept writes.
func TestGC_SingleNodeCrashesWhenEnabled(t *testing.T) {
	disk := vfs.NewMem()
	inClusterWithDisks(t, 1, func(int) vfs.FS { return disk }, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		next := must.Get(n.agent.ClusterState().WithGC())(t)
		n.stop()
		n.openStore(t, disk)
		c.startNode(n)
		must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
		time.Sleep(time.Second)
		for i := range 20 {
			n.mustPut(t, fmt.Sprintf("key-%d", i), "v", request.WriteOptions{})
		}
	})
}
