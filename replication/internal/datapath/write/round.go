package write

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file sends a new version to the replicas, and waits until enough of them have acknowledged it.

// writeRound is the fan-out of one write: it sends the new version to the replicas and collects their acks. It outlives
// the request if acks arrive late.
type writeRound struct {
	fanout.Round
	writes       *Path
	ownRoute     placement.Route // a copy, because a retry modifies the original while late acks arrive
	local        *localWrite
	acks         fanout.PerCall[writeAck]
	cancel       context.CancelFunc
	sharedBody   []byte         // the encoded request, shared by all primaries
	sharedEpochs storage.Epochs // the partition's tombstone GC epochs at the time sharedBody was encoded
}

// writeAck is what a replica has reported about a write.
type writeAck struct {
	durable       bool            // the ack followed an fsync
	hasConcurrent bool            // the replica stores versions concurrent with this put
	votedAgainst  bool            // the replica has stored this conditional write, but it may have lost a race
	prior         causal.Revision // the replica's value before the write, if requested
	rereads       int             // how often the replica rejected the write because a GC round began after its object was read
	resendObject  *causal.Object  // the fresh copy of the object that was resent after the last such rejection
}

// startRound sends the whole object to the targets in parallel, while the local fsync is still in progress. The local
// write counts as one ack once it is durable.
//
// If this node coordinates as a fallback although all primaries are up, its local write is a hint that reads will not
// consult. That hint counts towards W only in place of a primary that fails.
func (wp *Path) startRound(route *placement.Route, local *localWrite) *writeRound {
	size := local.object.Size()
	plan := quorumPlan(route)
	plan.ReplicaTimeout = route.Params.ReplicaTimeout(size)

	// The RPCs outlive the client's request, so that slow replicas still receive the write.
	ctx, cancel := clock.WithTimeout(wp.Lifecycle.Context(), wp.Clock, route.Params.Timeout)
	wr := &writeRound{writes: wp, ownRoute: *route, local: local, cancel: cancel}
	wr.Init(ctx, wp.dispatcher, wr, &wr.ownRoute, &fanout.Options{Method: message.MethodJoin, Class: message.ClassOf(size), Size: size, Plan: plan})

	const localCallTag = 0 // the coordinator's own call is the first in wr.Calls
	p := &route.Placement
	countsLocally := p.IsReplica || len(p.Down) > 0
	if countsLocally {
		wr.AddCall(p.MemberFor(wp.Self), local.hintedFor)
	}

	// Send to the others before serving the local call, whose ack may be ready at once.
	for i, part := range local.sent {
		wr.Adopt(wr.AddCall(p.MemberFor(local.targets[i].node), nil), part)
	}
	for _, target := range local.targets[len(local.sent):] {
		wr.SendTo(p.MemberFor(target.node), target.hintedFor)
	}
	if countsLocally {
		wr.ServeLocal(localCallTag)
	}

	wr.SendRequests()
	return wr
}

// EncodeRequest returns the write request for one node. It carries the partition's GC epochs, so that the receiver can
// reject an object that was read before the latest GC round began and could resurrect deleted data (protocol rule R5).
func (wr *writeRound) EncodeRequest(call *fanout.Call) []byte {
	msg := wr.local.joinRequest(wr.Route)
	if resend := wr.acks.Of(call).resendObject; resend != nil || len(call.HintedFor) > 0 {
		msg.Targets = call.HintedFor
		msg.Object = cmp.Or(resend, wr.local.object)
		return wr.writes.Peers.AppendEpochs(msg.Encode(), wr.Route.Placement.Partition)
	}
	if epochs := wr.writes.Store.Epochs.Of(wr.Route.Placement.Partition); wr.sharedBody == nil || epochs != wr.sharedEpochs {
		wr.sharedBody = wr.writes.Peers.AppendEpochs(msg.Encode(), wr.Route.Placement.Partition)
		wr.sharedEpochs = epochs
	}
	return wr.sharedBody
}

// ServeLocal delivers the coordinator's own ack once the local commit is durable. If this node has granted another node
// a read lease, the ack is also delayed until the lease expires, because until then the holder serves reads without
// asking this node and could miss the write.
func (wr *writeRound) ServeLocal(tag int) {
	ack := func(r rpc.Reply) {
		wr.writes.leaseGrantor.AckWhenSafe(wr.Route.Placement.Partition, wr.Route.Key.Bucket, wr.writes.Self, func() { wr.Deliver(r) })
	}
	if wr.Route.Params.SkipFsync {
		ack(rpc.Reply{Tag: tag})
		return
	}
	call := wr.Calls[tag]
	call.Pending = &wr.local.fsync
	wr.local.fsync.onResolved(func(err error) {
		ack(rpc.Reply{Tag: tag, Err: message.ToClientError(err), Elapsed: wr.writes.Clock.Now().Sub(call.Started)})
	})
}

