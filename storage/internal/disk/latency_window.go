package disk

import "time"

// windowLength is the longest period that PastReads can summarize.
const windowLength = 10 * time.Second

// latencyWindow sums the durations of recent operations by the second. Unlike a moving average, it forgets them after a
// fixed time, however the rate of operations has changed. The zero value is ready to use.
type latencyWindow struct {
	slots   [windowLength / time.Second]latencySlot
	current int
}

type latencySlot struct {
	began   time.Time
	count   int
	total   time.Duration
	slowest time.Duration
}

func (w *latencyWindow) add(took time.Duration, now time.Time) {
	if now.Sub(w.slots[w.current].began).Abs() >= time.Second {
		w.current = (w.current + 1) % len(w.slots)
		w.slots[w.current] = latencySlot{began: now}
	}

	slot := &w.slots[w.current]
	slot.count++
	slot.total += took
	slot.slowest = max(slot.slowest, took)
}

// summarize covers the slots that began within the period, and returns zeros if there are none.
func (w *latencyWindow) summarize(period time.Duration, now time.Time) (total, mean, slowest time.Duration) {
	var sum latencySlot
	for _, slot := range w.slots {
		if now.Sub(slot.began).Abs() < period {
			sum.count += slot.count
			sum.total += slot.total
			slowest = max(slowest, slot.slowest)
		}
	}
	return sum.total, sum.total / time.Duration(max(sum.count, 1)), slowest
}

// PastReads returns the total, the mean and the highest latency of the sstable reads that have ended in about the last period.
func (d *ErrorFS) PastReads(period time.Duration) (total, mean, slowest time.Duration) {
	now := d.clock.Now()
	d.recentReads.mu.Lock()
	defer d.recentReads.mu.Unlock()
	return d.recentReads.window.summarize(period, now)
}
