package clock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var errCause = errors.New("tired")

func TestWithTimeout_Causes(t *testing.T) {
	for name, test := range map[string]struct {
		act   func(cancelParent context.CancelCauseFunc, cancel context.CancelFunc)
		after time.Duration
		want  error
	}{
		"timeout expires":                    {func(context.CancelCauseFunc, context.CancelFunc) {}, time.Minute, context.DeadlineExceeded},
		"caller cancels":                     {func(_ context.CancelCauseFunc, cancel context.CancelFunc) { cancel() }, 0, context.Canceled},
		"parent is canceled":                 {func(parent context.CancelCauseFunc, _ context.CancelFunc) { parent(errCause) }, 0, errCause},
		"later cancel keeps the first cause": {func(parent context.CancelCauseFunc, cancel context.CancelFunc) { parent(errCause); cancel() }, 0, errCause},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				parent, cancelParent := context.WithCancelCause(t.Context())
				begin := time.Now()
				ctx, cancel := WithTimeout(parent, System{}, time.Minute)
				defer cancel()
				if err := ctx.Err(); err != nil {
					t.Errorf("done immediately: %v", err)
				}
				test.act(cancelParent, cancel)
				<-ctx.Done()
				if got := context.Cause(ctx); !errors.Is(got, test.want) {
					t.Errorf("ended by %v, want %v", got, test.want)
				}
				if took := time.Since(begin); took != test.after {
					t.Errorf("ended after %v, want %v", took, test.after)
				}
			})
		})
	}
}

func TestSleep_WaitsForClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		if err := Sleep(t.Context(), System{}, time.Hour); err != nil {
			t.Errorf("sleep: %v", err)
		}
		if took := time.Since(begin); took != time.Hour {
			t.Errorf("slept %v, want an hour", took)
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		System{}.AfterFunc(time.Second, func() { cancel(errCause) })
		if err := Sleep(ctx, System{}, time.Hour); !errors.Is(err, errCause) {
			t.Errorf("canceled sleep: %v, want the cause", err)
		}
		if took := time.Since(begin); took != time.Hour+time.Second {
			t.Errorf("woke after %v", took)
		}
	})
}

// manualClock is a clock that the test sets. Its timers are counted but never fire.
type manualClock struct {
	now     time.Time
	timers  int
	stopped int
}

var _ Clock = (*manualClock)(nil)

func (h *manualClock) Now() time.Time { return h.now }

func (h *manualClock) AfterFunc(time.Duration, func()) Timer {
	h.timers++
	return manualTimer{h}
}

type manualTimer struct{ h *manualClock }

func (s manualTimer) Stop() bool { s.h.stopped++; return true }

// A timer that is not stopped stays in memory until it fires.
func TestTimers_StoppedOnCancel(t *testing.T) {
	h := &manualClock{}
	ctx, cancel := WithTimeout(t.Context(), h, time.Hour)
	ctx.Done()
	cancel()
	if err := Sleep(ctx, h, time.Hour); !errors.Is(err, context.Canceled) {
		t.Errorf("sleep: %v, want context.Canceled", err)
	}
	if h.timers != 2 || h.stopped != 2 {
		t.Errorf("%d of %d timers were stopped, want 2 of 2", h.stopped, h.timers)
	}
}

// Err and Cause report expiry even if Done was never called, and create no timer.
func TestWithin_ErrNeedsNoTimer(t *testing.T) {
	h := &manualClock{now: time.Unix(1, 0)}
	life, end := context.WithCancel(t.Context())
	ctx, cancel := withCancel(NewTimeout(t.Context(), life, h, time.Hour))
	defer cancel()
	other, cancelOther := withCancel(NewTimeout(t.Context(), life, h, time.Hour))
	defer cancelOther()
	if err := ctx.Err(); err != nil {
		t.Errorf("done immediately: %v", err)
	}
	h.now = h.now.Add(time.Hour)
	if err := context.Cause(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("after the timeout: %v", err)
	}
	h.now = h.now.Add(-time.Hour)
	end()
	if err := context.Cause(other); !errors.Is(err, context.Canceled) {
		t.Errorf("after the lifetime context was canceled: %v", err)
	}
	if h.timers != 0 {
		t.Errorf("%d timers were created although Done was not called", h.timers)
	}
}

// Once Err has reported an error, it never changes, and Done returns a closed channel.
func TestWithin_FirstCauseIsFinal(t *testing.T) {
	for name, test := range map[string]struct {
		end   func(h *manualClock, parent, life context.CancelFunc, cancel context.CancelFunc)
		cause error
	}{
		"timeout expires":      {func(h *manualClock, _, _, _ context.CancelFunc) { h.now = h.now.Add(time.Hour) }, context.DeadlineExceeded},
		"parent is canceled":   {func(_ *manualClock, parent, _, _ context.CancelFunc) { parent() }, errCause},
		"lifetime is canceled": {func(_ *manualClock, _, life, _ context.CancelFunc) { life() }, context.Canceled},
		"caller cancels":       {func(_ *manualClock, _, _, cancel context.CancelFunc) { cancel() }, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			h := &manualClock{now: time.Unix(1, 0)}
			parent, endParent := context.WithCancelCause(t.Context())
			life, endLife := context.WithCancel(t.Context())
			ctx, cancel := withCancel(NewTimeout(parent, life, h, time.Hour))
			defer cancel()
			test.end(h, func() { endParent(errCause) }, endLife, cancel)
			first := ctx.Err()
			for turn := range 2 {
				if err := ctx.Err(); err == nil || !errors.Is(err, first) || !errors.Is(context.Cause(ctx), test.cause) {
					t.Errorf("check %d: %v with cause %v, want %v with cause %v", turn, err, context.Cause(ctx), first, test.cause)
				}
				select {
				case <-ctx.Done():
				default:
					t.Error("Err is set, but Done is not closed")
				}
				endParent(errors.New("later")) // the first cause must be kept
				cancel()
			}
		})
	}
}

