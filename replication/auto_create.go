package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// bucketCreator auto-creates buckets on first use. It runs one consensus proposal at a time, for all pending buckets
// together, because proposals from different nodes compete and one per bucket would keep preempting the others.
type bucketCreator struct {
	agent     *consensus.Agent
	lifecycle *background.Lifecycle
	clock     clock.Clock

	mu        sync.Mutex
	pending   map[string]*pendingBucket
	remote    map[string]bool // buckets that other nodes are waiting to create
	proposing bool
	delegated bool // another node relies on this one to propose the buckets in remote
}

// pendingBucket is a bucket that is being auto-created while requests wait for it. err is valid once done is closed.
type pendingBucket struct {
	done chan struct{}
	err  error
}

// bucketProposalTimeout limits one Paxos proposal to auto-create buckets. The proposal serves many requests, so it
// cannot use the timeout of any one.
const bucketProposalTimeout = request.DefaultTimeout

// slowProposalTimeout replaces bucketProposalTimeout while the voters are known to be alive, so that a slow decision is
// not abandoned and started again. It is below maxBucketWait, so that a request that fails can report the cause.
const slowProposalTimeout = 4 * time.Second

// maxBucketWait is how long a request without an explicit timeout may wait for its bucket to be auto-created. It
// exceeds the default timeout because consensus can take more than a second on busy machines, and a client that timed
// out would only retry and wait again.
const maxBucketWait = 5 * time.Second

// create auto-creates the named bucket through Paxos and waits until the cluster state lists it, proposing again if a
// proposal times out. If canExtend is set, the wait may exceed the given timeout, up to maxBucketWait, as long as
// consensus can make progress: a quorum of voters is alive or responds, or the cluster state has changed.
func (b *bucketCreator) create(ctx context.Context, name string, timeout time.Duration, canExtend bool) error {
	started := b.clock.Now()
	maxWait := timeout
	before := b.agent.ClusterState()
	if err := datapath.CheckAutoCreate(before, name, ring.PolicySiblings); err != nil {
		return err
	}
	if canExtend {
		maxWait = max(timeout, maxBucketWait)
	}
	ctx, cancel := b.lifecycle.WithTimeout(ctx, maxWait)
	defer cancel()
	var err error // the last proposal's error, which is more informative than the request's timeout
	for {
		bucket := b.enqueue(name)
		select {
		case <-bucket.done:
			err = bucket.err
		case <-ctx.Done():
			err = cmp.Or(err, b.lifecycle.ContextErr(ctx))
		}
		switch {
		case err == nil, errors.Is(err, request.ErrNoBucket):
			return err
		case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) &&
			(b.clock.Now().Sub(started) < timeout || hadVoterQuorum(err) || b.agent.ClusterState() != before || b.agent.ExpectsDecision()):
		default:
			return fmt.Errorf("%w: cannot create bucket %q now: %w", request.ErrNotReady, name, err)
		}
	}
}

// hadVoterQuorum reports whether a quorum of voters responded to the proposal that failed with err.
func hadVoterQuorum(err error) bool {
	undecided, is := errors.AsType[*consensus.UndecidedError](err)
	return is && undecided.Responded >= undecided.Majority()
}

// enqueue adds a bucket to those waiting to be auto-created, and starts proposeLoop if it is not running. The Paxos
// proposal continues even if the client gives up, so that the bucket exists when the client retries.
func (b *bucketCreator) enqueue(name string) *pendingBucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending == nil {
		b.pending = make(map[string]*pendingBucket)
	}
	bucket := b.pending[name]
	if bucket == nil {
		bucket = &pendingBucket{done: make(chan struct{})}
		b.pending[name] = bucket
	}
	b.startLocked()
	return bucket
}

func (b *bucketCreator) startLocked() {
	if !b.proposing {
		b.proposing = true
		b.lifecycle.Go(b.proposeLoop)
	}
}

// proposeLoop proposes new cluster states until no bucket is waiting to be auto-created.
func (b *bucketCreator) proposeLoop() {
	for again := true; again; {
		err := b.proposeOnce()
		again = b.finishProposal(b.agent.ClusterState(), err)
	}
}

