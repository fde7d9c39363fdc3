package storage

import (
	"context"
	"sync/atomic"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/internal/disk"
)

// semaphore is a binary semaphore. Unlike with sync.Mutex, a waiter can give up, and it is normal for another goroutine
// to release it.
type semaphore chan struct{}

func newSemaphore() semaphore { return make(semaphore, 1) }

func (s semaphore) tryAcquire() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

// acquire blocks until the semaphore is free. It returns the context's cause if ctx ends first, and the disk error if
// the store fails, because the holder may then be stuck in Pebble forever.
func (s semaphore) acquire(ctx context.Context, f *disk.Fault) error {
	if s.tryAcquire() {
		return nil
	}
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-f.Done():
		return f.Err()
	}
}

func (s semaphore) release() { <-s }

// segmentLocks are the striped key locks that guard objects and hints. Each partition is divided into equal key ranges
// (segments), and lock i covers segment i of every partition. The table therefore has a fixed size, and locking a whole
// partition means taking every lock.
type segmentLocks [ring.SegmentsPerPartition]semaphore

func newSegmentLocks() *segmentLocks {
	var l segmentLocks
	for i := range l {
		l[i] = newSemaphore()
	}
	return &l
}

// withRange calls fn while holding the key lock stripes in the inclusive range [first, last]. To avoid deadlock, any
// code that holds several stripes must acquire them in ascending order.
func (l *segmentLocks) withRange(ctx context.Context, first, last ring.Segment, f *disk.Fault, fn func() error) error {
	for i := first; i <= last; i++ {
		if err := l[i].acquire(ctx, f); err != nil {
			return err
		}
		defer l[i].release()
	}
	return fn()
}

// waitForHolders acquires and releases each lock in turn, so that every critical section that was in progress at the
// call has ended when it returns. It gives up if the store fails.
func (l *segmentLocks) waitForHolders(f *disk.Fault) error {
	for _, lock := range l {
		if err := lock.acquire(context.Background(), f); err != nil {
			return err
		}
		lock.release()
	}
	return nil
}

// gateClosed is the bit of callGate.state that is set once the store rejects new calls. The lower bits count the calls
// in flight.
const gateClosed = int64(1) << 62

// callGate counts the calls in flight, so that Close can wait for them. It is not a lock, and its methods never block.
type callGate struct {
	state   atomic.Int64
	drained disk.Event // fires once the store is closing and no call is in flight
}

func newCallGate() *callGate { return &callGate{drained: disk.NewEvent()} }

// enter admits a caller, who must later call leave. It returns false if the gate is closed.
func (g *callGate) enter() bool {
	if g.state.Add(1)&gateClosed == 0 {
		return true
	}
	g.leave()
	return false
}

// retain registers background work that outlives the caller as in flight, even if the store is already closing. The
// caller must itself be registered, by callGate.enter.
func (g *callGate) retain() { g.state.Add(1) }

// leave marks a call or background task as no longer in flight.
func (g *callGate) leave() {
	if g.state.Add(-1) == gateClosed {
		g.drained.Fire()
	}
}

// close rejects new callers from now on. It returns false if the gate was already closed.
func (g *callGate) close() bool {
	for {
		old := g.state.Load()
		if old&gateClosed != 0 {
			return false
		}
		if g.state.CompareAndSwap(old, old|gateClosed) {
			g.retain()
			g.leave() // fires drained if no call is in flight; otherwise the last one to finish does
			return true
		}
	}
}
