package client

import (
	"cmp"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// This file keeps an abandoned attempt of a write from being applied after the call has returned. Each attempt carries a
// deadline in cluster time, and the call neither retries nor returns until that has passed or the node has responded.
// The time from sending an attempt to its deadline is its lifetime. The rules are in docs/protocol-retries.md.

const (
	// baseLifetime is the lifetime of a small write to a fast node. It need not cover the fsync or the replication, and it is
	// what a crash costs the writes in flight, so it is as short as the nodes' own replica timeout.
	baseLifetime = 100 * time.Millisecond
	// busyLifetime replaces baseLifetime for a call that has had to wait, because its node has a queue too.
	busyLifetime = 3 * baseLifetime
	// lifetimeGrowth is the factor by which the lifetime grows when an attempt has expired. It reaches request.MaxTimeout
	// well within maxExpiries.
	lifetimeGrowth = 4
	maxExpiries    = 8

	// Nodes can disagree about the time, so a node's own reading is preferred while it is recent.
	maxNodeReadingAge = 10 * time.Second
	maxReadingAge     = 10 * time.Minute
	// driftDivisor allows for our monotonic clock to drift by 500 ppm, which is the most that NTP corrects.
	driftDivisor = 2000
	// minSuspend is the least lead of the wall clock over the monotonic clock that we take for a suspend.
	minSuspend = time.Second
)

// clockReading relates the cluster time to Client.now. The local wall clock can only invalidate it. The response that
// carried it took time to arrive, so it errs towards deadlines that pass sooner than the client assumes.
type clockReading struct {
	origin atomic.Int64 // the cluster time at which Client.now was 0, in Unix nanoseconds; 0 if unknown
	at     atomic.Int64 // when it was received
	wallAt atomic.Int64 // the same on the wall clock, in Unix nanoseconds
}

func (r *clockReading) set(clusterMillis int64, now time.Duration) {
	r.origin.Store(time.UnixMilli(clusterMillis).Add(-now).UnixNano())
	r.at.Store(int64(now))
	r.wallAt.Store(time.Now().UnixNano())
}

// ageAt returns the age of the reading, which is too high for any use if there is none or if it precedes a suspend. A
// new write would otherwise count that suspend in its own age.
func (r *clockReading) ageAt(now time.Duration) time.Duration {
	age := now - time.Duration(r.at.Load())
	wallAge := time.Since(time.Unix(0, r.wallAt.Load()))
	if r.origin.Load() == 0 || wallAge > age+minSuspend {
		return maxReadingAge
	}
	return age
}

// learnTime records the cluster time from a response that has just arrived.
func (c *Client) learnTime(n *node, r *reply) {
	millis, ok := r.clusterTime()
	if !ok {
		return
	}

	now := c.now()
	n.clock.set(millis, now)
	c.clock.set(millis, now)
}

// attemptParams are the parts of a request that differ between its attempts.
type attemptParams struct {
	began         time.Duration
	left          time.Duration // see call.timeLeft
	isRetry       bool          // an earlier attempt may have stored the write
	suspended     time.Duration // how much more cluster time than monotonic time has passed since the first attempt
	liveUntil     time.Duration // until when a node may apply the write; 0 if it has no deadline
	sendsDeadline bool
	deadline      int64 // in Unix milliseconds of cluster time; 0 makes the node reject the attempt and report the time
}

func (p attemptParams) addHeaders(o *operation, add func(name, value string)) {
	if p.sendsDeadline {
		add(wire.AttemptDeadline, strconv.FormatInt(p.deadline, 10))
	}
	if age := p.retryAge(o); age > 0 {
		add(wire.RetryAge, formatAge(age))
	}
}

// retryAge returns request.WriteOptions.RetryAge for the attempt, which is positive for the retry of a write.
func (p attemptParams) retryAge(o *operation) time.Duration {
	if !p.isRetry || !o.writesKeys() {
		return 0
	}
	return max(time.Since(o.firstSent)+p.suspended, 1)
}

func (c *Client) sendsDeadline(o *operation) bool { return o.writesKeys() && c.maxAttempts > 1 }

// newAttempt returns the state of an attempt that is about to be sent to n.
func (cl *call) newAttempt(n *node) attemptState {
	now := cl.c.now()
	t := attemptState{
		node: n, maxSample: cl.maxSample(),
		began: now, left: cl.timeLeft(), isRetry: cl.op.isRetry || cl.mayHaveWritten(),
		sendsDeadline: cl.c.sendsDeadline(cl.op),
	}

	reading := &n.clock
	if reading.ageAt(now) >= maxNodeReadingAge {
		reading = &cl.c.clock
	}
	age := reading.ageAt(now)
	if !t.sendsDeadline || age >= maxReadingAge {
		return t
	}

	// The monotonic clock stops during a suspend. The age and the deadline come from one reading, so that an attempt
	// that understates its age has also expired.
	origin := reading.origin.Load()
	cl.op.clockOrigin = cmp.Or(cl.op.clockOrigin, origin)
	t.suspended = time.Duration(max(origin-cl.op.clockOrigin, 0))

	// The drift can have either sign, so allow for it once in the deadline and once more in the wait for it.
	drift := age / driftDivisor
	t.lifetime = min(cl.lifetimeFor(n)+drift, time.Until(cl.deadline), request.MaxTimeout)
	t.deadline = time.Unix(0, origin).Add(now + t.lifetime).UnixMilli()
	t.liveUntil = now + t.lifetime + drift
	cl.op.liveUntil = max(cl.op.liveUntil, t.liveUntil)
	return t
}

// lifetimeFor returns how long an attempt may take to reach its coordinator through n. It postpones a hedge only if the
// node is known to need more time.
func (cl *call) lifetimeFor(n *node) time.Duration {
	latency := time.Duration(n.writeLatency.Load())
	usual := baseLifetime + request.Allowance(len(cl.op.body.bytes)) + 2*latency
	if cl.op.key == "" {
		usual = cl.op.hedgeDelay // the items of a batch wait for those before them
	}
	return max(min(usual, cl.op.hedgeDelay), latency*3/2, cl.uploadTime(), cl.op.minLifetime)
}

// awaitExpiry waits until no node can apply any of the attempts so far.
func (cl *call) awaitExpiry() error {
	if wait := cl.history.liveUntil() - cl.c.now(); wait > 0 {
		return cl.c.sleep(cl.ctx, wait)
	}
	return nil
}

// mayHideCopy reports whether an attempt's rejection may be that of a second copy, which a proxy has sent after the
// deadline because it lost its connection to the node that received the first. Such a rejection does not prove that
// nothing was stored.
func (cl *call) mayHideCopy(t *attemptState, r *reply) bool {
	isFrame := t.progress.x != nil && t.progress.x.sent // proxies can only tunnel frames
	if r == nil || t.deadline == 0 || isFrame {
		return false
	}

	// A response without the time comes from a node that has not checked the deadline.
	_, hasTime := r.clusterTime()
	mayBeLate := !hasTime && cl.c.now() >= cl.history.expiryOf(t.id)
	return errors.Is(t.err, request.ErrAttemptExpired) || mayBeLate && request.Retryable(t.err)
}

// canResend reports whether the latest attempt has only missed its deadline, which is no failure of its node.
func (cl *call) canResend(a attemptResult) bool {
	return errors.Is(a.err, request.ErrAttemptExpired) && a.index == len(cl.attempts)-1 && cl.expiries < maxExpiries
}

// resend replaces the latest attempt, which has expired, by one with a longer lifetime.
func (cl *call) resend() error {
	if err := cl.awaitExpiry(); err != nil {
		return cl.finalError(err)
	}

	t := &cl.attempts[len(cl.attempts)-1]
	cl.expiries++
	cl.op.minLifetime = max(cl.op.minLifetime, 2*(cl.c.now()-t.began))

	// After a stall of all nodes, return to the first choice, to which a hedge's node would only forward the write.
	n := t.node
	first := &cl.attempts[0]
	if len(cl.replicas) > 0 && !first.node.isSuspect() && (!first.done || errors.Is(first.err, request.ErrAttemptExpired)) {
		n = first.node
	}
	*t = cl.newAttempt(n)
	return cl.startResend(t.node)
}

// conclude returns the result of the call, given that of its retry loop, once no attempt can be applied any more.
func (cl *call) conclude(r *reply, err error) (*reply, error) {
	// No lifetime extends beyond the call's deadline, so only a cancellation can leave an attempt alive.
	if cause := cl.awaitExpiry(); cause != nil && err == nil && time.Now().Before(cl.deadline) {
		cl.history.recordCancel()
		return nil, cl.finalError(cause)
	}
	return r, err
}
