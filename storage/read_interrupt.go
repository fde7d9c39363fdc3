package storage

import (
	"context"
	"fmt"

	"github.com/hengedb/henge/storage/clock"
)

type readInterruptKey struct{}

// WithReadInterrupt returns a context under which the lookup of a key, or of a page of objects, fails with ErrStalled once
// signal has ended, even if it is blocked on the disk. That includes the lookups of a write, which then stores nothing. It
// excludes the read of a large object for which a MemoryBudget has reserved memory, because that would outlive the
// reservation.
//
// A system call cannot be interrupted, so each such lookup runs on another goroutine, and an abandoned one keeps its thread
// until the disk responds. The signal must therefore be rare: a timeout would let those threads accumulate.
func WithReadInterrupt(ctx, signal context.Context) context.Context {
	return clock.WithValue(ctx, readInterruptKey{}, signal)
}

var errReadAbandoned = fmt.Errorf("%w: the read was abandoned", ErrStalled)

// lookUp returns the result of get, unless it is interrupted; see WithReadInterrupt. The caller must have called enter.
func lookUp[T any](ctx context.Context, e *engine, get func(*database, []byte) (T, error), key []byte) (zero T, _ error) {
	signal, isInterruptible := ctx.Value(readInterruptKey{}).(context.Context)
	if !isInterruptible {
		return get(e.db, key)
	}

	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	e.gate.retain()
	e.workers.Go(func() {
		defer e.gate.leave()
		value, err := get(e.db, key)
		done <- result{value, err}
	})

	select {
	case r := <-done:
		return r.value, r.err
	case <-signal.Done():
		return zero, errReadAbandoned
	}
}
