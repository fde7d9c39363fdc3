package cluster

import (
	"errors"
	"os"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
)

// Namespaces is a Network with a network namespace for each node. It lets tests outside jepsen, which cannot import
// package tap, partition a cluster.
type Namespaces struct {
	Network
	links *link.Table
}

// NewNamespaces returns a network that lasts until the test ends. It skips the test without root or /dev/net/tun.
func NewNamespaces(t testing.TB, nodes int) *Namespaces {
	t.Helper()
	links := link.NewTable(1, nodes)
	network, err := tap.New(links)
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) {
		t.Skipf("this host has no network namespaces: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	return &Namespaces{Network: network, links: links}
}

// Partition drops all packets between two groups of nodes, which are numbered from 0. Clients still reach every node.
func (n *Namespaces) Partition(a, b []int) error {
	for _, pair := range link.Split(a, b) {
		if err := n.links.Set(pair, link.State{Cut: true}); err != nil {
			return err
		}
	}
	return nil
}

// Heal ends all partitions.
func (n *Namespaces) Heal() { n.links.Heal() }
