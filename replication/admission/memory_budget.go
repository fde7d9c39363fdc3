package admission

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/memlimit"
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
// small node could otherwise never serve it. Fewer large values fit while the process is at its memory limit.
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
func (b *MemoryBudget) Capacity() int64 { return b.capacity }

// Shortages returns how many times a reservation found too little free memory.
func (b *MemoryBudget) Shortages() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.shortages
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
func (b *MemoryBudget) Share() *Reservation { return &Reservation{budget: b} }

// SetWait sets the longest time that Await may wait for memory, and the request's admission slot, which may be nil.
// Await gives up that slot while it waits, so that another request can run.
func (r *Reservation) SetWait(slot *Slot, c clock.Clock, maxWait time.Duration) {
	if r != nil {
		r.slot = slot
		r.clock = c
		r.maxWait = maxWait
	}
}

// Take grows the reservation to the given total size; it never shrinks it. If too little memory is free, it fails
// immediately with request.ErrOverload.
func (r *Reservation) Take(bytes int64) error {
	if r == nil {
		return nil
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if bytes <= r.bytes || r.budget.canSkipQueue(r, bytes) {
		r.budget.growLocked(r, bytes)
		return nil
	}
	return r.budget.rejectLocked(bytes)
}

// Await is like Take, but waits for memory for up to the time given to SetWait.
func (r *Reservation) Await(ctx context.Context, bytes int64) error {
	err := r.Take(bytes)
	if err == nil || r.maxWait <= 0 {
		return err
	}
	if err := r.enqueue(bytes); err != nil {
		return err
	}
	if r.slot != nil {
		r.slot.Yield()
	}
	expired := make(chan struct{})
	defer r.clock.AfterFunc(r.maxWait, func() { close(expired) }).Stop()
	select {
	case <-r.granted:
		return nil
	case <-expired:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if r.cancelWait() {
		return err
	}
	return nil // the memory was granted just as the wait ended
}

// Leave releases the reservation.
func (r *Reservation) Leave() {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.onChange(-r.bytes)
	if b.oversized == r {
		b.oversized = nil
	} else {
		b.reserved -= r.bytes
	}
	r.bytes = 0
	b.dispatchLocked()
}

// enqueue adds r to the wait queue, unless that is full.
func (r *Reservation) enqueue(bytes int64) error {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) >= maxBudgetWaiters {
		return b.rejectLocked(bytes)
	}
	r.requested = bytes
	r.granted = make(chan struct{})
	b.queue = append(b.queue, r)
	b.dispatchLocked() // memory may have been released since Take failed
	return nil
}

// cancelWait removes r from the wait queue, and reports whether it was still waiting.
func (r *Reservation) cancelWait() bool {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	at := slices.Index(b.queue, r)
	if at < 0 {
		return false
	}
	b.queue = slices.Delete(b.queue, at, at+1)
	return true
}

// canSkipQueue reports whether the reservation r may grow to the given size ahead of the waiting reservations. The
// budget must have space for it, and the size must be smaller than what each waiting reservation needs. The caller
// holds mu.
func (b *MemoryBudget) canSkipQueue(r *Reservation, bytes int64) bool {
	return b.hasSpaceFor(r, bytes) && !slices.ContainsFunc(b.queue, func(w *Reservation) bool { return w.requested <= bytes })
}

// hasSpaceFor reports whether the budget allows the reservation r to grow to the given size. The caller holds mu.
func (b *MemoryBudget) hasSpaceFor(r *Reservation, bytes int64) bool {
	if b.isOversized(bytes) {
		return b.oversized == nil || b.oversized == r
	}
	return b.reserved-r.bytes+2*bytes <= b.capacity && memlimit.CanAdmit(b.reserved-r.bytes, bytes)
}

func (b *MemoryBudget) isOversized(bytes int64) bool { return 2*bytes > b.capacity }

func (b *MemoryBudget) growLocked(r *Reservation, bytes int64) {
	by := max(0, bytes-r.bytes)
	switch {
	case by == 0 || b.oversized == r:
	case b.isOversized(bytes):
		b.reserved -= r.bytes
		b.oversized = r
	default:
		b.reserved += by
	}
	r.bytes += by
	b.onChange(by)
}

// dispatchLocked grants every waiting reservation that fits in the budget. A reservation that is too large does not
// block smaller ones behind it in the queue.
func (b *MemoryBudget) dispatchLocked() {
	b.queue = slices.DeleteFunc(b.queue, func(r *Reservation) bool {
		if !b.hasSpaceFor(r, r.requested) {
			return false
		}
		b.growLocked(r, r.requested)
		close(r.granted)
		return true
	})
}

// rejectLocked counts a failed reservation and returns its error.
func (b *MemoryBudget) rejectLocked(bytes int64) error {
	b.shortages++
	return fmt.Errorf("%w: not enough memory for a value of %d bytes: values in flight use %d of %d", request.ErrOverload, bytes, b.reserved, b.capacity)
}

// WithShare attaches a reservation to a request's context. The store then reserves memory in it before reading a large
// value.
func WithShare(ctx context.Context, r *Reservation) context.Context {
	return storage.WithMemoryBudget(ctx, r)
}

// ShareOf returns the reservation attached to ctx, or nil.
func ShareOf(ctx context.Context) *Reservation {
	r, _ := storage.MemoryBudgetOf(ctx).(*Reservation)
	return r
}

var _ storage.MemoryBudget = (*Reservation)(nil)
