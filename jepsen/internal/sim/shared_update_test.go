//go:build long

package sim_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Callers that share their writes make ten times as many updates as the key has writes, and count exactly.
func TestBusyKey_SharedWrites(t *testing.T) {
	const updates, minRate = 960, 1000
	for name, open := range map[string]func(busyCluster, int) []kv.Bucket{"nodes": busyCluster.embedded, "clients": busyCluster.clients} {
		withBusyCluster(t, linearizable, func(t *testing.T, c busyCluster) {
			_, rate := burst{buckets: open(c, 3), callers: 48, updates: updates}.run(t)
			t.Logf("48 callers on three %s: %.0f updates per virtual second", name, rate)
			if count := c.count("tea"); count != updates || rate < minRate {
				t.Errorf("%s: %d updates counted to %d, at %.0f per virtual second", name, updates, count, rate)
			}
		})
	}
}

// After concurrent updates, only the last receipt passes a condition. The updates of a document have a write each.
func TestBusyKey_Receipts(t *testing.T) {
	const callers = 8
	type stock struct{ Count int }
	for _, policy := range []string{"lww", "merge"} {
		withBusyCluster(t, henge.BucketChange{Policy: &policy}, func(t *testing.T, c busyCluster) {
			for key, bucket := range map[string]kv.Bucket{"embedded": c.embedded(1)[0], "client": c.clients(1)[0]} {
				stocks := kv.JSON[stock]{Bucket: bucket}
				receipts := make([]henge.Receipt, callers)
				var wg sync.WaitGroup
				for range callers {
					wg.Go(func() {
						var seen int
						receipt := must.Get(stocks.Update(t.Context(), key, func(s stock) (stock, error) {
							seen = s.Count
							return stock{seen + 1}, nil
						}))(t)
						receipts[seen] = receipt
					})
				}
				wg.Wait()

				writes := make(map[string]bool)
				for i, receipt := range receipts {
					writes[receipt.OpID] = true
					_, err := stocks.CompareAndSwap(t.Context(), key, receipt.ETag, stock{})
					if i < callers-1 && !errors.Is(err, henge.ErrPrecondition) || i == callers-1 && err != nil {
						t.Errorf("%s, %s: a swap with the ETag %q of update %d returned %v", policy, key, receipt.ETag, i, err)
					}
				}
				if isShared := len(writes) < callers; isShared != (policy == "lww") {
					t.Errorf("%s, %s: %d updates made %d writes", policy, key, callers, len(writes))
				}
			}
		})
	}
}
