//go:build linux

package libraries

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

const (
	nodeCount = 3
	bucket    = "app"
	// redisListener is the offset of a node's Redis port, after those of package cluster.
	redisListener = cluster.Gossip + 1
	// progressTimeout bounds every wait. It only ends a test that is stuck.
	progressTimeout = 2 * time.Minute
)

func TestMain(m *testing.M) {
	// The henge binary must be built in its own module, with that module's versions.
	if err := os.Chdir(".."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	logging.Disable() // go-redis would log every attempt to reach a killed node
	os.Exit(cluster.Main(m))
}

// testCluster is a cluster with Redis listeners, and a bucket for the libraries.
type testCluster struct {
	nodes   []*cluster.Node
	urls    []string        // of each node's Redis listener
	clients []*redis.Client // one for each node
}

// startCluster starts a cluster on the network with the given request timeout.
func startCluster(t *testing.T, network cluster.Network, timeout time.Duration) *testCluster {
	t.Helper()
	processes := cluster.Run(t, cluster.Options{
		Binary: cluster.Built(t), Nodes: nodeCount, Network: network,
		Each: func(node int) []string { return []string{"--redis", network.Address(node, redisListener)} },
	})
	c := &testCluster{nodes: processes.Nodes()}

	admin := c.admin(t)
	must.Get(admin.SetSettings(t.Context(), client.SettingsChange{TimeoutMillis: new(timeout.Milliseconds())}))(t)
	must.Get(admin.CreateBucket(t.Context(), bucket, client.BucketChange{Policy: new("lww")}))(t)

	for i, n := range c.nodes {
		url := fmt.Sprintf("redis://%s:any@%s", bucket, network.Address(i, redisListener))
		opts := must.Get(redis.ParseURL(url))(t)
		opts.Dialer = n.Dial
		opts.ReadTimeout = progressTimeout // go-redis would repeat a command that is merely slow

		redisClient := redis.NewClient(opts)
		t.Cleanup(func() { must.Do(t, redisClient.Close()) })
		c.urls = append(c.urls, url)
		c.clients = append(c.clients, redisClient)
	}
	return c
}

// startOnLoopback starts a cluster for tests in which no request may fail, however slow the machine is.
func startOnLoopback(t *testing.T) *testCluster {
	t.Helper()
	return startCluster(t, must.Get(cluster.Loopback(t.Context(), nodeCount+1))(t), 20*time.Second)
}

func (c *testCluster) admin(t *testing.T) *client.Client {
	t.Helper()
	admin := must.Get(c.nodes[0].Client(client.Options{Timeout: progressTimeout}))(t)
	t.Cleanup(func() { must.Do(t, admin.Close()) })
	return admin
}

// coordinatorOf returns the index of the first node in the key's preference list.
func (c *testCluster) coordinatorOf(t *testing.T, key string) int {
	t.Helper()
	first := must.Get(c.admin(t).Explain(t.Context(), bucket, key))(t).Preference[0]
	return slices.IndexFunc(c.nodes, func(n *cluster.Node) bool { return n.Name == first.Name })
}
