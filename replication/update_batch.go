package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/update"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file commits a batch of atomic updates as one conditional write, whose value is computed between its two phases.

// A batch ends with the update that reaches one of these limits.
const (
	// maxBatchEvaluation keeps slow commands from using up the timeout of those before them.
	maxBatchEvaluation = 20 * time.Millisecond
	// maxBatchResultBytes bounds the memory of the results, each of which can be as large as a value.
	maxBatchResultBytes = 1 << 20
)

var (
	// errOfferRejected fails an update whose origin has not accepted its offer. No other coordinator would fare better,
	// so it is a failed precondition, which ends the failover.
	errOfferRejected = fmt.Errorf("%w: the node that received the update has not accepted its result", request.ErrPrecondition)
	// errNothingToCommit ends the write of a batch that leaves its key unchanged.
	errNothingToCommit error = notWrittenError{errors.New("the updates change nothing")}
)

// updateBatch is one evaluation of a key's oldest queued updates. It has an operation ID of its own, so an offer
// identifies the very results that were committed.
type updateBatch struct {
	queues  *updateQueues
	key     bucketKey
	updates []*queuedUpdate // evaluate drops those beyond the limits
	results [][]byte
}

// commit evaluates the updates on the key's current value, and writes the new one. It fails with
// request.ErrPrecondition if another write has come in between, or an offer was not accepted.
func (b *updateBatch) commit() (request.Receipt, error) {
	qs, wp := b.queues, b.queues.writes

	// The condition makes the write prepare a ballot, and setValue replaces it.
	w, err := qs.newRequest(wp.lifecycle.Context(), b.updates[0].slot, opUpdate, b.key, nil, request.WriteOptions{IfNoneMatch: "*"})
	if err != nil {
		return request.Receipt{}, err
	}
	w.op = opPut
	w.assignOpID(wp.rand) // that of a put without a value, which an origin can retry
	w.computeValue = b.computeValue

	ctx, cancel := wp.lifecycle.WithTimeout(wp.lifecycle.Context(), w.params.timeout)
	defer cancel()
	ctx, release := wp.replica.WithMemoryBudget(ctx, nil, w.params.timeout/2)
	defer release()

	receipt, err := qs.withRetry(ctx, w, wp.coordinateWrite)
	hasExpired := errors.Is(err, request.ErrBadValue) && request.OutcomeOf(err) == request.None && w.expiry != 0
	if hasExpired { // the new value did not live until it was stored, but still replaces the old one
		w.setValue(nil)
		receipt, err = qs.withRetry(ctx, w, wp.coordinateWrite)
	}

	switch {
	case errors.Is(err, errNothingToCommit), err == nil && w.op == opGet:
		// offerResults finishes the rejected updates with its error. No update has changed the value, so the others'
		// results do not depend on them.
		_ = b.offerResults(ctx, "")
		b.updates = slices.DeleteFunc(b.updates, func(u *queuedUpdate) bool { return u.isDone })
	case errors.Is(err, request.ErrPrecondition) && request.OutcomeOf(err) == request.Unknown:
		return receipt, conflictError(b.key)
	case err != nil:
		return receipt, err
	}

	wp.counters.UpdateBatches.Add(1)
	wp.counters.Updates.Add(int64(len(b.updates)))
	receipt.Results = nil // would be copied into every reply
	return receipt, nil
}

