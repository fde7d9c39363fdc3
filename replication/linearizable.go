package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file coordinates the requests of linearizable buckets, in which each key is a CASPaxos register. The rules and
// their proof are in package ballot.

// startMargin is how much earlier than its start another attempt of a write may have been recorded. That attempt may
// have had a quicker route, reached a node whose cluster time is behind, or been too recent for the client to report.
const startMargin = 250 * time.Millisecond

// registerProgress is what a write to a linearizable bucket needs in addition to its ballot.
type registerProgress struct {
	start    causal.Stamp   // the cluster time at which the first attempt was received; the same on all coordinators
	isRetry  bool           // the client has sent the write before
	epoch    causal.Epoch   // the partition's GC epoch from before the first phase
	proposal *causal.Object // the object that the current attempt has proposed
	verdict  error          // the failed condition to report once the current proposal is chosen, if any
}

// setStart records when the first attempt of w was received.
func (w *writeRequest) setStart(now time.Time) {
	w.isRetry = w.options.RetryAge > 0
	w.start = causal.StampOf(now.Add(-max(w.options.RetryAge, 0)))
}

// withLinearizableQuorum is withQuorum for a linearizable bucket. It rejects the options that would weaken the bucket.
func (params requestParams) withLinearizableQuorum(bucket string, count request.Count, replicas int, timeout time.Duration) (requestParams, error) {
	params, err := params.withQuorum(count, replicas, timeout)
	if err != nil {
		return params, err
	}

	var weakening string
	switch {
	case params.quorum <= replicas/2:
		weakening = fmt.Sprintf("a quorum of %d of %d replicas", params.quorum, replicas)
	case !params.strict:
		weakening = "strict=false"
	case params.skipFsync:
		weakening = "sync=false"
	default:
		return params, nil
	}
	return params, fmt.Errorf("%w: bucket %q is linearizable, which %s would violate; omit the option", request.ErrBadParam, bucket, weakening)
}

// explainQuorumError adds to a failed quorum why a linearizable bucket has not used fallbacks.
func (t *requestState) explainQuorumError(err error) error {
	if t.bucket.Linearizable && errors.Is(err, request.ErrQuorum) {
		return fmt.Errorf("%w; %w", err, request.ErrLinearizable)
	}
	return err
}

// isVerdict reports whether err is a rejection that depends on the register's value.
func isVerdict(err error) bool {
	return errors.Is(err, request.ErrPrecondition) || errors.Is(err, request.ErrNotFound)
}

// isDefinite reports whether err is a verdict that a majority has accepted and that applies to all attempts of the
// write, even those that are still in flight.
func (w *writeRequest) isDefinite(err error) bool {
	return w.bucket.Linearizable && isVerdict(err) && !w.mayPredateBucket()
}

// mayPredateBucket reports whether an earlier attempt of w may have reached a dropped bucket of the same name, whose
// outcomes were deleted with it. A creation time far in the future comes from wrong clocks, and is ignored.
func (w *writeRequest) mayPredateBucket() bool {
	bucketAge := w.start.Time().Sub(time.UnixMilli(w.bucket.RecreatedMillis))
	return -causal.HistoryWindow < bucketAge && bucketAge < startMargin
}

// registerLocks lets one request at a time propose for a key on this node, so that they do not preempt each other.
// Safety does not depend on it.
type registerLocks struct {
	mu    sync.Mutex
	byKey map[bucketKey]*registerLock
}

type registerLock struct {
	held  chan struct{} // a semaphore, because its waiters are served in order and can be canceled
	users int           // the holder and the waiters; guarded by registerLocks.mu
}

