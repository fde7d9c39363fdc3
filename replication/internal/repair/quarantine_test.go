package repair

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// quarantineNode implements QuarantineCluster on a test node.
type quarantineNode struct {
	*testcluster.Node
	cluster   *testcluster.Cluster
	onRead    func()
	onRelease func()
}

// FetchEpochs reports a peer that is behind our committed epoch as quarantined, as a real peer would after seeing the epochs
// in our request.
func (n *quarantineNode) FetchEpochs(_ context.Context, of ring.NodeID, p ring.Partition) (storage.Epochs, error) {
	remote := n.cluster.Node(of).Store.Epochs.Of(p)
	if remote.Raised.Less(n.Store.Epochs.Of(p).Committed) {
		return remote, storage.ErrQuarantined
	}
	return remote, nil
}

func (n *quarantineNode) ReadPage(ctx context.Context, from ring.NodeID, req *streaming.Request) (streaming.Page, error) {
	n.onRead()
	other := n.cluster.Node(from)
	source := streaming.Source{Store: other.Store, Node: other, Budget: other, DigestBytes: 1 << 20, DigestCost: 1}
	return source.Serve(ctx, n.ClusterState().Version, req)
}

func (n *quarantineNode) OnEmptied(context.Context, ring.Partition) error { return nil }

func (n *quarantineNode) OnReleased(ring.Partition) { n.onRelease() }

func (n *quarantineNode) start() *Quarantiner {
	q := NewQuarantiner(QuarantineOptions{Store: n.Store, Cluster: n, Budget: n, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler)})
	n.Run(nil, q.Worker)
	return q
}

// A node that crashes just as a partition is released, and is later quarantined again, must do a full refill rather
// than resume the first one.
func TestQuarantine_CrashAtReleaseLeavesNoProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 3, Disk: func(int) vfs.FS { return vfs.NewCrashableMem() }})
		n, key := &quarantineNode{Node: c.Nodes[0], cluster: c, onRead: func() {}}, testcluster.Key(1)
		for _, other := range c.Nodes[1:] {
			other.Put(key, testcluster.Object(testcluster.Write(1, 1, "value")))
		}
		var crashed vfs.FS
		n.onRelease = func() { crashed = n.Disk.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{}) } //nolint:errcheck // the disks are MemFS
		p := key.Position().Partition(n.ClusterState().Partitions)
		n.SetQuarantined(true, p)
		q := n.start()
		time.Sleep(time.Minute)
		if n.Read(key) == nil || crashed == nil {
			t.Fatal("partition was not refilled")
		}
		q.Close()
		n.Disk = crashed
		n.Open()
		n.SetQuarantined(true, p)
		n.start()
		time.Sleep(time.Minute)
		if n.Read(key) == nil {
			t.Error("partition was released without a second refill")
		}
	})
}

// One rolled-back node refills from another before a node with newer epochs comes up. The stale copy must be discarded.
func TestQuarantine_RestartsAfterStaleSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 3})
		key, late := testcluster.Key(1), c.Nodes[2]
		p := key.Position().Partition(c.Nodes[0].ClusterState().Partitions)
		n := &quarantineNode{Node: c.Nodes[0], cluster: c, onRead: func() { late.Down.Store(false) }, onRelease: func() {}}
		c.Nodes[1].Put(key, testcluster.Object(testcluster.Write(1, 1, "collected by GC")))

		both := key
		for i := 2; both == key; i++ {
			if k := testcluster.Key(i); k.Position().Partition(c.Nodes[0].ClusterState().Partitions) == p {
				both = k
			}
		}
		part := testcluster.Write(2, 1, "there")
		part.Policy = causal.Merge // objects with this policy are cached with their values
		for _, other := range c.Nodes[1:] {
			other.Put(both, testcluster.Object(part))
		}

		must.Do(t, late.Store.Epochs.Change(t.Context(), []ring.Partition{p}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
			e.Raised = causal.Epoch{Number: 1}
			e.Committed = e.Raised
			return e, true
		}))

		late.Down.Store(true)
		n.SetQuarantined(true, p)
		n.start()
		time.Sleep(time.Minute)

		if got, epochs := n.Read(key), n.Store.Epochs.Of(p); got != nil || epochs.Raised.Number != 1 {
			t.Errorf("at epoch %s the node stores %v, which was garbage-collected", epochs.Raised, got)
		}
		if n.Read(both) == nil {
			t.Error("node lacks a key that both other replicas have")
		}
	})
}
