package write

import (
	"context"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
)

// RunInterruptibly runs a local attempt, which fails with placement.ErrSteppedAside if this node steps aside meanwhile.
// The attempt has ended by then, so it creates no version after the failover.
func (wp *Path) RunInterruptibly(ctx context.Context, w *Operation, run AttemptFunc) (request.Receipt, error) {
	attemptCtx, cancel := wp.locator.UntilStepAside(ctx, &w.Route)
	defer cancel()
	receipt, err := run(attemptCtx, w)
	if !placement.WasInterrupted(ctx, attemptCtx, err) {
		return receipt, err
	}

	// The next coordinator must pin a write that may be stored, as if this one had not responded.
	w.Outcome.Observe(err)
	if w.Outcome.mayBeStored {
		w.Outcome.MarkUnanswered()
	}
	return receipt, w.withOutcome(placement.ErrSteppedAside)
}

// interruptible applies RunInterruptibly to an attempt that has begun in a unit.
func (wp *Path) interruptible(run AttemptFunc) AttemptFunc {
	return func(ctx context.Context, w *Operation) (request.Receipt, error) {
		return wp.RunInterruptibly(ctx, w, run)
	}
}

// ReadRegisterInterruptibly is RunInterruptibly for ReadRegister, which unlike other reads can wait for an fsync.
func (wp *Path) ReadRegisterInterruptibly(ctx context.Context, q *read.Request) (request.Value, error) {
	attemptCtx, cancel := wp.locator.UntilStepAside(ctx, &q.Route)
	defer cancel()
	value, err := wp.ReadRegister(attemptCtx, q)
	if placement.WasInterrupted(ctx, attemptCtx, err) {
		return request.Value{}, placement.ErrSteppedAside
	}
	return value, err
}
