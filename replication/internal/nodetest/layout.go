package nodetest

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// UpdateSettings gives the nodes a new cluster state with changed settings.
func (c *Cluster) UpdateSettings(t *testing.T, change func(*ring.Settings), nodes ...*Node) {
	t.Helper()
	next := nodes[0].Agent.ClusterState().Clone()
	next.Version++
	change(&next.Settings)
	next = must.Get(next.Seal())(t)
	for _, n := range nodes {
		must.Do(t, n.Agent.Adopt(t.Context(), next.Raw()))
	}
}

// LayoutEntry returns the layout entry of a key's partition.
func (c *Cluster) LayoutEntry(key string) ring.Entry {
	d := c.Nodes[0].Agent.ClusterState()
	return d.Entry(storage.Key{Bucket: "default", Key: key}.Position().Partition(d.Partitions))
}

// SetLayoutEntry gives all nodes a cluster state with a new layout entry for a key's partition.
func (c *Cluster) SetLayoutEntry(key string, e ring.Entry) *ring.State {
	c.T.Helper()
	d := c.StateWithEntry(key, e)
	for _, n := range c.Nodes {
		must.Do(c.T, n.Agent.Adopt(c.T.Context(), d.Raw()))
	}
	return d
}

// StateWithEntry returns the next cluster state, with a new layout entry for a key's partition.
func (c *Cluster) StateWithEntry(key string, e ring.Entry) *ring.State {
	c.T.Helper()
	d := c.Nodes[0].Agent.ClusterState().Clone()
	d.Version++
	e.Changed = d.Version
	d.Layout[storage.Key{Bucket: "default", Key: key}.Position().Partition(d.Partitions)] = e
	d = must.Get(d.Seal())(c.T)
	return d
}

// SetReplicasAt gives the nodes in at a cluster state in which serving are the key's replicas.
func (c *Cluster) SetReplicasAt(t *testing.T, key string, serving []*Node, at ...*Node) {
	t.Helper()
	next := at[0].Agent.ClusterState().Clone()
	next.Version++
	entry := ring.Entry{Changed: next.Version}
	for _, n := range serving {
		entry.Serving = append(entry.Serving, n.Self)
	}
	next.Layout[storage.Key{Bucket: "default", Key: key}.Position().Partition(next.Partitions)] = entry
	next = must.Get(next.Seal())(t)
	for _, n := range at {
		must.Do(t, n.Agent.Adopt(t.Context(), next.Raw()))
	}
}

// MoveReplica moves one replica of a partition with the real protocol, and waits until the former one has left.
func (c *Cluster) MoveReplica(t *testing.T, proposer *Node, p ring.Partition, from, to *Node) {
	t.Helper()
	must.Get(proposer.Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
		next := state.Clone()
		next.Version++
		next.Change = &ring.Change{Applied: next.Version}

		e := &next.Layout[p]
		e.Next = slices.Clone(e.Serving)
		e.Next[slices.Index(e.Next, from.Self)] = to.Self
		e.Phase = ring.PhaseWait
		e.Changed = next.Version
		return next.Seal()
	}))(t)

	for deadline := time.Now().Add(20 * time.Second); proposer.Agent.ClusterState().Entry(p).StoresWrites(from.Self); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the partition has not moved: %+v", proposer.Agent.ClusterState().Entry(p))
		}
	}
}

// ApplyLayoutStep applies a layout change and waits for it to finish.
func (n *Node) ApplyLayoutStep(t *testing.T, step request.LayoutStep) {
	t.Helper()
	must.Do(t, n.Stage(t.Context(), []request.LayoutStep{step}))
	n.ApplyPlan(t, must.Get(n.Plan(t.Context()))(t))
}

// ApplyPlan applies the staged steps and waits for the layout change to finish.
func (n *Node) ApplyPlan(t *testing.T, plan request.Plan) {
	t.Helper()
	must.Do(t, n.Apply(t.Context(), plan.Hash))
	for range 60 {
		if time.Sleep(time.Second); n.Agent.ClusterState().Change == nil {
			return
		}
	}
	t.Fatal("the layout change has not finished after a minute")
}
