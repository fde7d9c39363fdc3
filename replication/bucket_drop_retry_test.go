package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A retry does not bring a write back that was dropped with its bucket, however the bucket is recreated. Retries of
// writes that began after the drop, or in another bucket, are applied.
func TestRetry_PredatesBucket(t *testing.T) {
	for name, tc := range map[string]struct {
		bucket      string
		isRecreated bool // by an operator
	}{
		"recreated":    {"b", true},
		"auto-created": {"b", false},
		"default":      {ring.DefaultBucket, false},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				c.updateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.nodes...)
				put := func(n *testNode, bucket, op string, age time.Duration) error {
					_, err := n.Put(t.Context(), bucket, op, []byte("v"), request.WriteOptions{OpID: op, RetryAge: age})
					return err
				}

				began := time.Now()
				must.Do(t, put(c.nodes[0], tc.bucket, "old", 0))
				time.Sleep(time.Second)
				must.Do(t, c.nodes[0].DropBucket(t.Context(), tc.bucket, 0))
				time.Sleep(time.Second)
				afterDrop := time.Now()
				time.Sleep(time.Second)
				if tc.isRecreated {
					must.Get(c.nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: tc.bucket}))(t)
					time.Sleep(time.Second)
				}

				for _, n := range c.nodes {
					if err := put(n, tc.bucket, "old", time.Since(began)); !errors.Is(err, request.ErrWriteConflict) {
						t.Errorf("retry at %s: %v, want ErrWriteConflict", n.host, err)
					}
				}
				must.Do(t, put(c.nodes[0], tc.bucket, "new", time.Since(afterDrop)))
				must.Do(t, put(c.nodes[0], "other", "old", time.Since(began)))
				c.nodes[0].mustMiss(t, tc.bucket, "old")
			})
		})
	}
}

// A drop that a wrong clock has dated in the future does not reject the retries of later writes.
func TestRetry_DropDatedInFuture(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		must.Get(n.agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
			return state.WithoutBucketAt(ring.DefaultBucket, time.Now().Add(time.Hour))
		}))(t)
		time.Sleep(2 * time.Second)

		n.mustPut(t, "k", "v", request.WriteOptions{OpID: "op", RetryAge: time.Second})
	})
}
