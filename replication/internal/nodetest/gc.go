package nodetest

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// AwaitCollected waits until GC has removed a deleted or expired key from all nodes.
func (c *Cluster) AwaitCollected(t *testing.T, key storage.Key) {
	t.Helper()
	c.SetOneSecondGrace(t)

	for _, n := range c.Nodes {
		for began := time.Now(); must.Get(n.Store.Read(t.Context(), key))(t) != nil; time.Sleep(time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatal("the key was not collected")
			}
		}
	}
}

// SetOneSecondGrace makes tombstones eligible for GC after one second.
func (c *Cluster) SetOneSecondGrace(t *testing.T) {
	t.Helper()
	c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = 1000 }, c.Nodes...)
	Settle()
}

// TotalPurged returns the number of keys that GC has purged, summed over all nodes.
func (c *Cluster) TotalPurged() (keys int64) {
	for _, n := range c.Nodes {
		keys += n.Work.GC.Report().Purged
	}
	return keys
}

// The number of keys that a test of GC deletes, and how long it waits for a scan.
const (
	GCKeys     = 40
	GCScanWait = 15 * time.Second // longer than the interval between GC scans
)

// SetEpochs edits the node's GC epochs of a partition.
func (n *Node) SetEpochs(t *testing.T, p ring.Partition, edit func(*storage.Epochs)) {
	t.Helper()
	must.Do(t, n.Store.Epochs.Change(t.Context(), []ring.Partition{p}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
		edit(&e)
		return e, true
	}))
}

// QuarantineAndReopen does what a node does when it finds that it has missed a GC round, but without
// any RPC: it moves the partition's data into quarantine and serves the partition again.
func (n *Node) QuarantineAndReopen(t *testing.T, p ring.Partition) {
	t.Helper()
	n.SetEpochs(t, p, func(e *storage.Epochs) { e.Fenced, e.Raised.Number = true, 1 })
	set := must.Get(n.Store.Quarantine.Open(t.Context(), p, "test"))(t)
	for !set.Moved {
		set = must.Get(n.Store.Quarantine.Move(t.Context(), set.Set))(t)
	}
	must.Do(t, n.Store.Quarantine.Lift(t.Context(), set.Set))
}

// AwaitPurged waits until GC has removed the keys from every node.
func (c *Cluster) AwaitPurged(t *testing.T, keys ...string) {
	t.Helper()
	for range 120 {
		time.Sleep(5 * time.Second)
		left := slices.ContainsFunc(keys, func(key string) bool {
			return slices.ContainsFunc(c.Nodes, func(n *Node) bool { return n.storedOrQuarantined(t, key) != "" })
		})
		if !left {
			return
		}
	}
	for _, n := range c.Nodes {
		t.Logf("%s: %+v", n.Host, n.Work.GC.Report())
	}
	t.Fatalf("%v have not been purged after ten minutes", keys)
}
