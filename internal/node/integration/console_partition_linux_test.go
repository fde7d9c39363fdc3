package integration

import (
	"fmt"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// While all packets between n3 and the other two processes are dropped, the console of each side shows what that side has, and
// names the nodes that it cannot reach. Afterwards, both show what a get of all replicas returns, and that n3 is behind.
func TestConsole_RealPartition(t *testing.T) {
	skipUnlessBrowser(t)
	network := cluster.NewNamespaces(t, 3)
	nodes := cluster.Run(t, cluster.Options{Network: network}).Nodes()
	majority, minority := proxyConsole(t, nodes[0]), proxyConsole(t, nodes[2])
	b := startChromium(t)

	// All replicas begin with the same values. Without hinted handoff and anti-entropy, only a get repairs them.
	bucket := pinnedClient(t, nodes[0]).Bucket("default")
	put := func(key, value string, w request.Count) {
		t.Helper()
		o := henge.WriteOptions{W: w, ContentType: "text/plain", Timeout: browserTimeout / 4}
		retry(t, func() error { return errorOf(bucket.Put(t.Context(), key, []byte(value), o)) })
	}
	put("replaced", "old", henge.All)
	put("deleted", "old", henge.All)
	for _, n := range nodes {
		must.Get(pinnedClient(t, n).Govern(t.Context(), request.Govern{Pause: request.WorkClasses()}))(t)
	}

	wantShown := func(key string, content []string, texts ...string) {
		t.Helper()
		b.showKey("default", key, texts...)
		if got := b.shownContent(); !slices.Equal(got, content) {
			t.Errorf("%s: the console at %s shows %q, want %q", key, b.eval("status.name"), got, content)
		}
	}
	oldValue, newValue := []string{"old"}, []string{"new"}

	// Only the majority receives the writes.
	must.Do(t, network.Partition([]int{0, 1}, []int{2}))
	awaitLastNodeIsolated(t, nodes)
	put("replaced", "new", 2)
	retry(t, func() error {
		return errorOf(bucket.Delete(t.Context(), "deleted", henge.WriteOptions{Timeout: browserTimeout / 4}))
	})

	b.open(majority)
	const withoutN3 = ". n3 did not respond, and may have other versions."
	wantShown("replaced", newValue, "The key has one value"+withoutN3, "A read with R=3 fails.")
	wantShown("deleted", nil, "The key was deleted"+withoutN3, "A read with R=3 fails.")

	// The order of the silent nodes depends on the key.
	b.open(minority)
	for _, key := range []string{"replaced", "deleted"} {
		wantShown(key, oldValue, "The key has one value.", "A read with R=2 or 3 fails.")
		b.want(`/(n1 and n2|n2 and n1) did not respond, and may have other versions/.test(textOf('#key-summary'))`)
	}

	// The open page of n3 notices the end of the partition without any input.
	network.Heal()
	const behind = "n3 is behind: it has an outdated value."
	const reads = "A read with R=1 can be stale, as when it reaches only n3. A read with R=2 or 3 returns this result."
	b.awaitText("#key-summary", behind)
	for _, console := range []string{minority, majority} {
		b.open(console)
		wantShown("deleted", nil, "The key was deleted.", behind, reads)
		wantShown("replaced", newValue, "The key has one value.", behind, reads)
		b.await(`textOf('.value.outdated b') === 'outdated, on n3' && textOf('.value.outdated pre') === 'old'`)
	}

	// A get returns the same, and repairs n3.
	for key, shown := range map[string][]string{"deleted": nil, "replaced": newValue} {
		if got := readContent(t, bucket, key); !slices.Equal(got, shown) {
			t.Errorf("%s: the console has shown %q, but a get returns %q", key, shown, got)
		}
		wantShown(key, shown, "Every read returns this result.")
	}
}

// awaitLastNodeIsolated waits until the gossip of each side lists only that side. Until then, a slow write may try a node of
// the other side as a last resort, and TCP would deliver that call once the partition has healed.
func awaitLastNodeIsolated(t *testing.T, nodes []*cluster.Node) {
	t.Helper()
	last := nodes[len(nodes)-1].Name
	for _, n := range nodes {
		retry(t, func() error {
			status, err := n.Status(t.Context())
			for _, m := range status.Members {
				isSameSide := (m.Name == last) == (n.Name == last)
				isInGossip := m.Document != ring.Name{}
				if isInGossip != isSameSide || (m.Health == request.HealthUp) != isSameSide {
					return fmt.Errorf("%s reports %+v", n.Name, m)
				}
			}
			return err
		})
	}
}

// proxyConsole returns a URL on loopback that leads to a node in another network namespace.
func proxyConsole(t *testing.T, n *cluster.Node) string {
	t.Helper()
	transport := n.Transport()
	t.Cleanup(transport.CloseIdleConnections)

	proxy := httputil.NewSingleHostReverseProxy(must.Get(url.Parse(n.URL))(t))
	proxy.Transport = transport
	proxy.ErrorLog = log.New(t.Output(), n.Name+": ", 0)
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL
}

func pinnedClient(t *testing.T, n *cluster.Node) *client.Client {
	t.Helper()
	c := must.Get(n.Client(client.Options{Timeout: browserTimeout / 2}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	return c
}
