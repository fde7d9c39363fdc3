package skew

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/walltime"
	"github.com/hengedb/henge/storage/clock"
)

// pausableClock simulates a process that can be paused. No timer fires until it resumes.
type pausableClock struct {
	until    atomic.Pointer[time.Time]
	wallStep atomic.Int64 // nanoseconds added to the wall clock
}

// monotonicBase provides a monotonic clock reading, which times created in a synctest bubble lack.
var monotonicBase = time.Now()

func (s *pausableClock) Now() time.Time {
	return walltime.Set(monotonicBase.Add(time.Since(monotonicBase)), time.Duration(s.wallStep.Load()))
}

func (s *pausableClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return time.AfterFunc(d, func() {
		if until := s.until.Load(); until != nil {
			time.Sleep(time.Until(*until))
		}
		f()
	})
}

// pause suspends all timers for d, and returns when they resume.
func (s *pausableClock) pause(d time.Duration) {
	until := time.Now().Add(d)
	s.until.Store(&until)
	time.Sleep(d)
}

// suspendAwareClock is a clock that can report the machine's total suspend time.
type suspendAwareClock struct {
	*pausableClock
	slept atomic.Int64
}

func newSuspendAwareClock(slept time.Duration) *suspendAwareClock {
	c := &suspendAwareClock{pausableClock: &pausableClock{}}
	c.slept.Store(int64(slept))
	return c
}

func (a *suspendAwareClock) Slept() time.Duration { return time.Duration(a.slept.Load()) }

// A forward step by an operator or time daemon is not a pause. Only the suspend time reported by the clock
// distinguishes it from a suspend.
func TestPauseDetector_IgnoresForwardClockStep(t *testing.T) {
	for name, slept := range map[string]time.Duration{"clock step": 0, "machine suspended": time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			a := newSuspendAwareClock(0)
			w := NewPauseDetector(a)
			w.Start()
			defer w.Close()
			time.Sleep(time.Minute + pauseCheckInterval/2)
			a.wallStep.Add(int64(time.Hour))
			a.slept.Store(int64(slept))
			for range 2 {
				if got := w.PauseDuration(a.Now()); (got - slept).Abs() > 2*pauseCheckInterval {
					t.Errorf("%s: pause = %v, want %v", name, got, slept)
				}
				time.Sleep(pauseCheckInterval)
			}
		})
	}
}

func TestPauseDetector_MeasuresPause(t *testing.T) {
	for name, test := range map[string]struct {
		inject func(*pausableClock)
		want   time.Duration
	}{
		"no pause":           {func(*pausableClock) {}, 0},
		"scheduling delay":   {func(s *pausableClock) { s.pause(900 * time.Millisecond) }, 0},
		"process stopped":    {func(s *pausableClock) { s.pause(8 * time.Second) }, 8 * time.Second},
		"machine suspended":  {func(s *pausableClock) { s.wallStep.Add(int64(time.Hour)) }, time.Hour},
		"clock stepped back": {func(s *pausableClock) { s.wallStep.Add(-int64(time.Hour)) }, 0},
		"two pauses in a row": {func(s *pausableClock) {
			s.pause(5 * time.Second)
			time.Sleep(pauseCheckInterval)
			s.pause(5 * time.Second)
		}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &pausableClock{}
				w := NewPauseDetector(s)
				w.Start()
				defer w.Close()
				time.Sleep(time.Minute + pauseCheckInterval/2)
				test.inject(s)
				if got := w.PauseDuration(s.Now()); (got - test.want).Abs() > pauseCheckInterval {
					t.Errorf("pause on resume = %v, want %v", got, test.want)
				}
				time.Sleep(pauseCheckInterval) // the late tick has fired, and queued requests are being read
				if got := w.PauseDuration(s.Now()); (got - test.want).Abs() > 2*pauseCheckInterval {
					t.Errorf("pause while draining = %v, want %v", got, test.want)
				}
				time.Sleep(2 * pauseCheckInterval)
				if got := w.PauseDuration(s.Now()); got != 0 {
					t.Errorf("pause after draining = %v, want 0", got)
				}
			})
		})
	}
}
