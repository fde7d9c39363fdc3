package loadgen

import (
	"context"
	"time"
)

// timer paces one client of an open loop.
type timer interface {
	// sleep waits for d, which must be positive. It returns false if the run is canceled first.
	sleep(d time.Duration) bool
	close()
}

// runtimeTimer is a timer of the Go runtime. It works everywhere, also in virtual time, but an idle process wakes up
// to a millisecond late, plus its timer slack.
type runtimeTimer struct {
	timer    *time.Timer
	canceled <-chan struct{}
}

func newRuntimeTimer(ctx context.Context) timer {
	return runtimeTimer{time.NewTimer(0), ctx.Done()}
}

func (t runtimeTimer) sleep(d time.Duration) bool {
	t.timer.Reset(d)
	select {
	case <-t.timer.C:
		return true
	case <-t.canceled:
		return false
	}
}

func (t runtimeTimer) close() { t.timer.Stop() }
