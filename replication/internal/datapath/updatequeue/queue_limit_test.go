//go:build long

package updatequeue_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/updatequeue"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// A stalled key rejects the updates beyond its limits, and delays no other key.
func TestUpdate_QueueIsBounded(t *testing.T) {
	for name, tc := range map[string]struct{ maxBytes, want int }{
		"by count": {replication.DefaultMaxBodies, updatequeue.MaxQueuedUpdates - 1},
		"by bytes": {2 * (len("sleep 200") + 10*len("get")), 10},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithUpdates(t, 3, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				p[0].Updates.SetMaxBytes(tc.maxBytes)
				var wg sync.WaitGroup
				occupyQueue(t, p[0], &wg, key, 200)

				var applied, rejected atomic.Int64
				for i := range tc.want + 5 {
					wg.Go(func() {
						time.Sleep(time.Duration(i) * 10 * time.Microsecond)
						_, err := p[0].RunCommand(t.Context(), key, "get")
						applied.Add(int64(datapath.BoolToInt(err == nil)))
						rejected.Add(int64(datapath.BoolToInt(errors.Is(err, request.ErrOverload) && request.OutcomeOf(err) == request.None)))
					})
				}
				time.Sleep(20 * time.Millisecond)

				for i := range 10 {
					p[0].MustRunCommand(t, storage.Key{Bucket: key.Bucket, Key: fmt.Sprint("other-", i)}, "add a")
				}
				if applied.Load() > 0 {
					t.Error("the other keys waited for the stalled one")
				}

				wg.Wait()
				if applied.Load() != int64(tc.want) || rejected.Load() != 5 {
					t.Errorf("%d updates were applied and %d rejected; want %d and 5", applied.Load(), rejected.Load(), tc.want)
				}
			})
		})
	}
}
