package write

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// This file implements group commit for a linearizable key. The holder of the key's lock applies the writes that wait
// for it after its own, in one proposal. Each keeps its own condition, entry in the history and receipt, and the
// proposal is what separate ones would have produced in that order.

// A write has an unknown outcome once the register's history has evicted an entry from within startMargin before its
// start, so groups must not fill that history too quickly.
const (
	// maxRecentOutcomes paces groups at about 1,000 writes of a key per second: it limits the entries from the last
	// startMargin.
	maxRecentOutcomes = causal.MaxHistory / 4
	// maxNeededOutcomes limits the entries that the oldest waiting write needs. The rest is left for single writes.
	maxNeededOutcomes = causal.MaxHistory * 3 / 4
)

// queuedWrite is a write that waits for the lock of a linearizable key.
type queuedWrite struct {
	ctx         context.Context
	isClaimed   atomic.Bool // by the holder that adds it to a group, or by its own goroutine to prevent that
	hasAdvanced atomic.Bool // a proposal for the key has been chosen while the write waited

	// The holder that has claimed the write owns these until it unlocks.
	w        Operation // a copy, because the write's own goroutine may give up at any time
	proposal proposal
	object   *causal.Object // the register after this write; nil unless it is part of the proposal
	isDone   bool           // receipt and err are final; otherwise the write must make its own proposal
	receipt  request.Receipt
	err      error
}

// lockOrJoinGroup takes the key's lock. If an earlier holder has completed w meanwhile, it sets r.completed. A write that
// is in no group after half of its timeout is rejected, because it would otherwise fail over and preempt this node. If
// no proposal has been chosen in that time, a fault is the likelier cause; see stalledKeyError.
func (r *registerWrite) lockOrJoinGroup(ctx context.Context, w *Operation) error {
	wp := r.writes
	if w.Op == datapath.OpUpdate {
		return r.lock(ctx, nil)
	}

	w.hasBegunInTime = w.hasBegunInTime || !w.isPastForwardDeadline(wp.ClusterTime.Read())
	if !wp.registerLocks.isBusy(w.Key) {
		return r.lock(ctx, nil)
	}

	// The write waits for its key, so it must not keep other keys from being admitted.
	w.Slot.Yield()
	queued := &queuedWrite{ctx: ctx, w: *w}
	withdraw := sync.OnceValue(func() bool { return queued.isClaimed.CompareAndSwap(false, true) })

	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	giveUp := func() {
		if withdraw() {
			cancel()
		}
	}
	defer wp.Clock.AfterFunc(w.Params.Timeout/2, giveUp).Stop()

	// A long timeout must not delay the failover if the holder waits for replicas that only this node cannot reach.
	if replicas := w.Placement.Replicas; w.Forwarded && w.Params.Timeout > request.DefaultTimeout {
		defer wp.Clock.AfterFunc(request.DefaultTimeout/2, func() {
			down := slices.DeleteFunc(slices.Clone(replicas), wp.Health.Up)
			if len(replicas)-len(down) < ballot.Majority(replicas) {
				giveUp()
			}
		}).Stop()
	}

	err := r.lock(waitCtx, queued)
	hasWaitedTooLong := err != nil && ctx.Err() == nil

	switch isWithdrawn := withdraw(); {
	case isWithdrawn && hasWaitedTooLong && !queued.hasAdvanced.Load():
		return wp.stalledKeyError(w)
	case isWithdrawn && hasWaitedTooLong:
		return wp.busyKeyError(w)
	case isWithdrawn:
	case err != nil:
		w.Outcome.MarkUnknown()
	default:
		w.Outcome = queued.w.Outcome
		if queued.isDone {
			r.completed = queued
		}
	}
	return err
}

// stalledKeyError rejects a write that has waited behind requests that reach no quorum. A forwarded write fails over, because
// the cause may be this node's disk or links. A client must not take the error for overload, or it would throttle its
// writes of all other keys too.
func (wp *Path) stalledKeyError(w *Operation) error {
	if w.Forwarded {
		return fmt.Errorf("%w: an earlier request for %q in bucket %q has stalled on its coordinator", request.ErrNotReady, w.Key.Key, w.Key.Bucket)
	}

	self := request.ReplicaResult{
		Node: wp.Self, Name: w.Placement.State.NameOf(wp.Self), Role: request.Primary,
		Result: request.ResultRefused, Detail: "an earlier request for the key is still waiting for its quorum",
	}
	return &request.QuorumError{
		Op: w.Op, Bucket: w.Key.Bucket, Key: w.Key.Key, Outcome: request.None,
		Need: w.Params.Quorum, Replicas: []request.ReplicaResult{self},
	}
}

// claimGroup claims the waiting writes that the proposal of w can include.
func (r *registerWrite) claimGroup(w *Operation) {
	room := min(maxRecentOutcomes-r.outcomesNeededAt(r.writes.ClusterTime.Now()), maxNeededOutcomes-r.outcomesNeededAt(w.req.start.Time()))
	for _, queued := range r.writes.registerLocks.queuedWrites(w.Key) {
		other := &queued.w
		hasSameQuorum := other.Placement.State == w.Placement.State && other.Params.Count == w.Params.Count
		hasSpace := !w.req.isDelete() || other.req.isDelete() // a disk that is nearly full accepts only deletes
		if len(r.group) >= room || !hasSameQuorum || !hasSpace {
			return // later writes must not overtake this one
		}

		isWanted := queued.ctx.Err() == nil && !request.HungUp(queued.ctx)
		if isWanted && queued.isClaimed.CompareAndSwap(false, true) {
			r.group = append(r.group, queued)
		}
	}
}

// outcomesNeededAt counts the entries of the history that a write with the given start must be able to search.
func (r *registerWrite) outcomesNeededAt(start time.Time) int {
	return r.outcomesSince(start.Add(-startMargin))
}

// outcomesSince counts the entries of the history whose writes started at the given time or later.
func (r *registerWrite) outcomesSince(since time.Time) int {
	if r.highest.Ballot() == 0 {
		return 0
	}
	history := r.highest.Register.History
	oldest := causal.StampOf(since)
	first, _ := slices.BinarySearchFunc(history, oldest, func(o causal.Outcome, at causal.Stamp) int { return cmp.Compare(o.Start, at) })
	return len(history) - first
}

// applyGroup applies the claimed writes to the register, and returns the result. It runs under the store's key lock.
func (r *registerWrite) applyGroup(current *causal.Object, nextDot dotSource) *causal.Object {
	for _, queued := range r.group {
		var err error
		queued.proposal, queued.object, err = r.applyWrite(&queued.w, current, nextDot)
		if err != nil {
			queued.isDone = true
			queued.err = message.ToClientError(err)
			continue
		}
		current = queued.object
	}

	r.group = slices.DeleteFunc(r.group, func(queued *queuedWrite) bool { return queued.isDone })
	return current
}
