package replication

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Clients of three nodes make buckets by first use, all at once: the nodes' proposals compete, and none is
// refused. The network takes some milliseconds, or the machines are so busy that it takes much longer.
func TestManyNewBucketsAtOnceAreAllMade(t *testing.T) {
	must.HaveTime(t)
	for _, takes := range []time.Duration{time.Millisecond, 45 * time.Millisecond} {
		t.Run(takes.String(), func(t *testing.T) { makeManyBuckets(t, takes) })
	}
}

func makeManyBuckets(t *testing.T, takes time.Duration) {
	slow := ground{write: func(int) { time.Sleep(takes) }}
	inClusterOn(t, 3, slow, func(t *testing.T, c *cluster) {
		c.set(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.nodes...)
		before := c.nodes[0].agent.Document().Version
		var clients sync.WaitGroup
		for client := range 32 {
			clients.Go(func() {
				for i := range 10 {
					bucket := fmt.Sprintf("b%d-%d", client, i)
					if _, err := c.nodes[client%3].Put(t.Context(), bucket, "k", []byte("v"), request.WriteOptions{}); err != nil {
						t.Errorf("the first put of %s: %v", bucket, err)
					}
				}
			})
		}
		clients.Wait()
		if decided := c.nodes[0].agent.Document().Version - before; decided > 160 {
			t.Errorf("320 buckets took %d decisions; want many in each", decided)
		}
	})
}
