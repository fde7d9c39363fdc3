package lab_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// checkoutResult counts what became of the requests of runCheckout.
type checkoutResult struct {
	orders int
	// lostToCrashes counts the checkouts that took stock, and whose process crashed before it had stored the order.
	lostToCrashes int
}

// runCheckout runs a wrong checkout under faults. It takes the stock and then stores the order, and retries that for as long
// as its process lives, so only a crash between the two writes loses stock.
func runCheckout(t *testing.T, l *lab.Lab) (result checkoutResult) {
	for _, name := range []string{"stock", "orders"} {
		must.Get(l.Node("n1").Process().OpenBucket(t.Context(), name, henge.BucketSettings{Linearizable: true}))(t)
	}

	var isClosed atomic.Bool
	var requests, taken atomic.Int64
	l.StartApp(func(ctx context.Context, node *henge.Node) {
		stock := kv.JSON[int]{Bucket: node.Bucket("stock")}
		orders := kv.JSON[int]{Bucket: node.Bucket("orders")}
		for ; ctx.Err() == nil && !isClosed.Load(); time.Sleep(time.Second) {
			id := strconv.FormatInt(requests.Add(1), 10)
			if _, err := stock.Update(ctx, "tea", func(n int) (int, error) { return n - 1, nil }); err != nil {
				continue
			}
			taken.Add(1)

			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				if _, err := orders.Put(ctx, id, 1); err == nil {
					break
				}
			}
		}
	})
	must.Do(t, l.InjectFaults(t.Context(), 30*time.Second))
	isClosed.Store(true)
	time.Sleep(15 * time.Second) // for the last retries

	for _, err := range l.Node("n1").Process().Bucket("orders").Scan(t.Context(), henge.ScanOptions{}) {
		must.Do(t, err)
		result.orders++
	}
	result.lostToCrashes = int(taken.Load()) - result.orders
	return result
}

// README's options find the stock that a checkout loses between its two writes, in at least half of the seeds.
func TestCheckout_DefaultFaultsFindLostStock(t *testing.T) {
	must.SkipUnlessLong(t)

	const seeds = 6
	found := 0
	lab.TestSeeds(t, lab.Options{Nodes: 5}, seeds, func(t *testing.T, l *lab.Lab) {
		result := runCheckout(t, l)
		t.Logf("%+v", result)
		if result.orders == 0 {
			t.Error("no order was stored")
		}
		if result.lostToCrashes > 0 {
			found++
		}
	})
	if found < seeds/2 {
		t.Errorf("%d of %d seeds lost stock, want at least half", found, seeds)
	}
}

// On a single node a write takes no virtual time, so only a pause can make it slow. NoWriteFaults turns those off.
func TestInjectFaults_NoWriteFaults(t *testing.T) {
	for _, isOff := range []bool{false, true} {
		lab.Test(t, lab.Options{Nodes: 1, Replicas: 1, NoWriteFaults: isOff}, func(t *testing.T, l *lab.Lab) {
			must.Get(l.Node("n1").Process().OpenBucket(t.Context(), "b", henge.BucketSettings{}))(t)
			var pauses atomic.Int64
			l.StartApp(func(ctx context.Context, node *henge.Node) {
				for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
					began := time.Now()
					_, err := node.Bucket("b").Put(ctx, "k", nil, henge.WriteOptions{})
					if err == nil && time.Since(began) > 500*time.Millisecond {
						pauses.Add(1)
					}
				}
			})
			must.Do(t, l.InjectFaults(t.Context(), 10*time.Second))

			if (pauses.Load() == 0) != isOff {
				t.Errorf("NoWriteFaults is %t, and %d writes were paused", isOff, pauses.Load())
			}
		})
	}
}