// computeValue runs after the first phase of the write w. It evaluates the updates, and turns w into the conditional put
// or delete of their result.
func (b *updateBatch) computeValue(ctx context.Context, w *writeRequest) error {
	wp := b.queues.writes
	state := &update.State{
		Bucket: b.key.bucket, Key: b.key.key, Now: time.UnixMilli(wp.clusterTime.Time()),
		DefaultTTL: time.Duration(w.bucket.TTLMillis) * time.Millisecond, MaxValue: MaxValue(w.placement.state.Settings),
	}
	live, err := wp.currentVersions(ctx, w, state.Now)
	if err != nil {
		return err
	}
	if len(live) > 0 {
		state.Value = new(toSibling(&live[0]))
	}

	old := state.Value
	hasChanged := b.evaluate(state)
	switch {
	case !hasChanged && w.bucket.Linearizable:
		w.op = opGet // the results depend on a value that may not be chosen yet, so propose it again
		return nil
	case !hasChanged && w.copiesDiffer:
		w.op = opGet // the results may depend on a failed write that only one replica has, so replicate it
		w.proposer.Reset()
		return nil
	case !hasChanged:
		return errNothingToCommit
	}

	w.setValue(state.Value)
	if old != nil {
		w.options.IfMatch = etagOf(live)
		w.options.IfExpires = &old.Expires
		w.options.IfNoneMatch = ""
	}

	// Further attempts are retries of this value, which must not be stored after any of its clients has given up.
	w.computeValue = nil
	for _, u := range b.updates {
		if wp.clusterTime.deadlineTimestamp(u.deadline) < wp.clusterTime.deadlineTimestamp(w.deadline) {
			w.deadline = u.deadline
		}
	}
	return b.offerResults(ctx, w.clientOpID)
}

// currentVersions returns the key's live version, if any, after the first phase of w.
func (wp *writePath) currentVersions(ctx context.Context, w *writeRequest, now time.Time) ([]causal.Sibling, error) {
	if w.bucket.Linearizable { // the first phase has read this node's copy too
		return w.preRead.Live(now.UnixMilli()), nil
	}

	local, _, err := wp.replica.ReadLocal(ctx, w.key.storageKey(), w.placement.isReplica)
	if err != nil {
		return nil, notWrittenError{message.ToClientError(err)}
	}
	if local != nil && local.Generation != w.bucket.Generation {
		local = nil
	}

	live := causal.Join(local, w.preRead).Live(now.UnixMilli())
	if len(live) == 0 && !w.placement.isReplica {
		return nil, noReplicaError(w.key, "a fallback node")
	}
	return live, nil
}

// evaluate applies the updates to the state in order, and leaves those beyond the limits to the next batch. It
// reports whether any has changed the value. That includes a key that one creates and another deletes, because the
// second result depends on the first update, so that neither may be applied without the other.
func (b *updateBatch) evaluate(state *update.State) (hasChanged bool) {
	old := state.Value
	clock := b.queues.writes.clock
	started := clock.Now()
	bytes := 0
	b.results = nil

	for _, u := range b.updates {
		result := b.queues.apply(u.ctx, state, u.command)
		b.results = append(b.results, result)
		bytes += len(result)
		hasChanged = hasChanged || state.Value != old

		if clock.Now().Sub(started) >= maxBatchEvaluation {
			u.slot.yieldSlot() // or admission control would take the command's latency for overload
			break
		}
		if bytes >= maxBatchResultBytes {
			break
		}
	}

	b.updates = b.updates[:len(b.results)]
	return hasChanged
}

// setValue makes w a put of the given value, or a delete if that is nil. It keeps w's operation ID.
func (w *writeRequest) setValue(value *request.Sibling) {
	w.op = opPut
	if value == nil {
		w.op = opDelete
		w.isDelete = true
		value = &request.Sibling{ContentType: request.DefaultContentType}
	}

	w.value = value.Data
	w.expiry = expiryMillis(value.Expires)
	w.meta = sortedMeta(value.Meta)
	w.options.ContentType = value.ContentType
	if value.ContentType == request.DefaultContentType { // storing the default would only take space
		w.options.ContentType = ""
	}
}

// offerResults sends each result to its update's origin, with the operation ID of the write that will commit it, or ""
// if there is none. If any offer is not accepted, it finishes that update and returns errOfferRejected.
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
				u.finish(request.Receipt{}, errOfferRejected)
			}
		}
	}
	var wg sync.WaitGroup
	for origin := range offers {
		wg.Go(func() { offerTo(origin) })
	}
	wg.Wait()

	if slices.ContainsFunc(b.updates, func(u *queuedUpdate) bool { return u.isDone }) {
		return errOfferRejected
	}
	return nil
}
