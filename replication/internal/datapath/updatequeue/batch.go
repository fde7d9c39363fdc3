package updatequeue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/feature/update"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// This file commits a batch of atomic updates as one conditional write, whose value is computed between its two phases.

// A batch ends with the update that reaches one of these limits.
const (
	// maxBatchEvaluation keeps slow commands from using up the timeout of those before them.
	maxBatchEvaluation = 20 * time.Millisecond
	// maxBatchResultBytes bounds the memory of the results, each of which can be as large as a value.
	maxBatchResultBytes = 1 << 20
)

// ErrOfferRejected fails an update whose origin has not accepted its offer. No other coordinator would fare better, so it
// is a failed precondition, which ends the failover.
var ErrOfferRejected = fmt.Errorf("%w: the node that received the update has not accepted its result", request.ErrPrecondition)

// updateBatch is one evaluation of a key's oldest queued updates. It has an operation ID of its own, so an offer
// identifies the very results that were committed.
type updateBatch struct {
	queues  *Queues
	key     storage.Key
	updates []*queuedUpdate // evaluate drops those beyond the limits
	results [][]byte

	isUnchanged bool // no update has changed the value, although a contested one is written again

	// Set by prepare if the value must be written.
	prepared  write.Attempt    // has completed its first phase; nil once it has been used
	old, next *request.Sibling // the value before and after the updates; nil for none
}

// commit evaluates the updates on the key's current value, and writes the new one. It fails with
// request.ErrPrecondition if another write has come in between, or an offer was not accepted.
func (b *updateBatch) commit() (receipt request.Receipt, err error) {
	wp := b.queues.writes
	w, err := wp.BeginBatch(wp.Lifecycle.Context(), b.updates[0].slot, b.key)
	if err != nil {
		return receipt, err
	}
	ctx, cancel := wp.Lifecycle.WithTimeout(wp.Lifecycle.Context(), w.Params.Timeout)
	defer cancel()
	ctx, release := wp.Replica.WithMemoryBudget(ctx, nil, w.Params.Timeout/2)
	defer release()

	_, err = wp.Retry(ctx, w, func(ctx context.Context, w *write.Operation) (request.Receipt, error) {
		return request.Receipt{}, b.prepare(ctx, w)
	})
	if err != nil {
		return receipt, write.NotWritten(err)
	}

	if b.prepared != nil {
		receipt, err = b.commitResult(ctx, w)
	}
	switch {
	case err != nil && b.isUnchanged:
		return receipt, write.NotWritten(err)
	case err != nil:
		return receipt, err
	case b.isUnchanged:
		// offerResults finishes the rejected updates with its error. No update has changed the value, so the others'
		// results do not depend on them.
		_ = b.offerResults(ctx, "")
		b.updates = slices.DeleteFunc(b.updates, func(u *queuedUpdate) bool { return u.isDone })
	}

	wp.Counters.UpdateBatches.Add(1)
	wp.Counters.Updates.Add(int64(len(b.updates)))
	receipt.Results = nil // would be copied into every reply
	return receipt, nil
}

// prepare runs the first phase of w, and evaluates the updates on the value that it finds. If they change nothing, it
// confirms that value. If it must be written, it leaves the attempt open in b.prepared.
func (b *updateBatch) prepare(ctx context.Context, w *write.Operation) error {
	wp := b.queues.writes
	attempt, err := wp.NewAttempt(w)
	if err != nil {
		return err
	}
	defer func() {
		if b.prepared == nil {
			attempt.Close()
		}
	}()
	if err := attempt.Prepare(ctx, w); err != nil {
		return err
	}

	state := &update.State{
		Bucket: b.key.Bucket, Key: b.key.Key, Now: time.UnixMilli(wp.ClusterTime.Time()),
		DefaultTTL: time.Duration(w.Bucket.TTLMillis) * time.Millisecond, MaxValue: write.MaxValueBytes(w.Placement.State.Settings),
	}
	live, err := attempt.Current(ctx, w, state.Now)
	if err != nil {
		return err
	}
	if len(live) > 0 {
		state.Value = new(read.ToSibling(&live[0]))
	}

	old := state.Value
	hasChanged := b.evaluate(state)
	needsTombstone := state.WasDeleted && w.Plan.Protocol != write.ProtocolRegister
	b.isUnchanged = !hasChanged && !needsTombstone
	if b.isUnchanged {
		if err := attempt.Confirm(ctx, w); !errors.Is(err, write.ErrValueContested) {
			return err
		}
	}
	b.prepared = attempt
	b.old, b.next = old, state.Value
	return nil
}

