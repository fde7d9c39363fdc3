//go:build unix

package cluster

import (
	"context"
	"net"
	"os/exec"
)

// A node's listeners. Each value is the offset of its port from the node's first port.
const (
	HTTP   = 0
	RPC    = 1
	Gossip = 2
	Redis  = 4 // only if Options.Each passes --redis
)

// Network is the network on which a cluster's nodes run.
type Network interface {
	// Address returns the host:port of one of a node's listeners.
	Address(node, listener int) string
	// Start starts cmd on the given node's network, like cmd.Start.
	Start(node int, cmd *exec.Cmd) error
	// Dial connects to addr as a client of the given node. It is not affected by faults between nodes.
	Dial(ctx context.Context, node int, network, addr string) (net.Conn, error)
}

// Loopback returns a Network that uses free loopback ports and cannot inject faults.
func Loopback(ctx context.Context, nodes int) (Network, error) {
	base, err := FreePorts(ctx, nodes)
	return loopbackNetwork{base}, err
}

// loopbackNetwork assigns loopback ports starting at base.
type loopbackNetwork struct{ base int }

var _ Network = loopbackNetwork{}

// Address implements Network.
func (p loopbackNetwork) Address(node, listener int) string {
	return loopbackAddr(p.base + node*portsPerNode + listener)
}

// Start implements Network.
func (loopbackNetwork) Start(_ int, cmd *exec.Cmd) error { return cmd.Start() }

// Dial implements Network.
func (loopbackNetwork) Dial(ctx context.Context, _ int, network, addr string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, network, addr)
}
