package disk

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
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