// HandleResponse records a replica's ack. It first compares the replica's GC epochs with ours. A replica that is
// ahead reveals that a new GC round has begun, or that this node's disk was rolled back (protocol rule R5).
func (wr *writeRound) HandleResponse(call *fanout.Call, raw []byte) error {
	ack := wr.acks.Of(call)
	if call.Node == wr.writes.Self {
		ack.durable = !wr.Route.Params.SkipFsync
		return nil
	}

	body, _, err := wr.writes.Peers.ReceiveEpochs(wr.Ctx, raw)
	if err != nil {
		return err
	}
	err = ack.decode(body, wr.Route.Params)

	// A replica compares its copy with the resent object, which may have merged what the write itself had missed.
	ack.hasConcurrent = ack.hasConcurrent || replica.HasMissed(wr.local.object, ack.resendObject)
	ack.votedAgainst = ack.votedAgainst || wr.local.proposer.ResendHidesRival(ack.resendObject, wr.local.object)
	return err
}

// decode records a replica's response. It rejects an ack that was sent before the replica's fsync, unless the write does
// not require one.
func (ack *writeAck) decode(body []byte, params placement.Params) (err error) {
	body, ack.prior = message.CutPrior(body)
	if ack.durable, err = message.AckIsSynced(body); err != nil {
		return err
	}
	ack.hasConcurrent = message.AckHasConcurrent(body)
	ack.votedAgainst = message.AckHasConflict(body)

	if !ack.durable && !params.SkipFsync {
		return fmt.Errorf("%w: write acknowledged before fsync", message.ErrMalformed)
	}
	return nil
}

// awaitPrimaries delays a write that reached W acks only by counting fallbacks, so that it cannot be missed by a later
// read. A primary that has granted a read lease withholds its ack, because the lease holder serves reads from its own
// copy, which may lack this write. We therefore wait until W primaries have acknowledged or any such lease has expired
// (see package lease). The wait also lets a slow primary report an earlier value that the write must replace. If the
// request ends first, the write fails with an unknown outcome.
func (wr *writeRound) awaitPrimaries(ctx context.Context) error {
	if wr.missingPrimaryAcks() == 0 {
		return nil
	}

	defer wr.StopTimer()
	for quorumAt := wr.writes.Clock.Now(); wr.missingPrimaryAcks() > 0; {
		// Check for cancellation first: the request's deadline also fails the calls to the primaries, after which there
		// would seem to be nothing left to wait for.
		if ctx.Err() != nil || wr.writes.Lifecycle.Context().Err() != nil {
			cause := wr.writes.Lifecycle.ContextErr(ctx)
			wr.MarkUnfinished(cause)
			err := wr.QuorumError(request.Unknown, cause)
			err.Got = err.Need - wr.missingPrimaryAcks() // report only the acks from primaries, not those from fallbacks
			return err
		}

		until := wr.leaseWaitDeadline(quorumAt)
		if !wr.writes.Clock.Now().Before(until) {
			break
		}
		wr.AwaitResponse(ctx, quorum.Step{Deadline: until}, fanout.WakeOnEveryReply)
	}
	return nil
}

// missingPrimaryAcks returns how many more acks from primaries the write needs to reach W without fallbacks. During a
// rebalance, it is the larger of the numbers for the old and the new replica set.
func (wr *writeRound) missingPrimaryAcks() int {
	serving := wr.Plan.Serving.Quorum
	second := wr.Plan.Second.Quorum
	for _, call := range wr.Calls {
		if call.State == quorum.OK {
			serving -= datapath.BoolToInt(slices.Contains(wr.Route.Placement.Replicas, call.Node))
			second -= datapath.BoolToInt(slices.Contains(wr.Route.Placement.Second, call.Node))
		}
	}
	return max(serving, second, 0)
}

// leaseWaitDeadline returns when a write may stop waiting for primaries that may have applied it but be withholding the
// ack until a read lease expires. It returns the zero time if there are no such primaries. The wait is one lease
// duration plus a margin (LateAckTimeout) for the ack to arrive, and it starts:
//   - at quorumAt, the time when the write reached W acks, if the call to any primary is still pending;
//   - otherwise when the write was sent to a primary that has timed out, or has failed after a broken connection that
//     may have delivered the write. With the usual replica timeout, this wait is already over.
func (wr *writeRound) leaseWaitDeadline(quorumAt time.Time) (until time.Time) {
	farthest := wr.Dispatcher.FarthestReplica(&wr.Route.Placement)
	leaseWait := lease.DurationFor(2*farthest) + farthest + LateAckTimeout // holder and grantor may be on opposite sides of us
	for _, call := range wr.Calls {
		switch {
		case call.Role != request.Primary:
		case call.State == quorum.Pending:
			return quorumAt.Add(leaseWait)
		case call.State == quorum.Unresponsive, call.State == quorum.Failed && (call.Resent || call.TimedOut):
			until = call.Started.Add(leaseWait) // calls are in send order, so the last match has the latest deadline
		}
	}
	return until
}

