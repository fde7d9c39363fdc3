package client_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// openThreeNodes opens a three-node cluster with a replication factor of 1.
func openThreeNodes(t *testing.T) []*henge.Node {
	t.Helper()
	dir := t.TempDir()
	nodes := make([]*henge.Node, 3)
	for i := range nodes {
		o := henge.Options{
			Name: fmt.Sprintf("n%d", i+1), HTTP: "127.0.0.1:0", RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0",
			LocalGossip: true, Partitions: 32, Replicas: 1,
		}
		if i == 0 {
			o.Init, o.Expect = true, len(nodes)
		} else {
			o.Join = []string{nodes[0].Addrs().Gossip}
		}
		node := must.Get(henge.Open(t.Context(), filepath.Join(dir, o.Name), o))(t)
		t.Cleanup(func() { _ = node.Close() }) // the test may have closed it already
		nodes[i] = node
	}
	for _, node := range nodes {
		must.Do(t, node.Ready(t.Context()))
	}
	return nodes
}

// countForwards sums henge_forwards_total over all nodes.
func countForwards(t *testing.T, nodes []*henge.Node) (sum int) {
	t.Helper()
	for _, node := range nodes {
		families := must.Get(node.Metrics().Gather())(t)
		for _, f := range families {
			if f.GetName() == "henge_forwards_total" {
				sum += int(f.GetMetric()[0].GetCounter().GetValue())
			}
		}
	}
	return sum
}

// A client with one seed discovers all nodes and sends each request to a replica of its key, so that nothing is
// forwarded.
func TestTopology_RoutesToReplica(t *testing.T) {
	nodes := openThreeNodes(t)
	c := must.Get(client.New(client.Options{URLs: []string{"http://" + nodes[0].Addrs().HTTP}}))(t)
	defer func() { _ = c.Close() }()
	b := c.Bucket("default")
	opts := henge.WriteOptions{Timeout: 20 * time.Second} // allow for a busy machine

	// Write until the client has learned the layout, after which no put is forwarded.
	must.Get(b.Put(t.Context(), "first", []byte("v"), opts))(t)
	settled := false
	for round := 0; round < 200 && !settled; round++ {
		before := countForwards(t, nodes)
		for i := range 20 {
			must.Get(b.Put(t.Context(), strconv.Itoa(i), []byte("v"), opts))(t)
		}
		settled = countForwards(t, nodes) == before
	}
	if !settled {
		t.Fatal("requests are still being forwarded")
	}

	// Gets are not forwarded either.
	before := countForwards(t, nodes)
	for i := range 100 {
		must.Get(b.Get(t.Context(), strconv.Itoa(i%20), henge.ReadOptions{Timeout: 20 * time.Second}))(t)
	}
	if more := countForwards(t, nodes) - before; more > 0 {
		t.Errorf("%d of 100 gets were forwarded", more)
	}

	// A request sent to a non-replica is forwarded in one hop.
	for _, node := range nodes {
		response, err := http.Get("http://" + node.Addrs().HTTP + "/v1/buckets/default/keys/7?timeout=20s")
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		if closed := response.Body.Close(); err != nil || closed != nil || string(body) != "v" {
			t.Errorf("%s: %q, %v", node.Addrs().HTTP, body, err)
		}
	}
	if more := countForwards(t, nodes) - before; more != 2 {
		t.Errorf("%d of three requests were forwarded, want 2", more)
	}
}

// listingRecorder is a transport that records the node of the last listing.
type listingRecorder struct{ host atomic.Value }

func (l *listingRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Has("limit") {
		l.host.Store(r.URL.Host)
	}
	return http.DefaultTransport.RoundTrip(r)
}

// Scans and queries within a partition key go to its replica, and the others to all nodes in turn.
func TestTopology_RoutesPartitionQueries(t *testing.T) {
	must.SkipUnlessLong(t)
	const bucket = "orders~customer"
	nodes := openThreeNodes(t)
	must.Get(nodes[0].CreateBucket(t.Context(), bucket, henge.BucketChange{}))(t)
	must.Do(t, nodes[0].EnsureIndex(t.Context(), bucket, "by-total", "@partition", "total"))
	must.Do(t, nodes[0].EnsureIndex(t.Context(), bucket, "by-status", "status"))

	var recorder listingRecorder
	c := must.Get(client.New(client.Options{URLs: []string{"http://" + nodes[0].Addrs().HTTP}, HTTP: &http.Client{Transport: &recorder}}))(t)
	defer func() { must.Do(t, c.Close()) }()
	hostsOf := func(o henge.ScanOptions) map[any]bool {
		o.Limit = 1
		o.Timeout = 20 * time.Second // allow for a busy machine
		hosts := make(map[any]bool)
		for range 6 {
			for _, err := range c.Bucket(bucket).Scan(t.Context(), o) {
				must.Do(t, err)
			}
			hosts[recorder.host.Load()] = true
		}
		return hosts
	}

	// Query until the client has learned the layout.
	for round := 0; len(hostsOf(henge.ScanOptions{Query: &henge.Query{Index: "by-status", Equal: []any{"open"}}})) < len(nodes); round++ {
		if round == 1000 {
			t.Fatal("queries of all partitions are not spread over the nodes")
		}
	}

	replica := must.Get(nodes[0].Explain(t.Context(), bucket, "alice/1"))(t).Preference[0].Node
	want := nodes[slices.IndexFunc(nodes, func(n *henge.Node) bool { return n.ID() == replica })].Addrs().HTTP
	for name, o := range map[string]henge.ScanOptions{
		"prefix": {Prefix: "alice/"},
		"range":  {From: "alice/1", Before: "alice/5"},
		"index":  {Query: &henge.Query{Index: "by-total", Equal: []any{"alice"}}},
	} {
		if hosts := hostsOf(o); len(hosts) != 1 || !hosts[want] {
			t.Errorf("%s: sent to %v, want only %s", name, hosts, want)
		}
	}
}
