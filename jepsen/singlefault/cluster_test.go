//go:build long

package singlefault

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

const (
	clientHost  = "app"
	roundTrip   = time.Millisecond
	normalFsync = 2 * time.Millisecond
	storedKeys  = 12 // per bucket; they are only read
	storedValue = `{"status":"open"}`
)

// Each kind of bucket is named for its setting. The last bucket has the claims of unique values.
var bucketSettings = []struct {
	name     string
	settings henge.BucketSettings
}{
	{"siblings", henge.BucketSettings{}},
	{"strict", henge.BucketSettings{Strict: true}},
	{"lww", henge.BucketSettings{Policy: "lww"}},
	{"merge", henge.BucketSettings{Policy: "merge"}},
	{"linearizable", henge.BucketSettings{Linearizable: true}},
	{"linearizable~user", henge.BucketSettings{Linearizable: true}},
	{"claims", henge.BucketSettings{Linearizable: true}},
}

// cluster is the lab of one seed.
type cluster struct {
	*sim.Lab
	rand     *rand.Rand // used only by the test's own goroutine
	faulty   *sim.Node
	busyKeys map[string]string // by bucket
	routes   []route
	closers  []func() error

	faultyDisk *readDelayDisk // nil unless the fault affects reads
}

// route is a way in which a program reaches the cluster.
type route struct {
	name string
	// bucket returns a bucket for the nth call.
	bucket func(name string, n int) kv.ExtendedBucket
	// onlyLists marks a client that can learn of the fault only from its scans and queries.
	onlyLists bool
	// retriesItself marks a Henge client, which must keep the promise without kv.Retry.
	retriesItself bool
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newCluster(t *testing.T, l *sim.Lab, seed uint64, f fault) *cluster {
	c := &cluster{Lab: l, rand: rand.New(rand.NewPCG(seed, 1)), busyKeys: make(map[string]string)}
	c.faulty = pick(c.rand, l.Nodes()...)

	hosts := append(l.Names(), clientHost)
	for i, n := range l.Nodes() {
		n.SlowDisk(normalFsync)
		for _, other := range hosts[i+1:] {
			l.Net.SetDistance(n.Name(), other, roundTrip)
		}
	}

	time.Sleep(5 * time.Second) // until the format level has risen
	c.createBuckets(t)
	if f.affectsReads {
		c.faultyDisk = restartWithReadDelay(t, c.faulty, tinyCacheBytes, 0)
		time.Sleep(warmUpPeriod)
	}
	c.openRoutes(t, f)
	return c
}

func (c *cluster) createBuckets(t *testing.T) {
	node := c.faulty.Process()
	for _, b := range bucketSettings {
		bucket := must.Get(node.OpenBucket(t.Context(), b.name, b.settings))(t)
		must.Do(t, node.EnsureIndex(t.Context(), b.name, "by-status", "status"))
		for i := range storedKeys {
			must.Get(bucket.Put(t.Context(), storedKey(i), []byte(storedValue), henge.WriteOptions{}))(t)
		}

		// The faulty node is a replica of each busy key, and in half of the cases its coordinator.
		rank := pick(c.rand, 0, 0, 1, 2)
		for i := 0; c.busyKeys[b.name] == ""; i++ {
			key := fmt.Sprint("busy", i)
			if must.Get(node.Explain(t.Context(), b.name, key))(t).Preference[rank].Name == c.faulty.Name() {
				c.busyKeys[b.name] = key
			}
		}
		must.Get(counters(bucket).Create(t.Context(), c.busyKeys[b.name], counter{}))(t)
	}
}

func storedKey(n int) string { return fmt.Sprintf("stored/%02d", n%storedKeys) }

func (c *cluster) openRoutes(t *testing.T, f fault) {
	var allURLs, healthyURLs []string
	var healthy []*henge.Node
	for _, n := range c.Nodes() {
		allURLs = append(allURLs, n.URL())
		if n != c.faulty {
			healthyURLs = append(healthyURLs, n.URL())
			healthy = append(healthy, n.Process())
		}
	}

	host := c.Net.Host(clientHost)
	newClient := func() func(string, int) kv.ExtendedBucket {
		remote := must.Get(client.New(client.Options{URLs: allURLs, HTTP: c.newHTTPClient(host)}))(t)
		c.closers = append(c.closers, remote.Close)
		return func(name string, _ int) kv.ExtendedBucket { return remote.Bucket(name) }
	}
	embed := func(nodes ...*henge.Node) func(string, int) kv.ExtendedBucket {
		return func(name string, n int) kv.ExtendedBucket { return nodes[n%len(nodes)].Bucket(name) }
	}
	plain := &plainClient{http: c.newHTTPClient(host), urls: healthyURLs}

	c.routes = []route{
		{name: "client", bucket: newClient(), retriesItself: true},
		{name: "listing client", bucket: newClient(), onlyLists: true},
		{name: "healthy node", bucket: embed(healthy...)},
		{name: "HTTP", bucket: plain.bucket},
	}
	if f.isDiskFault {
		c.routes = append(c.routes, route{name: "faulty node", bucket: embed(c.faulty.Process())})
	}
}

func (c *cluster) newHTTPClient(host *sim.Host) *http.Client {
	transport := &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) },
		MaxIdleConnsPerHost: client.DefaultMaxConns,
	}
	c.closers = append(c.closers, func() error {
		transport.CloseIdleConnections()
		return nil
	})
	return &http.Client{Transport: transport}
}

func (c *cluster) closeRoutes(t *testing.T) {
	for _, closeRoute := range slices.Backward(c.closers) {
		must.Do(t, closeRoute())
	}
}
