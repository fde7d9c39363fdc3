package write

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Outcome records what the attempts of a write, on all coordinators, may have done.
type Outcome struct {
	mayBeStored bool
	// version is the object that an earlier attempt has created, or nil if we know of none. A retry merges it into the
	// local object, so that it finds its own operation ID there and does not create a second version.
	version *causal.Object
	effect  effect // of the attempt that has applied the write

	mayHaveCopy bool      // an attempt, by this node or by the client, may have created a version that we do not know
	liveUntil   time.Time // see ExtendLiveUntil
}

// MayHaveCopy reports whether the next attempt must pin the operation.
func (o *Outcome) MayHaveCopy() bool { return o.mayHaveCopy }

// MarkUnknown records that an attempt may have stored the write, or may yet do so.
func (o *Outcome) MarkUnknown() { o.mayBeStored = true }

// Observe records the error of an attempt.
func (o *Outcome) Observe(err error) {
	if request.OutcomeOf(err) == request.Unknown {
		o.MarkUnknown()
	}
}

// SoFar returns the outcome that the write has if it fails now.
func (o *Outcome) SoFar() request.Outcome {
	if o.mayBeStored {
		return request.Unknown
	}
	return request.None
}

// recordStored records that this node has stored the write, which from now on may take effect even if it fails.
func (o *Outcome) recordStored(version *causal.Object, e effect) {
	o.MarkUnknown()
	o.version = version
	if e.isApplied {
		o.effect = e
	}
}

// recordProposed is recordStored for a register. A failed condition proposes no change, so it has no effect if it is
// chosen later. A retry needs no version, because its first phase finds the proposal if that matters.
func (o *Outcome) recordProposed(p *proposal) {
	if p.verdict == nil {
		o.recordStored(nil, p.effect)
	}
}

// AdoptVersion records the version, which may be nil, that an attempt on another node has created.
func (o *Outcome) AdoptVersion(version *causal.Object, created bool) {
	if version != nil {
		o.version = causal.Join(o.version, version)
		o.effect.created = o.effect.created || created
	}
}

// AttachedVersion returns what the next coordinator must pass to AdoptVersion.
func (o *Outcome) AttachedVersion() (version *causal.Object, created bool) {
	return o.version, o.effect.created
}

// discardVersion forgets a version that must not be sent again. The write may still be stored.
func (o *Outcome) discardVersion() { o.version = nil }

// withOutcome gives the error of a write's last attempt the outcome of all its attempts.
func (w *Operation) withOutcome(err error) error {
	if w.Outcome.mayBeStored && request.OutcomeOf(err) == request.None && !w.isFinal(err) {
		return MayBeWritten(err)
	}
	return err
}

// isFinal reports whether err is a verdict that a majority has accepted and that applies to all attempts of the write,
// even those that are still in flight.
func (w *Operation) isFinal(err error) bool {
	return w.Plan.Protocol == ProtocolRegister && isVerdict(err) && !w.mayPredateBucket()
}

// mayPredateBucket reports whether an earlier attempt of w may have reached a dropped bucket of the same name, whose
// outcomes were deleted with it. A creation time far in the future comes from wrong clocks, and is ignored.
func (w *Operation) mayPredateBucket() bool {
	bucketAge := w.req.start.Time().Sub(time.UnixMilli(w.Bucket.RecreatedMillis))
	return -causal.HistoryWindow < bucketAge && bucketAge < startMargin+w.req.startError
}

// ClientError converts the result of Retry to the error that the client receives. ctx is the client's.
func (w *Operation) ClientError(ctx context.Context, err error) error {
	// A canceled step returns the caller's cause. With errgroup that is the error of another request, and its outcome
	// says nothing about this write.
	if request.OutcomeOf(err) == request.None && isCanceledByRequestError(ctx) {
		err = MayBeWritten(err)
	}

	switch {
	case errors.Is(err, request.ErrPrecondition) && request.OutcomeOf(err) == request.Unknown && w.Op != datapath.OpUpdate:
		return ConflictError(w.Key) // clients take a failed precondition as proof that nothing was stored
	case errors.Is(err, request.ErrQuorum) && w.Plan.isStrictForCondition:
		return fmt.Errorf("%w; a conditional write needs a majority of the key's primaries, unless it sets strict=false", err)
	case w.isFinal(err):
		return &request.FinalError{Err: err}
	}
	return w.ExplainQuorumError(err)
}

func isCanceledByRequestError(ctx context.Context) bool {
	_, isRequestError := request.FaultOf(context.Cause(ctx))
	return isRequestError
}

// ConflictError returns the error of a conditional write that may be stored, but may have lost a race.
func ConflictError(key storage.Key) error {
	return fmt.Errorf("%w: the conditional write to %q in bucket %q may be stored, but another write may have won; read the key to find out",
		request.ErrWriteConflict, key.Key, key.Bucket)
}

// ErrClientDisconnected aborts a write whose client has gone, and may since have written a newer value through another
// node. A half-closed connection looks the same to the server, so the message explains the cause to a client that is
// still reading.
var ErrClientDisconnected = fmt.Errorf("%w: the client closed or half-closed its connection before the write was applied; keep it open until the response arrives", context.Canceled)

// ErrDeadlinePassed rejects a write whose client, or forwarding node, has stopped waiting for it.
var ErrDeadlinePassed = NotWritten(fmt.Errorf("%w: deadline exceeded before the write was applied", request.ErrTimeout))

// ambiguousError wraps the error of a write that an earlier attempt, on any node, may have stored.
type ambiguousError struct{ err error }

func (e *ambiguousError) Error() string {
	return e.err.Error() + "; an earlier attempt may have written it"
}

func (e *ambiguousError) Unwrap() error { return e.err }

// WriteOutcome returns Unknown, regardless of the wrapped error's outcome.
func (e *ambiguousError) WriteOutcome() request.Outcome { return request.Unknown }

// MayBeWritten returns err with the outcome Unknown.
func MayBeWritten(err error) error { return &ambiguousError{err: err} }

// notWrittenError marks the error of an attempt that stored nothing. If an earlier attempt may have stored the write,
// an ambiguousError wraps it.
type notWrittenError struct{ error }

func (e notWrittenError) Unwrap() error { return e.error }

// WriteOutcome reports that nothing was written. The wrapped timeout or cancellation alone would imply an unknown
// outcome.
func (notWrittenError) WriteOutcome() request.Outcome { return request.None }

// NotWritten returns err with the outcome None. It undoes MayBeWritten.
func NotWritten(err error) error {
	if ambiguous, is := errors.AsType[*ambiguousError](err); is {
		err = ambiguous.err
	}
	return notWrittenError{error: err}
}
