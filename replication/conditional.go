package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file ensures that of two conditional writes on the same version, at most one succeeds. With one coordinator, the
// key lock does that. Nodes can disagree about the coordinator, however, so such a write takes the two phases of Paxos
// (as in Rystsov, CASPaxos, 2018), with its timestamp as the ballot:
//
//  1. prepare: a majority of the replicas record the ballot and return their copies. The coordinator evaluates the
//     condition on the merge of these and its own, and stores the new version with the ballot as its timestamp.
//  2. The version is replicated like any other. Each replica stores it, and votes against it if it has seen a write that
//     the coordinator had not, or knows a competing ballot that is at least as high. The write succeeds once a majority
//     has voted for it, and otherwise fails with request.ErrWriteConflict and an unknown outcome.
//
// Let X and Y be conditional writes on the same version. If either had seen the other, its condition would have been
// false, so they are concurrent and have different actors.
//
// At most one succeeds: their majorities share a replica, which stored one of them first and voted against the other.
// During a rebalance both phases need a majority of the old and of the new replicas (protocol rule R4).
//
// If X succeeds and Y is stored anywhere, X has the higher timestamp, so that Y never displaces X or its successors in
// a last-write-wins bucket: some replica both prepared Y and voted for X. It did not vote first, or Y would have seen X.
// So it knew Y's ballot when it voted, and X outranked that.
//
// A retry finds its own version and asks for the votes again, with that version's timestamp. By then the coordinator
// may have merged the winner, against which no replica would object. The winner has the higher timestamp, so a retry
// fails if the key has a later operation by another actor. An object that is re-read for a resend (protocol rule R5) can
// hide the winner in the same way; see resendHidesRival.
//
// Replicas keep ballots in memory, and persist only an upper bound on them, which after a restart competes with every
// ballot (see Replica.CoverBallot). The first claim does not depend on ballots.

// ballotLevel is the cluster format level from which every node prepares and votes on conditional writes.
const ballotLevel = 3

// errOutranked means that a conditional write must be prepared again with a higher ballot. Nothing was stored.
var errOutranked = fmt.Errorf("%w: another node is coordinating a conditional write to the key", request.ErrNotReady)

// ballotState is the state of a conditional write that needs the replicas' votes.
type ballotState struct {
	ballot message.Ballot // as prepared, and then that of the stored version; zero if the write needs no votes
	rival  causal.Stamp   // the highest timestamp that the next ballot must outrank
}

func (i *writeIntent) isConditional() bool {
	return i.options.IfMatch != "" || i.options.IfNoneMatch != ""
}