// lockRegister waits for the earlier requests to a linearizable key. The caller must call unlock unless it fails.
func (wp *writePath) lockRegister(ctx context.Context, key bucketKey) (unlock func(), err error) {
	locks := &wp.registerLocks
	locks.mu.Lock()
	lock := locks.byKey[key]
	if lock == nil {
		lock = &registerLock{held: make(chan struct{}, 1)}
		locks.byKey[key] = lock
	}
	lock.users++
	locks.mu.Unlock()

	leave := func() {
		locks.mu.Lock()
		defer locks.mu.Unlock()
		lock.users--
		if lock.users == 0 {
			delete(locks.byKey, key)
		}
	}
	select {
	case lock.held <- struct{}{}:
		return func() { <-lock.held; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, notWrittenError{wp.lifecycle.ContextErr(ctx)}
	}
}

// runRegister runs both phases of the protocol for w.
func (wp *writePath) runRegister(ctx context.Context, w *writeRequest) (request.Receipt, error) {
	unlock, err := wp.lockRegister(ctx, w.key)
	if err != nil {
		return request.Receipt{}, err
	}
	defer unlock()

	if err := wp.rejectStaleETag(ctx, w); err != nil {
		return request.Receipt{}, err
	}
	if err := wp.prepareRegister(ctx, w); err != nil {
		return request.Receipt{}, err
	}
	return wp.commitWrite(ctx, w)
}

// rejectStaleETag fails a write whose If-Match names a version that the chosen one has replaced. Like a read, that takes
// one round trip and no fsync. On a contended key most writes end so, one at a time, and this doubles the successes of
// nine clients. It returns nil if the write needs a proposal, to be applied or to make its rejection final.
func (wp *writePath) rejectStaleETag(ctx context.Context, w *writeRequest) error {
	if w.mayApplyLater(nil) {
		return nil
	}
	own, err := wp.readOwnCopy(ctx, w)
	if err != nil || own.Ballot() == 0 {
		return err
	}

	// Only a replaced version never matches again. An unknown one may be a proposal that a scan has shown.
	now := wp.clusterTime.now()
	live := own.Live(now.UnixMilli())
	isKnown := slices.ContainsFunc(own.Ops, func(op causal.Operation) bool { return op.Dot.ID() == w.options.IfMatch })
	if !isKnown || len(live) == 0 || etagOf(live) == w.options.IfMatch {
		return nil
	}

	// An earlier attempt of this write may be what has replaced it.
	if own.Register.Has(w.opID) || !w.isRememberedBy(own.Register, now) {
		return nil
	}

	_, err = wp.confirmChosen(ctx, w, own)
	if errors.Is(err, errNotChosen) {
		return nil
	}
	return cmp.Or(err, w.checkPreconditions(live))
}

// isRememberedBy reports whether the register's history would list w if any attempt of it had been decided.
func (w *writeRequest) isRememberedBy(register *causal.RegisterState, now time.Time) bool {
	return register.Remembers(causal.StampOf(w.start.Time().Add(-startMargin)), now)
}

// prepareRegister gets a majority of the replicas to promise a new ballot, and sets w.preRead to the copy with the
// highest ballot among them.
func (wp *writePath) prepareRegister(ctx context.Context, w *writeRequest) error {
	key := w.key.storageKey()
	w.epoch = wp.store.Epochs.Of(w.placement.partition).Raised
	b := w.proposer.Begin(max(wp.store.Clock.Now(), wp.replica.PromisedBallot(key).Next()), 0, causal.OpID{})

	// This node is an acceptor like the others.
	rival, err := wp.replica.PromiseRegister(ctx, key, b.Stamp)
	if err != nil {
		return notWrittenError{message.ToClientError(err)}
	}
	w.proposer.ObserveRival(rival)
	if w.preRead, err = wp.readOwnCopy(ctx, w); err != nil {
		return err
	}

	read := message.ReadRequest{Key: key, Digest: w.preRead.Digest(w.placement.state.Secret, key.Bucket, key.Key)}
	r := wp.newPrepareRound(ctx, w, message.EncodePrepare(b, read))
	if err := r.awaitMajorities(ctx); err != nil {
		return err
	}
	return w.ballotError(w.proposer.CheckPromises(w.preRead))
}

// readOwnCopy reads this node's copy of a linearizable key.
func (wp *writePath) readOwnCopy(ctx context.Context, w *writeRequest) (*causal.Object, error) {
	if !w.placement.isReplica {
		return nil, errStaleLayout
	}

	object, _, err := wp.replica.ReadLocal(ctx, w.key.storageKey(), true)
	switch {
	case err != nil:
		return nil, notWrittenError{message.ToClientError(err)}
	case wp.peers.LayoutChangedSince(w.placement.state, w.placement.partition):
		return nil, errStaleLayout // a rebalance may have deleted our copy (protocol rule R3)
	case object == nil || object.Generation < w.bucket.Generation:
		return nil, nil
	case object.Generation > w.bucket.Generation:
		return nil, fmt.Errorf("%w: bucket %q was dropped and recreated", request.ErrNoBucket, w.key.bucket)
	}
	return object, nil
}

// awaitMajorities runs a round until a majority of each replica set has responded.
func (r *prepareRound) awaitMajorities(ctx context.Context) error {
	defer r.abort(context.Canceled)
	w := r.req

	err := r.awaitQuorum(ctx, &w.requestState)
	if errors.Is(err, errStaleLayout) {
		return err
	}
	if err != nil {
		return r.quorumError(w.op, w.key, request.None, err)
	}

	// A response can reveal that our disk was rolled back, and our own copy must then not count.
	if r.dispatcher.peers.IsQuarantined(w.placement.partition) {
		return message.ToClientError(storage.ErrQuarantined)
	}
	r.markSlowReplicas()
	return nil
}

// commitRegister proposes the result of applying w to w.preRead, and returns once a majority has accepted it. If it
// returns errOutranked, the proposal may still be chosen, and the next attempt finds out.
func (wp *writePath) commitRegister(ctx context.Context, w *writeRequest) (request.Receipt, error) {
	targets := wp.chooseTargets(w)
	if err := wp.checkQuorumReachable(w, targets); err != nil {
		return request.Receipt{}, err
	}
	local, err := wp.writeLocal(ctx, w)
	if err != nil {
		return request.Receipt{}, err
	}

	// A read or a failed condition proposes no change, so it has no effect if it is chosen later.
	w.maybeStored = w.maybeStored || w.op != opGet && w.verdict == nil
	w.proposal = local.object
	wr := wp.replicate(w, local, targets)
	err = wr.awaitQuorum(ctx, &wr.req.requestState)
	wr.bulk.release()
	if err == nil {
		wr.awaitDecision(ctx)
	}

	switch {
	case errors.Is(err, errStaleLayout):
		wr.abort(context.Canceled)
		return request.Receipt{}, err
	case err != nil && !wr.hasVoteAgainst():
		err = wr.quorumError(w.op, w.key, request.None, err) // writeWithRetries corrects the outcome
	case err != nil, ballot.Decide(wr.voteOf, w.placement.replicas, w.placement.second) != ballot.Won:
		err = errOutranked
	default:
		err = w.verdict
	}

	receipt := wp.buildReceipt(w, local.object, wr.calls, &wr.acks)
	wr.finishAsync()
	return receipt, err
}

// awaitDecision waits for the remaining votes if one of the first W was against the proposal, as that of a replica is
// for a while after its restart. It gives up after a replica timeout, because preparing again is always safe.
func (wr *writeRound) awaitDecision(ctx context.Context) {
	defer wr.timer.stop()
	until := wr.writes.clock.Now().Add(wr.plan.ReplicaTimeout)
	for ballot.Decide(wr.voteOf, wr.placement.replicas, wr.placement.second) == ballot.Undecided {
		if ctx.Err() != nil || wr.writes.lifecycle.Context().Err() != nil || !wr.writes.clock.Now().Before(until) {
			return
		}
		wr.awaitResponse(ctx, quorum.Step{Deadline: until}, wakeOnEveryReply)
	}
}

// acceptLocally is the coordinator's own vote on the proposal for w, which it creates under the key lock.
func (wp *writePath) acceptLocally(ctx context.Context, w *writeRequest, kind storage.WriteKind, local *localWrite) (*storage.Commit, error) {
	propose := func(tx *storage.Tx) (_ *causal.Object, err error) {
		if tx.Partition().Entry.Changed > w.placement.state.Version {
			return nil, errStaleLayout
		}
		if current, _ := wp.agent.ClusterState().Bucket(w.key.bucket); current.Generation != w.bucket.Generation {
			return nil, fmt.Errorf("%w: bucket %q was dropped", request.ErrNoBucket, w.key.bucket)
		}
		local.object, err = wp.propose(w, tx.NextDot)
		return local.object, err
	}

	commit, err := wp.replica.Accept(ctx, w.key.storageKey(), kind, propose, local.fsync.resolve)
	return commit, w.ballotError(err)
}

// propose returns the next state of a register, whose current one is w.preRead. If w changes nothing, because it is a
// read, has been applied before, or has a condition that fails, that is the current value under the new ballot. An
// outcome may be reported only once the value that it depends on is chosen.
func (wp *writePath) propose(w *writeRequest, source dotSource) (*causal.Object, error) {
	// A version is no later than its ballot, because a change feed lists keys with the former time and sends their
	// changes with the latter.
	nextDot := func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
		dot, stamp, err := source(seen)
		return dot, min(stamp, w.proposer.Ballot().Stamp), err
	}

	now := wp.clusterTime.now()
	next := withoutExpiredValue(w.preRead, now)
	var register causal.RegisterState
	if next.Ballot() != 0 {
		register = *next.Register
	}

	w.verdict = nil
	switch {
	case w.op == opGet, register.Has(w.opID):
	case register.Has(rejectionOf(w.opID)):
		w.verdict = w.earlierRejection()
	case !w.isRememberedBy(&register, now):
		return nil, fmt.Errorf("%w: the write to %q in bucket %q may have been applied, but outcomes are kept only for %v or %d writes of a key; read the key to find out",
			request.ErrWriteConflict, w.key.key, w.key.bucket, causal.HistoryWindow, causal.MaxHistory)
	default:
		written, err := wp.applyToRegister(w, next, nextDot)
		switch {
		case err == nil:
			next = written
			register = register.Record(causal.Outcome{Start: w.start, Op: w.opID}, now)
		case !isVerdict(err):
			return nil, err
		case w.mayApplyLater(err):
			register = register.Record(causal.Outcome{Start: w.start, Op: rejectionOf(w.opID)}, now)
		}
		w.verdict = err
	}

	// An absent key needs a tombstone to carry the ballot.
	if next == nil {
		dot, stamp, err := nextDot(causal.Context{})
		if err != nil {
			return nil, fmt.Errorf("create version: %w", err)
		}
		next = next.Put(causal.Write{Dot: dot, Stamp: stamp, Policy: causal.LWW, Generation: w.bucket.Generation, Tombstone: true})
	}

	// Replicas must reject the proposal if a GC round has begun since the first phase, because they may have purged a
	// tombstone with a higher ballot (protocol rule R5).
	register.Ballot = w.proposer.Ballot().Stamp
	register.Acceptor = 0
	return next.WithRegister(register).At(w.epoch), nil
}

