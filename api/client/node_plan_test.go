package client

import (
	"fmt"
	"slices"
	"strings"
	"testing"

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
