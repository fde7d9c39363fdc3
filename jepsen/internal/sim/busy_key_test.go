//go:build long

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

var linearizable = henge.BucketChange{Linearizable: new(true)}

// busyCluster is three nodes that are 1 ms apart, with one bucket of counters.
type busyCluster struct {
	*sim.Lab
	t *testing.T
}

func withBusyCluster(t *testing.T, properties henge.BucketChange, f func(*testing.T, busyCluster)) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		for _, pair := range [][2]string{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}} {
			l.Net.SetDistance(pair[0], pair[1], time.Millisecond)
		}
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "stock", properties))(t)
		time.Sleep(time.Second) // until all nodes know the bucket
		f(t, busyCluster{l, t})
	})
}

// embedded returns the bucket of each of the first n nodes.
func (c busyCluster) embedded(n int) (buckets []kv.Bucket) {
	for _, node := range c.Nodes()[:n] {
		buckets = append(buckets, node.Process().Bucket("stock"))
	}
	return buckets
}

// clients returns the buckets of n clients. Each uses only one of the nodes, so that most requests are forwarded.
func (c busyCluster) clients(n int) (buckets []kv.Bucket) {
	host := c.Net.Host("shop")
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }
	for i := range n {
		transport := &http.Transport{DialContext: dial}
		url := "http://" + c.Nodes()[i%3].Process().Addrs().HTTP
		opened := must.Get(client.New(client.Options{URLs: []string{url}, Pinned: true, HTTP: &http.Client{Transport: transport}}))(c.t)
		c.t.Cleanup(func() {
			must.Do(c.t, opened.Close())
			transport.CloseIdleConnections()
		})
		buckets = append(buckets, opened.Bucket("stock"))
	}
	return buckets
}

func (c busyCluster) count(key string) int {
	return must.Get(kv.JSON[int]{Bucket: c.embedded(1)[0]}.Read(c.t.Context(), key))(c.t).Value
}

// burst is concurrent callers of Update on the key "tea", who are spread over the buckets.
type burst struct {
	buckets []kv.Bucket
	callers int
	updates int                              // in total; the default is one per caller
	change  func(update, n int) (int, error) // the default increments
}

