package integration

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Anti-entropy, garbage collection and change logs leave the disks of an idle cluster alone.
func TestIdle_NoFsync(t *testing.T) {
	must.SkipUnlessLong(t)
	var syncs atomic.Int64
	countSyncs := func(o *henge.Options) {
		o.Seams.FS = errorfs.Wrap(o.Seams.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
				syncs.Add(1)
			}
			return nil
		}))
	}

	withClusterOptions(t, 3, countSyncs, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		time.Sleep(time.Minute)
		must.Get(n.CreateBucket(ctx, "carts", henge.BucketChange{Changes: new(true), QuotaBytes: new(int64(1 << 20))}))(t)
		must.Get(n.Bucket("carts").Put(ctx, "alice", usageValue, henge.WriteOptions{TTL: time.Hour}))(t)
		time.Sleep(12 * time.Minute) // garbage collection has begun
		if syncs.Swap(0) == 0 {
			t.Fatal("the fsyncs of the put were not counted")
		}

		// The weekly scrub of each partition falls at a random time, and takes an fsync. Wait for a period without one.
		scrubs := func() (total float64) {
			for _, n := range c.nodes {
				total += gatherMetrics(t, n)["henge_exchange_trees_built_total"]
			}
			return total
		}
		for range 10 {
			before := scrubs()
			time.Sleep(2 * time.Minute) // anti-entropy syncs what an earlier scrub wrote
			syncs.Store(0)

			time.Sleep(3 * time.Minute)
			must.Get(n.View(ctx))(t)
			if scrubs() != before {
				continue
			}
			if got := syncs.Load(); got != 0 {
				t.Errorf("%d fsyncs in three idle minutes", got)
			}
			return
		}
		t.Error("partitions are scrubbed all the time")
	})
}