// needsVotes reports whether w must exclude other writes on the same version. If-Match: * and If-None-Match with an
// ETag name no version to replace, and a TTL renewal creates none. A client that asks for fewer acks than a majority
// has chosen latency over the guarantee.
func (w *writeRequest) needsVotes() bool {
	namesVersion := w.options.IfMatch != "" && w.options.IfMatch != "*" || w.options.IfNoneMatch == "*"
	return namesVersion && w.op != opRenew && w.params.quorum >= majority(w.placement.replicas) && w.placement.state.Format >= ballotLevel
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

// majority returns the size of a majority of the given replicas, or 0 if there are none.
func majority(replicas []ring.NodeID) int { return min(len(replicas), len(replicas)/2+1) }

// readForCondition makes sure that a condition is not evaluated on a stale copy. A write that needs votes is prepared.
// Any other reads a quorum unless leases show that the local copy is current, and uses the local copy if that read
// fails.
//
// A write to a JSON CRDT with a causal context counts as conditional here. This node may store only duplicates of the
// versions that the client has read (the same operations under other dots), and the client's context would not cover
// those duplicates.
func (wp *writePath) readForCondition(ctx context.Context, w *writeRequest) error {
	p := &w.placement
	w.ballot = message.Ballot{}
	switch {
	case w.bucket.Generation == 0, p.isReplica && len(p.replicas)+len(p.second) == 1: // the key lock suffices for a sole replica
		return nil
	case w.needsVotes():
		return wp.prepare(ctx, w)
	case !w.isConditional() && (!w.isMergeBucket() || w.clientContext == nil), !p.isReplica, w.preRead != nil, w.priorAttempt != nil:
		return nil
	case !w.params.strict && wp.reads.leases.ValidGrantors(p.state, p.partition, w.key.bucket, p.up, majority(p.replicas)-1) != nil:
		return nil
	}
	object, err := wp.readReplicas(ctx, w, nil)
	if errors.Is(err, errStaleLayout) {
		return err
	}
	w.preRead = object
	return nil
}

// prepareRound is the fan-out of the first phase of a conditional write.
type prepareRound struct {
	round
	req  *writeRequest
	body []byte
}

// prepare announces a new ballot for w to a majority of the replicas, and merges their copies into w.preRead. This node
// counts without recording the ballot, because it reads its own copy under the same lock that stores the write. With a
// sloppy quorum, fallbacks replace missing replicas as they do for the write itself.
func (wp *writePath) prepare(ctx context.Context, w *writeRequest) error {
	if err := wp.clusterTime.checkSkew(); err != nil {
		return err
	}
	p, key := &w.placement, w.key.storageKey()
	stamp := max(wp.store.Clock.Now(), causal.StampOf(w.rival.Time().Add(time.Millisecond)))
	w.ballot = message.Ballot{Stamp: stamp, Actor: wp.store.Partitions.Actor(p.partition), Op: w.opID}
	read := message.ReadRequest{Key: key}
	if p.isReplica {
		if err := wp.replica.CoverBallot(ctx, stamp); err != nil { // a crash may lose our copy of the write, but not the others'
			return message.ToClientError(err)
		}
		read.Digest = wp.localDigest(ctx, w)
	}
	need := func(set []ring.NodeID) quorum.Need { return quorum.Need{Quorum: majority(set), Target: majority(set)} }
	r := &prepareRound{req: w, body: wp.peers.AppendEpochs(message.EncodePrepare(w.ballot, read), p.partition), round: round{
		dispatcher: wp.dispatcher, ctx: ctx, method: message.MethodPrepare, class: rpc.Small, trace: w.options.Trace,
		placement: p, slot: w.slot, deadline: wp.clock.Now().Add(w.params.timeout), hedgeDelay: wp.reads.hedgeDelay(p, majority(p.replicas)),
		plan: quorum.Round{Serving: need(p.replicas), Second: need(p.second), Strict: w.params.strict, ReplicaTimeout: w.params.replicaTimeout(0)},
	}}
	r.handler = r
	r.prepare()
	r.offerReplicas()
	defer r.abort(context.Canceled)
	if p.isReplica {
		r.addCall(p.memberFor(wp.self), nil).State = quorum.OK
	}
	switch err := r.awaitQuorum(ctx, &w.requestState); {
	case errors.Is(err, errStaleLayout):
		return err
	case err != nil:
		return r.quorumError(w.op, w.key, request.None, err)
	case !replica.Outranks(stamp, w.rival):
		return errOutranked
	}
	r.markSlowReplicas()
	if slices.ContainsFunc(r.calls, func(call *replicaCall) bool { return call.Role == request.Fallback && call.State == quorum.OK }) {
		wp.locator.skipDownReplicas(p)
	}
	return nil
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
	r.req.rival = max(r.req.rival, rival)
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
	if w.ballot == (message.Ballot{}) {
		return wp.applyWrite(w, stored, epoch, nextDot)
	}
	merged := causal.Join(stored, w.preRead)
	var last causal.Stamp // the timestamp of the last dot created; a write to a JSON document can create several
	next, err := wp.applyWrite(w, merged, epoch, func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
		dot, _, err := nextDot(seen)
		// The new version must be later than all that it replaces, which may be later than the ballot. If the latest is
		// this actor's own, one more tick outranks no write that it did not. Otherwise its author could add the same tick.
		highest := max(merged.MaxStamp(), seen.Stamp())
		if err == nil && !replica.Outranks(w.ballot.Stamp, highest) && !isLatestWriter(merged, dot.Actor, highest) {
			w.rival, err = max(w.rival, highest), errOutranked
		}
		last = max(w.ballot.Stamp, highest.Next(), last.Next())
		return dot, last, err
	})
	if err != nil {
		return nil, err
	}
	return next, wp.castLocalVote(w, next, last == 0)
}

