package skew

import (
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// pauseCheckInterval is the period of the timer that detects process pauses by firing late. A pause is measured
	// from the first missed tick, so it may have begun up to this much earlier.
	pauseCheckInterval = 500 * time.Millisecond
	// minPause is the shortest process pause that is reported. It is far above the scheduling delays of a busy machine.
	minPause = time.Second
	// drainTicks is for how many timer ticks a process pause is still reported after it has ended, because the node may
	// still be reading requests that were queued during it.
	drainTicks = 2
)

// PauseDetector detects that the process has not been running, and for how long.
type PauseDetector struct {
	*background.Worker
	clock clock.Clock
	// lastOnTime is the last timer tick that was not affected by a process pause: it was not late, and did not come
	// within drainTicks of a late tick.
	lastOnTime atomic.Pointer[tickTime]

	lastTick       tickTime
	drainTicksLeft int // timer ticks for which the last process pause is still reported
}

// tickTime is a reading of the clocks at one tick of the PauseDetector's timer.
type tickTime struct {
	at    time.Time
	slept time.Duration // the machine's total suspend time, if known
}

// NewPauseDetector returns a PauseDetector. Call Start to run it.
func NewPauseDetector(c clock.Clock) *PauseDetector {
	d := &PauseDetector{clock: c}
	now := d.now()
	d.lastOnTime.Store(&now)
	d.Worker = background.NewWorker(background.WorkerOptions{Name: "standstills", Clock: c, Work: d.tick})
	return d
}

func (d *PauseDetector) now() tickTime {
	slept, _ := clock.Slept(d.clock)
	return tickTime{d.clock.Now(), slept}
}

func (d *PauseDetector) tick(background.Event) (time.Duration, error) {
	now := d.now()
	if !d.lastTick.at.IsZero() && d.pauseBetween(d.lastTick, now.at) >= minPause {
		d.drainTicksLeft = drainTicks
	} else if d.drainTicksLeft > 0 {
		d.drainTicksLeft--
	}
	if d.drainTicksLeft == 0 {
		d.lastOnTime.Store(&now)
	}
	d.lastTick = now
	return clock.UntilTick(d.clock, pauseCheckInterval), nil
}

// PauseDuration returns the longest that a request which is read at the given time may have been queued because the
// process was paused. It is 0 unless the node has just resumed.
func (d *PauseDetector) PauseDuration(now time.Time) time.Duration {
	if pause := d.pauseBetween(*d.lastOnTime.Load(), now); pause >= minPause {
		return pause
	}
	return 0
}

// pauseBetween returns how long the process may have been paused between two clock readings. A machine suspend shows as
// a forward jump of the wall clock against the monotonic clock, which may stop meanwhile. If the OS reports suspend
// time, we use that instead, so that a clock step is not mistaken for a suspend.
func (d *PauseDetector) pauseBetween(from tickTime, to time.Time) time.Duration {
	ran := to.Sub(from.at)
	slept := wallClockDrift(from.at, to)
	if slept >= minPause {
		if total, known := clock.Slept(d.clock); known {
			slept = total - from.slept
		}
	}
	return ran + max(slept, 0) - pauseCheckInterval
}
