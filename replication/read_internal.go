package replication

import (
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file has the reads that a node performs for itself. They bypass admission control and forwarding.

// readQuorum returns a key's object, including tombstones, merged from a majority of its primaries.
func (rp *readPath) readQuorum(ctx context.Context, bucket, key string) (*causal.Object, error) {
	return rp.readObject(ctx, bucketKey{bucket, key}, request.ReadOptions{R: request.Quorum, Strict: request.On})
}

// readObject returns the merged object of a key, including its tombstones.
func (rp *readPath) readObject(ctx context.Context, key bucketKey, o request.ReadOptions) (*causal.Object, error) {
	q, err := rp.newReadRequest(key, o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := rp.lifecycle.WithTimeout(ctx, q.params.timeout)
	defer cancel()
	res, err := readWithRetries(ctx, rp, q, rp.coordinateRead)
	if err != nil {
		return nil, err
	}
	return res.object, nil
}

// newReadForWrite returns a read that runs as part of the write with the given route, and shares its admission slot.
func (rp *readPath) newReadForWrite(route *requestState, o request.ReadOptions) (*readRequest, error) {
	o.Strict = request.SwitchOf(route.params.strict)
	o.Trace = route.trace
	q := &readRequest{requestState: *route, options: o}
	return q, rp.locateRead(q)
}

// readForWrite reads the key of a write from R nodes.
func (rp *readPath) readForWrite(ctx context.Context, route *requestState) (*causal.Object, request.Answers, error) {
	q, err := rp.newReadForWrite(route, request.ReadOptions{Timeout: route.params.timeout})
	if err != nil {
		return nil, request.Answers{}, err
	}
	res, err := rp.coordinateRead(ctx, q)
	if err != nil {
		return nil, request.Answers{}, err
	}
	return res.object, rp.summarizeResponses(q, res), nil
}

// readReplicas reads the key of a write from this node and all the given other nodes or, if none are given, from a
// majority of the replicas. It uses at most half of the write's timeout.
func (rp *readPath) readReplicas(ctx context.Context, route *requestState, others []ring.NodeID) (*causal.Object, error) {
	q, err := rp.newReadForWrite(route, request.ReadOptions{R: request.Quorum, Timeout: max(route.params.timeout/2, time.Millisecond)})
	if err != nil {
		return nil, err
	}
	if len(others) > 0 {
		q.placement.up = others
		q.params.quorum = len(others) + boolToInt(q.placement.isReplica)
	}

	ctx, cancel := clock.WithTimeout(ctx, rp.clock, q.params.timeout)
	defer cancel()
	res, err := rp.coordinateRead(ctx, q)
	if err != nil {
		return nil, err
	}
	return res.object, nil
}

// probeBucket reads a key of a bucket that our cluster state does not list from a majority of its primaries, to find out
// whether that state is merely stale. It reports whether this node has learned of the bucket as a result.
func (rp *readPath) probeBucket(ctx context.Context, key bucketKey, timeout time.Duration) (exists bool, err error) {
	q := &readRequest{
		requestState:  requestState{op: opGet, key: key},
		options:       request.ReadOptions{R: request.Quorum, Strict: request.On, NoValue: true, Timeout: timeout},
		isBucketProbe: true,
	}
	if err := rp.locateRead(q); err != nil {
		return false, err
	}

	ctx, cancel := rp.lifecycle.WithTimeout(ctx, q.params.timeout)
	defer cancel()
	_, err = readWithRetries(ctx, rp, q, func(ctx context.Context, q *readRequest) (*readResult, error) {
		q.placement.secondSetOnly = false // such a node may probe, because a strict read does not count its copy
		return rp.coordinateRead(ctx, q)
	})
	if errors.Is(err, request.ErrQuorum) {
		return false, noReplicaError(key, "a node that does not know the bucket")
	}
	return q.bucket.Generation != 0, err
}