// applyToRegister applies a write that has not been decided before to the register's current object.
func (wp *writePath) applyToRegister(w *writeRequest, current *causal.Object, nextDot dotSource) (*causal.Object, error) {
	if wp.clusterTime.isPastDeadline(w) {
		return nil, errDeadlinePassed
	}
	if err := wp.clusterTime.checkNotExpired(w.expiry); err != nil {
		return nil, err
	}

	next, err := wp.applyNewWrite(w, current, w.epoch, nextDot)
	if err != nil {
		return nil, err
	}
	return next, wp.checkQuota(w, current, next)
}

// withoutExpiredValue replaces an expired value by a tombstone. Once that is chosen, neither a coordinator with a
// slower clock nor a delayed renewal can make the value visible again.
func withoutExpiredValue(o *causal.Object, now time.Time) *causal.Object {
	if o == nil || o.Siblings[0].Expiry == 0 || len(o.Live(now.UnixMilli())) > 0 {
		return o
	}
	deleted := o.Reclaimed()
	deleted.Siblings[0].Expiry = 0
	return deleted
}

// mayApplyLater reports whether another attempt of a rejected write could find its condition true, unless the rejection
// is recorded. An ETag that has been replaced never matches again, but a retry need not repeat the first condition.
func (w *writeRequest) mayApplyLater(verdict error) bool {
	return w.isRetry || w.options.IfMatch == "" || w.options.IfMatch == "*" || errors.Is(verdict, errExpiryChanged)
}

