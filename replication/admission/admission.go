package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// ErrOverload means that a request was rejected because it would wait too long for a slot.
var ErrOverload = errors.New("too many requests in flight")

const (
	// DefaultMost is the default upper bound on the concurrency limit (Options.Most). It is not higher because no disk
	// benefits from more writes in one group commit.
	DefaultMost = 1024
	// minLimit is the floor of the adaptive concurrency limit. With fewer requests in flight, the node's CPUs would
	// sometimes be idle.
	minLimit     = 32
	initialLimit = 64
)

// Options configure an Admission.
type Options struct {
	Clock clock.Clock
	Most  int // maximum of the concurrency limit, and of queued requests; 0 means DefaultMost
}

// Stats holds the metrics of admission control.
type Stats struct {
	Limit   int   `metric:"requests_limit" help:"Concurrency limit for client requests; adapts to the observed latency."`
	AtWork  int   `metric:"requests_at_work" help:"Client requests that currently hold an admission slot."`
	Waiting int   `metric:"requests_waiting" help:"Client requests currently queued for an admission slot."`
	Waited  int64 `metric:"requests_waited_total" help:"Client requests that were queued for an admission slot."`
}

// Admission limits the concurrency of one node's client requests. It is safe for concurrent use.
type Admission struct {
	clock    clock.Clock
	maxLimit int64
	latencyTracker

	limit    atomic.Int64
	active   atomic.Int64
	admitted atomic.Int64 // requests in progress, including those that have yielded their slot
	waiting  atomic.Int64
	waited   atomic.Int64

	mu          sync.Mutex // guards the fields below; not taken unless requests are queued or the node becomes idle
	queues      map[string]*bucketQueue
	roundRobin  []*bucketQueue // the non-empty queues; the first is served next
	idleWaiters []chan struct{}
}

// bucketQueue is the FIFO queue of one bucket's waiting requests.
type bucketQueue struct {
	bucket  string
	waiters []chan error // one buffered channel per request; sending nil admits the request, and an error rejects it
}

// Slot is the admission slot of one request.
type Slot struct {
	Waited time.Duration // time spent in the queue

	a        *Admission
	released atomic.Bool
}

// Yield gives up the admission slot while the request is blocked, for example on unresponsive nodes, so that another
// request can start. The request still counts against the hard limit Options.Most, and Admission.Idle still waits for
// it.
func (s *Slot) Yield() {
	if !s.released.Swap(true) {
		s.a.active.Add(-1)
		s.a.wakeWaiters()
	}
}

// HasYielded reports whether the request has given up its slot with Yield. It must be called before Release.
func (s *Slot) HasYielded() bool { return s.released.Load() }

// Release ends the request, and must be called exactly once. Background work that outlives the response may still call
// Yield, which then has no effect.
func (s *Slot) Release() {
	if !s.released.Swap(true) {
		s.a.active.Add(-1)
	}
	remaining := s.a.admitted.Add(-1)
	s.a.wakeWaiters()
	if remaining == 0 {
		s.a.mu.Lock()
		defer s.a.mu.Unlock()
		s.a.notifyIdleLocked()
	}
}

// New returns an Admission. o.Clock is required.
func New(o Options) *Admission {
	a := &Admission{clock: o.Clock, maxLimit: int64(cmp.Or(o.Most, DefaultMost)), queues: make(map[string]*bucketQueue)}
	a.limit.Store(min(initialLimit, a.maxLimit))
	a.windowStart.Store(o.Clock.Now().UnixNano())
	return a
}

// Enter waits for a slot for a request to bucket that must complete within timeout. The caller must call Release on the
// result. Enter returns ErrOverload if the estimated or actual wait leaves too little of the timeout, and the context's
// cause if ctx is done first.
func (a *Admission) Enter(ctx context.Context, bucket string, timeout time.Duration) (*Slot, error) {
	if a.waiting.Load() == 0 && a.tryAcquire() {
		return &Slot{a: a}, nil
	}

	began := a.clock.Now()
	if err := a.waitForSlot(ctx, bucket, timeout); err != nil {
		return nil, err
	}
	slot := &Slot{a: a, Waited: a.clock.Now().Sub(began)}

	// At the start of an overload, the estimated wait is too low, because it uses an earlier latency. If the
	// request ran now, it would use the node's capacity and then time out, with an unknown outcome.
	latency := time.Duration(max(a.longest.Load(), a.mean.Load()))
	if slot.Waited > timeout/2 && timeout-slot.Waited < 2*latency {
		slot.Release()
		return nil, fmt.Errorf("%w: too little time is left after waiting %v", ErrOverload, slot.Waited.Round(time.Millisecond))
	}
	return slot, nil
}

// waitForSlot queues the request, and returns nil once it has a slot.
func (a *Admission) waitForSlot(ctx context.Context, bucket string, timeout time.Duration) error {
	w := make(chan error, 1)
	if err := a.enqueue(bucket, w, timeout); err != nil {
		return err
	}
	expired, maxWait := make(chan struct{}), max(timeout/2, timeout-time.Duration(a.mean.Load())) // leave enough time to serve the request
	defer a.clock.AfterFunc(maxWait, func() { close(expired) }).Stop()
	var waitErr error
	select {
	case err := <-w:
		return err
	case <-expired:
		waitErr = fmt.Errorf("%w: no slot after waiting %v", ErrOverload, maxWait)
	case <-ctx.Done():
		waitErr = context.Cause(ctx)
	}
	if a.removeWaiter(bucket, w) {
		return waitErr
	}
	err := <-w // already dequeued: the request was admitted or evicted just as the wait ended
	if err == nil && ctx.Err() != nil {
		(&Slot{a: a}).Release()
		return waitErr
	}
	return err
}

