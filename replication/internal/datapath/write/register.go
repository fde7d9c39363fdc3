package write

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// register is one attempt's view of a key in a linearizable bucket, which is a CASPaxos register. Its methods are the
// steps that registerWrite and ReadRegister share. The rules and their proof are in package ballot.
type register struct {
	writes   *Path
	route    *placement.Route
	proposer *ballot.Proposer
	unlock   func() // set by lock
	hasTurn  bool   // in the ballot queue of this node's own acceptor

	highestVote causal.Stamp // that another replica has reported to confirmChosen

	epoch   causal.Epoch   // the partition's GC epoch from before the first phase
	highest *causal.Object // the object with the highest ballot in the first phase
	local   localWrite     // the proposal
	seqNum  uint64         // of the proposal; see keyLocks.proposals
}

// lock waits for the earlier requests to the key on this node, which would otherwise preempt each other.
func (r *register) lock(ctx context.Context, queued *queuedWrite) error {
	r.unlock = r.writes.registerLocks.lock(ctx, r.route.Key, queued)
	if r.unlock == nil {
		return NotWritten(r.writes.Lifecycle.ContextErr(ctx))
	}
	return nil
}

// Close lets the next request to the key proceed.
func (r *register) Close() {
	r.endTurn()
	if r.unlock != nil {
		r.unlock()
	}
}

func (r *register) turn() ballot.Turn {
	return ballot.Turn{Key: r.route.Key.Position(), Coordinator: r.writes.Self}
}

func (r *register) endTurn() {
	if r.hasTurn {
		r.hasTurn = false
		r.writes.Replica.EndTurn(r.turn())
	}
}

// readOwnObject reads this node's object.
func (r *register) readOwnObject(ctx context.Context) (*causal.Object, error) {
	wp, p := r.writes, &r.route.Placement
	if !p.IsReplica {
		return nil, placement.ErrStaleLayout
	}

	object, _, err := wp.Replica.ReadLocal(ctx, r.route.Key, true)
	switch {
	case err != nil:
		return nil, NotWritten(message.ToClientError(err))
	case wp.Peers.LayoutChangedSince(p.State, p.Partition):
		return nil, placement.ErrStaleLayout // a rebalance may have deleted our object (protocol rule R3)
	}
	return inGeneration(object, r.route.Bucket)
}

// collectPromises is the first phase. It gets a majority of the replicas to promise a new ballot, and sets r.highest.
func (r *register) collectPromises(ctx context.Context) error {
	wp, p := r.writes, &r.route.Placement
	key := r.route.Key

	// Our own promise would preempt a coordinator that relies on this node's vote.
	if err := wp.Replica.AwaitTurn(ctx, r.turn(), wp.dispatcher.FarthestReplica(p)); err != nil {
		return NotWritten(wp.Lifecycle.ContextErr(ctx))
	}
	r.hasTurn = true
	if r.isTooLateToPropose(ctx) {
		return NotWritten(request.ErrTimeout)
	}
	r.epoch = wp.Store.Epochs.Of(p.Partition).Raised

	// The ballot dates the write, so it must not come from a clock that stopped while the node was idle. It need not be
	// durable on the clock, because our own promise keeps every ballot after a restart above it.
	now, err := wp.reserveClock(ctx, r.route)
	if err != nil {
		return err
	}
	b := r.proposer.BeginRegister(max(now, wp.Replica.PromisedBallot(key).Next()))

	// This node is an acceptor like the others.
	var rival causal.Stamp
	err = wp.persistPromise(ctx, r.route, func(ctx context.Context) (err error) {
		rival, err = wp.Replica.PromiseRegister(ctx, key, b.Stamp)
		return err
	})
	if err != nil {
		return NotWritten(err)
	}
	r.proposer.ObserveRival(rival)
	own, err := r.readOwnObject(ctx)
	if err != nil {
		return err
	}

	others, err := wp.runPrepareRound(ctx, r.route, b, own.Digest(p.State.Secret, key.Bucket, key.Key))
	r.proposer.ObserveRival(others.highestBallot)
	if err != nil {
		return err
	}
	r.highest = causal.Join(own, others.merged)
	return ballotError(r.route.Key, r.proposer.CheckPromises(r.highest))
}

// isTooLateToPropose reports whether the request would time out during its two phases, while other writes wait for the
// key. Its abandoned proposal would leave the next waiter too little time as well, and so on for the whole queue.
func (r *register) isTooLateToPropose(ctx context.Context) bool {
	wp, p := r.writes, &r.route.Placement
	deadline, hasDeadline := ctx.Deadline()
	majority := ballot.Majority(p.Replicas)
	if !hasDeadline || !p.NeedsDistantReplica(majority) {
		return false
	}

	roundTrip := wp.Peers.Distance(p.FarthestOfQuorum(majority))
	return time.Until(deadline) < 2*roundTrip && len(wp.registerLocks.queuedWrites(r.route.Key)) > 1
}

