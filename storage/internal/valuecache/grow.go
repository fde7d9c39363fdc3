package valuecache

import (
	"math"
	"runtime"
	"runtime/metrics"
)

// The cache leaves room for garbage: an eighth of the rest of the live heap, plus minHeadroom. With less, the garbage
// collector would run so often that it costs more than the cache saves.
const (
	headroomDivisor = 8
	minHeadroom     = 32 << 20
	// pacerMarginDivisor covers the 3 % by which the collector stays below the memory limit.
	pacerMarginDivisor = 32
)

// GrowWithinMemoryLimit lets the cache use whatever the rest of the heap leaves of Go's soft memory limit, until stop is
// closed. It adjusts the capacity after every garbage collection, because that is when the size of the live heap is
// known, and because a burst of large requests causes collections at once. The capacity never falls below the initial one.
func (c *Cache) GrowWithinMemoryLimit(stop <-chan struct{}) {
	select {
	case <-stop:
		return
	default:
	}

	if spare, isLimited := c.spareMemory(); isLimited {
		c.resize(max(spare, c.minBytes))
	}

	// The next collection finds this object unreachable. It has a pointer, so that it is not batched with other objects.
	runtime.AddCleanup(new(*byte), c.GrowWithinMemoryLimit, stop)
}

// spareMemory returns how much of Go's memory limit is available to the cache, or false if there is no limit.
func (c *Cache) spareMemory() (bytes int64, isLimited bool) {
	samples := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	limit := value(0)
	live := value(1)
	total := value(2)
	if limit == math.MaxInt64 {
		return 0, false
	}

	// The limit also covers what is not an object or a free page: stacks, the runtime's structures and fragmentation.
	overhead := total - value(3) - value(4) - value(5)
	maxHeap := limit - limit/pacerMarginDivisor - overhead

	others := max(live-c.Bytes(), 0)
	return maxHeap - others - others/headroomDivisor - minHeadroom, true
}