// commitResult offers the results of a prepared batch to their origins, and then writes the new value.
func (b *updateBatch) commitResult(ctx context.Context, batch *write.Operation) (request.Receipt, error) {
	wp := b.queues.writes
	defer b.prepared.Close()
	if !b.isUnchanged { // otherwise no update takes effect, so the write needs no offer
		if err := b.offerResults(ctx, batch.ID()); err != nil {
			return request.Receipt{}, err
		}
	}

	// The value must not be stored after any of its clients has given up.
	now := wp.ClusterTime.Read()
	deadline := batch.Deadline()
	for _, u := range b.updates {
		if u.deadline.Timestamp(now) < deadline.Timestamp(now) {
			deadline = u.deadline
		}
	}

	w := batch.BatchResult(b.old, b.next, deadline)
	receipt, err := wp.Retry(ctx, w, b.runAttempt)
	hasExpiry := b.next != nil && !b.next.Expires.IsZero()
	if hasExpiry && errors.Is(err, request.ErrBadValue) && request.OutcomeOf(err) == request.None {
		// The new value did not live until it was stored, but still replaces the old one.
		receipt, err = wp.Retry(ctx, w.BatchResult(b.old, nil, deadline), b.runAttempt)
	}

	if errors.Is(err, request.ErrPrecondition) && request.OutcomeOf(err) == request.Unknown {
		return receipt, write.ConflictError(b.key)
	}
	return receipt, err
}

// runAttempt runs one attempt of the write of the batch's result. The first continues the one that prepare has begun.
func (b *updateBatch) runAttempt(ctx context.Context, w *write.Operation) (request.Receipt, error) {
	attempt := b.prepared
	if attempt == nil {
		return b.queues.writes.Coordinate(ctx, w)
	}

	b.prepared = nil
	defer attempt.Close()
	return write.Commit(ctx, attempt, w)
}

// evaluate applies the updates to the state in order, and leaves those beyond the limits to the next batch. It
// reports whether any has changed the value. That includes a key that one creates and another deletes, because the
// second result depends on the first update, so that neither may be applied without the other.
func (b *updateBatch) evaluate(state *update.State) (hasChanged bool) {
	old := state.Value
	clock := b.queues.writes.Clock
	started := clock.Now()
	bytes := 0
	b.results = nil

	for _, u := range b.updates {
		result := b.queues.apply(u.ctx, state, u.command)
		b.results = append(b.results, result)
		bytes += len(result)
		hasChanged = hasChanged || state.Value != old

		if clock.Now().Sub(started) >= maxBatchEvaluation {
			u.slot.Yield() // or admission control would take the command's latency for overload
			break
		}
		if bytes >= maxBatchResultBytes {
			break
		}
	}

	b.updates = b.updates[:len(b.results)]
	return hasChanged
}

// offerResults sends each result to its update's origin, with the operation ID of the write that will commit it, or ""
// if there is none. If any offer is not accepted, it finishes that update and returns ErrOfferRejected.
func (b *updateBatch) offerResults(ctx context.Context, opID string) error {
	offers := make(map[ring.NodeID][]message.Offer)
	updates := make(map[ring.NodeID][]*queuedUpdate)
	for i, u := range b.updates {
		u.wasOffered.Store(true)
		offers[u.origin] = append(offers[u.origin], message.Offer{Update: u.id, Copy: u.copyID, Batch: opID, Result: b.results[i]})
		updates[u.origin] = append(updates[u.origin], u)
	}

	offerTo := func(origin ring.NodeID) {
		// A failed call counts as a rejection, whatever its cause. If the origin has accepted the offers nevertheless, it
		// learns that they were not committed from their retraction, or by retrying the batch's write.
		accepted, err := b.queues.sendOffers(ctx, origin, offers[origin])
		for i, u := range updates[origin] {
			if err != nil || accepted[i] == 0 {
				u.finish(request.Receipt{}, ErrOfferRejected)
			}
		}
	}
	var wg sync.WaitGroup
	for origin := range offers {
		wg.Go(func() { offerTo(origin) })
	}
	wg.Wait()

	if slices.ContainsFunc(b.updates, func(u *queuedUpdate) bool { return u.isDone }) {
		return ErrOfferRejected
	}
	return nil
}
