package write_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// The puts of a client that has hung up store nothing, and do not affect those of another client in the same unit.
func TestHangup_StoresNothing(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see inBusyCluster
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		open, closed := nodetest.ConnContext(t, false), nodetest.ConnContext(t, true)

		// putAll writes new keys concurrently through both connections in turn.
		putAll := func(bucket string) {
			var running sync.WaitGroup
			for i := range 60 {
				ctx := open
				if i%2 == 1 {
					ctx = closed
				}
				running.Go(func() {
					key := storage.Key{Bucket: bucket, Key: fmt.Sprint(i)}
					_, err := p[0].Put(ctx, key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: request.All})
					_, getErr := p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All})
					isStored := err == nil && getErr == nil
					isRejected := errors.Is(err, context.Canceled) && errors.Is(getErr, request.ErrNotFound)
					if ctx == open && !isStored || ctx == closed && !isRejected {
						t.Errorf("%v, hung up %t: put %v, get %v", key, ctx == closed, err, getErr)
					}
				})
			}
			running.Wait()
		}
		putAll("default")
		putAll(nodetest.LinearizableBucket.Name)
	})
}
