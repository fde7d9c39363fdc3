package henge

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// OpenInMemory is like [Open] but uses an in-memory file system, which is discarded on Close. It is intended for tests.
func OpenInMemory(ctx context.Context, o Options) (*Node, error) {
	o.Seams.FS = vfs.NewMem()
	return Open(ctx, "", o)
}

// Memory runs a cluster in one process, on an in-memory network and file system. It is intended for tests, and works
// inside a testing/synctest bubble. For fault injection, see package [github.com/hengedb/henge/jepsen/lab].
type Memory struct {
	size    int
	network *memnet.Network
	roster  roster.Roster

	mu    sync.Mutex // guards nodes
	nodes map[string]memMachine
}

// memMachine is a node's host name and disk, which persist across restarts of the node.
type memMachine struct {
	host string
	disk vfs.FS
}

// NewMemory returns a Memory for a cluster of size nodes. The cluster is bootstrapped once all of them are open.
func NewMemory(size int) *Memory {
	return &Memory{size: size, network: memnet.New(), nodes: make(map[string]memMachine)}
}

// Open opens the named node. Reopening a closed node preserves its data.
//
// Open overrides the node's name, its RPC and gossip addresses and its bootstrap options. If o.HTTP is set, the node
// listens on that address on the real network, under the rules of Options.Insecure. As in any cluster, nodes beyond the
// initial size wait to be added by a layout change.
func (m *Memory) Open(ctx context.Context, name string, o Options) (*Node, error) {
	machine, first := m.machineFor(name)

	// The first node that is opened bootstraps the cluster, and the others join it.
	o.Name = name
	o.RPC = machine.host + ":7421"
	o.Gossip = machine.host + ":7422"
	o.Init = first
	o.Expect = 0
	o.Join = []string{firstHost + ":7422"}
	if first {
		o.Expect = m.size
	}
	o.Partitions = cmp.Or(o.Partitions, minPartitions(m.size))

	o.Seams.FS = machine.disk
	o.Seams.Network = hybridNetwork{m.network.Host(machine.host), o.RPC}
	o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) { return m.roster.Join(self), nil }
	return Open(ctx, "", o)
}

// firstHost is the host of the node that bootstraps the cluster.
const firstHost = "host-1"

// machineFor returns the named node's machine, creating it if necessary. first reports whether the node bootstraps the
// cluster.
func (m *Memory) machineFor(name string) (machine memMachine, first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	machine, known := m.nodes[name]
	if !known {
		machine = memMachine{host: fmt.Sprintf("host-%d", len(m.nodes)+1), disk: vfs.NewMem()}
		m.nodes[name] = machine
	}
	return machine, machine.host == firstHost
}

// minPartitions returns the smallest valid partition count for a cluster of this many nodes. In-memory clusters use it
// because tests store few keys and start clusters often.
func minPartitions(nodes int) int {
	q := 8
	for q < 8*nodes {
		q *= 2
	}
	return q
}

// hybridNetwork carries node-to-node traffic in memory and client traffic over TCP.
type hybridNetwork struct {
	*memnet.Host
	rpcAddr string // the node's in-memory RPC address
}

var _ rpc.Network = hybridNetwork{}

// Listen listens in memory if addr is the RPC address, and on TCP otherwise.
func (b hybridNetwork) Listen(addr string) (net.Listener, error) {
	if addr == b.rpcAddr {
		return b.Host.Listen(addr)
	}
	return rpc.TCP{}.Listen(addr)
}
