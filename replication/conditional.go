package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file evaluates the conditions of writes on current data, and performs the I/O of the protocol that gives them
// at most one winner. The protocol's decisions and its proof are in package ballot.

// errOutranked is ballot.ErrOutranked as a client sees it if the write runs out of time.
var errOutranked = fmt.Errorf("%w: %w", request.ErrNotReady, ballot.ErrOutranked)

func (i *writeIntent) isConditional() bool {
	return i.options.IfMatch != "" || i.options.IfNoneMatch != ""
}

// needsVotes reports whether w must exclude other writes on the same version. If-Match: * and If-None-Match with an
// ETag name no version to replace, and a TTL renewal creates none. A client that asks for fewer acks than a majority
// has chosen latency over the guarantee.
func (w *writeRequest) needsVotes() bool {
	if w.bucket.Linearizable {
		return true
	}

	namesVersion := w.options.IfMatch != "" && w.options.IfMatch != "*" || w.options.IfNoneMatch == "*"
	if !namesVersion || w.op == opRenew || w.placement.state.Format < formatlevel.Ballots {
		return false
	}
	return w.params.quorum >= ballot.Majority(w.placement.replicas)
}

// needsOneWinner reports whether w must use a strict quorum although its bucket does not. Sloppy quorums need not
// intersect, so both sides of a network partition could accept a write on the same version.
func (w *writeRequest) needsOneWinner() bool {
	if !w.needsVotes() || w.options.Strict == request.Off || w.params.skipFsync {
		return false
	}

	// A write with a causal context loses nothing if a rival succeeds too, because both are kept for the next read to
	// merge. That lets a cart accept an update on either side of a network partition.
	return w.isLWW() || w.options.Context == ""
}

// isStrictOnlyForCondition reports whether w is strict although neither its client nor the settings ask for that.
func (w *writeRequest) isStrictOnlyForCondition() bool {
	return w.params.strict && !w.options.Strict.Or(w.bucket.Strict || w.placement.state.Settings.Strict)
}

// readForCondition makes sure that a condition is not evaluated on a stale copy. A write that needs votes is prepared.
// Any other reads a quorum unless leases show that the local copy is current, and uses the local copy if that read
// fails.
func (wp *writePath) readForCondition(ctx context.Context, w *writeRequest) error {
	p := &w.placement
	w.proposer.Reset()
	w.hasWon = false
	isSoleReplica := p.isReplica && len(p.replicas)+len(p.second) == 1
	switch {
	case w.bucket.Linearizable:
		return wp.prepareRegister(ctx, w)
	case w.bucket.Generation == 0, isSoleReplica: // the key lock suffices for a sole replica
		return nil
	case w.needsVotes():
		return wp.prepare(ctx, w)
	case !w.dependsOnCurrentValue() && !w.looksForEarlierAttempt(), !p.isReplica:
		return nil
	case w.preRead != nil, w.priorAttempt != nil: // the write has read a quorum, or has been evaluated already
		return nil
	case !w.params.strict && wp.reads.leases.ValidGrantors(p.state, p.partition, w.key.bucket, p.up, ballot.Majority(p.replicas)-1) != nil:
		return nil
	}

	object, err := wp.readReplicas(ctx, w, nil)
	if errors.Is(err, errStaleLayout) {
		return err
	}
	w.preRead = object
	return nil
}

// dependsOnCurrentValue reports whether w is conditional, or writes to a JSON CRDT with a causal context. In that case
// this node may store only duplicates of the versions that the client has read (the same operations under other dots),
// and the client's context would not cover those duplicates.
func (w *writeRequest) dependsOnCurrentValue() bool {
	return w.isConditional() || w.isMergeBucket() && w.clientContext != nil
}

// looksForEarlierAttempt reports whether w must not be applied to a stale copy, because that may lack both an earlier
// attempt of w and the writes that have replaced it. A write with less than a majority has chosen latency instead.
func (w *writeRequest) looksForEarlierAttempt() bool {
	return w.isRepeatable && w.params.quorum >= ballot.Majority(w.placement.replicas)
}

// prepareRound is the fan-out of the first phase of a conditional write.
type prepareRound struct {
	round
	req  *writeRequest
	body []byte

	readsVotes bool           // the round is a linearizable read, which prepares no ballot
	votes      []causal.Stamp // the other replicas' responses to such a read
}

