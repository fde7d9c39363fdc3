package write

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/skew"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
	"github.com/hengedb/henge/storage/clock"
)

// This file keeps the other copies of a retried write from undoing later writes. The rules and the argument for them
// are in docs/protocol-retries.md.

var errAttemptExpired = fmt.Errorf("%w before the write was applied; resend it with a later deadline", request.ErrAttemptExpired)

// CheckArrival rejects an attempt that has expired before it begins. It precedes admission, because the rest of a
// throttled batch would otherwise be paced only to be rejected.
func (wp *Path) CheckArrival(attempt request.Attempt) error {
	if attempt.Deadline != 0 && attempt.Deadline <= wp.ClusterTime.Time() {
		return errAttemptExpired
	}
	return nil
}

// checkBucketDrop rejects a retry whose first attempt preceded a drop of its bucket. That attempt may have been stored
// and dropped with the bucket, so the retry would bring it back in a recreated one. A drop that is dated in the future
// comes from wrong clocks, and is ignored, because it would reject every retry until then.
func (wp *Path) checkBucketDrop(w *Operation) error {
	o := &w.req.options
	if o.RetryAge <= 0 {
		return nil
	}
	droppedAt, wasDropped := w.Placement.State.DropTime(w.Key.Bucket)
	sinceDrop := wp.ClusterTime.Now().Sub(droppedAt)
	if wasDropped && -startMargin < sinceDrop && sinceDrop < o.RetryAge+o.Attempt.Delay {
		return fmt.Errorf("%w: bucket %q was dropped after the first attempt of this write; to write to a new bucket of that name, use a new operation ID",
			request.ErrWriteConflict, w.Key.Bucket)
	}
	return nil
}

// AttemptDeadline returns the time from which the client may have moved on to another attempt, if that matters to the
// write's protocol, and otherwise the highest timestamp. The client waits by a monotonic clock, so the result is
// corrected for a step back of the cluster time between the write's arrival and now.
func (w *Operation) AttemptDeadline(now skew.Reading) causal.Stamp {
	return w.attemptDeadlineLess(w.req.deadline.StepBack(now))
}

func (w *Operation) attemptDeadlineLess(correction time.Duration) causal.Stamp {
	deadline := w.req.options.Attempt.Deadline
	if deadline == 0 || w.Plan.ToleratesLateCopy {
		return math.MaxUint64
	}
	return causal.StampOf(time.UnixMilli(deadline).Add(-correction))
}

// CheckAttempt returns request.ErrAttemptExpired, with the outcome so far, if the write's AttemptDeadline has passed.
func (w *Operation) CheckAttempt(now skew.Reading) error {
	if causal.StampOf(now.Time) < w.AttemptDeadline(now) {
		return nil
	}
	return w.withOutcome(errAttemptExpired)
}

// isPastForwardDeadline reports whether the node that has forwarded the write may have failed over. It too waits by a
// monotonic clock. Its deadline is rounded down to a millisecond, so it may fail over at any time within that.
func (w *Operation) isPastForwardDeadline(now skew.Reading) bool {
	return causal.StampOf(now.Time.Add(w.req.deadline.StepBack(now))) >= w.req.forwardDeadline
}

// MarkUnanswered records that another node may have a copy of the write, so that further attempts pin the operation.
func (o *Outcome) MarkUnanswered() {
	o.MarkUnknown()
	o.mayHaveCopy = true
}

// ExtendLiveUntil records that another node may apply its copy of the write until the given local time.
func (o *Outcome) ExtendLiveUntil(at time.Time) {
	if at.After(o.liveUntil) {
		o.liveUntil = at
	}
}

// AwaitOtherCopies returns once no other node can apply the write, which may be acknowledged only then.
func (wp *Path) AwaitOtherCopies(ctx context.Context, w *Operation) error {
	isLive := func() bool { return wp.Clock.Now().Before(w.Outcome.liveUntil) }
	if w.Outcome.liveUntil.IsZero() || w.Plan.ToleratesLateCopy || !isLive() {
		return nil
	}

	// The last candidate's copy can expire together with ctx.
	w.Slot.Yield()
	if err := clock.Sleep(ctx, wp.Clock, w.Outcome.liveUntil.Sub(wp.Clock.Now())); err != nil && isLive() {
		return MayBeWritten(wp.Lifecycle.ContextErr(ctx))
	}
	return nil
}

