//go:build long

package soak

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/jepsen/internal/slowpoll"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
)

const (
	nodeCount = 3
	// partitions is the minimum for three nodes, because the cost of idle time grows with it.
	partitions = 32
)

// Resource usage levels off over eight days with the default settings, which cross the grace period, the feed's
// retention and the weekly scrub.
func TestSoak_EightDays(t *testing.T) {
	must.SkipUnlessLong(t)
	if os.Getenv("HENGE_WEEK") == "" {
		t.Skip("takes too long for CI; set HENGE_WEEK=1")
	}

	simulate(t, func(t *testing.T, c *virtualCluster) {
		c.soak(24*time.Hour, 200)
		scrubs := c.nodeMetrics(0)["henge_exchange_trees_built_total"]
		t.Logf("n1 has built %v Merkle trees", scrubs)
		if scrubs < partitions {
			t.Errorf("n1 has not scrubbed all of its %d partitions", partitions)
		}
	})
}

// The same holds if the grace period and the retention, and with them each "day", last an hour. It cannot be much
// shorter, because a key with pins is pruned only after causal.PinWindow without a write.
func TestSoak_EightGracePeriods(t *testing.T) {
	must.SkipUnlessLong(t)
	simulate(t, func(t *testing.T, c *virtualCluster) {
		const day = time.Hour
		millis := day.Milliseconds()
		must.Get(c.client.SetSettings(t.Context(), client.SettingsChange{GraceMillis: &millis, FeedKeep: &millis}))(t)
		c.soak(day, 40)
	})
}

// virtualCluster runs nodes in virtual time on the lab's network. Unlike a sim.Lab, it gives them real directories, so
// that their files are counted as open files and not as heap.
type virtualCluster struct {
	t       *testing.T
	dir     string
	network *sim.Network
	members *sim.Table
	hosts   [nodeCount]*sim.Host
	nodes   [nodeCount]*henge.Node // nil while stopped
	client  *client.Client
}

func simulate(t *testing.T, test func(*testing.T, *virtualCluster)) {
	must.RaiseGOGC()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // simulations cost least on one CPU

	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // lets outstanding timers fire
		c := &virtualCluster{t: t, dir: t.TempDir(), network: sim.NewNetwork(1)}
		c.members = sim.NewTable(c.network, 1, 5*time.Second)

		var urls []string
		for i := range nodeCount {
			c.start(i)
			defer c.stop(i)
			urls = append(urls, "http://"+c.nodes[i].Addrs().HTTP)
		}
		for _, n := range c.nodes {
			must.Do(t, n.Ready(t.Context()))
		}

		host := c.network.Host("client")
		transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }}
		defer transport.CloseIdleConnections()
		c.client = must.Get(client.New(client.Options{URLs: urls, HTTP: &http.Client{Transport: transport}}))(t)
		defer func() { must.Do(t, c.client.Close()) }()

		test(t, c)
	})
}

func nodeName(i int) string { return fmt.Sprintf("n%d", i+1) }

func (c *virtualCluster) start(i int) {
	name := nodeName(i)
	c.hosts[i] = c.network.Host(name)
	c.nodes[i] = must.Get(henge.Open(c.t.Context(), filepath.Join(c.dir, name), henge.Options{
		Name: name, HTTP: name + ":7420", RPC: name + ":7421", Gossip: name + ":7422",
		Init: i == 0, Expect: nodeCount, Join: []string{"n1:7422", "n2:7422", "n3:7422"}, Partitions: partitions,
		AntiEntropyInterval: 5 * time.Minute, // for the same reason as slowpoll.Clock
		CacheBytes:          4 << 20,         // less than the data, so that the caches are full after the first quarter
		Logger:              slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		Seams: henge.Seams{
			FS:         vfs.Default, // without the tickers that detect a slow disk
			Clock:      &slowpoll.Clock{},
			Network:    c.hosts[i],
			Membership: func(self ring.Peer) (replication.Membership, error) { return c.members.Join(c.hosts[i], self), nil },
		},
	}))(c.t)
}

func (c *virtualCluster) stop(i int) {
	if c.nodes[i] == nil {
		return
	}
	must.Do(c.t, c.nodes[i].Close())
	c.hosts[i].Kill()
	c.nodes[i] = nil
}

// soak runs the workload for eight days. n3 is down for the first two. From then on, n3 and n2 are each restarted daily,
// while n1 keeps running so that leaks accumulate there.
func (c *virtualCluster) soak(day time.Duration, keys int) {
	restarts := 0
	sample := func(ctx context.Context, elapsed time.Duration) (Metrics, error) {
		switch {
		case elapsed < 2*day:
			c.stop(2)
		case elapsed >= 2*day+time.Duration(restarts)*day/2:
			i := 2 - restarts%2
			c.t.Logf("after %v: restarting %s", elapsed.Round(time.Minute), nodeName(i))
			c.stop(i)
			c.start(i)
			restarts++
			if err := c.nodes[i].Ready(ctx); err != nil {
				return nil, err
			}
		}
		return c.metrics(), nil
	}

	result := must.Get(Run(c.t.Context(), Options{
		Client: c.client, Length: 8 * day, Grace: day, Keys: keys, BackupDir: filepath.Join(c.dir, "backup"), FeedInterval: day / 24, Sample: sample,
	}))(c.t)
	c.t.Log(result.Summary)
	for _, err := range result.Failures {
		c.t.Error(err)
	}

	for _, series := range result.Usage {
		c.t.Log(series)
		if !series.IsFlat() || series.Median(3) == 0 {
			c.t.Errorf("%s has not levelled off, or was not measured", series.Name)
		}
	}
}

// metrics returns the metrics of each running node, and those of the process that they share.
func (c *virtualCluster) metrics() Metrics {
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)

	metrics := Metrics{"process": {
		"go_memstats_heap_alloc_bytes": float64(memory.HeapAlloc),
		"go_goroutines":                float64(runtime.NumGoroutine()),
		"process_open_fds":             float64(len(must.Get(os.ReadDir("/proc/self/fd"))(c.t))),
	}}
	for i, n := range c.nodes {
		if n != nil {
			metrics[nodeName(i)] = c.nodeMetrics(i)
		}
	}
	return metrics
}

func (c *virtualCluster) nodeMetrics(i int) map[string]float64 {
	values := make(map[string]float64)
	for _, family := range must.Get(c.nodes[i].Metrics().Gather())(c.t) {
		for _, m := range family.GetMetric() {
			values[family.GetName()] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return values
}
