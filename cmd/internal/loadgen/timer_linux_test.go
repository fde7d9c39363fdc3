package loadgen

import (
	"context"
	"testing"
	"time"
)

// The timer never fires early, and cancellation interrupts it.
func TestPreciseTimer_SleepAndCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	timer := newPreciseTimer(ctx)
	defer timer.close()
	for _, d := range []time.Duration{1, 200 * time.Microsecond, 3 * time.Millisecond} {
		if began := time.Now(); !timer.sleep(d) || time.Since(began) < d {
			t.Errorf("a sleep of %v ended after %v", d, time.Since(began))
		}
	}
	time.AfterFunc(time.Millisecond, cancel)
	if timer.sleep(time.Minute) {
		t.Error("the sleep outlasted its context")
	}
}
