package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
)

// portsPerNode is the distance between the base ports of consecutive nodes, as in "henge dev".
const portsPerNode = 10

// lastListener is the offset of a node's last port from its base port.
const lastListener = 4

// The port range is below the kernel's ephemeral range, so that an outgoing connection cannot take the port of a
// stopped node, and above the range used by the tests of "henge dev".
const (
	lowestPort  = 15_000
	highestPort = 32_000
)

// FreePorts returns a base port at which a cluster of the given size can currently listen. Node i uses base+10i for
// HTTP and the next two ports for RPC and gossip. The base is random because several packages are tested in parallel.
func FreePorts(ctx context.Context, nodes int) (int, error) {
	for range 100 {
		base := lowestPort + rand.IntN(highestPort-lowestPort-nodes*portsPerNode)
		if arePortsFree(ctx, base, nodes) {
			return base, nil
		}
	}
	return 0, errors.New("no free port range for a cluster after 100 attempts")
}

// arePortsFree reports whether all TCP and UDP ports of a cluster at base can be bound.
func arePortsFree(ctx context.Context, base, nodes int) bool {
	var config net.ListenConfig
	for i := range nodes * portsPerNode {
		if i%portsPerNode > lastListener {
			continue
		}
		addr := loopbackAddr(base + i)
		tcp, err := config.Listen(ctx, "tcp", addr)
		if err != nil {
			return false
		}
		udp, err := config.ListenPacket(ctx, "udp", addr)
		if err == nil {
			err = udp.Close()
		}
		if errors.Join(err, tcp.Close()) != nil {
			return false
		}
	}
	return true
}

func loopbackAddr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
