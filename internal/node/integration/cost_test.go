package integration

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/testnet"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// On the key's coordinator, a put costs one local commit and one message per other replica, plus one local read if the
// key is new. A strict get with R=2 costs one message, plus one local read the first time. The gets are strict because
// others could be served under a lease.
func TestCost_SingleRequest(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		bucket := c.nodes[0].Bucket("default")
		put := func(key string) func() error {
			return func() error {
				_, err := bucket.Put(t.Context(), key, []byte("value"), henge.WriteOptions{W: henge.All})
				return err
			}
		}
		get := func(key string) error {
			_, err := bucket.Get(t.Context(), key, henge.ReadOptions{R: 2, Strict: henge.On})
			return err
		}

		const rounds = 20
		fresh, unread := keysCoordinatedBy(c.nodes[0], "fresh", rounds), keysCoordinatedBy(c.nodes[0], "unread", rounds)
		warm, read := keysCoordinatedBy(c.nodes[0], "warm", 1)[0], keysCoordinatedBy(c.nodes[0], "read", 1)[0]
		for _, key := range append(unread, warm, read) {
			must.Do(t, put(key)())
		}
		must.Do(t, get(read))
		next := func(keys *[]string) (key string) {
			key, *keys = (*keys)[0], (*keys)[1:]
			return key
		}

		for name, tc := range map[string]struct {
			request                 func() error
			reads, writes, messages float64
		}{
			"first put": {func() error { return put(next(&fresh))() }, 1, 1, 2},
			"put":       {put(warm), 0, 1, 2},
			"first get": {func() error { return get(next(&unread)) }, 1, 0, 1},
			"get":       {func() error { return get(read) }, 0, 0, 1},
		} {
			synctest.Wait()
			before := gatherMetrics(t, c.nodes[0])
			for range rounds {
				must.Do(t, tc.request())
			}
			synctest.Wait() // no virtual time passes, so no background work runs
			after := gatherMetrics(t, c.nodes[0])

			want := map[string]float64{
				"henge_store_reads_total": rounds * tc.reads, "henge_store_writes_total": rounds * tc.writes, "henge_messages_total": rounds * tc.messages,
			}
			got := make(map[string]float64)
			for counter := range want {
				got[counter] = after[counter] - before[counter]
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("cost of %d requests of type %s (-want +got):\n%s", rounds, name, diff)
			}
		}
	})
}

// countingNetwork counts the bytes written to n. It also delays each write, so that all clients have a request in
// flight before the first response arrives.
func countingNetwork(n rpc.Network, bytes *atomic.Int64) rpc.Network {
	return testnet.Watched{Network: n, Write: func(n int) { bytes.Add(int64(n)); time.Sleep(time.Millisecond) }}
}

// Under concurrent load, a value is sent once to each other replica, reads transfer no values between replicas, and no
// write is fsynced twice. A forwarded put sends its value once more. Costs are counted per request, so they do not
// depend on the machine. Unlike TestCost_SingleRequest, this test sums over all nodes.
//
// Allocations include the clients and the in-memory network and disks. Their bounds allow for small units; TestCost_Budget
// has tight ones.
func TestCost_ConcurrentLoad(t *testing.T) {
	const (
		clients, each = 32, 25
		requests      = clients * each
		size          = 1 << 10
	)
	puts, forwarded, gets := 150., 210., 55.
	if !must.IsLong(t) { // under the race detector, sync.Pool drops items at random
		puts, forwarded, gets = math.Inf(1), math.Inf(1), math.Inf(1)
	}

	var bytes atomic.Int64
	configure := func(o *henge.Options) {
		o.AntiEntropyInterval = -1
		o.Seams.Network = countingNetwork(o.Seams.Network, &bytes)
	}
	withClusterOptions(t, 3, configure, func(t *testing.T, c *testCluster) {
		load := func(request func(b *henge.Bucket, key string) error) {
			var all sync.WaitGroup
			for i := range clients {
				all.Go(func() {
					for k := range each {
						key := fmt.Sprintf("key-%d-%d", i, k)
						if err := request(c.nodes[i%len(c.nodes)].Bucket("default"), key); err != nil {
							t.Errorf("%s: %v", key, err)
						}
					}
				})
			}
			all.Wait()
			synctest.Wait()
		}

		put := func(b *henge.Bucket, key string) error {
			_, err := b.Put(t.Context(), key, make([]byte, size), henge.WriteOptions{W: henge.All})
			return err
		}
		get := func(b *henge.Bucket, key string) error {
			_, err := b.Get(t.Context(), key, henge.ReadOptions{R: 2})
			return err
		}

		nodes := make(map[ring.NodeID]*henge.Node)
		for _, n := range c.nodes {
			nodes[n.ID()] = n
		}
		layout := c.nodes[0].Layout()
		replicaAt := func(key string, index int) *henge.Bucket {
			replicas := layout.Replicas[ring.PositionOf("default", key).Partition(layout.Partitions)]
			return nodes[layout.Nodes[replicas[index]].ID].Bucket("default")
		}
		putAtCoordinator := func(_ *henge.Bucket, key string) error { return put(replicaAt(key, 0), key) }
		putElsewhere := func(_ *henge.Bucket, key string) error { return put(replicaAt(key, 1), key) }

		load(put) // warm up connections and disk latency estimates
		for _, tc := range []struct {
			name    string
			request func(*henge.Bucket, string) error
			want    map[string][2]float64 // minimum and maximum per request
		}{
			{"put", putAtCoordinator, map[string][2]float64{
				"henge_store_writes_total": {3, 3}, "henge_messages_total": {0.01, 2}, // the puts of a unit share theirs
				"network": {2 * size, 2*size + 600}, "henge_store_log_sync_seconds": {0.01, 2}, "allocations": {1, puts},
			}},
			{"forwarded put", putElsewhere, map[string][2]float64{
				"henge_store_writes_total": {3, 3}, "henge_messages_total": {0.01, 2}, "henge_forwards_total": {1, 1},
				"network": {3 * size, 3*size + 1500}, "henge_store_log_sync_seconds": {0.01, 2}, "allocations": {1, forwarded},
			}},
			{"get", get, map[string][2]float64{
				"henge_store_writes_total": {0, 0}, "henge_messages_total": {0.01, 0.25}, // most gets are batched or served under a lease
				"network": {1, size / 2}, "henge_store_log_sync_seconds": {0, 0}, "allocations": {1, gets},
			}},
		} {
			before := clusterCosts(t, c, &bytes)
			load(tc.request)
			after := clusterCosts(t, c, &bytes)
			for name, bound := range tc.want {
				if got := (after[name] - before[name]) / requests; got < bound[0] || got > bound[1] {
					t.Errorf("a %s costs %.3f %s, want %g to %g", tc.name, got, name, bound[0], bound[1])
				}
			}
		}
	})
}

