package disk

import (
	"slices"
	"sync"
	"time"
)

// estimateLifetime is how long a latency estimate is reported after the last operation. An idle disk may have recovered.
const estimateLifetime = 30 * time.Second

// latencyEstimate is a moving average of the duration of one kind of disk operation. The zero value is ready to use.
type latencyEstimate struct {
	mu       sync.Mutex
	average  time.Duration
	inFlight []time.Time // when each operation in flight began, the oldest first
	progress time.Time   // when an operation last ended, or began on an idle disk
	window   latencyWindow
}

// begin records the start of an operation, and returns its argument for the call to end.
func (e *latencyEstimate) begin(now time.Time) time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.inFlight) == 0 {
		e.average = e.valueLocked(now)
		e.progress = now
	}
	e.inFlight = append(e.inFlight, now)
	return now
}

func (e *latencyEstimate) end(began, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	at := slices.Index(e.inFlight, began)
	e.inFlight = slices.Delete(e.inFlight, at, at+1)
	e.average += (now.Sub(began) - e.average) / 8
	e.window.add(now.Sub(began), now)
	e.progress = now
}

// value returns the average or, if that is longer, the time for which no operation in flight has ended.
func (e *latencyEstimate) value(now time.Time) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.valueLocked(now)
}

func (e *latencyEstimate) valueLocked(now time.Time) time.Duration {
	switch age := now.Sub(e.progress); {
	case len(e.inFlight) > 0:
		return max(e.average, age)
	case age > estimateLifetime:
		return 0
	}
	return e.average
}

// RecentReadLatency returns the recent latency of sstable reads.
func (d *ErrorFS) RecentReadLatency() time.Duration { return d.recentReads.value(d.clock.Now()) }

// CurrentReads returns the average latency of sstable reads, or 0 if there was none in the last period, and the age of the
// oldest in flight. That one is stuck even if others keep completing from the page cache.
func (d *ErrorFS) CurrentReads(period time.Duration) (average, oldest time.Duration) {
	e, now := &d.recentReads, d.clock.Now()
	e.mu.Lock()
	defer e.mu.Unlock()

	switch {
	case len(e.inFlight) > 0:
		return e.average, now.Sub(e.inFlight[0])
	case now.Sub(e.progress) < period:
		return e.average, 0
	}
	return 0, 0
}

// RecentWALLatency returns the recent latency of WAL fsyncs or, if that is higher, of the writes before them.
func (d *ErrorFS) RecentWALLatency() time.Duration {
	now := d.clock.Now()
	return max(d.recentSyncs.value(now), d.recentWrites.value(now))
}
