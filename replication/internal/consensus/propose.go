package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Edit computes the successor of a cluster state, which must have the next version number and the same cluster ID and
// era (the count of recoveries from a lost majority). It must not modify its argument. It returns (nil, nil) if there
// is nothing to change, and an error if the change is no longer applicable.
//
// An Edit must be idempotent. It may run many times, even on a state that already contains its change, because another
// node may have completed an attempt that appeared to fail.
type Edit func(*ring.State) (*ring.State, error)

const (
	// initialAttemptTimeout allows a proposal's first attempt two round trips with an fsync on a slow disk. The timeout
	// doubles with each attempt, up to maxAttemptTimeout, so that a voter that is behind has time to fetch a large
	// cluster state.
	initialAttemptTimeout = 250 * time.Millisecond
	maxAttemptTimeout     = 8 * time.Second
	// initialBackoff bounds the delay before a proposal's second attempt. It spans a few round trips, which lets a
	// competing proposer finish. The backoff doubles up to maxBackoff.
	initialBackoff = 20 * time.Millisecond
	maxBackoff     = 500 * time.Millisecond
	// commitTimeout bounds persisting and installing a decided state, independently of the proposal's deadline.
	commitTimeout = 5 * time.Second
)

// Propose runs Paxos until edit has been decided, and returns the resulting cluster state. By then this node has
// persisted that state and Options.Adopted has returned for it. If another proposal wins, edit is reapplied to the
// winning state.
//
// Propose retries until ctx is done, and then returns an *UndecidedError. Errors from edit are returned unwrapped.
// ErrNoState, ErrConflict and ErrNotMember mean that this node cannot propose.
func (a *Agent) Propose(ctx context.Context, edit Edit) (*ring.State, error) {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	if err := a.proposeMu.lock(ctx); err != nil {
		return nil, a.queuedError(err)
	}
	defer a.proposeMu.unlock()

	// Among simultaneous Paxos proposals the highest ballot wins. Each time we lose or yield to another proposer, we
	// start with a higher round number, so that this node does not starve.
	for losses := uint64(0); ; losses++ {
		a.staggerStart(ctx)
		if a.yieldToCompetitor(ctx, Ballot{}) {
			losses++
		}

		start := a.opts.Clock.Now()
		base, value, err := a.applyEdit(edit)
		if err != nil || value == nil {
			return base, err
		}

		// If another proposal is decided instead of ours, the loop reapplies edit to its result.
		after, err := a.decideSuccessor(ctx, base, value.Raw(), losses)
		if err != nil {
			return nil, err
		}
		if after.Name() == value.Name() {
			a.lastWinTime = a.opts.Clock.Now()
			a.lastWinDuration = a.lastWinTime.Sub(start)
			return after, nil
		}
	}
}

// applyEdit applies edit to the current cluster state, and returns that state and the validated result. The result is
// nil if there is nothing to change.
func (a *Agent) applyEdit(edit Edit) (base, value *ring.State, err error) {
	base = a.ClusterState()
	if base == nil {
		return nil, nil, ErrNoState
	}
	if text := a.Alarm(); text != "" {
		return nil, nil, fmt.Errorf("%w: %s", ErrConflict, text)
	}
	if err := base.Editable(); err != nil {
		return nil, nil, err
	}

	value, err = edit(base)
	if err != nil {
		return nil, nil, err
	}
	if value == nil {
		return base, nil, nil
	}

	if _, member := base.Member(a.opts.Self); !member {
		return nil, nil, ErrNotMember
	}

	// Validate the result as the voters will, from its encoding.
	raw, err := value.Encode()
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrInvalidEdit, err)
	}
	value, err = a.decodeSuccessor(base.Name(), base.Cluster, raw)
	return base, value, err
}

// decideSuccessor proposes value as the cluster state that follows base, and runs Paxos until this or another node's
// proposal has been decided. It returns the cluster state that is then current. Its ballots have round numbers higher
// than above.
func (a *Agent) decideSuccessor(ctx context.Context, base *ring.State, value []byte, above uint64) (*ring.State, error) {
	tracker := &responseTracker{base: base, lastErr: make(map[ring.NodeID]error), completed: make(map[ring.NodeID]bool)}
	for attempt := 0; ; attempt++ {
		reserving := a.opts.Clock.Now()
		b, err := a.reserveBallot(ctx, base.Name(), above)
		if errors.Is(err, errStaleBase) {
			return a.ClusterState(), nil
		}
		if err != nil {
			return nil, a.undecidedError(ctx, tracker, err)
		}

		start := a.opts.Clock.Now()
		r := NewRound(base.Name(), base.Voters, b, value)
		// A round takes two fsyncs in sequence, so allow it at least four times as long as the fsync that reserved the
		// ballot.
		fsyncTime := start.Sub(reserving)
		timeout := max(initialAttemptTimeout<<min(attempt, 10), 4*fsyncTime)
		a.runRound(ctx, r, tracker, min(timeout, maxAttemptTimeout))
		switch r.Phase() {
		case Decided:
			return a.commitDecision(base.Name(), r.Value)
		case Overtaken:
			if err := a.adoptEncoded(ctx, r.Newer); err != nil {
				return nil, err
			}
			return a.ClusterState(), nil
		case Conflicting:
			return nil, a.reportConflict(ctx, r.Conflict, r.ConflictNode)
		}

		// The ballot lost or timed out. Back off, and retry above the highest round that a voter reported.
		above = max(above, r.HighestRound)
		if err := clock.Sleep(ctx, a.opts.Clock, a.retryDelay(attempt, a.opts.Clock.Now().Sub(start))); err != nil {
			return nil, a.undecidedError(ctx, tracker, err)
		}
		a.yieldToCompetitor(ctx, b)
	}
}