// countEviction counts a write that has added pins to a key that had no room for them.
func (wp *Path) countEviction(before, after *causal.Object) {
	if before.HasMaxPins() && after.HasMaxPins() && !slices.Equal(before.Pins, after.Pins) {
		wp.Counters.EvictedPins.Add(1)
	}
}

// pinDate returns the timestamp for the pin of a write whose record the new object lacks, because a merge has evicted it or
// the write was skipped. Such a pin hides the write's versions, so it must not be dated after the version that has been
// found, which is the write's own or else a later item's. Otherwise it would hide one that has replaced newer writes.
func (m *mutation) pinDate(stored *causal.Object) causal.Stamp {
	date := earliestRecord(m.req.opID, stored, m.read, m.prior)
	for _, later := range m.req.options.Attempt.Successors {
		date = cmp.Or(date, earliestRecord(opIDOf(later.Op), stored, m.read, m.prior))
	}

	// A write that creates no version, such as a TTL renewal, has none to hide.
	return cmp.Or(date, causal.StampOf(m.now))
}

// earliestRecord returns the earliest timestamp with which any of the objects records op, or 0 if none does.
func earliestRecord(op causal.OpID, objects ...*causal.Object) (earliest causal.Stamp) {
	for _, o := range objects {
		for _, stamp := range o.RecordedStamps(op) {
			earliest = min(cmp.Or(earliest, stamp), stamp)
		}
	}
	return earliest
}

// checkSuccessors reports whether the write must be skipped, because one of the given objects has a later write
// of its batch. Another run of the batch has then passed this write, which may have failed there. It therefore counts as
// successful only if the first object shows its effect, or if it could have none by now.
func (m *mutation) checkSuccessors(objects ...*causal.Object) (isSkipped bool, err error) {
	req := m.req
	isOverwritten := false
	var laterOps []causal.OpID
	for _, later := range req.options.Attempt.Successors {
		op := opIDOf(later.Op)
		if slices.ContainsFunc(objects, func(o *causal.Object) bool { return o.HasRecord(op) }) {
			laterOps = append(laterOps, op)
			isOverwritten = isOverwritten || later.Overwrites
		}
	}
	if len(laterOps) == 0 {
		return false, nil
	}

	// A put can leave an older value as its sibling, which a delete would have found by its read.
	live := objects[0].Live(m.now.UnixMilli())
	mayBeOlder := func(s causal.Sibling) bool { return !slices.Contains(laterOps, s.Op) }
	if req.isDelete() && len(objects[0].Siblings) > 1 && slices.ContainsFunc(live, mayBeOlder) {
		isOverwritten = false
	}

	// A write that a document has never had may be stored on an unreachable node, and no pin hides that version.
	start := causal.StampOf(req.start.Time().Add(-startMargin))
	if m.needsPin() && hasDocuments(m.bucket) && objects[0].RemembersSince(start) {
		isOverwritten = false
	}

	isApplied := req.isCountedIn(live) || req.hasVersionIn(live)
	if req.isConditional() || !isApplied && !isOverwritten {
		return true, fmt.Errorf("%w: an earlier run of the batch has gone on to later writes of %q in bucket %q, and the outcome of this one is not recorded",
			request.ErrWriteConflict, req.key.Key, req.key.Bucket)
	}
	return true, nil
}

// checkPredecessors rejects an item of a batch that has been applied already, unless it still follows the earlier items. A
// coordinator that has forgotten the batch applies those again, so that the key would end with an earlier item's value.
func (m *mutation) checkPredecessors(stored *causal.Object) error {
	req := m.req
	if len(req.options.Attempt.Predecessors) == 0 {
		return nil
	}

	// If only this node's stale object remembers the item, an unreachable node may have applied the earlier ones again.
	merged := causal.Join(causal.Join(stored, m.read), m.prior)
	isForgotten := stored.HasRecord(req.opID) && !merged.HasRecord(req.opID)
	if isForgotten || req.isOvertakenIn(merged) {
		return fmt.Errorf("%w: an earlier item of the batch may have been applied again after this write to %q in bucket %q; read the key",
			request.ErrWriteConflict, req.key.Key, req.key.Bucket)
	}
	return nil
}

