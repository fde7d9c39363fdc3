package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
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
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
				put := func(n *nodetest.Node, bucket, op string, age time.Duration) error {
					_, err := n.Put(t.Context(), bucket, op, []byte("v"), request.WriteOptions{OpID: op, RetryAge: age})
					return err
				}

				began := time.Now()
				must.Do(t, put(c.Nodes[0], tc.bucket, "old", 0))
				time.Sleep(time.Second)
				must.Do(t, c.Nodes[0].DropBucket(t.Context(), tc.bucket, 0))
				time.Sleep(time.Second)
				afterDrop := time.Now()
				time.Sleep(time.Second)
				if tc.isRecreated {
					must.Get(c.Nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: tc.bucket}))(t)
					time.Sleep(time.Second)
				}

				for _, n := range c.Nodes {
					if err := put(n, tc.bucket, "old", time.Since(began)); !errors.Is(err, request.ErrWriteConflict) {
						t.Errorf("retry at %s: %v, want ErrWriteConflict", n.Host, err)
					}
				}
				must.Do(t, put(c.Nodes[0], tc.bucket, "new", time.Since(afterDrop)))
				must.Do(t, put(c.Nodes[0], "other", "old", time.Since(began)))
				c.Nodes[0].MustMiss(t, tc.bucket, "old")
			})
		})
	}
}

// A drop that a wrong clock has dated in the future does not reject the retries of later writes.
func TestRetry_DropDatedInFuture(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		must.Get(n.Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
			return state.WithoutBucketAt(ring.DefaultBucket, time.Now().Add(time.Hour))
		}))(t)
		time.Sleep(2 * time.Second)

		n.MustPut(t, "k", "v", request.WriteOptions{OpID: "op", RetryAge: time.Second})
	})
}