// acceptLocally begins the second phase with this node's own vote. It calls propose under the key lock.
func (r *register) acceptLocally(ctx context.Context, kind storage.WriteKind, propose func(dotSource) (*causal.Object, error)) (err error) {
	wp, local := r.writes, &r.local
	if err := wp.beginLocalWrite(ctx, r.route, local); err != nil {
		return err
	}
	if request.HungUp(ctx) {
		return ErrClientDisconnected
	}

	local.proposer = *r.proposer
	r.seqNum = wp.registerLocks.proposals.Add(1) // before any vote is cast
	b := r.proposer.Ballot().Stamp

	local.commit, err = wp.Replica.Accept(ctx, r.route.Key, kind, func(tx *storage.Tx) (*causal.Object, error) {
		if err := wp.checkRoute(tx, r.route); err != nil {
			return nil, err
		}

		// A version is no later than its ballot, because a change feed lists keys with the former time and sends their
		// changes with the latter.
		nextDot := func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
			dot, stamp, err := tx.NextDot(seen)
			return dot, min(stamp, b), err
		}
		object, err := propose(nextDot)
		if err != nil {
			return nil, err
		}

		// Replicas must reject the proposal if a GC round has begun since the first phase, because they may have purged
		// a tombstone with a higher ballot (protocol rule R5).
		local.object = object.At(r.epoch)
		wp.addReferenceHint(tx, local, r.route.Params.Quorum)
		return local.object, nil
	}, local.fsync.resolve)
	r.endTurn()
	return wp.endLocalWrite(ctx, r.route, local, ballotError(r.route.Key, err))
}

// collectVotes completes the second phase, and calls onChosen once a majority has accepted the proposal. If it returns
// placement.ErrOutranked, the proposal may still be chosen, and the next attempt finds out.
func (r *register) collectVotes(ctx context.Context, onChosen func(*writeRound)) error {
	wr := r.writes.startRound(r.route, &r.local)
	err := wr.AwaitQuorum(ctx)
	if errors.Is(err, placement.ErrStaleLayout) {
		wr.abortStale()
		return err
	}
	defer wr.finishAsync()

	if err != nil && !wr.hasVoteAgainst() {
		return wr.QuorumError(request.None, err) // the write's outcome knows whether the proposal changes anything
	}

	// A replica votes against proposals for a while after its restart, so wait for the remaining votes. Give up after a
	// replica timeout, because preparing again is always safe.
	if err != nil || wr.awaitDecision(ctx, r.writes.Clock.Now().Add(wr.Plan.ReplicaTimeout)) != ballot.Won {
		wr.penalizeFailedReplicas()
		return placement.ErrOutranked
	}

	r.writes.registerLocks.recordChosen(r.route.Key, chosenProposal{r.seqNum, r.route.Placement.State, r.local.object})
	onChosen(wr)
	return nil
}

// proposeAgain runs the second phase for the value that the first has found.
func (r *register) proposeAgain(ctx context.Context) (responses request.Answers, err error) {
	const kind = storage.KindDelete // a linearizable read must work on a disk that is nearly full
	err = r.acceptLocally(ctx, kind, func(nextDot dotSource) (*causal.Object, error) {
		p := unchangedProposal(r.highest, r.writes.ClusterTime.Now())
		return p.toObject(r.proposer.Ballot().Stamp, r.route.Bucket.Generation, nextDot)
	})
	if err != nil {
		return responses, err
	}
	err = r.collectVotes(ctx, func(wr *writeRound) { responses = wr.Responses() })
	return responses, err
}

// registerWrite is a write to a linearizable key:
//
//  1. Prepare gets the promises of a majority, and their highest object.
//  2. Store applies the write to that object, and accepts the result locally. A failed condition is proposed too.
//  3. Replicate reports the outcome once a majority has accepted the proposal.
type registerWrite struct {
	register
	proposal  proposal
	object    *causal.Object // the register after this write
	group     []*queuedWrite // the waiting writes that follow it in the same proposal
	completed *queuedWrite   // set if the proposal of another write has included this one
}

// Prepare implements Attempt.
func (r *registerWrite) Prepare(ctx context.Context, w *Operation) error {
	if err := r.lockOrJoinGroup(ctx, w); err != nil || r.completed != nil {
		return err
	}
	if err := r.rejectStaleETag(ctx, &w.req); err != nil {
		return err
	}
	return r.collectPromises(ctx)
}

