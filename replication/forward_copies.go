package replication

import (
	"cmp"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage/causal"
)

// This file tracks which coordinators can still apply their copy of a forwarded write. See rule 1 of "Retried writes"
// in docs/protocol.md.

// awaitOtherCopies delays the result while a coordinator that has not responded can still apply the write. Its response
// ends the wait, because its deadline can be as late as the request's own. If the context ends first, either the copies
// have expired with it or the client has gone.
func (f *forwardRound) awaitOtherCopies() {
	defer f.StopTimer()
	for f.Ctx.Err() == nil && f.Dispatcher.Lifecycle.Context().Err() == nil {
		until := f.resultDueAt()
		if !f.Dispatcher.Clock.Now().Before(until) {
			return
		}

		if reply, ok := f.TakeReply(); ok {
			f.observeLateReply(reply)
			continue
		}
		f.Route.Slot.Yield()
		f.SleepUntil(f.Ctx, until)
	}
}

// resultDueAt returns when the write's result may be returned if no further coordinator responds, or the zero time if
// it need not wait.
func (f *forwardRound) resultDueAt() (due time.Time) {
	liveUntil := f.liveUntil()
	if f.Plan.HasOutstanding() && !f.write.ToleratesLateCopy() {
		due = liveUntil
	}
	if f.failedOverEarly && !liveUntil.IsZero() && due.Before(f.failoverAt) {
		due = f.failoverAt
	}
	return due
}

// observeLateReply ends a call whose reply can no longer change the result of the write. Unless its coordinator has
// responded, the call's copy lives until its deadline.
func (f *forwardRound) observeLateReply(reply rpc.Reply) {
	call := f.Calls[reply.Tag]
	call.Elapsed = reply.Elapsed

	decoded, err := message.DecodeReply(reply.Body)
	if err = cmp.Or(reply.Err, err); err != nil {
		call.State = quorum.Failed
		call.Result = request.ResultUnreachable
		call.Detail = err.Error()
		return
	}

	call.State = quorum.OK
	f.markAnswered(call, decoded.Err)
}

// liveUntil returns the local time at which the last copy of the write on another node expires, or the zero time.
func (f *forwardRound) liveUntil() time.Time {
	var last causal.Stamp
	for _, call := range f.Calls {
		last = max(last, *f.deadlines.Of(call))
	}
	if last == 0 {
		return time.Time{}
	}

	left := last.Time().Sub(f.Dispatcher.ClusterTime.Now())
	return f.Dispatcher.Clock.Now().Add(left)
}

// markAnswered records that the call's coordinator has responded with the given error, or with a success if it is nil.
func (f *forwardRound) markAnswered(call *fanout.Call, err error) {
	switch {
	case err == nil:
		*f.deadlines.Of(call) = 0
	case f.isRelay(call) && request.OutcomeOf(err) == request.Unknown: // it may have lost only its connection to the coordinator
	default:
		f.markRejected(call)
	}
}

// markRejected records that the call's coordinator will not apply the write, unless it has also received an earlier copy.
func (f *forwardRound) markRejected(call *fanout.Call) {
	if !call.Resent {
		*f.deadlines.Of(call) = 0
	}
}
