package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// startMove starts a layout change that makes node 3 a replica of every partition.
func (c *testCluster) startMove(more func(next *ring.State)) {
	c.t.Helper()
	to := c.nodes[3]
	must.Get(c.nodes[0].Agent.Propose(c.t.Context(), func(state *ring.State) (*ring.State, error) {
		next := state.Clone()
		next.Version++
		next.Change = &ring.Change{Applied: next.Version}
		for p := range next.Layout {
			if e := &next.Layout[p]; !e.StoresWrites(to.ID) {
				e.Next, e.Phase, e.Changed = []ring.NodeID{e.Serving[0], e.Serving[1], to.ID}, ring.PhaseWait, next.Version
			}
		}
		more(next)
		return next.Seal()
	}))(c.t)
}

// changeProgress returns the change status reported by n, and its per-node entries by name.
func (c *testCluster) changeProgress(n *testNode) (request.ChangeStatus, map[string]request.ChangeNode) {
	c.t.Helper()
	l := n.LayoutProgress(c.t.Context())
	if l.Change == nil {
		c.t.Fatal("no layout change is in progress")
	}
	nodes := map[string]request.ChangeNode{}
	for _, node := range l.Change.Nodes {
		nodes[node.Name] = node
	}
	return *l.Change, nodes
}

func TestLayoutProgress_QueriesAllMembers(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		for i := range 200 {
			c.nodes[i%4].mustPut(t, fmt.Sprintf("key-%d", i), strings.Repeat("v", 1000), request.WriteOptions{})
		}

		c.startMove(func(next *ring.State) { next.Change.Paused = true })
		gains := 0
		for _, e := range c.nodes[0].Agent.ClusterState().Layout {
			if e.Phase == ring.PhaseWait {
				gains++
			}
		}

		time.Sleep(time.Second)
		change, nodes := c.changeProgress(c.nodes[1])
		if n := nodes["n3"]; n.Partitions != gains || n.Done != 0 || n.Moved != 0 || gains == 0 {
			t.Errorf("want %d partitions and none transferred: %+v", gains, n)
		}
		if !anyContainsAll(change.Waiting, "paused", "resume") || len(change.Waiting) != 1 {
			t.Errorf("wait reasons of a paused change: %q", change.Waiting)
		}
		if plain := c.nodes[1].Layout().Change; len(plain.Nodes) != 0 || len(plain.Waiting) != 0 {
			t.Errorf("Layout must not include progress: %+v", plain)
		}

		given := 0
		for name, n := range nodes {
			if name != "n3" {
				given += n.Holds
			}
		}
		if given != gains {
			t.Errorf("%d outgoing partitions, want %d", given, gains)
		}

		c.nodes[3].governor.SetBudget(256 << 10) // slow enough to observe
		must.Do(t, c.nodes[0].ResumeChange(t.Context()))
		taken, seen := false, []request.ChangeNode(nil)
		for range 2000 {
			time.Sleep(5 * time.Millisecond)
			l := c.nodes[1].LayoutProgress(t.Context())
			if l.Change == nil {
				break
			}
			i := slices.IndexFunc(l.Change.Nodes, func(n request.ChangeNode) bool { return n.Name == "n3" })
			if i < 0 {
				t.Fatalf("n3 is missing from %+v", l.Change)
			}
			n := l.Change.Nodes[i]
			seen = append(seen, n)
			taken = taken || n.Partitions == gains && n.Moved > int64(gains)*5000 && n.Bytes >= n.Moved && n.Rate > 0
		}

		if !taken {
			t.Errorf("n3 never reported the expected bytes and a transfer rate: %+v", seen)
		}
	})
}

func TestLayoutProgress_ReportsWaitReasons(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		c.startMove(func(*ring.State) {})
		c.cut(c.nodes[0], c.nodes[1:]...)
		c.changeProgress(c.nodes[0]) // records the others as unresponsive, unless the rebalancer already has
		time.Sleep(10 * time.Second)
		change, nodes := c.changeProgress(c.nodes[0])
		if !anyContainsAll(change.Waiting, "majority of voters: 1 of 4 are reachable") || !nodes["n3"].Silent || nodes["n0"].Silent {
			t.Errorf("wait reasons on an isolated node: %q; nodes %+v", change.Waiting, nodes)
		}
		if !anyContainsAll(change.Waiting, "n3 has not answered for 1", "the change is waiting for it") {
			t.Errorf("unresponsive new replica is not reported: %q", change.Waiting)
		}
		time.Sleep(time.Minute)
		if change, _ = c.changeProgress(c.nodes[0]); !anyContainsAll(change.Waiting, "n3", "waiting for it; if it is permanently lost, henge status says how to continue") {
			t.Errorf("no advice to amend after a minute: %q", change.Waiting)
		}
		c.heal(c.nodes[0], c.nodes[1:]...)
		time.Sleep(time.Minute) // until probes mark the nodes up
		for _, n := range c.nodes {
			n.LayoutProgress(t.Context()) // there is no gossip here, so spread the cluster state by RPC
		}
		time.Sleep(time.Minute)
		if l := c.nodes[1].LayoutProgress(t.Context()); l.Change != nil {
			t.Errorf("after a minute: %+v", l.Change)
		}
	})
}

func TestLayout_ListsDepartedNodes(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]
		must.Do(t, n.Stage(t.Context(), []request.LayoutStep{{Verb: ring.VerbRemove, Node: "n3"}}))
		plan := must.Get(n.Plan(t.Context()))(t)
		must.Do(t, n.Apply(t.Context(), plan.Hash))
		if l := n.Layout(); l.Change == nil || len(l.Left) > 0 {
			t.Errorf("node is listed as departed before the change has finished: %+v", l)
		}
		time.Sleep(time.Minute)
		if l := n.Layout(); l.Change != nil || !slices.Equal(l.Left, []string{"n3"}) {
			t.Errorf("after the change: %+v, departed nodes %v", l.Change, l.Left)
		}
	})
}