// errStaleBase means that the cluster state from which a proposal was derived is no longer the current one.
var errStaleBase = errors.New("cluster state has changed")

// reserveBallot allocates a ballot and persists its round before the ballot is sent ("Paxos Made Simple", section 2.5).
// Otherwise a restarted node could propose two values under the same ballot.
func (a *Agent) reserveBallot(ctx context.Context, base ring.Name, above uint64) (Ballot, error) {
	if err := a.stepMu.lock(ctx); err != nil {
		return Ballot{}, err
	}
	defer a.stepMu.unlock()
	if a.local.Name() != base {
		return Ballot{}, errStaleBase
	}
	next, b := a.local.Reserve(above)
	if err := a.saveRecordLocked(ctx, next); err != nil {
		return Ballot{}, err
	}
	a.setLocalLocked(next)
	return b, nil
}

// commitDecision adopts the cluster state that Paxos has decided, and broadcasts it to the members. It has its own
// timeout because the decision is final even if the proposal's deadline has passed.
func (a *Agent) commitDecision(base ring.Name, value []byte) (*ring.State, error) {
	ctx, cancel := clock.WithTimeout(a.ctx, a.opts.Clock, commitTimeout)
	defer cancel()
	if err := a.adoptEncoded(ctx, value); err != nil {
		return nil, err
	}
	a.lastFailure.Store(nil)
	current := a.ClusterState()
	a.broadcastDecision(base, current)
	return current, nil
}

// retryDelay returns an exponential backoff with equal jitter. The fixed half prevents a busy loop against voters that
// reject immediately, and the random half separates competing proposers. The delay also scales with the duration of the
// last attempt: on a busy machine the winning proposal is slow too, and an early retry would preempt it.
func (a *Agent) retryDelay(attempt int, elapsed time.Duration) time.Duration {
	half := min(max(initialBackoff, 2*elapsed)<<min(attempt, 10), maxBackoff) / 2
	return half + time.Duration(a.opts.Rand()%uint64(half))
}

// decodeSuccessor decodes a proposed successor of the cluster state base. It returns ErrInvalidEdit unless the
// successor belongs to the given cluster and has the next version and the same era. The era counts recoveries from a
// lost majority, and only Force may change it.
func (a *Agent) decodeSuccessor(base ring.Name, cluster string, raw []byte) (*ring.State, error) {
	next, err := a.decodeState(raw)
	if err != nil {
		return nil, err
	}
	switch {
	case next.Cluster != cluster:
		return nil, fmt.Errorf("%w: its cluster is %s, not %s", ErrInvalidEdit, next.Cluster, cluster)
	case next.Era != base.Era:
		return nil, fmt.Errorf("%w: its era is %v, not %v", ErrInvalidEdit, next.Era, base.Era)
	case next.Version != base.Version+1:
		return nil, fmt.Errorf("%w: its version is %d, not %d", ErrInvalidEdit, next.Version, base.Version+1)
	}
	return next, nil
}

// runRound drives a Paxos round through its prepare and accept phases, until the round ends or the timeout expires.
func (a *Agent) runRound(ctx context.Context, r *Round, tracker *responseTracker, timeout time.Duration) {
	attemptCtx, cancel := clock.WithTimeout(ctx, a.opts.Clock, timeout)
	defer cancel()
	for r.Phase() < Decided && attemptCtx.Err() == nil {
		tracker.startPhase(r)
		a.runPhase(attemptCtx, r, tracker)
	}
	if r.Phase() < Decided && ctx.Err() == nil {
		tracker.markTimedOut(timeout)
	}
}

// voterResponse is the result of one request to a voter.
type voterResponse struct {
	from ring.NodeID
	m    Message
	err  error
}

