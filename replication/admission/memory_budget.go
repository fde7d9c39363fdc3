package admission

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// maxBudgetWaiters limits the requests that wait for memory. Further clients are better off trying another node.
const maxBudgetWaiters = 64

// MemoryBudget limits the memory used by the values that a node buffers for clients, which may be slow to send or
// receive them. It is safe for concurrent use.
//
// A reservation succeeds only if twice its size is free, so that large values cannot starve small ones, however many or
// slow their clients are. A value larger than half of the budget is accounted for separately, one at a time, because a
// small node could otherwise never serve it.
type MemoryBudget struct {
	capacity int64
	onChange func(by int64)

	mu        sync.Mutex // guards the fields below, and those of every Reservation
	reserved  int64
	shortages int64          // number of reservations that found too little memory
	oversized *Reservation   // the only reservation allowed to exceed half of the budget; not counted in the field reserved
	queue     []*Reservation // waiting reservations, oldest first
}

// NewMemoryBudget returns a budget of capacity bytes. If onChange is not nil, it is called with every change in the
// number of reserved bytes, under the budget's lock.
func NewMemoryBudget(capacity int64, onChange func(by int64)) *MemoryBudget {
	if onChange == nil {
		onChange = func(int64) {}
	}
	return &MemoryBudget{capacity: capacity, onChange: onChange}
}

// Capacity returns the size of the budget in bytes.
func (r *MemoryBudget) Capacity() int64 { return r.capacity }

// Shortages returns how many times a reservation found too little free memory.
func (r *MemoryBudget) Shortages() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shortages
}

// Reservation is the part of a MemoryBudget that one request holds. Leave releases it. A nil *Reservation is unlimited,
// and is used for callers that manage their own memory.
type Reservation struct {
	budget    *MemoryBudget
	bytes     int64
	requested int64         // the size that Await is waiting for
	granted   chan struct{} // closed when the awaited memory has been reserved

	slot    *Slot
	clock   clock.Clock
	maxWait time.Duration
}

// Share returns an empty reservation.
func (r *MemoryBudget) Share() *Reservation { return &Reservation{budget: r} }

// SetWait sets the longest time that Await may wait for memory, and the request's admission slot, which may be nil.
// Await gives up that slot while it waits, so that another request can run.
func (s *Reservation) SetWait(slot *Slot, c clock.Clock, maxWait time.Duration) {
	if s != nil {
		s.slot = slot
		s.clock = c
		s.maxWait = maxWait
	}
}

// Take grows the reservation to the given total size; it never shrinks it. If too little memory is free, it fails
// immediately with request.ErrOverload.
func (s *Reservation) Take(bytes int64) error {
	if s == nil {
		return nil
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	if bytes <= s.bytes || s.budget.canSkipQueue(s, bytes) {
		s.budget.growLocked(s, bytes)
		return nil
	}
	return s.budget.rejectLocked(bytes)
}

// Await is like Take, but waits for memory for up to the time given to SetWait.
func (s *Reservation) Await(ctx context.Context, bytes int64) error {
	err := s.Take(bytes)
	if err == nil || s.maxWait <= 0 {
		return err
	}
	if err := s.enqueue(bytes); err != nil {
		return err
	}
	if s.slot != nil {
		s.slot.Yield()
	}
	expired := make(chan struct{})
	defer s.clock.AfterFunc(s.maxWait, func() { close(expired) }).Stop()
	select {
	case <-s.granted:
		return nil
	case <-expired:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if s.cancelWait() {
		return err
	}
	return nil // the memory was granted just as the wait ended
}

// Leave releases the reservation.
func (s *Reservation) Leave() {
	if s == nil {
		return
	}
	r := s.budget
	r.mu.Lock()
	defer r.mu.Unlock()
	r.onChange(-s.bytes)
	if r.oversized == s {
		r.oversized = nil
	} else {
		r.reserved -= s.bytes
	}
	s.bytes = 0
	r.dispatchLocked()
}

// enqueue adds s to the wait queue, unless that is full.
func (s *Reservation) enqueue(bytes int64) error {
	r := s.budget
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) >= maxBudgetWaiters {
		return r.rejectLocked(bytes)
	}
	s.requested = bytes
	s.granted = make(chan struct{})
	r.queue = append(r.queue, s)
	r.dispatchLocked() // memory may have been released since Take failed
	return nil
}

// cancelWait removes s from the wait queue, and reports whether it was still waiting.
func (s *Reservation) cancelWait() bool {
	r := s.budget
	r.mu.Lock()
	defer r.mu.Unlock()
	at := slices.Index(r.queue, s)
	if at < 0 {
		return false
	}
	r.queue = slices.Delete(r.queue, at, at+1)
	return true
}

// canSkipQueue reports whether the reservation s may grow to the given size ahead of the waiting reservations. The
// budget must have space for it, and the size must be smaller than what each waiting reservation needs. The caller
// holds mu.
func (r *MemoryBudget) canSkipQueue(s *Reservation, bytes int64) bool {
	return r.hasSpaceFor(s, bytes) && !slices.ContainsFunc(r.queue, func(w *Reservation) bool { return w.requested <= bytes })
}

// hasSpaceFor reports whether the budget allows the reservation s to grow to the given size. The caller holds mu.
func (r *MemoryBudget) hasSpaceFor(s *Reservation, bytes int64) bool {
	if r.isOversized(bytes) {
		return r.oversized == nil || r.oversized == s
	}
	return r.reserved-s.bytes+2*bytes <= r.capacity
}

func (r *MemoryBudget) isOversized(bytes int64) bool { return 2*bytes > r.capacity }

func (r *MemoryBudget) growLocked(s *Reservation, bytes int64) {
	by := max(0, bytes-s.bytes)
	switch {
	case by == 0 || r.oversized == s:
	case r.isOversized(bytes):
		r.reserved -= s.bytes
		r.oversized = s
	default:
		r.reserved += by
	}
	s.bytes += by
	r.onChange(by)
}

// dispatchLocked grants every waiting reservation that fits in the budget. A reservation that is too large does not
// block smaller ones behind it in the queue.
func (r *MemoryBudget) dispatchLocked() {
	r.queue = slices.DeleteFunc(r.queue, func(s *Reservation) bool {
		if !r.hasSpaceFor(s, s.requested) {
			return false
		}
		r.growLocked(s, s.requested)
		close(s.granted)
		return true
	})
}

// rejectLocked counts a failed reservation and returns its error.
func (r *MemoryBudget) rejectLocked(bytes int64) error {
	r.shortages++
	return fmt.Errorf("%w: not enough memory for a value of %d bytes: values in flight use %d of %d", request.ErrOverload, bytes, r.reserved, r.capacity)
}

// WithShare attaches a reservation to a request's context. The store then reserves memory in it before reading a large
// value.
func WithShare(ctx context.Context, s *Reservation) context.Context {
	return storage.WithMemoryBudget(ctx, s)
}

// ShareOf returns the reservation attached to ctx, or nil.
func ShareOf(ctx context.Context) *Reservation {
	s, _ := storage.MemoryBudgetOf(ctx).(*Reservation)
	return s
}

var _ storage.MemoryBudget = (*Reservation)(nil)
