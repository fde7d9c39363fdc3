package replication

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// The node that has received a request retries not_ready until the timeout, even if it knows of no change in the cluster.
// A coordinator leaves that to the sender, which can fail over.
func TestNotReady_RetriedUntilTimeout(t *testing.T) {
	const timeout = request.DefaultTimeout
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		time.Sleep(2 * placement.HealthChangeWindow)
		n := c.nodes[0]

		for name, tc := range map[string]struct {
			readyAfter  time.Duration
			isForwarded bool
			want        error
		}{
			"ready in time":  {readyAfter: timeout * 3 / 4},
			"ready too late": {readyAfter: 2 * timeout, want: request.ErrNotReady},
			"forwarded":      {readyAfter: time.Millisecond, isForwarded: true, want: request.ErrNotReady},
		} {
			q := must.Get(n.reads.NewRequest(storage.Key{Bucket: "default", Key: "k"}, request.ReadOptions{}))(t)
			q.Forwarded = tc.isForwarded
			readyAt := time.Now().Add(tc.readyAfter)

			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := read.WithRetries(ctx, n.reads, q, func(context.Context, *read.Request) (request.Value, error) {
				if time.Now().Before(readyAt) {
					return request.Value{}, request.ErrNotReady
				}
				return request.Value{}, nil
			})
			cancel()
			if !errors.Is(err, tc.want) {
				t.Errorf("%s: got %v, want %v", name, err, tc.want)
			}
		}
	})
}
