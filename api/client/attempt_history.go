package client

import "time"

// attemptHistory records what has become of a call's attempts. It alone decides whether the request may have been
// applied, whether a success may be acknowledged, and when the call may return. These are rules 1 and 2 of "Rules for
// attempts" in docs/protocol-retries.md. It performs no I/O and reads no clock, and its zero value is an empty history.
//
// The caller sends an attempt only once the time that liveUntil returns has passed. Several attempts can therefore be in
// flight, but only the latest can still be applied, and the history needs no list of them.
type attemptHistory struct {
	inFlight       int
	outcomeUnknown bool // an attempt that is no longer in flight may have been applied

	latest         attemptID
	latestExpiry   time.Duration // see liveUntil
	latestIsCopied bool          // see recordCopy
}

// attemptID identifies an attempt in its history. Unlike an index into call.attempts, it is never reused.
type attemptID int

// attemptFailure is what a failed attempt shows about its request.
type attemptFailure int

const (
	// failureRejected means that nothing was stored: the node has said so, or never received the whole request.
	failureRejected attemptFailure = iota
	// failureBroken means that the request may have been applied, or may yet be until its deadline.
	failureBroken
	// failureUnreadable means that a node has finished the request, but that the client cannot read its response.
	failureUnreadable
)

// recordSend records a new attempt, which a node may apply until the given time, or 0 if it has no deadline.
func (h *attemptHistory) recordSend(liveUntil time.Duration) attemptID {
	h.inFlight++
	h.latest++
	h.latestExpiry = liveUntil
	h.latestIsCopied = false
	return h.latest
}

// recordCopy records that an attempt may have been sent twice, by the transport or by a proxy. Its result, which must be
// recorded afterwards, then says nothing about the first copy.
func (h *attemptHistory) recordCopy(id attemptID) {
	h.outcomeUnknown = true
	if id == h.latest {
		h.latestIsCopied = true
	}
}

// recordAbort records that no copy of an attempt will ever be sent completely. The attempt stays in flight until its
// result is recorded.
func (h *attemptHistory) recordAbort(id attemptID) {
	if id == h.latest {
		h.latestExpiry = 0
	}
}

// recordFailure records that an attempt has failed.
func (h *attemptHistory) recordFailure(id attemptID, failure attemptFailure) {
	h.inFlight--
	if failure != failureRejected {
		h.outcomeUnknown = true
	}
	if failure != failureBroken {
		h.markFinished(id)
	}
}

// recordSuccess records that an attempt has succeeded, and reports whether that may be acknowledged. If the write may
// have another copy, only a retry can complete it, because that makes the key remember the operation until the other
// copy appears.
func (h *attemptHistory) recordSuccess(id attemptID, sent attemptParams) (mayAcknowledge bool) {
	h.inFlight--
	h.markFinished(id)

	if sent.deadline != 0 && !sent.isRetry && h.mayBeApplied() {
		h.outcomeUnknown = true
		return false
	}
	return true
}

// recordCancel records that a call has succeeded, but was canceled before it could acknowledge that.
func (h *attemptHistory) recordCancel() { h.outcomeUnknown = true }

// markFinished ends the wait for an attempt's deadline, unless another copy of it may still be on its way.
func (h *attemptHistory) markFinished(id attemptID) {
	if id == h.latest && !h.latestIsCopied {
		h.latestExpiry = 0
	}
}

// mayBeApplied reports whether any attempt, other than a success that may be acknowledged, may have been applied or may
// yet be.
func (h *attemptHistory) mayBeApplied() bool { return h.outcomeUnknown || h.inFlight > 0 }

// liveUntil returns until when a node may apply any attempt, by Client.now. Until then, the call must neither send
// another attempt nor return. It is 0 if there is no deadline to wait for.
func (h *attemptHistory) liveUntil() time.Duration { return h.latestExpiry }

// expiryOf is like liveUntil, but for one attempt.
func (h *attemptHistory) expiryOf(id attemptID) time.Duration {
	if id != h.latest {
		return 0
	}
	return h.latestExpiry
}
