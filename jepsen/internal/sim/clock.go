package sim

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/walltime"
	"github.com/hengedb/henge/storage/clock"
)

// In a testing/synctest bubble, time advances only when every goroutine is blocked, so all work at one instant finishes
// before the next instant begins. A run is therefore determined by its seed as long as no two events share an instant.
// To separate events, the lab adds a small jitter to every network delivery, timer and client think time.
//
// The jitter is a hash of the event's identity and does not come from a shared generator, so it is independent of
// goroutine scheduling. A delivery is identified by its connection and the time of the write, and a timer by its node,
// creation time, duration and sequence number among identical timers. All data written to a connection at one instant
// is delivered together.

// maxTimerJitter is large enough to separate timers that would otherwise expire together, and too small to affect any
// timeout.
const maxTimerJitter = 1 << 16 * time.Nanosecond

// Clock is a node's simulated clock. Timers with the same deadline fire at different instants, in an order determined
// by the seed. It is safe for concurrent use.
type Clock struct {
	id            uint64        // seeds the timer jitter; derived from the run's seed and the node
	initialOffset time.Duration // offset from true time at process start
	adjustment    atomic.Int64  // sum of all wall clock steps made by Set, in nanoseconds

	stall stallPeriod

	mu     sync.Mutex
	timers *timerCounts // a pointer, so that Clock stays comparable, as it is in released versions
}

// timerCounts counts the timers that were created at one instant.
type timerCounts struct {
	instant    uint64
	byDuration map[time.Duration]uint64
}

var _ clock.Clock = (*Clock)(nil)

// NewClock returns a clock with the given offset from true time. The id seeds the jitter of its timers.
func NewClock(id uint64, off time.Duration) *Clock { return &Clock{id: id, initialOffset: off} }

// Set steps the wall clock forward or backward, as an administrator or NTP would. The monotonic clock and timers are
// not affected.
func (c *Clock) Set(by time.Duration) { c.adjustment.Add(int64(by)) }

// monotonicBase gives simulated times a monotonic reading. It is taken outside any synctest bubble, because time.Now
// inside a bubble has none.
var monotonicBase = time.Now()

// Now returns the node's current time, including its offset.
func (c *Clock) Now() time.Time {
	return walltime.Set(monotonicBase.Add(time.Since(monotonicBase)+c.initialOffset), time.Duration(c.adjustment.Load()))
}

// Slept always returns 0, because simulated machines are never suspended.
func (c *Clock) Slept() time.Duration { return 0 }

// AfterFunc calls f in its own goroutine after d plus a small jitter.
//
// The jitter depends on the seed, the node, the current time, d, and the number of identical timers already created. It
// must not depend on the caller, or renaming and moving code would change the run that a seed produces.
func (c *Clock) AfterFunc(d time.Duration, f func()) clock.Timer {
	now := nowNanos()
	jitter := durationBelow(hashParts(c.id, now, uint64(d), c.countTimer(now, d)), maxTimerJitter)
	return time.AfterFunc(max(d, 0)+jitter+1, func() {
		if left := c.stall.remaining(); left > 0 {
			time.Sleep(left + jitter) //nolint:forbidigo // a stalled CPU cannot be interrupted
		}
		f()
	})
}

// countTimer numbers the timers of duration d that are created at the same instant, so that each gets a different
// jitter. Otherwise they would expire together, and synctest would run them in random order. The count restarts at each
// instant, so that one extra timer does not shift the jitter of all later ones.
func (c *Clock) countTimer(now uint64, d time.Duration) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timers == nil {
		c.timers = &timerCounts{byDuration: make(map[time.Duration]uint64)}
	}
	if c.timers.instant != now {
		c.timers.instant = now
		clear(c.timers.byDuration)
	}
	c.timers.byDuration[d]++
	return c.timers.byDuration[d]
}
