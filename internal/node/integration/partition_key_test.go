package integration

import (
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const (
	ordersBucket = "orders~customer"
	customers    = 20
)

// withPartitionsFor gives a cluster the fewest partitions that its size allows.
func withPartitionsFor(size int) func(*henge.Options) {
	return func(o *henge.Options) { o.Partitions = 8 << bits.Len(uint(size-1)) }
}

// storeOrders stores twelve orders for each customer, and waits until all replicas have them.
func storeOrders(t *testing.T, bucket *henge.Bucket) {
	t.Helper()
	var items []henge.Item
	for customer := range customers {
		for order := range 12 {
			items = append(items, henge.Item{Put: fmt.Sprintf("c%d/%02d", customer, order), Value: []byte("tea")})
		}
	}

	for _, result := range bucket.Batch(t.Context(), items, henge.BatchOptions{}) {
		must.Do(t, result.Err)
	}
	time.Sleep(time.Second)
}

func lastTenOrders(customer int) henge.ScanOptions {
	return henge.ScanOptions{Prefix: fmt.Sprintf("c%d/", customer), Reverse: true, Limit: 10, Values: true}
}

// A query within a partition key reads only that key's replicas, however large the cluster is.
func TestPartitionKey_CallsPerQuery(t *testing.T) {
	sizes := []int{3, 9}
	if must.IsLong(t) {
		sizes = append(sizes, 24)
	}

	for _, size := range sizes {
		withClusterOptions(t, size, withPartitionsFor(size), func(t *testing.T, c *testCluster) {
			storeOrders(t, c.nodes[0].Bucket(ordersBucket))

			for customer := range customers {
				node := c.nodes[customer%size]
				synctest.Wait()
				before := gatherMetrics(t, node)["henge_rpc_calls_total"]
				entries := scanEntries(t, node.Bucket(ordersBucket), lastTenOrders(customer))
				calls := gatherMetrics(t, node)["henge_rpc_calls_total"] - before

				if len(entries) != 10 || entries[0].Key != fmt.Sprintf("c%d/11", customer) || calls < 1 || calls > 2 {
					t.Errorf("%d nodes: got %d orders of customer %d with %v calls, want the last 10 with 1 or 2", size, len(entries), customer, calls)
				}
			}
		})
	}
}

// While nodes are down, a query within a partition key succeeds exactly if a strict get of one of its keys does. A
// scan of the whole bucket fails, and names the remedies.
func TestPartitionKey_AvailableLikeStrictGet(t *testing.T) {
	downBySize := map[int]int{9: 3}
	if must.IsLong(t) {
		downBySize[24] = 8
	}

	for size, down := range downBySize {
		withClusterOptions(t, size, withPartitionsFor(size), func(t *testing.T, c *testCluster) {
			orders := c.nodes[0].Bucket(ordersBucket)
			storeOrders(t, orders)
			for i := range down {
				c.close(size - 1 - i)
			}

			succeeded := 0
			for customer := range customers {
				scanErr := scanError(t, orders, lastTenOrders(customer))
				_, getErr := orders.Get(t.Context(), fmt.Sprintf("c%d/00", customer), henge.ReadOptions{Strict: henge.On})
				if (scanErr == nil) != (getErr == nil) {
					t.Errorf("%d nodes, customer %d: the scan returned %v, and the strict get %v", size, customer, scanErr, getErr)
				}
				if scanErr == nil {
					succeeded++
				}
			}
			if succeeded == 0 {
				t.Errorf("%d nodes: no query succeeded", size)
			}

			for _, b := range bucketsOf(t, c.nodes[0], ordersBucket) {
				err := scanError(t, b, henge.ScanOptions{Prefix: "c1"})
				if !errors.Is(err, henge.ErrQuorum) || !strings.Contains(err.Error(), "r=1") || !strings.Contains(err.Error(), "partition key") {
					t.Errorf("%T: a scan of all partitions returned %v, want a quorum error with remedies", b, err)
				}
			}
		})
	}
}

// Scans return the same keys whether or not their prefix or range lies within one partition key, in key order and in
// ring order. The keys are often prefixes of each other, and '0' is the byte after '/'.
func TestPartitionKey_ScansMatchSortedKeys(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		r := rand.New(rand.NewPCG(1, 2))
		drawKey := func(minLength int) string {
			key := make([]byte, minLength+r.IntN(4))
			for i := range key {
				key[i] = "a/0"[r.IntN(3)]
			}
			return string(key)
		}

		orders := c.nodes[0].Bucket(ordersBucket)
		var keys []string
		for range 100 {
			key := drawKey(1)
			must.Get(orders.Put(t.Context(), key, []byte("tea"), henge.WriteOptions{}))(t)
			keys = append(keys, key)
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)

		for i := range 300 {
			o := henge.ScanOptions{Prefix: drawKey(0)}
			if i%10 == 0 {
				o.Cursor = request.CursorAt(0) // ring order
			} else if i%2 == 1 {
				o = henge.ScanOptions{From: drawKey(0), Before: drawKey(0)}
			}
			want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
				return !strings.HasPrefix(key, o.Prefix) || key < o.From || o.Before != "" && key >= o.Before
			})

			var got []string
			for _, entry := range scanEntries(t, orders, o) {
				got = append(got, entry.Key)
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Fatalf("%+v: got %q, want %q", o, got, want)
			}
		}
	})
}
