package forward

import (
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// copyTracker records which coordinators can still apply their copy of a forwarded write, and decides whether and when
// the write may be acknowledged. These are rules 1 and 2 of "Rules for attempts" in docs/protocol-retries.md. It
// performs no I/O and reads no clock.
//
// Calls are identified by their tags, which count from 0 in the order of sending. An ordinary timeout and a broken
// connection are not events, because they prove nothing: the copy lives until its deadline.
type copyTracker struct {
	toleratesLateCopy bool // see write.Plan
	needsPin          bool // see write.Plan.NeedsPinAfterFailover

	copies         []forwardedCopy
	inline         [2]forwardedCopy // backs copies, so that the usual request allocates nothing
	overtakenCalls int              // how many calls had been sent when an unpinned one succeeded late; or 0
	holdUntil      time.Time        // see failedOverEarly
}

// forwardedCopy is the write as one call has sent it.
type forwardedCopy struct {
	deadline   causal.Stamp // from when its coordinator must not apply it; 0 once it has ended, and for a local call
	isUnpinned bool         // it was sent while the write had no other copy
	isResent   bool
}

// sent records the next call.
func (t *copyTracker) sent(c forwardedCopy) {
	if t.copies == nil {
		t.copies = t.inline[:0]
	}
	t.copies = append(t.copies, c)
}

// resent records that a call was sent again after its connection broke. It keeps its deadline, because the failover may
// already have happened.
func (t *copyTracker) resent(tag int) { t.copies[tag].isResent = true }

// succeeded records that a call's coordinator has applied the write, and reports whether that completes it. After a
// failover the write may have a second copy, so only a call that pins the operation can complete it.
func (t *copyTracker) succeeded(tag int) (isComplete bool) {
	t.copies[tag].deadline = 0

	hasFailedOver := tag < len(t.copies)-1
	if t.needsPin && t.copies[tag].isUnpinned && hasFailedOver {
		t.overtakenCalls = len(t.copies)
		return false
	}
	return true
}

// rejected records that a call's latest message will not be applied from now on. If the call was resent, its first
// message still can be.
func (t *copyTracker) rejected(tag int) {
	if !t.copies[tag].isResent {
		t.copies[tag].deadline = 0
	}
}

// refused records that a call's coordinator has refused the connection, so that any copy has ended with its process.
func (t *copyTracker) refused(tag int) { t.copies[tag].deadline = 0 }

// failedOverEarly records that a conditional write has stopped waiting for a coordinator before the given time, until
// which it would normally have waited.
func (t *copyTracker) failedOverEarly(failoverAt time.Time) { t.holdUntil = failoverAt }

// deadline returns the deadline with which a call is sent.
func (t *copyTracker) deadline(tag int) causal.Stamp { return t.copies[tag].deadline }

// isOvertaken reports whether an earlier coordinator has succeeded without a pin since the call was sent.
func (t *copyTracker) isOvertaken(tag int) bool { return tag < t.overtakenCalls }

// liveUntil returns when the last copy on another node expires, or the zero time if there is none. toLocal converts a
// cluster time to the local clock.
func (t *copyTracker) liveUntil(toLocal func(causal.Stamp) time.Time) time.Time {
	var last causal.Stamp
	for _, c := range t.copies {
		last = max(last, c.deadline)
	}
	if last == 0 {
		return time.Time{}
	}
	return toLocal(last)
}

// resultDueAt returns when the round may return its result if no further coordinator responds, or the zero time if it
// need not wait. Without an open call, no response can shorten the wait for liveUntil, which is then left to
// write.Path.AwaitOtherCopies.
func (t *copyTracker) resultDueAt(toLocal func(causal.Stamp) time.Time, hasOpenCall bool) (due time.Time) {
	liveUntil := t.liveUntil(toLocal)
	if hasOpenCall && !t.toleratesLateCopy {
		due = liveUntil
	}
	if !liveUntil.IsZero() && due.Before(t.holdUntil) {
		due = t.holdUntil
	}
	return due
}
