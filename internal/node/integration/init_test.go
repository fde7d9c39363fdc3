package integration

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A node with Init and an empty disk joins the cluster of its seeds, and bootstraps one only if none responds. The test
// uses real gossip, whose first contact comes after the node's first chance to bootstrap.
func TestBootstrap_InitTriesSeedsFirst(t *testing.T) {
	must.SkipUnlessLong(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func(seeds ...string) (node *henge.Node, cluster string) {
		node = openNode(t, "node", henge.Options{
			Init: true, Join: seeds, RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", LocalGossip: true,
			Partitions: 16, CacheBytes: 2 << 20, Seams: henge.Seams{FS: vfs.NewMem()},
		})
		for node.Status(ctx).Cluster == "" {
			must.Do(t, ctx.Err())
			time.Sleep(5 * time.Millisecond)
		}
		return node, node.Status(ctx).Cluster
	}

	first, existing := open("invalid..name:7422") // fails to resolve without a DNS query
	if _, cluster := open(relayAfterDelay(t, first.Addrs().Gossip)); cluster != existing {
		t.Errorf("the node is in cluster %s, but its seed in %s", cluster, existing)
	}
}

// relayAfterDelay returns an address whose first connection reaches target only after a node could have bootstrapped.
func relayAfterDelay(t *testing.T, target string) string {
	listener := must.Get(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	var relay sync.WaitGroup
	t.Cleanup(func() {
		must.Do(t, listener.Close())
		relay.Wait()
	})

	relay.Go(func() {
		in, err := listener.Accept()
		if err != nil {
			t.Errorf("the seed was not contacted: %v", err)
			return
		}
		defer in.Close() //nolint:errcheck // the exchange is over by then

		time.Sleep(200 * time.Millisecond)
		out, err := new(net.Dialer).DialContext(t.Context(), "tcp", target)
		if err != nil {
			t.Error(err)
			return
		}
		defer out.Close() //nolint:errcheck // as above

		// If a copy fails, the node does not join, which the test reports.
		relay.Go(func() { _, _ = io.Copy(out, in) })
		_, _ = io.Copy(in, out)
	})
	return listener.Addr().String()
}
