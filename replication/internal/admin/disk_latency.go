package admin

import (
	"slices"
	"sync/atomic"
	"time"
)

// selfCheckInterval is the time between two samples of the disk's latency.
const selfCheckInterval = 5 * time.Second

// diskLatency derives the sustained latency of the disk from the store's moving average. It is the lowest of the last
// three samples, so that a single stall does not make the disk slow.
type diskLatency struct {
	sustained atomic.Int64 // a time.Duration; the only field that is safe for concurrent use
	last      time.Duration
	samples   [3]time.Duration
}

func (d *diskLatency) recordSample(average time.Duration) {
	sample := average
	if average == d.last {
		sample = 0 // the disk has been idle since the last sample, so the average is outdated
	}
	d.last = average
	d.samples = [3]time.Duration{d.samples[1], d.samples[2], sample}
	d.sustained.Store(int64(slices.Min(d.samples[:])))
}
