package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file sends a new version to the replicas, and waits until enough of them have acknowledged it.

// quorumPlan returns the acks that the write needs: W from the partition's replicas or, while a rebalance moves the
// partition, W from each of the old and the new replica set (protocol rule R4). The sets can differ in size, so W is
// resolved for each.
func (w *writeRequest) quorumPlan() quorum.Round {
	plan := quorum.Round{Strict: w.params.strict, Serving: quorum.Need{Quorum: w.params.quorum, Target: len(w.placement.replicas)}}
	second := w.placement.second
	if len(second) == 0 {
		return plan
	}

	plan.Second = quorum.Need{Quorum: w.params.quorumOf(len(second)), Target: len(second)}
	if w.needsVotes() { // a numeric W can be a majority of the serving set only
		plan.Second.Quorum = max(plan.Second.Quorum, ballot.Majority(second))
	}
	return plan
}

// writeRound is the fan-out of one write: it sends the new version to the replicas and collects their acks. It outlives
// the request if acks arrive late.
type writeRound struct {
	round
	writes       *writePath
	req          writeRequest // a copy of the request, because a retry modifies the original while late acks arrive
	local        *localWrite
	acks         perCall[writeAck]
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

// replicate sends the whole object to the targets in parallel, while the local fsync is still in progress. The local
// write counts as one ack once it is durable.
//
// If this node coordinates as a fallback although all primaries are up, its local write is a hint that reads will not
// consult. That hint counts towards W only in place of a primary that fails.
func (wp *writePath) replicate(w *writeRequest, local *localWrite, targets []writeTarget) *writeRound {
	size := local.object.Size()
	wr := &writeRound{writes: wp, req: *w, local: local, round: round{
		dispatcher: wp.dispatcher, method: message.MethodJoin, class: message.ClassOf(size), trace: w.options.Trace,
		size: size, plan: w.quorumPlan(), slot: w.slot,
		deadline: wp.clock.Now().Add(w.params.timeout),
	}}
	wr.handler = wr
	wr.placement = &wr.req.placement
	wr.plan.ReplicaTimeout = w.params.replicaTimeout(size)
	wr.bulk = wp.trackBulk(size, w.params)
	// The RPCs outlive the client's request, so that slow replicas still receive the write.
	wr.ctx, wr.cancel = clock.WithTimeout(wp.lifecycle.Context(), wp.clock, w.params.timeout)
	wr.prepare()

	const localCallTag = 0 // the coordinator's own call is the first in wr.calls
	countsLocally := w.placement.isReplica || len(w.placement.down) > 0
	if countsLocally {
		wr.addCall(wr.placement.memberFor(wp.self), w.hintedFor)
	}

	// Send to the others before serving the local call, whose ack may be ready at once.
	for _, target := range targets {
		wr.sendTo(wr.placement.memberFor(target.node), target.hintedFor)
	}
	if countsLocally {
		wr.serveLocal(localCallTag)
	}

	wr.sendRequests()
	return wr
}

// encodeRequest returns the write request for one node. It carries the partition's GC epochs, so that the receiver can
// reject an object that was read before the latest GC round began and could resurrect deleted data (protocol rule R5).
func (wr *writeRound) encodeRequest(call *replicaCall) []byte {
	msg := message.Join{
		Unsynced: wr.req.params.skipFsync, W: wr.req.params.quorum, Key: wr.req.key.storageKey(),
		Object: wr.local.object, WantsPrior: wr.req.racesWithRenewal(), Ballot: wr.req.proposer.Ballot(),
	}
	if resend := wr.acks.of(call).resendObject; resend != nil || len(call.HintedFor) > 0 {
		msg.Targets = call.HintedFor
		msg.Object = cmp.Or(resend, wr.local.object)
		return wr.writes.peers.AppendEpochs(msg.Encode(), wr.placement.partition)
	}
	if epochs := wr.writes.store.Epochs.Of(wr.placement.partition); wr.sharedBody == nil || epochs != wr.sharedEpochs {
		wr.sharedBody = wr.writes.peers.AppendEpochs(msg.Encode(), wr.placement.partition)
		wr.sharedEpochs = epochs
	}
	return wr.sharedBody
}

// serveLocal delivers the coordinator's own ack once the local commit is durable. If this node has granted another node
// a read lease, the ack is also delayed until the lease expires, because until then the holder serves reads without
// asking this node and could miss the write.
func (wr *writeRound) serveLocal(tag int) {
	ack := func(r rpc.Reply) {
		wr.writes.leaseGrantor.AckWhenSafe(wr.placement.partition, wr.req.key.bucket, wr.writes.self, func() { wr.inbox.deliver(r) })
	}
	if wr.req.params.skipFsync {
		ack(rpc.Reply{Tag: tag})
		return
	}
	call := wr.calls[tag]
	call.pending = &wr.local.fsync
	wr.local.fsync.onResolved(func(err error) {
		ack(rpc.Reply{Tag: tag, Err: message.ToClientError(err), Elapsed: wr.writes.clock.Now().Sub(call.started)})
	})
}

// handleResponse records a replica's ack. It first compares the replica's GC epochs with ours. A replica that is
// ahead reveals that a new GC round has begun, or that this node's disk was rolled back (protocol rule R5).
func (wr *writeRound) handleResponse(call *replicaCall, raw []byte) error {
	ack := wr.acks.of(call)
	if call.Node == wr.writes.self {
		ack.durable = !wr.req.params.skipFsync
		return nil
	}

	body, _, err := wr.writes.peers.ReceiveEpochs(wr.ctx, raw)
	if err != nil {
		return err
	}
	err = ack.decode(body, wr.req.params)
	ack.votedAgainst = ack.votedAgainst || wr.req.proposer.ResendHidesRival(ack.resendObject, wr.local.object)
	return err
}

// decode records a replica's response. It rejects an ack that was sent before the replica's fsync, unless the write does
// not require one.
func (ack *writeAck) decode(body []byte, params requestParams) (err error) {
	body, ack.prior = message.CutPrior(body)
	if ack.durable, err = message.AckIsSynced(body); err != nil {
		return err
	}
	ack.hasConcurrent = message.AckHasConcurrent(body)
	ack.votedAgainst = message.AckHasConflict(body)

	if !ack.durable && !params.skipFsync {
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

	defer wr.timer.stop()
	for quorumAt := wr.writes.clock.Now(); wr.missingPrimaryAcks() > 0; {
		// Check for cancellation first: the request's deadline also fails the calls to the primaries, after which there
		// would seem to be nothing left to wait for.
		if ctx.Err() != nil || wr.writes.lifecycle.Context().Err() != nil {
			cause := wr.writes.lifecycle.ContextErr(ctx)
			wr.markUnfinished(cause)
			err := wr.quorumError(wr.req.op, wr.req.key, request.Unknown, cause)
			err.Got = err.Need - wr.missingPrimaryAcks() // report only the acks from primaries, not those from fallbacks
			return err
		}

		until := wr.leaseWaitDeadline(quorumAt)
		if !wr.writes.clock.Now().Before(until) {
			break
		}
		wr.awaitResponse(ctx, quorum.Step{Deadline: until}, wakeOnEveryReply)
	}
	return nil
}

// missingPrimaryAcks returns how many more acks from primaries the write needs to reach W without fallbacks. During a
// rebalance, it is the larger of the numbers for the old and the new replica set.
func (wr *writeRound) missingPrimaryAcks() int {
	serving := wr.plan.Serving.Quorum
	second := wr.plan.Second.Quorum
	for _, call := range wr.calls {
		if call.State == quorum.OK {
			serving -= boolToInt(slices.Contains(wr.placement.replicas, call.Node))
			second -= boolToInt(slices.Contains(wr.placement.second, call.Node))
		}
	}
	return max(serving, second, 0)
}

// leaseWaitDeadline returns when a write may stop waiting for primaries that may have applied it but be withholding the
// ack until a read lease expires. It returns the zero time if there are no such primaries. The wait is one lease
// duration plus a margin (lateAckTimeout) for the ack to arrive, and it starts:
//   - at quorumAt, the time when the write reached W acks, if the call to any primary is still pending;
//   - otherwise when the write was sent to a primary that has timed out, or has failed after a broken connection that
//     may have delivered the write. With the usual replica timeout, this wait is already over.
func (wr *writeRound) leaseWaitDeadline(quorumAt time.Time) (until time.Time) {
	farthest := wr.dispatcher.farthestReplica(wr.placement)
	leaseWait := lease.DurationFor(2*farthest) + farthest + lateAckTimeout // holder and grantor may be on opposite sides of us
	for _, call := range wr.calls {
		switch {
		case call.Role != request.Primary:
		case call.State == quorum.Pending:
			return quorumAt.Add(leaseWait)
		case call.State == quorum.Unresponsive, call.State == quorum.Failed && (call.resent || call.timedOut):
			until = call.started.Add(leaseWait) // calls are in send order, so the last match has the latest deadline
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

// retryCall resends the write to a replica that has rejected it because a GC round began after its object was read
// (protocol rule R5). It runs twice: for the rejection, and for the result of reading the object again.
func (wr *writeRound) retryCall(call *replicaCall, err error) bool {
	ack := wr.acks.of(call)
	if reread, ok := err.(rereadResult); ok { //nolint:errorlint // it is never wrapped
		ack.resendObject = reread.object
		wr.sendCall(call)
		return true
	}
	if wr.req.bucket.Linearizable { // our copy may be another proposal by now, so the write must be prepared again
		ack.votedAgainst = message.IsStaleEpoch(err)
		return false
	}
	if !message.IsStaleEpoch(err) || ack.rereads == maxRereads || !wr.writes.lifecycle.Enter() {
		return false
	}

	// The read may block, so it must not hold up the other replies.
	ack.rereads++
	go func() {
		defer wr.writes.lifecycle.Done()
		object, readErr := wr.rereadObject(call.Node)
		if readErr != nil {
			wr.inbox.deliver(rpc.Reply{Tag: call.tag, Err: errors.Join(err, readErr)})
			return
		}
		wr.inbox.deliver(rpc.Reply{Tag: call.tag, Err: rereadResult{object}})
	}()
	return true
}

// rereadObject returns a fresh copy of the write's object, for a replica that rejected the first copy because a GC
// round has begun since we read it. It first adopts that replica's GC epoch.
func (wr *writeRound) rereadObject(from ring.NodeID) (*causal.Object, error) {
	if err := wr.local.commit.Applied(wr.ctx); err != nil {
		return nil, err
	}
	key := wr.req.key.storageKey()
	if err := wr.writes.peers.PullEpochs(wr.ctx, from, key.Position().Partition(wr.writes.peers.ClusterState().Partitions)); err != nil {
		return nil, err
	}
	object, _, err := wr.writes.replica.ReadLocal(wr.ctx, key, wr.req.placement.isReplica)
	if err == nil && !wr.req.isAppliedIn(object) { // our copy of the partition was discarded and rebuilt without the write
		err = storage.ErrQuarantined
	}
	return object, err
}

// bulkTracker counts a large put in this node's in-flight bulk bytes. Large puts queue on the same connections, so the
// replica timeout must cover all of them, not only this one.
type bulkTracker struct {
	inFlight *atomic.Int64 // the node's total bytes of large puts in flight; nil if this put is not counted in it
	size     int
	params   requestParams
}

func (wp *writePath) trackBulk(size int, params requestParams) bulkTracker {
	if message.ClassOf(size) != rpc.Bulk {
		return bulkTracker{}
	}
	wp.bulkBytes.Add(int64(size))
	return bulkTracker{&wp.bulkBytes, size, params}
}

// release subtracts the put from the node's total of large puts in flight. It is called when the wait for W acks ends.
func (b *bulkTracker) release() {
	if b.inFlight != nil {
		b.inFlight.Add(-int64(b.size))
		b.inFlight = nil
	}
}

// replicaTimeout returns how long to wait for a replica given all the large puts in flight, and their total size in
// bytes.
func (b *bulkTracker) replicaTimeout() (time.Duration, int) {
	bytes := int(b.inFlight.Load())
	return b.params.replicaTimeout(bytes), bytes
}
