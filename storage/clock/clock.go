package clock

import (
	"context"
	"time"
)

// Clock provides the current time and timers. Implementations are safe for concurrent use.
type Clock interface {
	// Now returns wall time with a monotonic reading, as time.Now does.
	Now() time.Time
	// AfterFunc calls f in its own goroutine after d has elapsed.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is a pending call created by Clock.AfterFunc.
type Timer interface {
	// Stop cancels the call. It returns false if the timer has already fired or been stopped.
	Stop() bool
}

// System is the operating system's clock.
type System struct{}

var _ Clock = System{}

// Now calls time.Now.
func (System) Now() time.Time { return time.Now() }

// AfterFunc calls time.AfterFunc.
func (System) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }

// Sleep waits until d has elapsed on c or ctx is done. It returns the context's cause if ctx is done by then, and nil
// otherwise.
func Sleep(ctx context.Context, c Clock, d time.Duration) error {
	done := make(chan struct{})
	timer := c.AfterFunc(d, func() { close(done) })
	defer timer.Stop()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return context.Cause(ctx) // checked in both cases, because select picks at random if both are ready
}

// UntilTick returns the time until c next shows a multiple of interval. Periodic tasks that wait for it run together,
// so that an idle process wakes once for all of them, as with round_jiffies in Linux.
func UntilTick(c Clock, interval time.Duration) time.Duration {
	now := c.Now()
	return now.Truncate(interval).Add(interval).Sub(now)
}

// Slept returns the total time that the machine has been suspended since boot, if c can measure it. During a suspend
// the wall clock advances while the monotonic clock stops, which is otherwise indistinguishable from somebody setting
// the clock.
func Slept(c Clock) (total time.Duration, known bool) {
	if s, knows := c.(interface{ Slept() time.Duration }); knows {
		return s.Slept(), true
	}
	return 0, false
}
