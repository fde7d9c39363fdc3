package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// readRequest is a get in progress.
type readRequest struct {
	requestState
	options       request.ReadOptions
	isBucketProbe bool            // the read proceeds although its bucket is unknown; see probeBucket
	grantors      []ring.NodeID   // replicas that granted us a read lease, and so count towards R without being contacted
	bypassDisk    bool            // the local disk is slow, so other replicas supply the whole quorum; see shouldBypassDisk
	proposer      ballot.Proposer // for a linearizable read that has to propose
}

// newReadRequest validates a get and resolves its options. A read never creates a bucket; in one that does not exist
// yet, it finds nothing.
func (rp *readPath) newReadRequest(key bucketKey, o request.ReadOptions) (*readRequest, error) {
	if err := key.validate(); err != nil {
		return nil, err
	}
	q := &readRequest{requestState: requestState{op: opGet, key: key, trace: o.Trace}, options: o}
	return q, rp.locateRead(q)
}

// locateRead computes a read's preference list, bucket and effective options from the current cluster state. It runs
// before every attempt.
func (rp *readPath) locateRead(q *readRequest) (err error) {
	q.placement = rp.locator.placementFor(rp.agent.ClusterState(), q.key.storageKey().Position())
	if q.bucket, err = lookupBucket(q.placement.state, q.key.bucket, q.bucket.Generation); err != nil && !q.isBucketProbe {
		return err
	}

	q.params, err = resolveRead(q.bucket, q.placement.state.Settings, len(q.placement.replicas), q.options)
	if q.bucket.Generation == 0 { // see qualifyNotFound
		q.params.quorum = max(q.params.quorum, min(len(q.placement.up), len(q.placement.replicas)/2+1))
	}
	return err
}

// readWithRetries calls run until the read succeeds, fails permanently or times out.
func readWithRetries[T any](ctx context.Context, rp *readPath, q *readRequest, run func(context.Context, *readRequest) (T, error)) (T, error) {
	locate := func() error { return rp.locateRead(q) }
	return withRetries(ctx, rp.locator, &q.requestState, locate, func() (T, error) { return run(ctx, q) })
}

// notFoundError returns the error for a read that found no live value. If only fallbacks responded, the error also
// matches request.ErrNoReplica, because the primaries may have a value.
func notFoundError(key bucketKey, responses request.Answers) error {
	err := fmt.Errorf("%w: %q in bucket %q", request.ErrNotFound, key.key, key.bucket)
	if responses.Primary == 0 {
		err = fmt.Errorf("%w: %w", err, request.ErrNoReplica)
	}
	return err
}

// qualifyNotFound adds request.ErrNoReplica to a miss in a bucket that this node does not know, unless a majority of
// the primaries confirm it. The bucket may have been created, as linearizable, on the other side of a network partition.
func (q *readRequest) qualifyNotFound(value request.Value, err error) error {
	isPlainMiss := errors.Is(err, request.ErrNotFound) && !errors.Is(err, request.ErrNoReplica)
	if isPlainMiss && q.bucket.Generation == 0 && value.Answers.Primary < ballot.Majority(q.placement.replicas) {
		return fmt.Errorf("%w: %w that knows the bucket", err, request.ErrNoReplica)
	}
	return err
}