// isLatestWriter reports whether the object's latest operation is by actor, and in the millisecond of highest.
func isLatestWriter(o *causal.Object, actor causal.Actor, highest causal.Stamp) bool {
	return o != nil && len(o.Ops) > 0 && o.Ops[0].Dot.Actor == actor && !replica.Outranks(highest, o.Ops[0].Stamp)
}

// castLocalVote sets w.ballot to that of the write's version in next, and returns an error if this node votes against
// it. isRetry means that an earlier attempt created the version.
func (wp *writePath) castLocalVote(w *writeRequest, next *causal.Object, isRetry bool) error {
	own, isRecent := next.Find(w.opID)
	if !isRecent {
		prior, _ := w.priorAttempt.Find(w.opID)
		read, _ := w.preRead.Find(w.opID)
		if own = cmp.Or(prior, read); own == (causal.Operation{}) {
			return nil // an update that left its JSON document unchanged
		}
	}
	w.ballot = message.Ballot{Stamp: own.Stamp, Actor: own.Dot.Actor, Op: w.opID}
	rival := wp.replica.RivalBallot(w.key.storageKey(), w.ballot)
	if !isRetry {
		if w.rival = max(w.rival, rival); !replica.Outranks(own.Stamp, rival) {
			return errOutranked
		}
		return nil
	}
	mayHaveWon := func(op causal.Operation) bool {
		return op.Stamp > own.Stamp && op.Dot.Actor != own.Dot.Actor && op.Op != w.opID
	}
	// An object remembers only its latest operations. If ours has been evicted, so may the winner's.
	evicted := !isRecent && (w.priorAttempt == nil || replica.HasUnseenWrite(next, w.priorAttempt, own.Dot.Actor))
	if evicted || slices.ContainsFunc(next.Ops, mayHaveWon) || !replica.Outranks(own.Stamp, rival) {
		return conflictError(w.key)
	}
	return nil
}

// resendHidesRival reports whether a replica received a re-read object that has merged another actor's write since the
// condition was evaluated. The replica cannot tell that the write had not seen that one, so its ack is no vote for it.
func (wr *writeRound) resendHidesRival(call *replicaCall) bool {
	return call.resendObject != nil && wr.req.ballot != (message.Ballot{}) &&
		replica.HasUnseenWrite(call.resendObject, wr.local.object, wr.req.ballot.Actor)
}

// awaitVotes runs once a write has W acks. If a replica has voted against it, it waits for a majority to vote for it.
// Otherwise either a majority already has, or fallbacks have made up the quorum and nothing is known against the write.
func (wr *writeRound) awaitVotes(ctx context.Context) error {
	if !slices.ContainsFunc(wr.calls, func(call *replicaCall) bool { return call.votedAgainst }) {
		return nil
	}
	defer wr.timer.stop()
	hasMajority := func(counts func(*replicaCall) bool) bool {
		return wr.missingPrimaries(majority(wr.placement.replicas), majority(wr.placement.second), counts) == 0
	}
	for !hasMajority(func(call *replicaCall) bool { return call.State == quorum.OK && !call.votedAgainst }) {
		canWin := hasMajority(func(call *replicaCall) bool { return call.State != quorum.Failed && !call.votedAgainst })
		if !canWin || ctx.Err() != nil || wr.writes.lifecycle.Context().Err() != nil {
			return conflictError(wr.req.key)
		}
		wr.awaitResponse(ctx, quorum.Step{Stalled: true}, wakeOnEveryReply)
	}
	return nil
}

func conflictError(key bucketKey) error {
	return fmt.Errorf("%w: the conditional write to %q in bucket %q may be stored, but another write may have won; read the key to find out",
		request.ErrWriteConflict, key.key, key.bucket)
}