// isOvertakenIn reports whether o has a version of an earlier item that is dated after all those of this one. An item of
// which o has no record was skipped for a later one, which makes this check itself.
func (req *writeRequest) isOvertakenIn(o *causal.Object) bool {
	records := versionRecords(o)
	own := earliestRecord(req.opID, o)
	for _, r := range records {
		if r.Op.IsSameWrite(req.opID) {
			own = max(own, r.Stamp)
		}
	}

	return own != 0 && slices.ContainsFunc(records, func(r causal.Operation) bool {
		isOfPredecessor := func(op []byte) bool { return r.Op.IsSameWrite(opIDOf(op)) }
		return r.Stamp > own && slices.ContainsFunc(req.options.Attempt.Predecessors, isOfPredecessor)
	})
}

// hideIfOverwritten hides the write's version if a later item of its batch was meant to replace it, but was applied
// while that version was only on an unreachable node. Pins hide no entries of a document, so there the write fails
// instead.
func (m *mutation) hideIfOverwritten(o *causal.Object) (*causal.Object, error) {
	req := m.req
	for _, later := range req.options.Attempt.Successors {
		if !later.Overwrites || !o.HasRecord(opIDOf(later.Op)) {
			continue
		}
		if hasDocuments(m.bucket) && m.mayBeMissedBy(later, o) {
			return nil, fmt.Errorf("%w: a later item of the batch may have missed this write to %q in bucket %q; repeat the key's last item",
				request.ErrWriteConflict, req.key.Key, req.key.Bucket)
		}
		o = o.HideAsReplaced(req.opID, earliestRecord(opIDOf(later.Op), o))
	}
	return o, nil
}

// mayBeMissedBy reports whether a document has entries of the write that a later item may not have seen. A put keeps the
// entries of unchanged fields too, but it has seen all that its own coordinator has created.
func (m *mutation) mayBeMissedBy(later request.Successor, o *causal.Object) bool {
	record, hasVersion := o.Find(opIDOf(later.Op))
	return slices.ContainsFunc(o.Live(m.now.UnixMilli()), func(s causal.Sibling) bool {
		isForeign := hasVersion && s.Dot.Actor != record.Dot.Actor
		return s.Op == m.req.opID && (later.IsDelete || isForeign)
	})
}

func opIDOf(stored []byte) (op causal.OpID) {
	copy(op[:], stored)
	return op
}

// checkCounterHistory rejects an increment that the document does not list, if an earlier attempt may have been counted
// and forgotten since.
func (m *mutation) checkCounterHistory(current *causal.Object, live []causal.Sibling) error {
	req := m.req
	isIncrement := req.update != nil && len(req.update.Inc) > 0
	if !isIncrement || !m.mayHaveCopy || current == nil {
		return nil
	}

	since := req.start.Time().Add(-startMargin - req.startError)
	if current.RemembersSince(causal.StampOf(since)) {
		return nil
	}
	d, err := document.Of(live) // the edit reports err
	if err == nil && !d.RemembersSince(req.update, since.UnixMilli()) || document.MayHaveReset(current, req.update, req.opID, causal.StampOf(since)) {
		return fmt.Errorf("%w: the increment of %q in bucket %q may have been applied, but the counter has had too many increments since its first attempt to know; it was not applied again",
			request.ErrWriteConflict, req.key.Key, req.key.Bucket)
	}
	return nil
}

// isRetryOfSibling reports whether an earlier attempt's version is still a sibling, although concurrent writes have
// evicted its record, which the retry's pin restores. A conditional write needs that record to learn whether it has won.
func (m *mutation) isRetryOfSibling(o *causal.Object) bool {
	hasSiblings := o != nil && o.Policy == causal.Siblings
	return m.needsPin() && hasSiblings && !m.req.isConditional() && m.req.hasVersionIn(o.Siblings)
}

func (req *writeRequest) hasVersionIn(siblings []causal.Sibling) bool {
	return slices.ContainsFunc(siblings, func(s causal.Sibling) bool { return s.Op == req.opID })
}

// mayBeReplaced reports whether a follow-up could apply the write over later ones, because this attempt has only found
// it applied already.
func (w *Operation) mayBeReplaced(local *localWrite) bool {
	if local.effect.isApplied {
		return false
	}
	mayBeAcknowledged := w.req.needsDuplicateCheck && !w.Outcome.effect.isApplied
	return mayBeAcknowledged || w.req.isBlind() && !w.req.hasVersionIn(local.object.Siblings)
}
