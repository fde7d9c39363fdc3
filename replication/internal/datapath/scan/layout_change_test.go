package scan_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// runInCopyPhase runs f after RegisterKey has been set to "old", and a joiner has copied it to replace the third primary.
func runInCopyPhase(t *testing.T, f func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, joiner *nodetest.Node)) {
	t.Helper()
	nodetest.RunLinearizable(t, 4, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)

		joiner := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return !slices.Contains(p, n) })]
		setRegisterEntry(t, c, ring.Entry{
			Serving: []ring.NodeID{p[0].Self, p[1].Self, p[2].Self}, Next: []ring.NodeID{p[0].Self, p[1].Self, joiner.Self}, Phase: ring.PhaseCopy,
		})
		time.Sleep(time.Second)
		f(t, c, p, joiner)
	})
}

func setRegisterEntry(t *testing.T, c *nodetest.Cluster, e ring.Entry) {
	t.Helper()
	state := c.Nodes[0].Agent.ClusterState().Clone()
	state.Version++
	e.Changed = state.Version
	state.Layout[nodetest.RegisterKey.Position().Partition(state.Partitions)] = e

	state = must.Get(state.Seal())(t)
	for _, n := range c.Nodes {
		must.Do(t, n.Agent.Adopt(t.Context(), state.Raw()))
	}
}

// A proposal has the votes of a majority of the old replicas, but not of the new ones. Whatever a scan returns must
// remain the key's value, even if those voters are cut off before the switch.
func TestLinearizable_ScanCountsBothSets(t *testing.T) {
	runInCopyPhase(t, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, joiner *nodetest.Node) {
		voters := []*nodetest.Node{p[0], p[2]}
		p[0].AcceptOnlyHere(t, "proposed", request.WriteOptions{})
		proposal := p[0].StoredRegister(t)
		propose := func(*storage.Tx) (*causal.Object, error) { return proposal, nil }
		must.Get(p[2].Replica.Accept(t.Context(), nodetest.RegisterKey, storage.KindJoin, propose, func(err error) { must.Do(t, err) }))(t)
		nodetest.Settle()

		c.SplitNetwork(voters, p[1:2])
		saved := scanRegister(t, p[2], "")

		c.SplitNetwork(voters, []*nodetest.Node{joiner})
		setRegisterEntry(t, c, ring.Entry{Serving: []ring.NodeID{p[0].Self, p[1].Self, joiner.Self}, Former: []ring.NodeID{p[2].Self}, Phase: ring.PhaseDrop})
		p[1].ExpectRegister(t, saved)
	})
}

// While a partition moves, a scan still needs no get for a value that majorities of both sets have accepted.
func TestLinearizable_ScanOfMovingPartition(t *testing.T) {
	runInCopyPhase(t, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, _ *nodetest.Node) {
		for _, n := range c.Nodes {
			defer n.Machine.Hold(message.MethodPrepare).Release() // a get would time out
		}
		for _, n := range p {
			if got := scanRegister(t, n, ""); got != "old" {
				t.Errorf("the scan through %s returned %q", n.Host, got)
			}
		}
	})
}
