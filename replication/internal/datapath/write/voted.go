package write

import (
	"context"
	"errors"
	"slices"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// votedWrite is a quorumWrite of which at most one succeeds on each version. The decisions and their proof are in
// package ballot, and this type performs the I/O:
//
//  1. Prepare announces a ballot to a majority of the replicas, which return their objects.
//  2. Store evaluates the condition on the merged objects, and creates a version whose timestamp is the ballot.
//  3. Replicate sends it to the replicas. Each stores it, but votes against it if it knows a rival write or ballot.
//     Without the votes of a majority, the write fails with request.ErrWriteConflict, although it may be stored.
type votedWrite struct {
	quorumWrite
	digest        causal.Digest // of our object, as sent in the first phase
	objectsDiffer bool          // a replica has responded with another object
	rival         causal.Stamp  // the highest competing ballot in the other replicas' responses
	takeover      *takeover     // set if this attempt has replaced another coordinator's write
}

// Prepare implements Attempt. With a sloppy quorum, fallbacks replace missing replicas as they do for the write
// itself.
func (v *votedWrite) Prepare(ctx context.Context, w *Operation) error {
	wp, p := v.writes, &w.Placement
	if err := v.quorumWrite.Prepare(ctx, w); err != nil || v.noop != nil {
		return err
	}
	b, err := v.beginBallot(ctx, w)
	if err != nil {
		return err
	}
	if p.IsReplica {
		v.digest = wp.localDigest(ctx, w)
	}

	r, err := wp.runPrepareRound(ctx, &w.Route, b, v.digest)
	w.proposer.ObserveRival(r.highestBallot)
	if err != nil {
		return err
	}
	v.read = causal.Join(v.read, r.merged)
	v.objectsDiffer = r.objectsDiffer
	v.rival = r.highestBallot

	// Spare the second phase the wait for the nodes that were silent in the first.
	if r.hasUsedFallback() {
		wp.locator.SkipDownReplicas(p)
	}
	return ballotError(w.Key, w.proposer.CheckRank())
}

// beginBallot returns the attempt's ballot, once this node may count towards the majority that prepares it.
func (v *votedWrite) beginBallot(ctx context.Context, w *Operation) (ballot.Ballot, error) {
	wp, p := v.writes, &w.Placement
	if err := wp.ClusterTime.CheckSkew(); err != nil {
		return ballot.Ballot{}, err
	}

	// The ballot becomes the write's timestamp, so it must not come from a clock that stopped while the node was idle.
	if err := wp.awaitClock(ctx, &w.Route); err != nil {
		return ballot.Ballot{}, err
	}
	b := w.proposer.Begin(wp.Store.Clock.Now(), wp.Store.Partitions.Actor(p.Partition), w.req.opID)
	if !p.IsReplica {
		return b, nil
	}

	// Our stored version serves as our promise, but a crash may lose it while the other replicas keep theirs.
	if err := wp.persistPromise(ctx, &w.Route, func(ctx context.Context) error { return wp.Replica.CoverBallot(ctx, b.Stamp) }); err != nil {
		return b, NotWritten(err)
	}
	return b, nil
}

// localDigest returns the digest of this node's object, so that replicas with the same object need not send
// theirs. If the object cannot be read it returns that of an absent key, and the local write then reports the error.
func (wp *Path) localDigest(ctx context.Context, w *Operation) causal.Digest {
	cached := wp.Store.CachedDigest(w.Key)
	if cached.Known {
		return cached.Digest
	}
	object, err := wp.Store.ReadCached(ctx, w.Key, cached)
	if err != nil {
		return causal.Digest{}
	}
	return object.Digest(w.Placement.State.Secret, w.Key.Bucket, w.Key.Key)
}

// Store implements Attempt.
func (v *votedWrite) Store(ctx context.Context, w *Operation) error {
	return v.storeVersion(ctx, w, v.applyFuncFor(w))
}

func (v *votedWrite) applyFuncFor(w *Operation) applyFunc {
	return func(m mutation, stored *causal.Object) (*causal.Object, effect, error) {
		return v.applyWithBallot(w, &m, causal.Join(stored, v.read))
	}
}

// applyWithBallot applies the write with its ballot as its timestamp, and casts this node's own vote. It runs under the
// key lock.
func (v *votedWrite) applyWithBallot(w *Operation, m *mutation, merged *causal.Object) (*causal.Object, effect, error) {
	// A write that has built on an earlier attempt of w decides for both.
	wp := v.writes
	switch wp.takeovers.decisionFor(w, merged) {
	case ballot.Undecided:
		w.Outcome.MarkUnknown()
		return nil, effect{}, placement.ErrOutranked
	case ballot.Won:
		w.proposer.Reset()
		return causal.Join(merged, m.prior), effect{}, nil
	case ballot.Lost:
	}

	localRival := func(b ballot.Ballot) causal.Stamp { return wp.Replica.RivalBallot(w.Key, b) }
	next, e, err := m.applyAsProposer(&w.proposer, merged, localRival)
	if err != nil {
		return nil, e, ballotError(w.Key, err)
	}
	if _, isRecorded := next.Find(w.req.opID); isRecorded && e.isApplied { // an update can leave its JSON document unchanged
		v.takeover = wp.takeovers.begin(w, merged)
	}
	return next, e, nil
}

// applyAsProposer is the pure part of applyWithBallot. It can return the errors of package ballot.
func (m *mutation) applyAsProposer(p *ballot.Proposer, merged *causal.Object, localRival ballot.RivalFunc) (*causal.Object, effect, error) {
	if m.isExclusive {
		m.outranked = max(p.Rival(), localRival(p.Ballot()))
	}

	var last causal.Stamp // the timestamp of the last dot created; a write to a JSON document can create several
	nextDot, epoch := m.nextDot, m.epoch
	m.nextDot = func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
		dot, _, err := nextDot(seen)
		if err != nil {
			return dot, 0, err
		}
		stamp, err := p.Timestamp(merged, max(seen.Stamp(), epoch.Floor()), dot.Actor)
		if err == nil && m.isExclusive {
			err = p.CheckPrepared(merged, stamp, dot.Actor)
		}
		last = max(stamp, last.Next())
		return dot, last, err
	}
	next, e, err := m.apply(merged)
	if err != nil {
		return nil, e, err
	}

	if last == 0 { // no dot was created, so an earlier attempt has applied the write
		return next, e, p.ConfirmRetry(next, m.prior, m.read, localRival)
	}
	return next, e, p.ConfirmNew(next, localRival)
}