// runPhase sends the request for r's current phase to all voters in parallel, and feeds their responses to r until the
// phase ends. Later responses are dropped.
func (a *Agent) runPhase(ctx context.Context, r *Round, tracker *responseTracker) {
	m := r.Request()
	m.PendingBuckets = a.localPendingBuckets()
	body, err := a.history.compress(m).Encode()

	responses := make(chan voterResponse, len(r.voters))
	for _, id := range r.voters {
		a.spawn(func() {
			got := voterResponse{from: id, err: err}
			switch {
			case err != nil:
			case id == a.opts.Self:
				got.m, got.err = a.handleVote(ctx, id, m)
			default:
				got.m, got.err = a.sendEncoded(ctx, id, body)
			}
			responses <- got
		})
	}

	received := 0
	for phase := r.Phase(); r.Phase() == phase && ctx.Err() == nil; received++ {
		tracker.receiveOne(ctx, r, responses)
	}
	if r.Phase() != Lost {
		return
	}

	// Rejections can defeat the ballot before all voters have responded. Wait briefly for the rest, so that an
	// UndecidedError does not report healthy voters as unresponsive.
	lingerCtx, cancel := clock.WithTimeout(ctx, a.opts.Clock, lingerTimeout)
	defer cancel()
	for ; received < len(r.voters) && lingerCtx.Err() == nil; received++ {
		tracker.receiveOne(lingerCtx, r, responses)
	}
}

// lingerTimeout is how long a proposer whose ballot has failed waits for the remaining voters' responses, so that its
// error names only those that are really unresponsive. A healthy voter responds in about this time.
const lingerTimeout = 20 * time.Millisecond

// responseTracker records which voters responded across all attempts of a proposal, for the UndecidedError.
type responseTracker struct {
	base      *ring.State
	lastErr   map[ring.NodeID]error // result of the last request to each voter; nil if it responded
	completed map[ring.NodeID]bool  // voters whose request has completed in the current phase
	pending   bool                  // we have sent a Paxos accept request with our own value, so that value may still be chosen
}

var errNoResponse = errors.New("no response")

func (t *responseTracker) startPhase(r *Round) {
	if r.Phase() == Accepting && r.ValueIsLocal {
		t.pending = true
	}
	clear(t.completed)
}

// receiveOne waits for the next response from a Paxos voter, records it and passes it to the round.
func (t *responseTracker) receiveOne(ctx context.Context, r *Round, responses <-chan voterResponse) {
	var got voterResponse
	select {
	case got = <-responses:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return // the request was canceled on our side, so do not record the voter as unresponsive
	}

	if got.err == nil && (got.m.Base != r.Base || got.m.Ballot != r.Ballot) {
		got.err = fmt.Errorf("%w: %s for a different ballot", ErrMalformedMessage, got.m.Kind)
	}
	t.lastErr[got.from] = got.err
	t.completed[got.from] = true
	if got.err != nil {
		r.Fail(got.from)
		return
	}
	r.Receive(got.from, got.m)
}

// markTimedOut records a timeout for each voter whose request is still outstanding.
func (t *responseTracker) markTimedOut(timeout time.Duration) {
	for _, id := range t.base.Voters {
		if !t.completed[id] {
			t.lastErr[id] = fmt.Errorf("%w within %v", errNoResponse, timeout)
		}
	}
}

// undecidedError builds the error for a proposal that ends without a decision, and saves it so that queuedError can
// reuse it for proposals that were waiting behind this one.
func (a *Agent) undecidedError(ctx context.Context, tracker *responseTracker, err error) error {
	if ctx.Err() == nil || errors.Is(err, ErrClosed) {
		return err // the proposal failed because of a local disk error or Close, not because of the voters
	}
	e := &UndecidedError{Base: tracker.base.Name(), Voters: len(tracker.base.Voters), Pending: tracker.pending, Cause: err}
	for _, id := range tracker.base.Voters {
		err, attempted := tracker.lastErr[id]
		switch {
		case attempted && err == nil:
			e.Responded++
		case attempted:
			e.Unresponsive = append(e.Unresponsive, VoterError{Node: id, Err: err})
		default:
			e.Unresponsive = append(e.Unresponsive, VoterError{Node: id, Err: errNoResponse})
		}
	}
	a.lastFailure.Store(e)
	return e
}

// queuedError builds the error for a proposal that timed out while it was queued behind this node's other proposals.
// The error lists the voters that did not respond to the last failed proposal, because they explain the wait.
func (a *Agent) queuedError(cause error) error {
	prev := a.lastFailure.Load()
	if prev == nil || errors.Is(cause, ErrClosed) {
		return fmt.Errorf("waiting for an earlier proposal on this node: %w", cause)
	}
	e := *prev
	e.Cause = cause
	e.Pending = false
	return &e
}
