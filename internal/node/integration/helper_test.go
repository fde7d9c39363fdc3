package integration

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// testCluster runs complete nodes in a synctest bubble, on an in-memory network and file system, so that results do not
// depend on machine load.
type testCluster struct {
	t      *testing.T
	net    *memnet.Network
	roster roster.Roster
	nodes  []*henge.Node
	disks  []vfs.FS

	configure func(*henge.Options)
}

// withCluster runs f against a ready cluster of the given size.
func withCluster(t *testing.T, size int, f func(t *testing.T, c *testCluster)) {
	t.Helper()
	withClusterOptions(t, size, func(*henge.Options) {}, f)
}

// withClusterOptions is like withCluster, but applies configure to each node's options.
func withClusterOptions(t *testing.T, size int, configure func(*henge.Options), f func(t *testing.T, c *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, net: memnet.New(), nodes: make([]*henge.Node, size), configure: configure}
		t.Cleanup(func() {
			for i, node := range c.nodes {
				if node != nil {
					c.close(i)
				}
			}
		})
		for range size {
			c.disks = append(c.disks, vfs.NewMem())
		}
		for i := range size {
			c.open(i)
		}
		c.waitReady()
		f(t, c)
	})
}

// open starts node i on its existing disk.
func (c *testCluster) open(i int) {
	c.t.Helper()
	name := fmt.Sprintf("n%d", i+1)
	o := henge.Options{
		CacheBytes: 2 << 20, Partitions: 64, // small, for fast startup
		Name: name, RPC: name + ":7421", Gossip: name + ":7422", Join: []string{"n1:7422"}, Init: i == 0,
		Seams: henge.Seams{FS: c.disks[i], Network: c.net.Host(name), Membership: c.join},
	}
	if o.Init {
		o.Expect = len(c.nodes)
	}
	c.configure(&o)
	node, err := henge.Open(c.t.Context(), "node", o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes[i] = node
}

// join implements Seams.Membership.
func (c *testCluster) join(self ring.Peer) (replication.Membership, error) {
	return c.roster.Join(self), nil
}

func (c *testCluster) waitReady() {
	c.t.Helper()
	for i, node := range c.nodes {
		if err := node.Ready(c.t.Context()); err != nil {
			c.t.Fatalf("node %d: %v", i, err)
		}
	}
}

func (c *testCluster) close(i int) {
	c.t.Helper()
	if err := c.nodes[i].Close(); err != nil {
		c.t.Errorf("close node %d: %v", i, err)
	}
	c.nodes[i] = nil
}

func (c *testCluster) countHints() (hints int64) {
	for _, node := range c.nodes {
		if node != nil {
			hints += node.Status(c.t.Context()).Hints.Count
		}
	}
	return hints
}

func openNode(t *testing.T, dir string, o henge.Options) *henge.Node {
	t.Helper()
	node := must.Get(henge.Open(t.Context(), dir, o))(t)
	t.Cleanup(func() { _ = node.Close() }) // the test may have closed it
	return node
}

// openInMemory opens a standalone in-memory node and waits until it is ready.
func openInMemory(t *testing.T, o henge.Options) *henge.Node {
	t.Helper()
	node := must.Get(henge.OpenInMemory(t.Context(), o))(t)
	t.Cleanup(func() { _ = node.Close() }) // the test may have closed it
	must.Do(t, node.Ready(t.Context()))
	return node
}

func hostOf(i int) string { return fmt.Sprintf("n%d", i+1) }

// keysCoordinatedBy returns keys in the default bucket whose coordinator is n.
func keysCoordinatedBy(n *henge.Node, prefix string, count int) (keys []string) {
	layout := n.Layout()
	for i := 0; len(keys) < count; i++ {
		key := fmt.Sprint(prefix, "-", i)
		partition := ring.PositionOf("default", key).Partition(layout.Partitions)
		if layout.Nodes[layout.Replicas[partition][0]].ID == n.ID() {
			keys = append(keys, key)
		}
	}
	return keys
}