// tryAcquire takes an admission slot without waiting, and reports whether it succeeded. Two limits apply: the adaptive
// concurrency limit counts the requests that hold a slot, and the fixed maxLimit also counts blocked requests that have
// given up their slot with Yield.
func (a *Admission) tryAcquire() bool {
	n := a.active.Add(1)
	if n > a.limit.Load() {
		a.active.Add(-1)
		return false
	}
	if a.admitted.Add(1) > a.maxLimit {
		a.admitted.Add(-1)
		a.active.Add(-1)
		return false
	}
	if n > a.peak.Load() {
		a.peak.Store(n)
	}
	return true
}

// wakeWaiters admits queued requests after a slot has become free.
func (a *Admission) wakeWaiters() {
	if a.waiting.Load() > 0 {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.dispatchLocked()
	}
}

// enqueue adds a request to its bucket's queue, or rejects it if it would wait too long.
func (a *Admission) enqueue(bucket string, w chan error, timeout time.Duration) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	q := a.queues[bucket]
	if q == nil {
		q = &bucketQueue{bucket: bucket}
	}
	buckets := len(a.roundRobin)
	if len(q.waiters) == 0 {
		buckets++
	}
	// Reserve half of the timeout for serving the request. Without that reserve, most responses during a surge would
	// arrive too late.
	if expected := a.estimateWait((len(q.waiters) + 1) * buckets); expected > timeout/2 {
		return fmt.Errorf("%w: %d requests queued (%d for this bucket), estimated wait %v", ErrOverload, a.waiting.Load(), len(q.waiters), expected.Round(time.Millisecond))
	}
	if a.waiting.Load() >= a.maxLimit && !a.evictFromLongestQueue(q) {
		return fmt.Errorf("%w: %d requests queued", ErrOverload, a.waiting.Load())
	}
	if len(q.waiters) == 0 {
		a.queues[bucket] = q
		a.roundRobin = append(a.roundRobin, q)
	}
	q.waiters = append(q.waiters, w)
	a.waiting.Add(1)
	a.waited.Add(1)
	a.dispatchLocked() // a slot may have been freed just before this request was queued
	return nil
}

// evictFromLongestQueue makes space for a request to the bucket queue q by rejecting the newest request in the longest
// queue. It returns false if no queue is longer than q.
func (a *Admission) evictFromLongestQueue(q *bucketQueue) bool {
	longest := q
	for _, other := range a.roundRobin {
		if len(other.waiters) > len(longest.waiters) {
			longest = other
		}
	}
	if longest == q {
		return false
	}
	last := longest.waiters[len(longest.waiters)-1]
	longest.waiters = longest.waiters[:len(longest.waiters)-1]
	a.waiting.Add(-1)
	a.dropIfEmpty(longest)
	last <- fmt.Errorf("%w: evicted from the queue in favor of a less busy bucket", ErrOverload)
	return true
}

// dispatchLocked assigns free slots to queued requests, round-robin by bucket.
func (a *Admission) dispatchLocked() {
	for len(a.roundRobin) > 0 && a.tryAcquire() {
		q := a.roundRobin[0]
		a.roundRobin = a.roundRobin[1:]
		w := q.waiters[0]
		q.waiters = q.waiters[1:]
		a.waiting.Add(-1)
		if len(q.waiters) > 0 {
			a.roundRobin = append(a.roundRobin, q)
		} else {
			delete(a.queues, q.bucket)
		}
		w <- nil
	}
}

// removeWaiter removes a request from its queue, and reports whether it was still queued.
func (a *Admission) removeWaiter(bucket string, w chan error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	q := a.queues[bucket]
	if q == nil {
		return false
	}
	at := slices.Index(q.waiters, w)
	if at < 0 {
		return false
	}
	q.waiters = slices.Delete(q.waiters, at, at+1)
	a.waiting.Add(-1)
	a.dropIfEmpty(q)
	return true
}

func (a *Admission) dropIfEmpty(q *bucketQueue) {
	if len(q.waiters) == 0 {
		delete(a.queues, q.bucket)
		a.roundRobin = slices.DeleteFunc(a.roundRobin, func(other *bucketQueue) bool { return other == q })
	}
}

// Idle waits until no request is in progress, or ctx is done. It does not stop new requests from entering; the caller
// must do that if the node is to stay idle.
func (a *Admission) Idle(ctx context.Context) error {
	idle := make(chan struct{})
	a.mu.Lock()
	a.idleWaiters = append(a.idleWaiters, idle)
	if a.admitted.Load() == 0 {
		a.notifyIdleLocked()
	}
	a.mu.Unlock()
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (a *Admission) notifyIdleLocked() {
	for _, idle := range a.idleWaiters {
		close(idle)
	}
	a.idleWaiters = nil
}

// Stats returns a snapshot of the metrics.
func (a *Admission) Stats() Stats {
	return Stats{
		Limit: int(a.limit.Load()), AtWork: int(a.active.Load()), Waiting: int(a.waiting.Load()),
		Waited: a.waited.Load(),
	}
}