// run returns the calls of the function per update, and the updates per virtual second.
func (b burst) run(t *testing.T) (calls, rate float64) {
	updates := max(b.updates, b.callers)
	began := time.Now()
	var started, called atomic.Int64
	var wg sync.WaitGroup
	for i := range b.callers {
		counters := kv.JSON[int]{Bucket: b.buckets[i%len(b.buckets)]}
		wg.Go(func() {
			for update := int(started.Add(1)); update <= updates; update = int(started.Add(1)) {
				_, err := counters.Update(t.Context(), "tea", func(n int) (int, error) {
					called.Add(1)
					if b.change == nil {
						return n + 1, nil
					}
					return b.change(update, n)
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	return float64(called.Load()) / float64(updates), float64(updates) / time.Since(began).Seconds()
}

// spreads are the ways in which callers reach the cluster.
var spreads = []struct {
	name    string
	buckets func(busyCluster) []kv.Bucket
}{
	{"one node", func(c busyCluster) []kv.Bucket { return c.embedded(1) }},
	{"three nodes", func(c busyCluster) []kv.Bucket { return c.embedded(3) }},
	{"one client", func(c busyCluster) []kv.Bucket { return c.clients(1) }},
	{"50 clients", func(c busyCluster) []kv.Bucket { return c.clients(50) }},
}

// burstSize returns a number of callers whose queue is several times as long as a read may wait for its turn.
func burstSize(t *testing.T) int {
	if must.IsLong(t) {
		return 500
	}
	return 100
}

// A burst on one key counts exactly, with fewer than two calls of the function per update.
func TestBusyKey_CallersWaitInOrder(t *testing.T) {
	for _, spread := range spreads {
		t.Run(spread.name, func(t *testing.T) {
			callers := burstSize(t)
			withBusyCluster(t, linearizable, func(t *testing.T, c busyCluster) {
				calls, _ := burst{buckets: spread.buckets(c), callers: callers}.run(t)
				if count := c.count("tea"); count != callers || calls >= 2 {
					t.Errorf("%d updates counted to %d, with %.2f calls each", callers, count, calls)
				}
			})
		})
	}
}

// A turn outlasts a write that waits for a slow disk.
func TestBusyKey_SlowDisks(t *testing.T) {
	withBusyCluster(t, linearizable, func(t *testing.T, c busyCluster) {
		buckets := c.clients(20)
		burst{buckets: buckets, callers: 20}.run(t) // makes the key contended
		for _, n := range c.Nodes() {
			n.SlowDisk(60 * time.Millisecond)
		}

		if calls, _ := (burst{buckets: buckets, callers: 20, updates: 40}).run(t); calls >= 1.5 {
			t.Errorf("%.2f calls per update", calls)
		}
	})
}

// Once the stock has run out, the remaining callers do not each wait for the timeout of a turn.
func TestBusyKey_SoldOut(t *testing.T) {
	const stock, unusedTurn = 5, 50 * time.Millisecond
	callers := burstSize(t)
	withBusyCluster(t, linearizable, func(t *testing.T, c busyCluster) {
		calls, rate := burst{buckets: c.clients(50), callers: callers, change: func(_, sold int) (int, error) {
			if sold == stock {
				return sold, henge.ErrUnchanged
			}
			return sold + 1, nil
		}}.run(t)

		turns := float64(callers) / rate / unusedTurn.Seconds()
		if sold := c.count("tea"); sold != stock || calls >= 2 || turns > 15 {
			t.Errorf("sold %d of %d, with %.2f calls per update, in the time of %.0f unused turns", sold, stock, calls, turns)
		}
	})
}

// releasedClient acts like a client of release 0.7.0, which has no queue, sends no age, and repeats no read.
type releasedClient struct {
	kv.Bucket
	t *testing.T
}

func (b releasedClient) Get(ctx context.Context, key string, o henge.ReadOptions) (henge.Value, error) {
	o.UpdateAge = 0
	value, err := b.Bucket.Get(ctx, key, o)
	if err != nil && !errors.Is(err, henge.ErrNotFound) {
		b.t.Error(err)
	}
	return value, err
}

// A client that does not send the age of its updates is never rejected, however long the queue is.
func TestBusyKey_ReleasedClients(t *testing.T) {
	withBusyCluster(t, linearizable, func(t *testing.T, c busyCluster) {
		const callers = 60
		buckets := c.clients(2)
		released := releasedClient{buckets[0], t}

		burst{buckets: []kv.Bucket{released, released, buckets[1]}, callers: callers}.run(t)
		if count := c.count("tea"); count != callers {
			t.Errorf("%d updates counted to %d", callers, count)
		}
	})
}

// Functions that update two keys in opposite orders all finish, in one process and in several.
func TestBusyKey_OppositeOrders(t *testing.T) {
	for _, processes := range []int{1, 4} {
		withBusyCluster(t, linearizable, func(t *testing.T, c busyCluster) {
			const callers = 4
			buckets := c.clients(processes)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			var increments atomic.Int64
			var wg sync.WaitGroup
			for i := range callers {
				counters := kv.JSON[int]{Bucket: buckets[i%processes]}
				outer, inner := fmt.Sprint(i%2), fmt.Sprint(1-i%2)
				wg.Go(func() {
					_, err := counters.Update(ctx, outer, func(n int) (int, error) {
						increments.Add(1)
						_, err := counters.Update(ctx, inner, func(m int) (int, error) { return m + 1, nil })
						return n + 1, err
					})
					if err != nil {
						t.Errorf("%d processes: %v", processes, err)
					}
				})
			}
			wg.Wait()

			if sum, want := c.count("0")+c.count("1"), callers+int(increments.Load()); sum != want {
				t.Errorf("%d processes counted to %d, want %d", processes, sum, want)
			}
		})
	}
}

// This benchmark is a test because only tests can run in virtual time. Run it with -v to see its table.
func TestBusyKey_Benchmark(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, bucket := range []struct {
		name       string
		properties henge.BucketChange
	}{{"linearizable", linearizable}, {"default", henge.BucketChange{}}} {
		for _, spread := range spreads {
			var rates []float64
			for _, callers := range []int{16, 500} {
				withBusyCluster(t, bucket.properties, func(t *testing.T, c busyCluster) {
					calls, rate := burst{buckets: spread.buckets(c), callers: callers, updates: 200 + 2*callers}.run(t)
					t.Logf("%s, %s, %d callers: %.0f updates per virtual second, %.2f calls each", bucket.name, spread.name, callers, rate, calls)
					rates = append(rates, rate)
				})
			}
			if len(rates) == 2 && rates[1] < 0.7*rates[0] {
				t.Errorf("%s, %s: 500 callers keep %.2f of the rate of 16", bucket.name, spread.name, rates[1]/rates[0])
			}
		}
	}
}