// prepare announces a new ballot for w to a majority of the replicas, and merges their copies into w.preRead. With a
// sloppy quorum, fallbacks replace missing replicas as they do for the write itself.
func (wp *writePath) prepare(ctx context.Context, w *writeRequest) error {
	if err := wp.clusterTime.checkSkew(); err != nil {
		return err
	}

	p := &w.placement
	b := w.proposer.Begin(wp.store.Clock.Now(), wp.store.Partitions.Actor(p.partition), w.opID)
	read := message.ReadRequest{Key: w.key.storageKey()}
	if p.isReplica {
		// Our stored version serves as our promise, but a crash may lose it while the other replicas keep theirs.
		if err := wp.replica.CoverBallot(ctx, b.Stamp); err != nil {
			return message.ToClientError(err)
		}
		read.Digest = wp.localDigest(ctx, w)
	}

	r := wp.newPrepareRound(ctx, w, message.EncodePrepare(b, read))
	defer r.abort(context.Canceled)
	err := r.awaitQuorum(ctx, &w.requestState)
	if errors.Is(err, errStaleLayout) {
		return err
	}
	if err != nil {
		return r.quorumError(w.op, w.key, request.None, err)
	}
	if err := w.proposer.CheckRank(); err != nil {
		return w.ballotError(err)
	}

	// Spare the second phase the wait for the nodes that were slow or silent in the first.
	r.markSlowReplicas()
	if slices.ContainsFunc(r.calls, func(call *replicaCall) bool { return call.Role == request.Fallback && call.State == quorum.OK }) {
		wp.locator.skipDownReplicas(p)
	}
	return nil
}

func (wp *writePath) newPrepareRound(ctx context.Context, w *writeRequest, body []byte) *prepareRound {
	p := &w.placement
	majorityOf := func(set []ring.NodeID) quorum.Need {
		return quorum.Need{Quorum: ballot.Majority(set), Target: ballot.Majority(set)}
	}
	r := &prepareRound{req: w, body: wp.peers.AppendEpochs(body, p.partition), round: round{
		dispatcher: wp.dispatcher, ctx: ctx, method: message.MethodPrepare, class: rpc.Small, trace: w.options.Trace,
		placement: p, slot: w.slot, deadline: wp.clock.Now().Add(w.params.timeout),
		hedgeDelay: wp.reads.hedgeDelay(p, ballot.Majority(p.replicas)),
		plan: quorum.Round{
			Serving: majorityOf(p.replicas), Second: majorityOf(p.second),
			Strict: w.params.strict, ReplicaTimeout: w.params.replicaTimeout(0),
		},
	}}
	r.handler = r
	r.prepare()

	r.offerReplicas()
	if p.isReplica {
		r.addCall(p.memberFor(wp.self), nil).State = quorum.OK
	}
	return r
}

// localDigest returns the digest of this node's copy of the key, so that replicas with the same copy need not send
// theirs. If the copy cannot be read it returns that of an absent key, and the local write then reports the error.
func (wp *writePath) localDigest(ctx context.Context, w *writeRequest) causal.Digest {
	cached := wp.store.CachedDigest(w.key.storageKey())
	if cached.Known {
		return cached.Digest
	}
	object, err := wp.store.ReadCached(ctx, w.key.storageKey(), cached)
	if err != nil {
		return causal.Digest{}
	}
	return object.Digest(w.placement.state.Secret, w.key.bucket, w.key.key)
}

func (r *prepareRound) encodeRequest(*replicaCall) []byte { return r.body }

// serveLocal counts this node when it is a fallback.
func (r *prepareRound) serveLocal(tag int) { r.inbox.deliver(rpc.Reply{Tag: tag}) }

func (r *prepareRound) handleResponse(call *replicaCall, raw []byte) error {
	if call.Node == r.dispatcher.self {
		return nil
	}

	body, _, err := r.dispatcher.peers.ReceiveEpochs(r.ctx, raw)
	if err != nil {
		return err
	}
	resp, rival, err := message.DecodePrepared(body)
	if err != nil {
		return err
	}

	if r.readsVotes {
		r.votes = append(r.votes, rival)
		return nil
	}

	r.req.proposer.ObserveRival(rival)
	r.req.copiesDiffer = r.req.copiesDiffer || !resp.DigestMatches
	if resp.Object != nil && resp.Object.Generation == r.req.bucket.Generation {
		r.req.preRead = causal.Join(r.req.preRead, resp.Object)
	}
	return nil
}