// maxRereads limits how often a write's object is re-read for one replica. One resend is not always enough, because
// another GC round can begin in the meantime.
const maxRereads = 3

// rereadResult carries a fresh copy of a write's object from the goroutine that has read it. It implements error only
// so that it can travel through the reply queue in rpc.Reply.Err.
type rereadResult struct{ object *causal.Object }

func (rereadResult) Error() string { return "object was re-read" }

// RetryCall resends the write to a replica that has rejected it because a GC round began after its object was read
// (protocol rule R5). It runs twice: for the rejection, and for the result of reading the object again.
func (wr *writeRound) RetryCall(call *fanout.Call, err error) bool {
	ack := wr.acks.Of(call)
	if reread, ok := err.(rereadResult); ok { //nolint:errorlint // it is never wrapped
		ack.resendObject = reread.object
		wr.SendCall(call)
		return true
	}
	if !wr.local.canResend { // our copy may be another proposal by now, so the write must be prepared again
		ack.votedAgainst = message.IsStaleEpoch(err)
		return false
	}
	if !message.IsStaleEpoch(err) || ack.rereads == maxRereads || !wr.writes.Lifecycle.Enter() {
		return false
	}

	// The read may block, so it must not hold up the other replies.
	ack.rereads++
	go func() {
		defer wr.writes.Lifecycle.Done()
		object, readErr := wr.rereadObject(call.Node)
		if readErr != nil {
			wr.Deliver(rpc.Reply{Tag: call.Tag, Err: errors.Join(err, readErr)})
			return
		}
		wr.Deliver(rpc.Reply{Tag: call.Tag, Err: rereadResult{object}})
	}()
	return true
}

// rereadObject returns a fresh copy of the write's object, for a replica that rejected the first copy because a GC
// round has begun since we read it. It first adopts that replica's GC epoch.
func (wr *writeRound) rereadObject(from ring.NodeID) (*causal.Object, error) {
	if err := wr.local.commit.Applied(wr.Ctx); err != nil {
		return nil, err
	}
	key := wr.Route.Key
	if err := wr.writes.Peers.PullEpochs(wr.Ctx, from, key.Position().Partition(wr.writes.Peers.ClusterState().Partitions)); err != nil {
		return nil, err
	}
	object, _, err := wr.writes.Replica.ReadLocal(wr.Ctx, key, wr.Route.Placement.IsReplica)
	if err == nil && !wr.local.isIncludedIn(object) { // our copy of the partition was discarded and rebuilt without the write
		err = storage.ErrQuarantined
	}
	return object, err
}

func (wr *writeRound) hasVoteAgainst() bool {
	return slices.ContainsFunc(wr.Calls, func(call *fanout.Call) bool { return wr.acks.Of(call).votedAgainst })
}

func (wr *writeRound) voteOf(id ring.NodeID) ballot.Vote {
	at := slices.IndexFunc(wr.Calls, func(call *fanout.Call) bool { return call.Node == id })
	if at < 0 {
		return ballot.Against
	}

	switch call := wr.Calls[at]; {
	case call.State == quorum.Failed, wr.acks.Of(call).votedAgainst:
		return ballot.Against
	case call.State == quorum.OK:
		return ballot.For
	}
	return ballot.Awaited
}

// decision counts the votes so far.
func (wr *writeRound) decision() ballot.Decision {
	return ballot.Decide(wr.voteOf, wr.Route.Placement.Replicas, wr.Route.Placement.Second)
}

// awaitDecision waits for further votes until they decide the write, the request ends, or the given time.
func (wr *writeRound) awaitDecision(ctx context.Context, until time.Time) ballot.Decision {
	defer wr.StopTimer()
	for wr.decision() == ballot.Undecided && ctx.Err() == nil && wr.writes.Lifecycle.Context().Err() == nil {
		if !wr.writes.Clock.Now().Before(until) {
			break
		}
		wr.AwaitResponse(ctx, quorum.Step{Deadline: until, Stalled: !wr.Route.Params.UsesRegister}, fanout.WakeOnEveryReply)
	}
	return wr.decision()
}
