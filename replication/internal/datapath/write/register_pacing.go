package write

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file keeps the writers of a linearizable key from filling its history within startMargin, after which it could
// no longer show that their next writes are new. It delays responses, because a write's start is fixed on its arrival.
//
// Once maxUnpacedWrites have arrived within a pacingWindow, each proposal keeps the key locked for a pacingDelay. Writers
// that wait for their responses can therefore add only 70 more in that window, and the history has about 100 entries
// left for writes that are still on their way. Unlike a wait for the end of the window, a short delay fits into any
// timeout, and does not grow if the clocks step back.
const (
	pacingWindow     = startMargin + 30*time.Millisecond // the surplus allows for a write that others overtake
	maxUnpacedWrites = 848                               // just over 3,000 per second
	pacingDelay      = 4 * time.Millisecond
)

// pace delays the response to a chosen proposal, and the next proposal, if writes of the key arrive too quickly.
func (r *registerWrite) pace(ctx context.Context, w *Operation) {
	since := r.writes.ClusterTime.Now().Add(-pacingWindow)
	arrivals := r.outcomesSince(since)
	for _, queued := range r.writes.registerLocks.queuedWrites(w.Key) {
		if !queued.w.req.start.Time().Before(since) {
			arrivals++
		}
	}

	if arrivals >= maxUnpacedWrites {
		w.Slot.Yield()
		_ = clock.Sleep(ctx, r.writes.Clock, pacingDelay) // the outcome is final, even if the request ends meanwhile
	}
}

// explainOverflow reports a first attempt that has arrived with more writes than the history holds as overload. It has
// stored nothing, and a client that has made another attempt meanwhile knows by itself that the outcome is in doubt.
func (r *registerWrite) explainOverflow(w *Operation, err error) error {
	isFirstAttempt := !w.Outcome.mayHaveCopy && !w.Outcome.mayBeStored
	if !isFirstAttempt || !errors.Is(err, request.ErrWriteConflict) {
		return err
	}
	if r.outcomesNeededAt(w.req.start.Time()) < causal.MaxHistory {
		return err
	}
	return r.writes.busyKeyError(w)
}

// busyKeyError counts and returns the rejection of a write whose key has more writes than it can take.
func (wp *Path) busyKeyError(w *Operation) error {
	wp.Counters.Overloads.Add(1)
	return fmt.Errorf("%w: too many writes are waiting for %q in bucket %q", request.ErrOverload, w.Key.Key, w.Key.Bucket)
}
