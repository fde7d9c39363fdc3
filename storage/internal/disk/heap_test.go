package disk

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestAwaitHeap_CollectsOnlyForLargeBlocksNearLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, test := range []struct {
		limit, block int64
		collections  uint32
	}{{math.MaxInt64, 16 << 20, 0}, {1 << 30, 16 << 20, 0}, {64 << 20, 16 << 20, 1}, {1 << 20, largeBlockBytes - 1, 0}} {
		var before, after runtime.MemStats
		debug.SetMemoryLimit(test.limit)
		runtime.ReadMemStats(&before)
		AwaitHeap(test.block)
		runtime.ReadMemStats(&after)
		if got := after.NumForcedGC - before.NumForcedGC; got != test.collections {
			t.Errorf("%+v: %d collections", test, got)
		}
	}
}

// Fewer compactions run after a large block, until enough small ones have followed it.
func TestLimitCompactions_FollowsBlockSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestFS(t)
		d.MarkOpen(new(fakeLoad).attach(&d.pacer))
		f := must.Get(d.Create("1.sst", "pebble-compaction"))(t)
		for _, step := range []struct{ blocks, size, want int }{{1, 4 << 10, 4}, {1, 1 << 20, 2}, {1, 2 << 20, 1}, {10, 4 << 10, 1}, {300, 64 << 10, 4}} {
			for range step.blocks {
				must.Get(f.Write(make([]byte, step.size)))(t)
			}
			if got := d.LimitCompactions(4, 12<<20); got != step.want {
				t.Errorf("%+v: %d compactions", step, got)
			}
		}
	})
}
