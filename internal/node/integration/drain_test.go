package integration

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A service shuts down its own server between Drain and Close, so the requests that it has accepted need the node.
func TestDrain_ServesCallsUntilClose(t *testing.T) {
	for _, size := range []int{1, 3} {
		withCluster(t, size, func(t *testing.T, c *testCluster) {
			ctx, node := t.Context(), c.nodes[0]
			must.Get(node.CreateBucket(ctx, "stock", henge.BucketChange{Linearizable: new(true)}))(t)
			must.Do(t, node.Drain(ctx))
			if node.Status(ctx).Ready {
				t.Error("a drained node is ready")
			}

			for i := range 20 {
				for _, bucket := range []string{"default", "stock"} {
					must.Get(node.Bucket(bucket).Update(ctx, usageKey(i), func([]henge.Sibling) ([]byte, error) { return usageValue, nil }))(t)
					must.Get(c.nodes[size-1].Bucket(bucket).Get(ctx, usageKey(i), henge.ReadOptions{}))(t)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// After Drain, Close lets the calls in flight finish.
func TestDrain_CloseWaitsForCalls(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		ctx, node := t.Context(), c.nodes[0]
		must.Do(t, node.Drain(ctx))

		result := make(chan error, 1)
		go func() {
			_, err := node.SetSettings(ctx, func(s henge.Settings) (henge.Settings, error) {
				time.Sleep(100 * time.Millisecond)
				s.TimeoutMillis = 2000
				return s, node.Err()
			})
			result <- err
		}()
		synctest.Wait()

		c.close(0)
		must.Do(t, <-result)
	})
}
