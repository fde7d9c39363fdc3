package disk

import (
	"sync"
	"time"
)

// estimateLifetime is how long a latency estimate is reported after the last operation. An idle disk may have recovered.
const estimateLifetime = 30 * time.Second

// latencyEstimate is a moving average of the duration of one kind of disk operation. The zero value is ready to use.
type latencyEstimate struct {
	mu       sync.Mutex
	average  time.Duration
	inFlight int
	progress time.Time // when an operation last ended, or began on an idle disk
}

// begin records the start of an operation, and returns its argument for the call to end.
func (e *latencyEstimate) begin(now time.Time) time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.inFlight == 0 {
		e.average = e.valueLocked(now)
		e.progress = now
	}
	e.inFlight++
	return now
}

func (e *latencyEstimate) end(began, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.inFlight--
	e.average += (now.Sub(began) - e.average) / 8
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
	case e.inFlight > 0:
		return max(e.average, age)
	case age > estimateLifetime:
		return 0
	}
	return e.average
}

// RecentReadLatency returns the recent latency of sstable reads.
func (d *ErrorFS) RecentReadLatency() time.Duration { return d.recentReads.value(d.clock.Now()) }

// RecentWALLatency returns the recent latency of WAL fsyncs or, if that is higher, of the writes before them.
func (d *ErrorFS) RecentWALLatency() time.Duration {
	now := d.clock.Now()
	return max(d.recentSyncs.value(now), d.recentWrites.value(now))
}
