package integration

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

var byTotal = &henge.Query{Index: "by-total"}

// storeIndexedOrders indexes ordersBucket, and stores 200 orders of ten customers. It returns their keys in the order of
// the index. The orders of each customer are large enough to be ingested.
func storeIndexedOrders(t *testing.T, node *henge.Node) (keys []string) {
	t.Helper()
	must.Get(node.CreateBucket(t.Context(), ordersBucket, henge.BucketChange{}))(t)
	must.Do(t, node.EnsureIndex(t.Context(), ordersBucket, byTotal.Index, "@partition", "total:number"))

	for i := range 200 {
		keys = append(keys, fmt.Sprintf("c%d/%d", i/20, 999-i))
		must.Get(node.Bucket(ordersBucket).Put(t.Context(), keys[i], fmt.Appendf(nil, `{"total":%2000d}`, i), henge.WriteOptions{}))(t)
	}
	time.Sleep(time.Second)
	return keys
}

// expectOrders runs a query, and returns the cursor of its last key.
func expectOrders(t *testing.T, node *henge.Node, o henge.ScanOptions, want []string) (cursor string) {
	t.Helper()
	var got []string
	for _, entry := range scanEntries(t, node.Bucket(ordersBucket), o) {
		got = append(got, entry.Key)
		cursor = entry.Cursor
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	return cursor
}

// After a rebalance, each replica's index is complete by itself, and an earlier cursor resumes.
func TestIndex_RebalanceWithIngestion(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		keys := storeIndexedOrders(t, n)
		cursor := expectOrders(t, n, henge.ScanOptions{Query: byTotal, Limit: 5}, keys[:5])

		must.Do(t, n.Stage(ctx, henge.LayoutStep{Verb: ring.VerbRemove, Node: "n4"}))
		must.Do(t, n.Apply(ctx, must.Get(n.Plan(ctx))(t).Hash))
		for n.Status(ctx).Changing {
			expectOrders(t, n, henge.ScanOptions{Query: byTotal}, keys)
			time.Sleep(time.Second)
		}

		ingested := 0.0
		for _, node := range c.nodes[:3] {
			expectOrders(t, node, henge.ScanOptions{Query: byTotal, R: 1, Cursor: cursor}, keys[5:])
			if missing := must.Get(node.CheckIndexes(ctx))(t); missing != 0 {
				t.Errorf("%d entries were missing", missing)
			}
			ingested += gatherMetrics(t, node)["henge_store_ingested_total"]
		}
		if ingested == 0 {
			t.Error("nothing was ingested")
		}
	})
}

// A forced layout rebuilds the index, also on the nodes that return, and an earlier cursor resumes.
func TestIndex_ForcedLayout(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		keys := storeIndexedOrders(t, n)
		rest := henge.ScanOptions{Query: byTotal, R: 1, Timeout: time.Minute}
		rest.Cursor = expectOrders(t, n, henge.ScanOptions{Query: byTotal, Limit: 5}, keys[:5])

		c.close(1)
		c.close(2)
		time.Sleep(10 * time.Second)
		must.Do(t, n.ForceLayout(ctx, []string{"n2", "n3"}, n.Status(ctx).Cluster))
		must.Get(n.Bucket(ordersBucket).Put(ctx, keys[5], []byte("{}"), henge.WriteOptions{W: 1}))(t)
		expectOrders(t, n, rest, keys[6:])

		c.open(1)
		c.open(2)
		time.Sleep(time.Minute)
		for _, node := range c.nodes {
			expectOrders(t, node, rest, keys[6:])
			if missing := must.Get(node.CheckIndexes(ctx))(t); missing != 0 {
				t.Errorf("%d entries were missing", missing)
			}
		}
	})
}

// A query for one partition key reads only that key's replicas.
func TestIndex_PartitionQueryCalls(t *testing.T) {
	withCluster(t, 6, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]
		keys := storeIndexedOrders(t, n)

		synctest.Wait()
		before := gatherMetrics(t, n)["henge_rpc_calls_total"]
		expectOrders(t, n, henge.ScanOptions{Query: &henge.Query{Index: byTotal.Index, Equal: []any{"c1"}}}, keys[20:40])
		if calls := gatherMetrics(t, n)["henge_rpc_calls_total"] - before; calls > 2 {
			t.Errorf("%v calls, want at most 2", calls)
		}
	})
}
