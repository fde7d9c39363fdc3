package read_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A lease holder is cut off just before its partition moves to other nodes, which then acknowledge a put without its
// grantor. The lease must have expired by then.
func TestLease_EndsBeforeReplicaSetIsDropped(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		key, p := leasedKey(t, c, "default")
		holder := p[0]
		joiner := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return !slices.Contains(p, n) })]

		// The joiner copies the partition, but no driver advances it while the cluster state has no change.
		copying := c.LayoutEntry(key.Key)
		copying.Next = []ring.NodeID{p[1].Self, p[2].Self, joiner.Self}
		copying.Phase = ring.PhaseCopy
		c.SetLayoutEntry(key.Key, copying)
		time.Sleep(time.Second)

		leased := holder.Counters.ReadsLeased.Load()
		for range 20 {
			holder.MustGet(t, key.Key, "0", request.ReadOptions{})
			time.Sleep(time.Millisecond)
		}
		if holder.Counters.ReadsLeased.Load() == leased {
			t.Fatal("no get used a lease in the copy phase")
		}

		// Let the other nodes finish the move as fast as they can.
		c.SplitNetwork(p[:1], c.Except(holder))
		must.Get(p[1].Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
			next := state.Clone()
			next.Version++
			next.Change = &ring.Change{Applied: next.Version}
			return next.Seal()
		}))(t)
		partition := nodetest.PartitionOf(c, key.Key)
		for began := time.Now(); p[1].Agent.ClusterState().Entry(partition).Phase != ring.PhaseDrop; time.Sleep(time.Millisecond) {
			if time.Since(began) > time.Second {
				t.Fatalf("the partition has not moved: %+v", p[1].Agent.ClusterState().Entry(partition))
			}
		}

		must.Get(p[1].CoordinateHere(t, key, "new", request.WriteOptions{}))(t)
		if v, err := holder.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}); err == nil {
			t.Errorf("the isolated holder returned %q from %d primaries after the put", v.Latest(), v.Answers.Primary)
		}
	})
}
