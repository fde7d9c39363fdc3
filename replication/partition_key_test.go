package replication

import (
	"errors"
	"sync"
	"testing"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Below its format level, a bucket with partition keys is rejected before it joins the proposal that creates the
// buckets of other first puts.
func TestPartitionKey_BelowLevel(t *testing.T) {
	inClusterAt(t, formatlevel.PartitionKeys-1, 3, func(t *testing.T, c *cluster) {
		c.updateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.nodes...)
		n := c.nodes[0]

		var puts sync.WaitGroup
		for bucket, want := range map[string]error{"carts": nil, "orders~customer": request.ErrLevel, "stock": nil} {
			puts.Go(func() {
				_, err := n.Put(t.Context(), bucket, "alice/1", []byte("v"), request.WriteOptions{})
				if !errors.Is(err, want) || errors.Is(err, request.ErrNotReady) {
					t.Errorf("put to %s: got %v, want %v", bucket, err, want)
				}
			})
		}
		puts.Wait()

		if _, err := n.Get(t.Context(), "orders~customer", "alice/1", request.ReadOptions{}); !errors.Is(err, request.ErrLevel) {
			t.Errorf("get: got %v, want ErrLevel", err)
		}
	})
}
