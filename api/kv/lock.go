package kv

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/internal/lock"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// Errors of locks.
var (
	ErrHeld = request.ErrLockHeld // another holder has the lock
	ErrLost = request.ErrLockLost // the lease has expired, or another holder has taken the lock
)

// holderSuffixLength is the number of random characters that make a holder's name unique.
const holderSuffixLength = 12

// LockOptions configure [Lock] and [TryLock].
type LockOptions struct {
	TTL    time.Duration // how long the lock outlasts its last renewal: 1s to 1h; the default is 15s
	Holder string        // identifies the holder to others, with a random suffix; the default is the host name
}

// TryLock acquires a lock, or fails with [ErrHeld]. The lease is renewed until [Lease.Unlock], even if ctx ends.
// The lock is a key of b, which must have the policy "siblings"; that is checked if b has a method like [Handle.Policy].
//
// A call that returns no lease leaves the lock free, as long as it can reach a majority of the lock's replicas. For
// that it may outlast ctx, usually by a few requests and at most by four seconds.
func TryLock(ctx context.Context, b Bucket, name string, o LockOptions) (*Lease, error) {
	return acquire(ctx, o.contender(b, name))
}

// Lock is like [TryLock], but waits while the lock is held or has no quorum; waiters are not served in order. If ctx
// ends first, the error matches both ctx.Err() and the last failure. If no node is reachable at first, Lock fails.
func Lock(ctx context.Context, b Bucket, name string, o LockOptions) (*Lease, error) {
	var last error
	for l, delay := o.contender(b, name), 20*time.Millisecond; ; delay = min(2*delay, 500*time.Millisecond) {
		lease, err := acquire(withoutDeadline{ctx}, l)
		_, isResponse := request.FaultOf(err)
		isTransient := errors.Is(err, ErrHeld) || request.Retryable(err) || !isResponse && last != nil
		if err == nil || !isTransient || errors.Is(err, request.ErrClosed) {
			return lease, err
		} else if last == nil || ctx.Err() == nil {
			last = err
		}

		// Wait for a quarter to all of delay, so that waiters do not poll together.
		if clock.Sleep(ctx, clock.System{}, delay/4+jitter(delay-delay/4, "")) != nil {
			return nil, fmt.Errorf("%w: %w", ctx.Err(), last)
		}
	}
}

// IsLock reports whether v is the value of a lock's key. A program that loads old data must not overwrite such a key,
// because that would end the current lease.
func IsLock(v request.Value) bool { return slices.ContainsFunc(v.Siblings, lock.IsClaim) }

func (o LockOptions) contender(b Bucket, name string) lock.Lock {
	host, _ := os.Hostname() // informational, so it may be empty
	return lock.Lock{
		Get: b.Get, Put: b.Put, Name: name, Policy: Handle{Bucket: b}.Policy, Now: time.Now,
		Holder: cmp.Or(o.Holder, host) + "." + rand.Text()[:holderSuffixLength], TTL: cmp.Or(o.TTL, lock.DefaultTTL),
	}
}

// Lease is a lock that has been acquired. It is safe for concurrent use.
type Lease struct {
	lock   lock.Lock
	token  int64
	ctx    context.Context
	cancel context.CancelCauseFunc
	expiry atomic.Pointer[time.Time]
	done   chan struct{} // closed when renewals have stopped
}

func acquire(ctx context.Context, l lock.Lock) (*Lease, error) {
	started := time.Now()
	claim, err := l.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	lease := &Lease{lock: l, token: claim.Token, done: make(chan struct{})}
	lease.ctx, lease.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	if lease.extend(started) <= 0 {
		err := fmt.Errorf("%w: the lease expired before the grant arrived; use a TTL longer than %v", request.ErrTimeout, l.TTL)
		return nil, l.Withdraw(ctx, claim, time.Time{}, err)
	}
	go lease.keepAlive(started)
	return lease, nil
}

// Token returns the fencing token, which is higher than that of every earlier grant of the lock. A process can pause
// beyond its lease, so a resource that the lock protects should reject tokens below the highest that it has seen.
func (l *Lease) Token() int64 { return l.token }

// Context returns a context that ends at [Lease.Unlock], or with the cause [ErrLost] before another holder can acquire
// the lock. Its Err method reads the clock, because a process that resumes from a pause may run before its timers.
func (l *Lease) Context() context.Context { return leaseContext{l.ctx, l} }

// Unlock releases the lock, or returns [ErrLost]. After any other error, the lock becomes free within one TTL.
func (l *Lease) Unlock(ctx context.Context) error { return l.UnlockAt(ctx, time.Time{}) }

// UnlockAt is like [Lease.Unlock] and returns as soon, but others cannot acquire the lock before the given time. That
// keeps a short periodic job from running again on a host whose schedule is a little late.
func (l *Lease) UnlockAt(ctx context.Context, at time.Time) error {
	l.checkExpiry()
	l.cancel(nil)
	<-l.done

	if errors.Is(context.Cause(l.ctx), ErrLost) {
		return context.Cause(l.ctx)
	}
	return l.lock.ReleaseAt(ctx, l.token, at)
}

// Expiry returns the time at which the lease ends unless it is renewed. Another holder can start a tenth of the TTL later.
func (l *Lease) Expiry() time.Time { return *l.expiry.Load() }

// extend counts the lease from the start of the request, and returns the time left. A tenth of the TTL is a margin
// for clock offsets and for the holder to stop.
func (l *Lease) extend(started time.Time) time.Duration {
	l.expiry.Store(new(started.Add(l.lock.TTL * 9 / 10)))
	return time.Until(*l.expiry.Load())
}

// checkExpiry also consults the wall clock, because the monotonic clock stops while the machine is suspended.
func (l *Lease) checkExpiry() {
	if now, expiry := time.Now(), *l.expiry.Load(); !now.Before(expiry) || !now.Round(0).Before(expiry) {
		l.cancel(fmt.Errorf("%w: no renewal succeeded within the TTL of %v", ErrLost, l.lock.TTL))
	}
}

// keepAlive renews the lease after each third of the TTL, and retries sooner after a failure.
func (l *Lease) keepAlive(started time.Time) {
	defer close(l.done)
	timer := time.AfterFunc(l.extend(started), l.checkExpiry)
	defer timer.Stop()
	for delay := l.lock.TTL/3 - time.Since(started); clock.Sleep(l.Context(), clock.System{}, delay) == nil; {
		started = time.Now()
		delay = l.lock.TTL / 20
		if _, err := l.lock.Renew(l.ctx, l.token); err == nil {
			timer.Reset(l.extend(started))
			delay = l.lock.TTL/3 - time.Since(started)
		} else if errors.Is(err, ErrLost) {
			l.cancel(err)
		}
	}
}

type leaseContext struct {
	context.Context
	lease *Lease
}

// Err implements context.Context.
func (c leaseContext) Err() error { c.lease.checkExpiry(); return c.Context.Err() }

// withoutDeadline hides the deadline of a wait, which would otherwise extend the timeout of each request.
type withoutDeadline struct{ context.Context }

// Deadline implements context.Context.
func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
