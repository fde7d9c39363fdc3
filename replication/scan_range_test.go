package replication

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/internal/datapath/scan"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
)

// firstScanError returns the error of a scan that must fail before its first key.
func (n *testNode) firstScanError(t *testing.T, o request.ScanOptions) error {
	t.Helper()
	for _, err := range n.Scan(t.Context(), "default", o) {
		return err
	}
	return nil
}

// Below format level 3 a replica may ignore bounds and direction, so they are rejected, and cursors keep the format of
// release 0.3.0. Sorted works unless a node has no key index.
func TestRangeScan_BelowLevel3(t *testing.T) {
	inClusterAt(t, formatlevel.RangeScans-1, 3, func(t *testing.T, c *cluster) {
		want, n := c.storeManyKeys(t), c.nodes[0]
		for _, o := range []request.ScanOptions{{Reverse: true}, {From: "key-2"}, {Before: "key-2"}} {
			if err := n.firstScanError(t, o); !errors.Is(err, request.ErrLevel) {
				t.Errorf("%+v: got %v, want ErrLevel", o, err)
			}
		}
		var page request.ScanPage
		if got := n.scanKeys(t, request.ScanOptions{Sorted: true, Page: &page}, nil); !slices.Equal(got, want) || page.Cursor[:2] != scan.KeyCursorPrefix {
			t.Errorf("sorted: %q, %+v", got, page)
		}
		c.nodes[2].setKeysHandler(nil)
		if err := c.nodes[1].firstScanError(t, request.ScanOptions{Sorted: true}); !errors.Is(err, request.ErrLevel) {
			t.Errorf("sorted, with a node that has no key index: got %v, want ErrLevel", err)
		}
	})
}

// A prefix keeps a scan in key order, however many keys match. A scan in ring order says so.
func TestRangeScan_ReportsOrder(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		want := c.storeManyKeys(t)
		for prefix, unsorted := range map[string]bool{"": true, "key-": false} {
			var page request.ScanPage
			if got := c.nodes[0].scanKeys(t, request.ScanOptions{Prefix: prefix, AnyOrder: true, Page: &page}, nil); slices.Equal(got, want) == unsorted || page.Unsorted != unsorted {
				t.Errorf("prefix %q: %+v, %q", prefix, page, got)
			}
		}
	})
}

func TestRangeScan_SortedWaitsForIndex(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		want, n := c.storeManyKeys(t), c.nodes[0]
		var isBuilt atomic.Bool
		for _, other := range c.nodes[1:] {
			other.setKeysHandler(func(ctx context.Context, req *rpc.Request) ([]byte, error) {
				if !isBuilt.Load() {
					return nil, message.Rejection{Err: storage.ErrIndexing}
				}
				return other.replica.HandleKeyScan(ctx, req)
			})
		}
		if err := n.firstScanError(t, request.ScanOptions{Sorted: true}); request.CodeOf(err) != "not_ready" {
			t.Errorf("got %v, want not_ready", err)
		}
		time.AfterFunc(500*time.Millisecond, func() { isBuilt.Store(true) })
		if got := n.scanKeys(t, request.ScanOptions{Sorted: true}, nil); !slices.Equal(got, want) {
			t.Errorf("after the index was built: %q", got)
		}
	})
}

// A replica reads only the keys that a range returns, wherever the range starts.
func TestRangeScan_CostProportionalToLimit(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		keys, n := c.storeManyKeys(t), c.nodes[0]
		for first, o := range map[string]request.ScanOptions{
			keys[len(keys)-1]: {Reverse: true},
			keys[100]:         {From: keys[100]},
			keys[99]:          {Before: keys[100], Reverse: true},
		} {
			o.Limit = 10
			reads := n.store.Counters.Reads.Load()
			got := n.scanKeys(t, o, nil)
			if reads = n.store.Counters.Reads.Load() - reads; len(got) != 10 || got[0] != first || reads > 10 {
				t.Errorf("%+v: listed %q with %d reads", o, got, reads)
			}
		}
	})
}
