//go:build long

package singlefault

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

// listedKeys is more than the first page of a scan in key order.
const listedKeys = 80

// putOrders gives every nth key of the bucket a status.
func putOrders(t *testing.T, b kv.Bucket, n int, status string) {
	value := fmt.Appendf(nil, `{"status":%q,"padding":%q}`, status, strings.Repeat("x", 6<<10))
	for i := n - 1; i < listedKeys; i += n {
		must.Get(kv.Put(t.Context(), b, fmt.Sprintf("%02d", i), value, henge.WriteOptions{}))(t)
	}
}

// inListingLab runs f on three nodes, each of which stores listedKeys open orders in the bucket "orders".
func inListingLab(t *testing.T, settings henge.BucketSettings, f func(t *testing.T, l *sim.Lab)) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		time.Sleep(5 * time.Second) // until the format level has risen
		node := l.Node("n1").Process()
		bucket := must.Get(node.OpenBucket(t.Context(), "orders", settings))(t)
		must.Do(t, node.EnsureIndex(t.Context(), "orders", "by-status", "status"))
		putOrders(t, bucket, 1, "open")

		time.Sleep(time.Second) // until the third replicas have the keys
		f(t, l)
	})
}

// A listing through an embedded node whose reads stall waits only until that node steps aside, whichever of its reads
// the stall finds. The later reads bypass the disk.
func TestSlowReads_Listing(t *testing.T) {
	const stall = 10 * time.Second
	openOrders := &henge.Query{Index: "by-status", Equal: []any{"open"}}
	linearizable := henge.BucketSettings{Linearizable: true}
	lww := henge.BucketSettings{Policy: "lww"}

	for _, tc := range []struct {
		name            string
		settings        henge.BucketSettings
		options         henge.ScanOptions
		stallsFirstPage bool // otherwise the stall begins once a key has been listed
		want            int
	}{
		{"gets of a linearizable scan", linearizable, henge.ScanOptions{Values: true}, false, listedKeys},
		{"gets of a linearizable query", linearizable, henge.ScanOptions{Query: openOrders}, false, listedKeys / 2},
		{"gets of a query", lww, henge.ScanOptions{Query: openOrders}, false, listedKeys / 2},
		{"pages in key order", lww, henge.ScanOptions{Values: true}, true, listedKeys},
		{"pages in ring order", lww, henge.ScanOptions{Cursor: request.CursorAt(0)}, false, listedKeys},
		{"choice of the order", lww, henge.ScanOptions{AnyOrder: true}, true, listedKeys},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inListingLab(t, tc.settings, func(t *testing.T, l *sim.Lab) {
				faulty := l.Node("n3")
				disk := restartWithReadDelay(t, faulty, tinyCacheBytes, 0)
				time.Sleep(steadyDelay)

				// The faulty node misses a write of every other key, so that a get must confirm those rows.
				l.Net.Cut("n1", rpcAddress("n3"))
				l.Net.Cut("n2", rpcAddress("n3"))
				putOrders(t, l.Node("n1").Process().Bucket("orders"), 2, "paid")

				list := func() {
					began := time.Now()
					listed := 0
					for _, err := range faulty.Process().Bucket("orders").Scan(t.Context(), tc.options) {
						if err != nil {
							t.Error(err)
							break
						}
						listed++
						disk.setDelay(stall)
					}
					if took := time.Since(began); listed != tc.want || took > promisedLatency {
						t.Errorf("listed %d keys in %v, want %d within %v", listed, took, tc.want, promisedLatency)
					}
				}

				if tc.stallsFirstPage {
					disk.setDelay(stall)
				}
				list()
				if disk.delayed.Load() == 0 {
					t.Error("no read has stalled")
				}

				// A listing that begins after the node has stepped aside has no signal to wait for.
				time.Sleep(promisedLatency)
				list()

				disk.setDelay(0)
				time.Sleep(stall)
			})
		})
	}
}

// A node that has stepped aside still reads its own page if the quorum needs it.
func TestSlowDisk_RingOrderNeedsLocalPage(t *testing.T) {
	inListingLab(t, henge.BucketSettings{Policy: "lww"}, func(t *testing.T, l *sim.Lab) {
		faulty := l.Node("n3")
		bucket := faulty.Process().Bucket("orders")
		faulty.SlowDisk(4 * time.Second)
		defer faulty.SlowDisk(0)
		putOrders(t, bucket, listedKeys, "paid")
		time.Sleep(promisedLatency)
		if count := countStepsAside(t, l); count != 1 {
			t.Fatalf("nodes have stepped aside %v times, want once", count)
		}

		listed := 0
		for _, err := range bucket.Scan(t.Context(), henge.ScanOptions{Cursor: request.CursorAt(0), R: henge.All}) {
			must.Do(t, err)
			listed++
		}
		if listed != listedKeys {
			t.Errorf("listed %d keys, want %d", listed, listedKeys)
		}
	})
}
