package fanout

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// A timer that fires late, or while replies are queued, gets a grace period. One that fires on time does not, and
// neither does a grace period that ends late.
func TestRoundTimer_GracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := roundTimer{clock: clock.System{}}
		a.reset(time.Second)
		if <-a.fired; a.extendIfPremature(0) {
			t.Error("timer was extended although it fired on time")
		}
		if !a.extendIfPremature(1) {
			t.Error("timer was not extended although a reply was queued")
		}
		a.reset(time.Second)
		time.Sleep(time.Second + timerLateThreshold)
		if <-a.fired; !a.extendIfPremature(0) {
			t.Error("timer was not extended although it fired late")
		}
		time.Sleep(timerGracePeriod + timerLateThreshold)
		if <-a.fired; a.extendIfPremature(0) {
			t.Error("late timer was extended twice")
		}
	})
}
