package client

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The order in which a call tries seven nodes that all reject it, until it gives up. The replicas are nodes 5 to 7. A
// question mark is a ping that fails.
func TestNodePlan_Order(t *testing.T) {
	for name, tc := range map[string]struct {
		down, cutOff, unreached []ring.NodeID
		want                    string
	}{
		"all are healthy":           {want: "5 6 7 1"},
		"a replica is cut off":      {cutOff: []ring.NodeID{5}, want: "6 7 1 2 5"},
		"a replica is down":         {down: []ring.NodeID{5}, want: "6 7 1 2 5?"},
		"the quorum is cut off":     {cutOff: []ring.NodeID{5, 6}, unreached: []ring.NodeID{5, 6}, want: "7 5 6 1"},
		"the quorum is down":        {down: []ring.NodeID{5, 6}, unreached: []ring.NodeID{5, 6}, want: "7 5? 6? 1 2 3"},
		"all are down":              {down: []ring.NodeID{1, 2, 3, 4, 5, 6, 7}, want: "5 6 7 1"},
		"the minority is unreached": {down: []ring.NodeID{5}, unreached: []ring.NodeID{5}, want: "6 7 1 2 5?"},
	} {
		plan := nodePlan{topo: &topology{}}
		for id := ring.NodeID(1); id <= 7; id++ {
			n := &node{id: id, up: !slices.Contains(tc.down, id), nodeHealth: &nodeHealth{}}
			n.isCutOff.Store(slices.Contains(tc.cutOff, id))
			plan.topo.nodes = append(plan.topo.nodes, n)
		}
		plan.replicas = plan.topo.nodes[4:]

		rejection := &request.QuorumError{Need: 2}
		results := []request.Result{request.ResultDown, request.ResultTimeout} // a partition may not have been detected yet
		for i, id := range tc.unreached {
			rejection.Replicas = append(rejection.Replicas, request.ReplicaResult{Node: id, Role: request.Primary, Result: results[i]})
		}

		var steps []string
		for !plan.isExhausted() && plan.hasUntried() {
			n, toPing := plan.next(0)
			for _, pinged := range toPing {
				steps = append(steps, fmt.Sprintf("%d?", pinged.id))
				plan.markTried(pinged)
			}
			if n != nil {
				steps = append(steps, fmt.Sprint(uint64(n.id)))
				plan.markTried(n)
				plan.recordRejection(rejection)
			}
		}
		if got := strings.Join(steps, " "); got != tc.want {
			t.Errorf("%s: the order is %s, want %s", name, got, tc.want)
		}
	}
}

// A call revisits nodes in the order of their last attempts, beginning with those that it has never tried.
func TestNodePlan_LeastRecentlyTried(t *testing.T) {
	for name, tc := range map[string]struct {
		tried, busy []ring.NodeID
		want        ring.NodeID // 0 for none
	}{
		"one pass":           {tried: []ring.NodeID{2, 3, 1}, want: 2},
		"tried again":        {tried: []ring.NodeID{2, 3, 1, 2}, want: 3},
		"never tried":        {tried: []ring.NodeID{1, 2, 1}, want: 3},
		"the oldest is busy": {tried: []ring.NodeID{2, 3, 1}, busy: []ring.NodeID{2}, want: 3},
		"all are busy":       {tried: []ring.NodeID{1, 2, 3}, busy: []ring.NodeID{1, 2, 3}},
	} {
		plan := nodePlan{topo: &topology{}}
		for id := ring.NodeID(1); id <= 3; id++ {
			plan.topo.nodes = append(plan.topo.nodes, &node{id: id, nodeHealth: &nodeHealth{}})
		}
		for _, id := range tc.tried {
			plan.markTried(plan.topo.nodes[id-1])
		}

		var got ring.NodeID
		if n := plan.leastRecentlyTried(func(n *node) bool { return !slices.Contains(tc.busy, n.id) }); n != nil {
			got = n.id
		}
		if got != tc.want {
			t.Errorf("%s: got node %d, want %d", name, got, tc.want)
		}
	}
}

// A node that has replaced a dead member at its address shares its health with that member, until that is removed.
func TestNodePlan_RevisitsSharedAddress(t *testing.T) {
	c := must.Get(New(Options{URLs: []string{"http://a:1", "http://b:1"}}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	members := []request.LayoutNode{{ID: 1, HTTP: "a:1", Up: true}, {ID: 2, HTTP: "b:1"}, {ID: 3, HTTP: "b:1", Up: true}}
	topo := must.Get(c.newTopology(&request.Layout{Partitions: 1, Nodes: members, Replicas: [][]int{{0, 1, 2}}}))(t)

	plan := nodePlan{topo: topo}
	plan.markTried(topo.nodes[2])
	plan.markTried(topo.nodes[0])
	if n := plan.leastRecentlyTried(func(*node) bool { return true }); n.base.Host != "b:1" {
		t.Errorf("got the node at %s, want b:1", n.base.Host)
	}
}