// dotSource creates the dot and timestamp of a new version that has seen the given context.
type dotSource = func(seen causal.Context) (causal.Dot, causal.Stamp, error)

// applyWithBallot is applyWrite, except that a prepared write gets its ballot as its timestamp, and receives this
// node's own vote. It runs under the key lock.
func (wp *writePath) applyWithBallot(w *writeRequest, stored *causal.Object, epoch causal.Epoch, nextDot dotSource) (*causal.Object, error) {
	if w.proposer.Ballot().IsZero() {
		return wp.applyWrite(w, stored, epoch, nextDot)
	}

	// A write that has built on an earlier attempt of w decides for both.
	merged := causal.Join(stored, w.preRead)
	switch wp.takeovers.decisionFor(w, merged) {
	case ballot.Undecided:
		w.maybeStored = true
		return nil, errOutranked
	case ballot.Won:
		w.hasWon = true
		w.proposer.Reset()
		return wp.applyWrite(w, merged, epoch, nextDot)
	case ballot.Lost:
	}

	var last causal.Stamp // the timestamp of the last dot created; a write to a JSON document can create several
	next, err := wp.applyWrite(w, merged, epoch, func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
		dot, _, err := nextDot(seen)
		if err != nil {
			return dot, 0, err
		}
		stamp, err := w.proposer.Timestamp(merged, max(seen.Stamp(), epoch.Floor()), dot.Actor)
		last = max(stamp, last.Next())
		return dot, last, w.ballotError(err)
	})
	if err != nil {
		return nil, err
	}

	localRival := func(b ballot.Ballot) causal.Stamp { return wp.replica.RivalBallot(w.key.storageKey(), b) }
	if last == 0 { // no dot was created, so an earlier attempt has applied the write
		return next, w.ballotError(w.proposer.ConfirmRetry(next, w.priorAttempt, w.preRead, localRival))
	}
	if err := w.proposer.ConfirmNew(next, localRival); err != nil {
		return nil, w.ballotError(err)
	}
	if w.isAppliedIn(next) { // an update can leave its JSON document unchanged
		wp.takeovers.begin(w, merged)
	}
	return next, nil
}

// awaitVotes runs once a write has W acks. If a replica has voted against it, it waits for a majority to vote for it.
// Otherwise either a majority already has, or the write is sloppy, fallbacks have made up its quorum, and nothing is
// known against it.
func (wr *writeRound) awaitVotes(ctx context.Context) error {
	if !wr.hasVoteAgainst() {
		return nil
	}

	defer wr.timer.stop()
	for {
		decision := ballot.Decide(wr.voteOf, wr.placement.replicas, wr.placement.second)
		if decision == ballot.Won {
			return nil
		}
		if decision == ballot.Lost || ctx.Err() != nil || wr.writes.lifecycle.Context().Err() != nil {
			return conflictError(wr.req.key)
		}
		wr.awaitResponse(ctx, quorum.Step{Stalled: true}, wakeOnEveryReply)
	}
}

func (wr *writeRound) hasVoteAgainst() bool {
	return slices.ContainsFunc(wr.calls, func(call *replicaCall) bool { return wr.acks.of(call).votedAgainst })
}

func (wr *writeRound) voteOf(id ring.NodeID) ballot.Vote {
	at := slices.IndexFunc(wr.calls, func(call *replicaCall) bool { return call.Node == id })
	if at < 0 {
		return ballot.Against
	}

	switch call := wr.calls[at]; {
	case call.State == quorum.Failed, wr.acks.of(call).votedAgainst:
		return ballot.Against
	case call.State == quorum.OK:
		return ballot.For
	}
	return ballot.Awaited
}

// ballotError converts an error of package ballot, which may be nil, to a request error.
func (w *writeRequest) ballotError(err error) error {
	switch {
	case errors.Is(err, ballot.ErrOutranked):
		return errOutranked
	case errors.Is(err, ballot.ErrMayHaveLost):
		return conflictError(w.key)
	}
	return err
}

func conflictError(key bucketKey) error {
	return fmt.Errorf("%w: the conditional write to %q in bucket %q may be stored, but another write may have won; read the key to find out",
		request.ErrWriteConflict, key.key, key.bucket)
}