// Packages such as net rely on Deadline to divide their time, and on Err to report a timeout.
func TestWithTimeout_DeadlineAndErr(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		outer, cancelOuter := WithTimeout(t.Context(), fastClock{}, time.Minute)
		defer cancelOuter()
		ctx, cancel := WithTimeout(outer, fastClock{}, time.Hour)
		defer cancel()
		if by, ok := ctx.Deadline(); !ok || by.Sub(begin) != time.Minute {
			t.Errorf("deadline %v, %v; want the earlier one, in a minute", by.Sub(begin), ok)
		}
		<-ctx.Done()
		if err := ctx.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ended by %v, want %v", err, context.DeadlineExceeded)
		}
	})
}

// fastClock runs one hour ahead of the system clock.
type fastClock struct{ System }

func (fastClock) Now() time.Time { return time.Now().Add(time.Hour) }

// EndOf exposes a context's deadline and cancellation without starting its timer.
func TestEndOf_NeedsNoTimer(t *testing.T) {
	h := &manualClock{now: time.Unix(100, 0)}
	caller, gone := context.WithCancel(t.Context())
	life, end := context.WithCancel(t.Context())
	outer, cancelOuter := withCancel(NewTimeout(caller, life, h, time.Minute))
	defer cancelOuter()
	signal, interrupt := context.WithCancel(t.Context())
	middle, cancelMiddle := withCancel(NewInterruptible(outer, signal, h, time.Hour))
	defer cancelMiddle()
	inner, cancelInner := WithTimeout(middle, h, time.Hour)
	defer cancelInner()
	got := EndOf(inner)
	if want := h.now.Add(time.Minute); got.By != want {
		t.Errorf("deadline %v, want the earlier one, %v", got.By, want)
	}
	interrupt()
	<-got.Interrupted
	gone()
	<-got.Gone
	end()
	<-got.Life
	if h.timers != 0 {
		t.Errorf("%d timers were created", h.timers)
	}
}

// A waiter that EndOf has woken finds the context done, even if Done has started its timer. Otherwise it would wait again
// without blocking, and starve the goroutine that propagates the cancellation.
func TestEndOf_AgreesWithErr(t *testing.T) {
	for _, event := range []string{"caller", "lifetime", "interrupt"} {
		t.Run(event, func(t *testing.T) {
			ending, end := context.WithCancel(t.Context())
			sources := map[string]context.Context{"caller": t.Context(), "lifetime": t.Context(), "interrupt": t.Context()}
			sources[event] = unpropagatedCtx{ending}

			outer, cancelOuter := withCancel(NewTimeout(sources["caller"], sources["lifetime"], System{}, time.Hour))
			defer cancelOuter()
			middle, cancelMiddle := withCancel(NewInterruptible(outer, sources["interrupt"], System{}, time.Hour))
			defer cancelMiddle()
			inner, cancelInner := WithTimeout(middle, System{}, time.Hour)
			defer cancelInner()

			done := inner.Done()
			end()
			if err := inner.Err(); !errors.Is(err, context.Canceled) {
				t.Fatalf("Err returned %v, want %v", err, context.Canceled)
			}
			<-done
		})
	}
}

// unpropagatedCtx never notifies its children, as if the goroutine that does so had not been scheduled yet.
type unpropagatedCtx struct{ context.Context }

func (unpropagatedCtx) Value(any) any                       { return nil }
func (unpropagatedCtx) AfterFunc(func()) (stop func() bool) { return func() bool { return true } }

// immediateClock fires timers before AfterFunc returns.
type immediateClock struct{ System }

func (immediateClock) AfterFunc(_ time.Duration, f func()) Timer {
	f()
	return time.NewTimer(0)
}

func TestSleep_ReportsCancellation(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errCause)
	for range 64 { // select picks at random between two ready channels
		if err := Sleep(ctx, immediateClock{}, 0); !errors.Is(err, errCause) {
			t.Fatalf("sleep with a canceled context: %v, want the cause", err)
		}
	}
}

// Tasks that start at different times reach the same tick, and never wait for more than their interval.
func TestUntilTick_AlignsTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tick := time.Now().Add(time.Second)
		for range 4 {
			if got := time.Now().Add(UntilTick(System{}, time.Second)); !got.Equal(tick) {
				t.Errorf("at %v the next tick is %v, want %v", time.Now(), got, tick)
			}
			time.Sleep(333 * time.Millisecond)
		}
	})
}

func withCancel(t *Timeout) (context.Context, context.CancelFunc) { return t, t.Cancel }