// clusterCosts sums the metrics of all nodes, and adds the process's allocations and the caller's network counter.
func clusterCosts(t *testing.T, c *testCluster, network *atomic.Int64) map[string]float64 {
	t.Helper()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	sum := map[string]float64{"network": float64(network.Load()), "allocations": float64(memory.Mallocs)}
	for _, n := range c.nodes {
		for name, value := range gatherMetrics(t, n) {
			sum[name] += value
		}
	}
	return sum
}

// Unlike a normal get, a NoValue read transfers no value between nodes, whichever node receives it.
func TestCost_NoValueRead(t *testing.T) {
	var bytes atomic.Int64
	count := func(o *henge.Options) {
		o.Partitions, o.Replicas = 32, 1
		o.Seams.Network = countingNetwork(o.Seams.Network, &bytes)
	}
	withClusterOptions(t, 3, count, func(t *testing.T, c *testCluster) {
		const size = 1 << 20
		if _, err := c.nodes[0].Bucket("default").Put(t.Context(), "k", make([]byte, size), henge.WriteOptions{}); err != nil {
			t.Fatal(err)
		}
		for _, head := range []bool{true, false} {
			synctest.Wait()
			before := bytes.Load()
			for _, node := range c.nodes {
				value, err := node.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{NoValue: head})
				if err != nil || value.Siblings[0].Size != size {
					t.Fatalf("%+v, %v", value, err)
				}
			}
			if moved := bytes.Load() - before; moved < size == !head {
				t.Errorf("NoValue=%v: %d bytes were sent between nodes for a value of %d", head, moved, size)
			}
		}
	})
}

// Ten puts that reach their coordinator in one socket read cost as many fsyncs and socket writes as a single put.
func TestCost_BatchedPuts(t *testing.T) {
	must.SkipUnlessLong(t)                          // the race detector randomizes goroutine scheduling
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a second processor would start on the first put immediately
	var writes atomic.Int64
	configure := func(o *henge.Options) {
		o.AntiEntropyInterval = -1
		o.Seams.Network = testnet.Watched{Network: o.Seams.Network, Write: func(int) { writes.Add(1) }}
	}
	withClusterOptions(t, 3, configure, func(t *testing.T, c *testCluster) {
		conn := upgradeConn(t, c.nodes[0])

		var puts []byte
		segments := map[ring.Segment]bool{}
		keys := slices.DeleteFunc(keysCoordinatedBy(c.nodes[0], "key", 20), func(key string) bool {
			segment := ring.PositionOf("default", key).Segment(c.nodes[0].Layout().Partitions)
			defer func() { segments[segment] = true }()
			return segments[segment] // keys in the same segment share a lock, so one would wait for the other
		})[:10]
		for i, key := range keys {
			puts = encodeCall(t, puts, uint32(i), false, &wire.Call{Op: wire.OpPut, Bucket: "default", Key: key, Value: []byte("v")})
		}

		// Expect one write to each other replica, one response from each, and one fsync per node.
		type cost struct{ responsesPerWrite, writesBetweenNodes, syncs int }
		want, got := cost{len(keys), 4, 3}, cost{}
		for try := 0; try < 20 && got != want; try++ { // the scheduler occasionally splits the batch
			time.Sleep(10 * time.Millisecond)
			synctest.Wait()
			before := clusterCosts(t, c, &writes)
			must.Get(conn.Write(puts))(t)
			synctest.Wait()
			after := clusterCosts(t, c, &writes)
			grown := func(name string) int { return int(after[name] - before[name]) }
			got = cost{0, grown("network"), grown("henge_store_log_sync_seconds")}

			for received, buf := 0, make([]byte, 1<<16); received < len(keys); received += got.responsesPerWrite {
				n := must.Get(conn.Read(buf))(t)
				got.responsesPerWrite = countSuccesses(buf[:n])
			}
		}

		if got != want {
			t.Errorf("%d puts cost %+v, want %+v", len(keys), got, want)
		}
	})
}
