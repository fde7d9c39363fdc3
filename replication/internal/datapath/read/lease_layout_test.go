package read_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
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

		// The holder must not notice the cut, because it counts no lease of a node that is down.
		others := c.Except(holder)
		for _, n := range others {
			n.Health.MarkDown(holder.Self, "gone")
		}
		c.Disconnect(holder, others...)
		cut := time.Now()

		// Act as a driver whose proposals take no time. The reports of two old replicas allow the drop phase.
		enterPhase := func(phase ring.Phase, former []ring.NodeID) {
			state := p[1].Agent.ClusterState().Clone()
			state.Version++
			state.Layout[nodetest.PartitionOf(c, key.Key)] = ring.Entry{Serving: copying.Next, Former: former, Phase: phase, Changed: state.Version}
			state = must.Get(state.Seal())(t)
			for _, n := range others {
				must.Do(t, n.Agent.Adopt(t.Context(), state.Raw()))
			}
		}
		enterPhase(ring.PhaseSwitch, copying.Serving)
		for _, n := range p[1:] {
			must.Get(n.Work.Transfer.Report(t.Context()))(t)
		}
		t.Logf("the old replicas have reported %v after the cut", time.Since(cut))
		enterPhase(ring.PhaseDrop, []ring.NodeID{holder.Self})

		must.Get(p[1].CoordinateHere(t, key, "new", request.WriteOptions{}))(t)
		t.Logf("the new replicas have acknowledged a put %v after the cut", time.Since(cut))
		if v, err := holder.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}); err == nil {
			t.Errorf("the isolated holder returned %q from %d primaries after the put", v.Latest(), v.Answers.Primary)
		}
	})
}
