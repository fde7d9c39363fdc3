package membership

import (
	"errors"
	"testing"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// An expelled node gives up its store only if its peer says so, and the layout has not been forced behind its back.
func TestExpulsion_MarksStore(t *testing.T) {
	for name, tc := range map[string]struct{ rejoin, wasForced, wantMarked bool }{
		"told to rejoin":        {rejoin: true, wantMarked: true},
		"not told to rejoin":    {},
		"after a forced layout": {rejoin: true, wasForced: true},
	} {
		t.Run(name, func(t *testing.T) {
			withBareNode(t, nil, func(t *testing.T, n *Node) {
				n.maybeBootstrap([]ring.Peer{{ID: n.opts.Store.NodeID(), Name: "n1", RPC: "n1:7421"}})
				var stopErr error
				n.opts.Stop = func(err error) { stopErr = err }

				by := n.ClusterState().Name()
				by.Version += 10
				if tc.wasForced {
					by.Era.Number++
				}
				n.handleExpulsion(rpc.Hello{Cluster: n.ClusterState().Cluster, Expelled: &by, Rejoin: tc.rejoin})

				if !errors.Is(stopErr, request.ErrExpelled) || n.isMarkedRemoved() != tc.wantMarked {
					t.Errorf("the node stopped with %v; its store is marked: %v", stopErr, n.isMarkedRemoved())
				}
			})
		})
	}
}