// rejectStaleETag fails a write whose If-Match names a version that the chosen one has replaced. Like a read, that takes
// one round trip and no fsync. On a contended key most writes end so, one at a time, and this doubles the successes of
// nine clients. It returns nil if the write needs a proposal, to be applied or to make its rejection final.
func (r *registerWrite) rejectStaleETag(ctx context.Context, req *writeRequest) error {
	if req.mayApplyLater(nil) {
		return nil
	}
	own, err := r.readOwnObject(ctx)
	if err != nil {
		return err
	}
	verdict := req.checkStaleETag(own, r.writes.ClusterTime.Now())
	if verdict == nil {
		return nil
	}

	_, err = r.confirmChosen(ctx, own)
	if errors.Is(err, errNotChosen) {
		return nil
	}
	return cmp.Or(err, verdict)
}

// checkStaleETag returns the write's rejection if own has replaced the version in its If-Match, and otherwise nil. The
// rejection holds only if own is chosen.
func (req *writeRequest) checkStaleETag(own *causal.Object, now time.Time) error {
	if own.Ballot() == 0 {
		return nil
	}

	// Only a replaced version never matches again. An unknown one may be a proposal that a scan has shown.
	live := own.Live(now.UnixMilli())
	isKnown := slices.ContainsFunc(own.Ops, func(op causal.Operation) bool { return op.Dot.ID() == req.options.IfMatch })
	if !isKnown || len(live) == 0 || read.ETagOf(live) == req.options.IfMatch {
		return nil
	}

	// An earlier attempt of this write may be what has replaced it.
	if own.HasRecord(req.opID) || !req.isRememberedBy(own.Register, now) {
		return nil
	}
	return req.checkPreconditions(live)
}

// Store implements Attempt.
func (r *registerWrite) Store(ctx context.Context, w *Operation) error {
	if r.completed != nil {
		return nil
	}

	r.claimGroup(w)
	err := r.acceptLocally(storage.WithWriteSize(ctx, len(w.req.value)), w.req.writeKind(), func(nextDot dotSource) (_ *causal.Object, err error) {
		r.proposal, r.object, err = r.applyWrite(w, r.highest, nextDot)
		if err != nil {
			return nil, err
		}
		return r.applyGroup(r.object, nextDot), nil
	})
	if err != nil {
		return err
	}

	w.Outcome.recordProposed(&r.proposal)
	for _, queued := range r.group {
		queued.w.Outcome.recordProposed(&queued.proposal)
	}
	return nil
}

// applyWrite returns the state of the register after w, under this attempt's ballot.
func (r *registerWrite) applyWrite(w *Operation, current *causal.Object, nextDot dotSource) (proposal, *causal.Object, error) {
	m := r.writes.newMutation(w, current, r.epoch, nextDot)
	m.historyCutoff = r.writes.ClusterTime.HistoryCutoff()
	p, err := m.propose()
	if err != nil {
		return p, nil, r.explainOverflow(w, err)
	}

	next, err := m.proposedObject(&p, r.proposer.Ballot().Stamp)
	r.writes.countEviction(current, next)
	return p, next, err
}

// Replicate implements Attempt.
func (r *registerWrite) Replicate(ctx context.Context, w *Operation) (receipt request.Receipt, err error) {
	if r.completed != nil {
		return r.completed.receipt, r.completed.err
	}

	err = r.collectVotes(ctx, func(wr *writeRound) {
		receiptOf := func(w *Operation, written *causal.Object) request.Receipt {
			return r.writes.buildReceipt(w, &localWrite{writeTargets: r.local.writeTargets, object: written}, wr.Calls, &wr.acks)
		}
		receipt = receiptOf(w, r.object)
		for _, queued := range r.group {
			queued.isDone = true
			queued.receipt = receiptOf(&queued.w, queued.object)
			queued.err = queued.proposal.verdict
		}
	})
	if err != nil {
		return receipt, err
	}

	r.pace(ctx, w)
	return receipt, r.proposal.verdict
}

// Current implements Attempt.
func (r *registerWrite) Current(_ context.Context, _ *Operation, now time.Time) ([]causal.Sibling, error) {
	return r.highest.Live(now.UnixMilli()), nil
}

// Confirm implements Attempt. The highest object may not be chosen yet.
func (r *registerWrite) Confirm(ctx context.Context, _ *Operation) error {
	_, err := r.proposeAgain(ctx)
	return err
}

// penalizeFailedReplicas makes the next first phase prefer the replicas that have voted. One with a full disk can still
// promise, so it would keep this node from learning the ballot that the others require.
func (wr *writeRound) penalizeFailedReplicas() {
	for _, call := range wr.Calls {
		if call.State == quorum.Failed && call.Node != wr.writes.Self && !wr.acks.Of(call).votedAgainst {
			wr.writes.Peers.SlowReplicas.Penalize(call.Node, wr.writes.Clock.Now())
		}
	}
}
