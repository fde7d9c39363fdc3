package admission

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// ErrOverload means that a request was rejected because it would wait too long for a slot.
var ErrOverload = errors.New("too many requests in flight")

const (
	// DefaultMaxLimit is the default upper bound on the concurrency limit (Options.MaxLimit). It is not higher because no disk
	// benefits from more writes in one group commit.
	DefaultMaxLimit = 1024
	// minLimit is the floor of the adaptive concurrency limit. With fewer requests in flight, the node's CPUs would
	// sometimes be idle.
	minLimit     = 32
	initialLimit = 64

	// bytesPerSlot is about the size at which a value doubles the CPU time of a put.
	bytesPerSlot = 16 << 10
	// maxSlotsPerRequest keeps one large value from blocking all other requests. A MemoryBudget limits larger ones.
	maxSlotsPerRequest = minLimit / 2
)

// Options configure an Admission.
type Options struct {
	Clock    clock.Clock
	MaxLimit int // maximum of the concurrency limit, and of queued requests; 0 means DefaultMaxLimit
	// Unthrottled starts with MaxLimit as the limit. It is for requests that another node has already admitted, and whose
	// latency is not observed.
	Unthrottled bool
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
	active   atomic.Int64 // requests that hold a slot
	extra    atomic.Int64 // the further slots that they hold for their size
	admitted atomic.Int64 // requests in progress, including those that have yielded their slot
	waiting  atomic.Int64
	untimed  atomic.Int64 // the part of waiting that is in queues for untimed requests
	waited   atomic.Int64

	mu          sync.Mutex // guards the fields below; not taken unless requests are queued or the node becomes idle
	queues      map[queueKey]*bucketQueue
	roundRobin  []*bucketQueue // the non-empty queues; the first is served next
	idleWaiters []chan struct{}
}

// Request describes a request that is to be admitted.
type Request struct {
	Bucket  string
	Timeout time.Duration // within which it must complete
	MaxWait time.Duration // the longest that it may be queued; 0 leaves that to Timeout
	Bytes   int           // the size of the value that it writes
	// AlwaysQueue exempts the request from the limits on the length of the queue. It still waits no longer than its
	// timeout. Unless it has a MaxWait, it can also be shed in a sustained overload.
	AlwaysQueue bool
	// IsUntimed means that Timeout and MaxWait are only defaults. The request is then not shed, its wait does not count
	// against Timeout, and it waits for at least ten seconds after the last Slot.RecordCompletion of a request with the
	// same Bucket and IsWrite.
	IsUntimed bool
	IsWrite   bool
}

func (r Request) untimedKey() queueKey {
	return queueKey{bucket: r.Bucket, isUntimed: true, isWrite: r.IsWrite}
}

// extraSlots returns the cost of the request beyond its first slot.
func (r Request) extraSlots() int64 { return min(int64(r.Bytes/bytesPerSlot), maxSlotsPerRequest-1) }

// Slot is the admission slot of one request.
type Slot struct {
	Waited  time.Duration // time spent in the queue
	Charged time.Duration // the part of Waited that counts against the request's timeout

	a          *Admission
	untimedKey queueKey // of the queue that RecordCompletion advances
	extra      int64
	released   atomic.Bool
}

// Yield gives up the admission slot while the request is blocked, for example on unresponsive nodes, so that another
// request can start. The request still counts against the hard limit Options.MaxLimit, and Admission.Idle still waits for
// it.
func (s *Slot) Yield() {
	s.free()
	s.a.wakeWaiters()
}

func (s *Slot) free() {
	if !s.released.Swap(true) {
		s.a.extra.Add(-s.extra)
		s.a.active.Add(-1)
	}
}

// HasYielded reports whether the request has given up its slot with Yield. It must be called before Release.
func (s *Slot) HasYielded() bool { return s.released.Load() }

// Release ends the request, and must be called exactly once. Background work that outlives the response may still call
// Yield, which then has no effect.
func (s *Slot) Release() {
	s.free()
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
	a := &Admission{clock: o.Clock, maxLimit: int64(cmp.Or(o.MaxLimit, DefaultMaxLimit)), queues: make(map[queueKey]*bucketQueue)}
	a.limit.Store(min(initialLimit, a.maxLimit))
	if o.Unthrottled {
		a.limit.Store(a.maxLimit)
	}
	a.windowStart.Store(o.Clock.Now().UnixNano())
	return a
}

// Enter waits for a slot for a request to bucket that must complete within timeout. The caller must call Release on the
// result. Enter returns ErrOverload if the estimated or actual wait leaves too little of the timeout, and the context's
// cause if ctx is done first.
func (a *Admission) Enter(ctx context.Context, bucket string, timeout time.Duration) (*Slot, error) {
	return a.Admit(ctx, Request{Bucket: bucket, Timeout: timeout})
}

// Admit is like Enter, for any Request.
func (a *Admission) Admit(ctx context.Context, r Request) (*Slot, error) {
	slot := new(Slot)
	if err := a.AdmitInto(ctx, r, slot); err != nil {
		return nil, err
	}
	return slot, nil
}

// AdmitInto is like Admit, for a Slot that is part of a larger allocation.
func (a *Admission) AdmitInto(ctx context.Context, r Request, slot *Slot) error {
	slot.init(a, r)
	if a.waiting.Load() == 0 && a.tryAcquire(slot.extra) {
		return nil
	}

	w := &waiter{Request: r, since: a.clock.Now(), result: make(chan error, 1)}
	if err := a.waitForSlot(ctx, w); err != nil {
		return err
	}
	slot.Waited = a.clock.Now().Sub(w.since)
	if !w.queue.isUntimed {
		slot.Charged = slot.Waited
	}
	return nil
}

func (a *Admission) newSlot(r Request) *Slot {
	slot := new(Slot)
	slot.init(a, r)
	return slot
}

func (s *Slot) init(a *Admission, r Request) {
	*s = Slot{a: a, untimedKey: r.untimedKey(), extra: r.extraSlots()}
}

// tryAcquire takes an admission slot without waiting, and reports whether it succeeded. Two limits apply: the adaptive
// concurrency limit counts the requests that hold a slot, and the fixed maxLimit also counts blocked requests that have
// given up their slot with Yield. One free slot suffices for a request of any size, so that large ones do not starve.
func (a *Admission) tryAcquire(extra int64) bool {
	n := a.active.Add(1) + a.extra.Load()
	if n > a.limit.Load() {
		a.active.Add(-1)
		return false
	}
	if a.admitted.Add(1) > a.maxLimit {
		a.admitted.Add(-1)
		a.active.Add(-1)
		return false
	}

	a.extra.Add(extra)
	if n+extra > a.peak.Load() {
		a.peak.Store(n + extra)
	}
	return true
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
