package sim

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestClock_JitterOffsetAndStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewClock(7, 0)
		started := time.Now()
		fired := make(chan time.Duration, 2)
		fire := func() { fired <- time.Since(started) }
		c.AfterFunc(time.Second, fire)
		c.AfterFunc(time.Second, fire)
		first, second := <-fired, <-fired
		if first < time.Second || second <= first || second > time.Second+maxTimerJitter+1 {
			t.Errorf("two identical timers fired after %v and %v; want different instants", first, second)
		}
		c.Set(time.Hour)
		if got := time.Until(c.Now()); got != time.Hour {
			t.Errorf("the clock is %v ahead; want 1h", got)
		}
		timer := c.AfterFunc(time.Minute, func() { t.Error("a stopped timer fired") })
		if !timer.Stop() || timer.Stop() {
			t.Error("Stop must return true only the first time")
		}
		time.Sleep(2 * time.Minute)
	})
}

// A timer's jitter does not depend on the code that creates it, so that seeds survive refactoring.
func TestClock_JitterIgnoresCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fired := make(chan time.Time, 2)
		fire := func() { fired <- time.Now() }
		NewClock(7, 0).AfterFunc(time.Second, fire)
		func() { NewClock(7, 0).AfterFunc(time.Second, fire) }()
		if first, second := <-fired, <-fired; !first.Equal(second) {
			t.Errorf("the same timer fires at %v for one caller and at %v for another", first, second)
		}
	})
}