// Replicate implements Attempt.
func (v *votedWrite) Replicate(ctx context.Context, w *Operation) (request.Receipt, error) {
	if v.noop != nil {
		return *v.noop, nil
	}

	stamp := v.beginVote(w)
	acks, err := v.collectAcks(ctx, w, v.awaitVotes)
	if err != nil {
		return acks.receipt, err
	}

	v.writes.undecided.remove(w.Key, stamp)
	return v.writes.runFollowUps(ctx, w, &acks)
}

// beginVote makes the replicas vote on the version that has been stored, and returns its timestamp. It is idempotent.
func (v *votedWrite) beginVote(w *Operation) causal.Stamp {
	v.local.proposer = w.proposer
	stamp := w.proposer.Ballot().Stamp
	v.writes.undecided.add(w.Key, stamp)
	return stamp
}

// endAsWinner takes the place of Replicate and Close if a unit has collected the votes of a majority.
func (v *votedWrite) endAsWinner(w *Operation) {
	v.takeover.end(ballot.Won)
	v.writes.undecided.remove(w.Key, w.proposer.Ballot().Stamp)
}

// awaitVotes runs once the write has W acks. If a replica has voted against it, it waits for a majority to vote for it.
// Otherwise either a majority already has, or the write is sloppy, fallbacks have made up its quorum, and nothing is
// known against it.
func (v *votedWrite) awaitVotes(ctx context.Context, wr *writeRound) error {
	if wr.hasVoteAgainst() && wr.awaitLiveVoters(ctx) != ballot.Won {
		return ConflictError(wr.Route.Key)
	}
	if wr.decision() == ballot.Won {
		v.takeover.end(ballot.Won)
	}
	return nil
}

// awaitLiveVoters is awaitDecision for as long as a vote is due from a replica that is up and has not stepped aside. Any
// other gets half of the failover budget.
func (wr *writeRound) awaitLiveVoters(ctx context.Context) ballot.Decision {
	wp := wr.writes
	interval := wp.dispatcher.FailoverBudget(wr.Route, wr.Size) / 2
	mayVote := func(call *fanout.Call) bool {
		isAwaited := wr.voteOf(call.Node) == ballot.Awaited && !wp.Peers.Disks.View().IsDegraded(call.Node)
		return isAwaited && wp.Health.Up(call.Node)
	}

	for {
		for _, call := range wr.Calls {
			if mayVote(call) {
				wp.Health.Suspect(call.Node)
			}
		}

		decision := wr.awaitDecision(ctx, wp.Clock.Now().Add(interval))
		hasEnded := ctx.Err() != nil || wp.Lifecycle.Context().Err() != nil
		if decision != ballot.Undecided || hasEnded || !slices.ContainsFunc(wr.Calls, mayVote) {
			return decision
		}
	}
}

// Close implements Attempt.
func (v *votedWrite) Close() {
	v.takeover.end(ballot.Lost)
	v.quorumWrite.Close()
}

var errNothingStored = errors.New("no replica has the key")

// Confirm implements Attempt. Unless a majority had the same object, the value may come from a failed write that only
// one replica has, so it is replicated. A new version of it could win against a put on the minority side of a network
// partition.
func (v *votedWrite) Confirm(ctx context.Context, w *Operation) error {
	rival := max(v.rival, v.writes.Replica.RivalBallot(w.Key, w.proposer.Ballot()))
	if v.writes.undecided.isContested(w.Key, v.current, rival) {
		return ErrValueContested
	}
	if !v.objectsDiffer && v.writes.localDigest(ctx, w) == v.digest {
		return nil
	}

	err := v.writeLocal(ctx, w, func(_ mutation, stored *causal.Object) (*causal.Object, effect, error) {
		if stored == nil && v.read == nil { // the objects belong to a dropped bucket
			return nil, effect{}, errNothingStored
		}
		return causal.Join(stored, v.read), effect{}, nil
	})
	if errors.Is(err, errNothingStored) {
		return nil
	}
	if err == nil {
		_, err = v.collectAcks(ctx, w, nil)
	}
	return err
}

// ballotError converts an error of package ballot, which may be nil, to a request error.
func ballotError(key storage.Key, err error) error {
	switch {
	case errors.Is(err, ballot.ErrOutranked):
		return placement.ErrOutranked
	case errors.Is(err, ballot.ErrMayHaveLost):
		return ConflictError(key)
	}
	return err
}
