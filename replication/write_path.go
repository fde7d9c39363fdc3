package replication

import (
	"context"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// writePath coordinates writes: it applies them to the local store and replicates them.
type writePath struct {
	*localNode
	locator      *locator
	dispatcher   *dispatcher
	reads        *readPath
	leaseGrantor *lease.Grantor
	createBucket createBucketFunc

	expiryLineage updateLineage // which values recent puts copied their expiry from, to detect lost TTL renewals
	registerLocks registerLocks
	takeovers     takeoverTable
}

// createBucketFunc auto-creates a bucket within the timeout, which it may exceed if canExtend is set.
type createBucketFunc func(ctx context.Context, name string, timeout time.Duration, canExtend bool) error

// newWritePath returns a node's write path.
func newWritePath(d *dispatcher, reads *readPath, grantor *lease.Grantor, createBucket createBucketFunc) *writePath {
	return &writePath{
		localNode: d.localNode, locator: d.locator, dispatcher: d, reads: reads, leaseGrantor: grantor, createBucket: createBucket,
		registerLocks: registerLocks{byKey: map[bucketKey]*registerLock{}},
	}
}

// writeOperation is a write in progress on this node, over all its attempts.
type writeOperation struct {
	requestState           // of the current attempt
	plan         writePlan // likewise
	outcome      writeOutcome

	req      writeRequest
	proposer ballot.Proposer // outlives an attempt, because the next ballot must outrank the rivals of the last
}

// operationID returns the write's operation ID as the client sees it.
func (w *writeOperation) operationID() string { return w.req.clientOpID }

// requestBody returns the value of a put, or the encoding of an update. The caller must not modify it.
func (w *writeOperation) requestBody() []byte { return w.req.value }

// clientDeadline returns the time from which no node may apply the write.
func (w *writeOperation) clientDeadline() writeDeadline { return w.req.deadline }

// derive returns a write of another request that has the route, the plan and the ballot of w, and no outcome yet.
func (w *writeOperation) derive(req *writeRequest) *writeOperation {
	next := &writeOperation{requestState: w.requestState, plan: w.plan, req: *req, proposer: w.proposer}
	next.op = req.op
	return next
}

// locateWrite computes a write's preference list, bucket and plan from the current cluster state. It runs before every
// attempt.
func (wp *writePath) locateWrite(w *writeOperation) (err error) {
	w.placement = wp.locator.writePlacementFor(wp.agent.ClusterState(), w.key.storageKey().Position())
	if w.bucket, err = lookupBucket(w.placement.state, w.key.bucket, w.bucket.Generation); err != nil {
		return err
	}

	// Conditional writes keep the default order in a bucket that is set to nearest, because racing coordinators would
	// make each other's writes fail.
	w.placement.preferZone(w.bucket)
	if w.bucket.Coordinator == ring.CoordinatorNearest && !w.req.isConditional() && !w.req.atCoordinator {
		w.placement.preferNearest()
	}
	return w.updatePlan()
}

func (w *writeOperation) updatePlan() (err error) {
	p := &w.placement
	w.plan, err = newPlan(&w.req, &planInput{
		bucket: w.bucket, settings: p.state.Settings, level: p.state.Format, replicas: len(p.replicas), secondReplicas: len(p.second),
	})
	w.params = w.plan.params
	return err
}

// retryWrite calls run until the write succeeds, fails permanently or times out. Each call is one attempt, on this node
// or on another. Once any attempt may have stored the write, a failure has the outcome Unknown.
func (wp *writePath) retryWrite(ctx context.Context, w *writeOperation, run func(context.Context, *writeOperation) (request.Receipt, error)) (request.Receipt, error) {
	locate := func() error { return wp.locateWrite(w) }
	receipt, err := withRetries(ctx, wp.locator, &w.requestState, locate, func() (request.Receipt, error) {
		receipt, err := run(ctx, w)
		w.outcome.observe(err)
		if err != nil && wp.locator.wasQuarantined(&w.requestState, err) {
			w.outcome.discardVersion() // it is lost with our quarantined copy of the partition
		}
		return receipt, err
	})
	return receipt, w.withOutcome(err)
}

// A writeAttempt is one run of a protocol on the key's coordinator. Its phases are called in order until one fails.
// errStaleLayout and errOutranked mean that the write needs another attempt.
type writeAttempt interface {
	// Prepare reads what the write depends on. If the protocol has ballots, this is its first phase.
	Prepare(ctx context.Context, w *writeOperation) error
	// Store evaluates the conditions and creates the new version in the local store, without waiting for the fsync.
	Store(ctx context.Context, w *writeOperation) error
	// Replicate sends that version to the other replicas, and returns once the write may be acknowledged. Late acks are
	// handled in the background.
	Replicate(ctx context.Context, w *writeOperation) (request.Receipt, error)
	// Close ends the attempt after any phase. It is idempotent.
	Close()

	// Current returns the key's live version after Prepare, if it has one. An atomic update derives its result from that.
	Current(ctx context.Context, w *writeOperation, now time.Time) ([]causal.Sibling, error)
	// Confirm takes the place of Store and Replicate if the update has changed nothing. It returns once the version
	// that Current has returned is as durable as if the update had written it.
	Confirm(ctx context.Context, w *writeOperation) error
}

// newAttempt returns an attempt of the protocol that the write's plan selects, unless this node must not coordinate.
func (wp *writePath) newAttempt(w *writeOperation) (writeAttempt, error) {
	p := &w.placement
	switch {
	case wp.peers.IsQuarantined(p.partition):
		// Our copy of the partition was rolled back and is being rebuilt, so another node must coordinate.
		return nil, message.ToClientError(storage.ErrQuarantined)
	case p.secondSetOnly, w.params.strict && !p.isReplica:
		// Only a replica that serves the partition's reads may create versions (protocol rule R1), or a fallback if the
		// quorum is sloppy.
		return nil, errStaleLayout
	case w.plan.protocol == protocolRegister:
		return &registerWrite{register: register{writes: wp, route: &w.requestState, proposer: &w.proposer}}, nil
	case w.plan.protocol == protocolVoted && !p.isSingleReplica(): // for which the key lock suffices
		return &votedWrite{quorumWrite: quorumWrite{writes: wp}}, nil
	}
	return &quorumWrite{writes: wp}, nil
}

// coordinateWrite runs one attempt of a write with this node as the key's coordinator.
func (wp *writePath) coordinateWrite(ctx context.Context, w *writeOperation) (request.Receipt, error) {
	attempt, err := wp.newAttempt(w)
	if err != nil {
		return request.Receipt{}, err
	}
	defer attempt.Close()

	if err := attempt.Prepare(ctx, w); err != nil {
		return request.Receipt{}, err
	}
	return commitAttempt(ctx, attempt, w)
}

// commitAttempt runs the phases that follow Prepare.
func commitAttempt(ctx context.Context, attempt writeAttempt, w *writeOperation) (request.Receipt, error) {
	if err := attempt.Store(ctx, w); err != nil {
		return request.Receipt{}, err
	}
	return attempt.Replicate(ctx, w)
}
