package henge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/hengedb/henge/internal/syserr"
	"github.com/hengedb/henge/storage/clock"
)

// A node stops once its address has been missing in maxAddressMisses consecutive checks, so that it outlasts a restart
// of the network service or the renewal of a DHCP lease.
const (
	addressCheckInterval = 5 * time.Second
	maxAddressMisses     = 3
)

// watchAddress stops the node if the machine loses the IP address that the node advertises. Peers cannot reach it any
// more, and only a restart chooses a new address. A cluster of one node keeps running, because it has no peers.
func (n *Node) watchAddress(isMissing func(ctx context.Context, host string) bool) {
	host, _, err := net.SplitHostPort(n.addrs.Gossip)
	if err != nil || isMissing(n.ctx, host) {
		return // the node does not gossip, or advertises an address that is translated to one of this machine
	}

	for misses := 0; clock.Sleep(n.ctx, n.opts.Seams.Clock, addressCheckInterval) == nil; {
		state := n.clusterState()
		isAlone := state != nil && len(state.Members) == 1
		if isAlone || !isMissing(n.ctx, host) {
			misses = 0
			continue
		}

		misses++
		if misses == maxAddressMisses {
			n.fail(fmt.Errorf("address %s is no longer assigned to this machine, so other nodes cannot reach this one; restart the node to use the new address", host))
			return
		}
	}
}

// isAddressMissing reports whether the kernel refuses to bind to an IP address because no interface has it. Listing the
// interfaces instead would need a netlink socket, which a hardened service may not open.
func isAddressMissing(ctx context.Context, host string) bool {
	conn, err := new(net.ListenConfig).ListenPacket(ctx, "udp", net.JoinHostPort(host, "0"))
	if err == nil {
		err = conn.Close()
	}
	return errors.Is(syserr.Normalize(err), syscall.EADDRNOTAVAIL)
}
