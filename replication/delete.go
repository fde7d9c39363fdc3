package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Deletes and TTL renewals are writes that follow the path in put.go. Because they act on the key's current value, they
// may have to read a quorum first.

// Delete removes the versions that the causal context in o covers. Without a context, it first reads R nodes and
// removes the versions that they store. It writes a tombstone, so that replicas that are down learn of the delete
// later. If those nodes have never stored the key, it does so only in an lww bucket or if o has an operation ID.
func (c *Coordinator) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return c.serveWrite(ctx, opDelete, bucketKey{bucket, key}, nil, o)
}

// Renew changes the TTL of a key's value in a last-write-wins bucket. If it races with a put, the put wins regardless
// of clocks; see causal.Object.Renew. Renew returns the same errors as Put, and also request.ErrNotFound if the key has
// no value, ErrNoReplica if no primary responds, and ErrPolicy if the bucket has another conflict policy.
func (c *Coordinator) Renew(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return c.serveWrite(ctx, opRenew, bucketKey{bucket, key}, nil, o)
}

// needsReadFirst reports whether the write must be preceded by a quorum read. That applies to TTL renewals, deletes
// without a causal context, and document updates that remove something or carry a context.
func (w *writeRequest) needsReadFirst() bool {
	if w.preRead != nil || w.priorAttempt != nil {
		return false
	}
	if w.update != nil {
		return w.update.Removes() || w.clientContext != nil
	}
	return w.op == opRenew || w.isDelete && w.clientContext == nil
}

// readBeforeWrite performs the quorum read that some writes need (see needsReadFirst), and stores the result in
// w.preRead. If there turns out to be nothing to write, for example because the key to delete does not exist, it sets
// isNoop and returns the client's receipt.
//
// A delete without a causal context fails if only fallbacks respond to the read, because the tombstone would not cover
// the primaries' versions, which would reappear when the network partition heals. In a last-write-wins bucket the
// tombstone wins by timestamp, so it is written anyway.
func (wp *writePath) readBeforeWrite(ctx context.Context, w *writeRequest) (isNoop bool, receipt request.Receipt, err error) {
	q, err := wp.locator.newReadForWrite(w, request.ReadOptions{Timeout: w.params.timeout})
	if err != nil {
		return false, request.Receipt{}, err
	}
	res, err := wp.reads.coordinateRead(ctx, q)
	if err == nil {
		err = wp.fetchSeenVersions(ctx, w, res)
	}
	if quorumErr, ok := errors.AsType[*request.QuorumError](err); ok {
		quorumErr.Op = w.op // the client did not send a get
	}
	if err != nil {
		return false, request.Receipt{}, err
	}

	responses := wp.reads.summarizeResponses(q, res)
	live := res.object.Live(wp.clusterTime.Time())
	if mustWrite, err := w.decideAfterRead(res.object, len(live) > 0, responses); mustWrite || err != nil {
		return false, request.Receipt{}, err
	}

	// There is nothing to remove, so the replicas that responded to the read stand for the acks.
	if err := w.checkPreconditions(live); err != nil {
		return false, request.Receipt{}, err
	}
	return true, request.Receipt{
		Replicas: len(w.placement.replicas), Need: w.params.quorum, Acks: responses.Got, Primary: responses.Primary,
		Durable: responses.Got, Siblings: len(live), OpID: w.clientOpID, Results: responses.Replicas,
		WasAbsent: w.isDelete && len(live) == 0,
	}, nil
}

// decideAfterRead reports whether w has anything to write, given the result of its quorum read. If so, it keeps that
// result in w.preRead.
func (w *writeRequest) decideAfterRead(read *causal.Object, hasValue bool, responses request.Answers) (mustWrite bool, err error) {
	hasContext := w.options.Context != ""
	_, isRetry := read.Find(w.opID)
	if responses.Primary == 0 && !hasContext && !isRetry && !w.isLWW() {
		return false, noReplicaError(w.key, "a delete without a causal context")
	}

	if w.bucket.Generation == 0 { // the read would have failed if it had found the key
		if responses.Primary < ballot.Majority(w.placement.replicas) {
			return false, noReplicaError(w.key, "a minority of the replicas")
		}
		return false, nil
	}

	// In an lww bucket, a tombstone also removes a value that any node which has not responded may have, even as a hint.
	// And a repeatable write must record its operation, or its second copy would remove a later value.
	mayExist := read != nil || w.isLWW() && responses.Got < len(w.placement.state.Members)
	switch {
	case w.op == opRenew && !hasValue && responses.Primary == 0:
		return false, noReplicaError(w.key, "a TTL renewal")
	case w.op == opRenew:
	case w.update != nil && !w.update.OnlyRemoves():
	case w.isDelete && hasContext: // an empty context covers nothing
		return false, nil
	case !mayExist && !w.isRepeatable:
		return false, nil
	}

	w.preRead = read
	return true, nil
}

// requireLWW rejects the named operation unless the bucket exists and has the last-write-wins policy.
func (w *writeRequest) requireLWW(operation string) error {
	switch {
	case w.bucket.Generation == 0:
		return fmt.Errorf("%w: %q", request.ErrNoBucket, w.key.bucket)
	case w.bucket.Policy != ring.PolicyLWW:
		return fmt.Errorf("%w: bucket %q has the policy %s; %s requires %s", request.ErrPolicy, w.key.bucket, w.bucket.Policy, operation, ring.PolicyLWW)
	}
	return nil
}

// isUnsupportedOp reports whether err may come from a coordinator that runs a release without TTL renewals.
func isUnsupportedOp(err error, level int) bool {
	return err != nil && level < formatlevel.LoggedRenewals && request.CodeOf(err) == "internal"
}

// renewLocally coordinates a TTL renewal on this node, because the key's coordinator runs a release that does not
// support it. A renewal creates no version, so any replica can coordinate it. However, renewals are then no longer
// serialized, and of two concurrent ones the later expiry may win regardless of their order.
func (c *Coordinator) renewLocally(ctx context.Context, w *writeRequest, cause error) (request.Receipt, error) {
	if err := c.locator.locateWrite(w); err != nil {
		return request.Receipt{}, err
	}
	if !w.placement.isReplica {
		return request.Receipt{}, fmt.Errorf("%w: the key's coordinator runs a release without TTL renewal: %w", request.ErrLevel, cause)
	}
	return c.writes.coordinateWrite(ctx, w)
}

// isAppliedIn reports whether the given object already includes the effect of this write.
func (w *writeRequest) isAppliedIn(o *causal.Object) bool {
	if w.op == opRenew || w.op == opGet {
		return o != nil && causal.Join(o, w.priorAttempt) == o
	}
	_, known := o.Find(w.opID)
	return known
}
