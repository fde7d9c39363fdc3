package henge

import (
	"context"
	"errors"
	"log/slog"
	"net"

	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// peerNetwork returns the network over which the node reaches other nodes. A standalone node must reach none, because
// its directory may be a copy of a live member's, and only gossip detects two processes with one node ID.
func (o *Options) peerNetwork() rpc.Network {
	if o.RPC == "" {
		return standaloneNetwork{o.Seams.Network}
	}
	return rpc.Routed{Network: o.Seams.Network, Routes: o.Seams.Routes}
}

type standaloneNetwork struct{ rpc.Network }

// Dial always fails.
func (standaloneNetwork) Dial(context.Context, string) (net.Conn, error) {
	return nil, errors.New("this node runs standalone and contacts no other")
}

// warnIfStandaloneMember logs why requests will fail if a standalone node has the directory of a larger cluster.
func (n *Node) warnIfStandaloneMember() {
	state := n.clusterState()
	if n.opts.RPC != "" || state == nil || len(state.Members) == 1 {
		return
	}

	n.log.Warn("node runs standalone, but its directory belongs to a cluster; requests that need other members will fail",
		slog.String("members", ring.NamesOf(state.Members)),
		slog.String("hint", "to work on a copy of the data, use henge backup and henge restore; if this is the member itself, set its RPC and gossip addresses"))
}
