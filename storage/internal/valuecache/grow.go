package valuecache

import (
	"math"
	"runtime"
	"runtime/metrics"
)

// The rest of the heap may grow by a quarter plus minHeadroom before it reaches Go's memory limit. With less, the garbage
// collector would run so often that it costs more than the cache saves.
const (
	headroomDivisor = 4
	minHeadroom     = 48 << 20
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

	samples := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	limit, live := int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64())
	if limit != math.MaxInt64 {
		others := max(live-c.Bytes(), 0)
		c.resize(max(limit-others-others/headroomDivisor-minHeadroom, c.minBytes))
	}

	// The next collection finds this object unreachable. It has a pointer, so that it is not batched with other objects.
	runtime.AddCleanup(new(*byte), c.GrowWithinMemoryLimit, stop)
}
