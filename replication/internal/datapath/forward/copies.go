package forward

import (
	"cmp"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/internal/skew"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage/causal"
)

// This file translates the calls of a round into the events of its copyTracker, and waits as long as that requires.

// awaitOtherCopies delays the result while a coordinator that has not responded can still apply the write. Its response
// ends the wait, because its deadline can be as late as the request's own. If the context ends first, either the copies
// have expired with it or the client has gone.
func (f *round) awaitOtherCopies() {
	defer f.StopTimer()
	for f.Ctx.Err() == nil && f.Dispatcher.Lifecycle.Context().Err() == nil {
		until := f.copies.resultDueAt(f.localTime, f.Plan.HasOutstanding())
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

// observeLateReply ends a call whose reply can no longer change the result of the write. Unless its coordinator has
// responded, the call's copy lives until its deadline.
func (f *round) observeLateReply(reply rpc.Reply) {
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

// localTime converts a cluster time to the local clock.
func (f *round) localTime(at causal.Stamp) time.Time {
	left := at.Time().Sub(f.Dispatcher.ClusterTime.Now())
	return f.Dispatcher.Clock.Now().Add(left)
}

// markSent records that a call is about to be sent to another node, and sets its times unless it is resent.
func (f *round) markSent(call *fanout.Call) {
	if call.Resent {
		f.markStarted()
		f.copies.resent(call.Tag)
		return
	}

	times := f.describeAttempt(call).times()
	call.ExtraTimeout = times.extraTimeout
	if f.write == nil {
		f.copies.sent(forwardedCopy{})
		return
	}
	f.copies.sent(forwardedCopy{deadline: f.chooseCopyDeadline(call, times.lifetime), isUnpinned: !f.write.Outcome.MayHaveCopy()})
}

// chooseCopyDeadline gathers what failoverTimes.chooseDeadline needs.
func (f *round) chooseCopyDeadline(call *fanout.Call, lifetime time.Duration) causal.Stamp {
	d := f.Dispatcher
	now := d.ClusterTime.Read()
	return f.times.chooseDeadline(copyTiming{
		tag:            call.Tag,
		started:        now.Time.Add(call.Started.Sub(d.Clock.Now())),
		lifetime:       lifetime,
		clientDeadline: f.clientDeadline(now),
		isLast:         !f.candidates.hasNext(),
	})
}

// clientDeadline returns the time from which the client no longer waits for this attempt.
func (f *round) clientDeadline(now skew.Reading) causal.Stamp {
	return min(f.write.Deadline().Timestamp(now), f.write.AttemptDeadline(now))
}

// markAnswered records that the call's coordinator has responded with the given error, or with a success if it is nil.
// It reports whether that is a success that completes the request.
func (f *round) markAnswered(call *fanout.Call, err error) (isComplete bool) {
	if err == nil {
		return f.copies.succeeded(call.Tag)
	}

	// A relay may have lost only its connection to the coordinator.
	if !isRelay(call) || request.OutcomeOf(err) != request.Unknown {
		f.copies.rejected(call.Tag)
	}
	return false
}