// proposeOnce waits for one decision, proposed by a voter on this node's behalf or else by this node.
func (b *bucketCreator) proposeOnce() error {
	timeout := bucketProposalTimeout
	canWait := b.agent.ExpectsDecision()
	if canWait {
		timeout = slowProposalTimeout
	}
	ctx, cancel := clock.WithTimeout(b.lifecycle.Context(), b.clock, timeout)
	defer cancel()
	b.mu.Lock()
	delegated := b.delegated
	b.mu.Unlock()
	if state := b.agent.ClusterState(); canWait && !delegated {
		// Try the edit here first, because the voter would not report why it is invalid.
		if next, err := b.addPending(state); next == nil || b.agent.DelegateBuckets(ctx, state) {
			return err
		}
	}
	_, err := b.agent.Propose(ctx, b.addPending)
	return err
}

// addPending returns the given cluster state plus every bucket that is waiting to be auto-created. If the result would
// be too large, it adds only one bucket, so that successive Paxos proposals create as many as fit.
func (b *bucketCreator) addPending(state *ring.State) (*ring.State, error) {
	b.mu.Lock()
	names := slices.Concat(slices.Sorted(maps.Keys(b.pending)), slices.Sorted(maps.Keys(b.remote)))
	b.mu.Unlock()
	slices.Sort(names)
	names = slices.Compact(names)
	var missing []ring.Bucket
	for _, name := range names {
		if _, exists := state.Bucket(name); !exists && state.CanAutoCreate(name, ring.PolicySiblings) {
			missing = append(missing, ring.Bucket{Name: name, Policy: ring.PolicySiblings})
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	next, err := state.WithBuckets(missing...)
	if err != nil && len(missing) > 1 {
		return state.WithBuckets(missing[0])
	}
	return next, err
}

// maxPendingNames limits the list of buckets awaiting auto-creation that nodes piggyback on Paxos messages. It applies
// both to the names that a node sends and to the names that it keeps from its peers.
const maxPendingNames = 256

// Pending returns the buckets that this node is waiting to auto-create. They are piggybacked on Paxos messages, so that
// whichever proposer wins creates them.
func (b *bucketCreator) Pending() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	names := slices.Sorted(maps.Keys(b.pending))
	return names[:min(len(names), maxPendingNames)]
}

// AddRemote records buckets that another node is waiting to auto-create, for inclusion in this node's next Paxos
// proposal.
func (b *bucketCreator) AddRemote(names []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.proposing { // otherwise this node has no Paxos proposal that could preempt the other node's
		b.addRemoteLocked(names)
	}
}

// CreateRemote starts to create the buckets that another node has delegated to this one.
func (b *bucketCreator) CreateRemote(names []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delegated = true
	b.addRemoteLocked(names)
	b.startLocked()
}

func (b *bucketCreator) addRemoteLocked(names []string) {
	if b.remote == nil {
		b.remote = make(map[string]bool)
	}
	for _, name := range names {
		if len(b.remote) < maxPendingNames && request.CheckBucket(name) == nil {
			b.remote[name] = true
		}
	}
}

// onNewState wakes the requests that were waiting for a bucket to be auto-created, if the given cluster state lists it.
func (b *bucketCreator) onNewState(state *ring.State) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notifyLocked(state, nil)
}

// finishProposal is called after a Paxos proposal to auto-create buckets. It wakes the requests whose buckets exist in
// the given cluster state. If the proposal failed, it also fails all other waiting requests with err. It reports
// whether any bucket is still waiting to be created.
func (b *bucketCreator) finishProposal(state *ring.State, err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notifyLocked(state, err)
	b.delegated = b.delegated && err == nil && len(b.remote) > 0
	b.proposing = len(b.pending) > 0 || b.delegated
	if !b.proposing {
		b.remote = nil
	}
	return b.proposing
}

// notifyLocked ends the wait for each bucket that the state lists or forbids, and for all others if err is not nil.
func (b *bucketCreator) notifyLocked(state *ring.State, err error) {
	maps.DeleteFunc(b.remote, func(name string, _ bool) bool {
		return hasBucket(state, name) || datapath.CheckAutoCreate(state, name, ring.PolicySiblings) != nil
	})
	maps.DeleteFunc(b.pending, func(name string, bucket *pendingBucket) bool {
		if !hasBucket(state, name) {
			bucket.err = cmp.Or(datapath.CheckAutoCreate(state, name, ring.PolicySiblings), err)
		}
		done := hasBucket(state, name) || bucket.err != nil
		if done {
			close(bucket.done)
		}
		return done
	})
}

// hasBucket reports whether state, which may be nil, lists the bucket.
func hasBucket(state *ring.State, name string) bool {
	if state == nil {
		return false
	}
	_, listed := state.Bucket(name)
	return listed
}