// rejectionOf returns the ID under which a register's history records that an operation was rejected.
func rejectionOf(op causal.OpID) causal.OpID {
	op[0] = ^op[0]
	return op
}

// earlierRejection returns the error for a write whose rejection is in the register's history.
func (w *writeRequest) earlierRejection() error {
	const when = "when this operation ID was first used"
	switch {
	case !w.isConditional() && w.op == opRenew:
		return fmt.Errorf("%w: %q in bucket %q, %s", request.ErrNotFound, w.key.key, w.key.bucket, when)
	case w.options.IfMatch == "*" && w.options.IfExpires == nil:
		return fmt.Errorf("%w: the key was %w %s", request.ErrPrecondition, request.ErrNotFound, when)
	}
	return fmt.Errorf("%w: the condition was false %s", request.ErrPrecondition, when)
}

// readLinearizable is readValue for a linearizable bucket.
func (rp *readPath) readLinearizable(ctx context.Context, q *readRequest) (request.Value, error) {
	value, err := rp.readRegister(ctx, q)
	if q.options.NoValue && len(value.Siblings) > 0 {
		value.Siblings[0].Data = nil
	}
	return value, err
}

// readRegister runs one attempt of a linearizable read. It takes one round trip if a majority has accepted this node's
// copy, and otherwise proposes the current value again.
func (wp *writePath) readRegister(ctx context.Context, q *readRequest) (request.Value, error) {
	// The read needs a write's placement, because during a rebalance both replica sets must agree.
	w := &writeRequest{
		requestState: q.requestState,
		writeIntent:  writeIntent{op: opGet, options: request.WriteOptions{W: q.params.count, Timeout: q.params.timeout, Trace: q.options.Trace}},
	}
	if err := wp.locator.locateWrite(w); err != nil {
		return request.Value{}, err
	}

	value, err := wp.readChosen(ctx, w)
	if !errors.Is(err, errNotChosen) {
		return value, err
	}

	// The usual cause is a write in flight, so wait for it and look again before paying for an fsync.
	unlock, err := wp.lockRegister(ctx, w.key)
	if err != nil {
		return request.Value{}, err
	}
	defer unlock()
	if value, err := wp.readChosen(ctx, w); !errors.Is(err, errNotChosen) {
		return value, err
	}

	w.proposer = q.proposer
	err = wp.prepareRegister(ctx, w)
	q.proposer = w.proposer // the next attempt must outrank the rivals of this one
	if err != nil {
		return request.Value{}, err
	}
	if w.preRead == nil { // nothing has been chosen, so there is nothing to propose
		majority := ballot.Majority(w.placement.replicas)
		return wp.chosenValue(w, nil, request.Answers{Need: majority, Got: majority, Primary: majority})
	}

	receipt, err := wp.commitRegister(ctx, w)
	if err != nil {
		return request.Value{}, err
	}
	value, err = wp.chosenValue(w, w.proposal, request.Answers{Need: receipt.Need, Got: receipt.Acks, Primary: receipt.Primary, Replicas: receipt.Results})
	if err != nil {
		return request.Value{}, errOutranked // the value has expired meanwhile, so try again
	}
	return value.Clone(), nil // the caller may modify it while the object is still being sent to slow replicas
}

