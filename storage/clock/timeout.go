package clock

import (
	"context"
	"errors"
	"sync"
	"time"
)

// WithTimeout is like context.WithTimeout, but measures d on c. On expiry, the cause is context.DeadlineExceeded. The
// caller must call the returned cancel function.
func WithTimeout(parent context.Context, c Clock, d time.Duration) (context.Context, context.CancelFunc) {
	t := NewTimeout(parent, nil, c, d)
	return t, t.Cancel
}

// NewTimeout is like WithTimeout, but the returned context is also canceled when lifetime is done. lifetime may be nil.
// The caller must call Cancel.
func NewTimeout(parent, lifetime context.Context, c Clock, d time.Duration) *Timeout {
	return &Timeout{Context: parent, lifetime: lifetime, clock: c, expiresAt: c.Now().Add(d)}
}

// NewInterruptible is like NewTimeout, except that EndOf reports signal in a field of its own. It therefore starts no
// timer even if parent has a lifetime already.
func NewInterruptible(parent, signal context.Context, c Clock, d time.Duration) *Timeout {
	t := NewTimeout(parent, signal, c, d)
	t.isInterrupt = true
	return t
}

// Timeout is a context that creates its timer and channel lazily, on the first call to Done. Most requests
// complete without that call.
type Timeout struct {
	context.Context // the parent
	lifetime        context.Context
	clock           Clock
	expiresAt       time.Time

	mu           sync.Mutex
	inner        context.Context // the real cancelable context, created lazily by Done or on cancellation
	cancelInner  context.CancelCauseFunc
	timer        Timer
	stopLifetime func() bool // stops watching the second context of NewTimeout
	isInterrupt  bool        // see NewInterruptible; immutable
	canceled     bool        // Cancel was called
	deadline     time.Time   // cached by Deadline
}

// Done starts the timer on its first call.
func (t *Timeout) Done() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inner == nil {
		t.cancelIfDoneLocked()
		if t.inner != nil {
			return t.inner.Done()
		}
		t.inner, t.cancelInner = context.WithCancelCause(t.Context)
		end := t.cancelInner
		t.timer = t.clock.AfterFunc(t.expiresAt.Sub(t.clock.Now()), func() { end(context.DeadlineExceeded) })
		if t.lifetime != nil {
			t.stopLifetime = context.AfterFunc(t.lifetime, func() { end(context.Canceled) })
		}
	}
	return t.inner.Done()
}

// cancelIfDoneLocked checks whether the context has been canceled or has expired, for use before Done has started the
// timer. If so, it creates t.inner already canceled, which makes the result permanent.
func (t *Timeout) cancelIfDoneLocked() {
	cause := context.Canceled
	switch {
	case t.canceled, t.Context.Err() != nil, t.lifetime != nil && t.lifetime.Err() != nil:
	case !t.clock.Now().Before(t.expiresAt):
		cause = context.DeadlineExceeded
	default:
		return
	}
	t.inner, t.cancelInner = context.WithCancelCause(t.Context) // if the parent is done, its cause takes precedence
	t.cancelInner(cause)
}

// Err implements context.Context without starting the timer.
func (t *Timeout) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()

	// After Done, another goroutine may have yet to propagate a cancellation. A waiter that EndOf has woken would spin until then.
	switch {
	case t.inner == nil:
		t.cancelIfDoneLocked()
	case t.inner.Err() != nil:
	case t.Context.Err() != nil:
		t.cancelInner(context.Cause(t.Context))
	case t.lifetime != nil && t.lifetime.Err() != nil:
		t.cancelInner(context.Canceled)
	}

	switch {
	case t.inner == nil || t.inner.Err() == nil:
		return nil
	case errors.Is(context.Cause(t.inner), context.DeadlineExceeded):
		return context.DeadlineExceeded
	}
	return t.inner.Err()
}

// Deadline converts the deadline to the system clock, because that is what other packages compare it with.
func (t *Timeout) Deadline() (time.Time, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.deadline.IsZero() {
		t.deadline = time.Now().Add(t.expiresAt.Sub(t.clock.Now()))
		if parents, ok := t.Context.Deadline(); ok && parents.Before(t.deadline) {
			t.deadline = parents
		}
	}
	return t.deadline, true
}

// Value delegates to the lazily created cancelable context once that exists, because context.Cause and child contexts
// find the cancellation state through Value.
func (t *Timeout) Value(key any) any {
	t.mu.Lock()
	ctx := t.inner
	t.mu.Unlock()
	if ctx == nil {
		ctx = t.Context
	}
	return ctx.Value(key)
}

// End lists the events that end a context. A waiter that has its own timer can select on them instead of calling the
// context's Done method, which would start a second timer. End does not reflect a call to the context's own cancel
// function. Once one of its channels is closed, the context's Err method returns an error.
type End struct {
	Gone <-chan struct{} // closed when the caller's context is done
	Life <-chan struct{} // closed when the lifetime context passed to NewTimeout is done; nil if there is none
	By   time.Time       // the earliest deadline; zero if there is none

	Interrupted <-chan struct{} // closed when the signal passed to NewInterruptible is done; nil if there is none
}

// WithValue is like context.WithValue, but EndOf can still find the timeouts in parent.
func WithValue(parent context.Context, key, value any) context.Context {
	return &valueCtx{parent, key, value}
}

// valueCtx is a value context that EndOf can unwrap.
type valueCtx struct {
	context.Context // the parent
	key, value      any
}

// Value implements context.Context.
func (v *valueCtx) Value(key any) any {
	if key == v.key {
		return v.value
	}
	return v.Context.Value(key)
}

// EndOf returns the events that end ctx. It unwraps contexts from WithTimeout, NewTimeout and WithValue without
// starting their timers.
func EndOf(ctx context.Context) (end End) {
	for {
		if v, ok := ctx.(*valueCtx); ok {
			ctx = v.Context
			continue
		}
		l, ok := ctx.(*Timeout)
		done := &end.Life
		if ok && l.isInterrupt {
			done = &end.Interrupted
		}
		if !ok || l.lifetime != nil && *done != nil {
			end.Gone = ctx.Done()
			return end
		}
		if l.lifetime != nil {
			*done = l.lifetime.Done()
		}
		if end.By.IsZero() || l.expiresAt.Before(end.By) {
			end.By = l.expiresAt
		}
		ctx = l.Context
	}
}

// Cancel ends the context and releases its timer. It does nothing on a nil Timeout.
func (t *Timeout) Cancel() {
	if t == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.canceled {
		return
	}
	t.canceled = true
	if t.timer == nil {
		return
	}
	t.timer.Stop()
	if t.stopLifetime != nil {
		t.stopLifetime()
	}
	t.cancelInner(context.Canceled)
}