// errNotChosen means that a linearizable read cannot respond without a proposal.
var errNotChosen = errors.New("value is not known to be chosen")

// readChosen returns this node's copy of the key if a majority has durably accepted it and nothing later, and
// otherwise errNotChosen.
func (wp *writePath) readChosen(ctx context.Context, w *writeRequest) (request.Value, error) {
	own, err := wp.readOwnCopy(ctx, w)
	if err != nil {
		return request.Value{}, err
	}
	return wp.confirmChosen(ctx, w, own)
}

// confirmChosen is readChosen for a copy that the caller has just read.
func (wp *writePath) confirmChosen(ctx context.Context, w *writeRequest, own *causal.Object) (request.Value, error) {
	key := w.key.storageKey()
	vote, err := wp.replica.DurableVote(ctx, key, own)
	if err != nil {
		return request.Value{}, message.ToClientError(err)
	}
	if vote == ballot.NoVote {
		return request.Value{}, errNotChosen
	}

	r := wp.newPrepareRound(ctx, w, message.EncodePrepare(ballot.Ballot{}, message.ReadRequest{Key: key}))
	r.readsVotes = true
	if err := r.awaitMajorities(ctx); err != nil {
		return request.Value{}, err
	}
	if slices.ContainsFunc(r.votes, func(other causal.Stamp) bool { return other != vote }) {
		return request.Value{}, errNotChosen
	}

	responses := request.Answers{Need: ballot.Majority(w.placement.replicas), Replicas: wp.locator.replicaResults(&w.placement, r.calls)}
	for _, call := range r.calls {
		responses.Got += boolToInt(call.State == quorum.OK)
	}
	responses.Primary = responses.Got
	return wp.chosenValue(w, own, responses)
}

// chosenValue converts a chosen object, which may be nil, to the response to a read. It returns errNotChosen if the
// value has expired, because that is a change which has to be chosen too.
func (wp *writePath) chosenValue(w *writeRequest, o *causal.Object, responses request.Answers) (request.Value, error) {
	value, err := wp.clusterTime.toValue(w.placement.state, w.bucket, w.key, o)
	if o != nil && o.Siblings[0].Expiry != 0 && len(value.Siblings) == 0 {
		return request.Value{}, errNotChosen
	}
	value.Answers = responses
	return value, err
}
