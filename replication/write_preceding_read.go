package replication

import (
	"context"
	"errors"
	"slices"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file performs the reads that a plan puts before a write.

// readIfStale implements readUnlessLeased. It returns nil if it has read nothing.
func (wp *writePath) readIfStale(ctx context.Context, w *writeOperation) (*causal.Object, error) {
	p := &w.placement
	switch {
	case !p.isReplica, p.isSingleReplica():
		return nil, nil
	case !w.params.strict && wp.reads.leases.ValidGrantors(p.state, p.partition, w.key.bucket, p.up, ballot.Majority(p.replicas)-1) != nil:
		return nil, nil
	}

	object, err := wp.reads.readReplicas(ctx, &w.requestState, nil)
	if errors.Is(err, errStaleLayout) {
		return nil, err
	}
	return object, nil
}

// readBeforeWrite implements readRequired. If there turns out to be nothing to write, for example because the key to
// delete does not exist, it returns the client's receipt instead of the object.
func (wp *writePath) readBeforeWrite(ctx context.Context, w *writeOperation) (_ *causal.Object, noop *request.Receipt, err error) {
	object, responses, err := wp.reads.readForWrite(ctx, &w.requestState)
	if err == nil {
		object, err = wp.fetchSeenVersions(ctx, w, object)
	}
	if err != nil {
		return nil, nil, err
	}

	live := object.Live(wp.clusterTime.Time())
	if err := w.checkResponses(object, live, responses); err != nil {
		return nil, nil, err
	}
	if !w.isNoop(object, responses) {
		return object, nil, nil
	}

	// The replicas that responded to the read stand for the acks.
	return nil, &request.Receipt{
		Replicas: len(w.placement.replicas), Need: w.params.quorum, Acks: responses.Got, Primary: responses.Primary,
		Durable: responses.Got, Siblings: len(live), OpID: w.req.clientOpID, Results: responses.Replicas,
		WasAbsent: w.req.isDelete() && len(live) == 0,
	}, w.req.checkPreconditions(live)
}

// checkResponses rejects a write whose read has reached too few primaries to show what the write would act on.
func (w *writeOperation) checkResponses(read *causal.Object, live []causal.Sibling, responses request.Answers) error {
	// A tombstone that does not cover the primaries' versions lets them reappear when the network partition heals. In a
	// last-write-wins bucket it wins by timestamp.
	_, isApplied := read.Find(w.req.opID)
	needsVersions := w.req.options.Context == "" && !isApplied && !isLWW(w.bucket)

	switch {
	case responses.Primary == 0 && needsVersions:
		return noReplicaError(w.key, "a delete without a causal context")
	case responses.Primary == 0 && w.op == opRenew && len(live) == 0:
		return noReplicaError(w.key, "a TTL renewal")
	case responses.Primary < ballot.Majority(w.placement.replicas) && w.bucket.Generation == 0:
		return noReplicaError(w.key, "a node that does not know the bucket")
	}
	return nil
}

// isNoop reports whether the write can be acknowledged without storing anything, given the result of its read.
func (w *writeOperation) isNoop(read *causal.Object, responses request.Answers) bool {
	req := &w.req
	switch {
	case w.bucket.Generation == 0: // the read would have failed if it had found the key
		return true
	case req.op == opRenew, req.update != nil && !req.update.OnlyRemoves():
		return false
	case req.isDelete() && req.options.Context != "": // the context is empty, and so covers nothing
		return true
	}

	// In an lww bucket, a tombstone also removes a value that any node which has not responded may have, even as a hint.
	// And a repeatable write must record its operation, or its second copy would remove a later value.
	mayExist := read != nil || isLWW(w.bucket) && responses.Got < len(w.placement.state.Members)
	return !mayExist && !req.isRepeatable
}

// fetchSeenVersions reads from more nodes before an update of a JSON CRDT, if the client's causal context covers
// versions that the quorum read did not find. An update can remove or replace only those CRDT entries that the
// coordinator has. If the missing versions may be on a node that is down, an update that replaces entries is rejected,
// because entries that the client believes removed would reappear when that node returns.
func (wp *writePath) fetchSeenVersions(ctx context.Context, w *writeOperation, read *causal.Object) (*causal.Object, error) {
	isIncomplete := func() bool { return !read.Seen().Context.Includes(w.req.clientContext.Context) }
	if w.req.update == nil || w.req.clientContext == nil || !isIncomplete() {
		return read, nil
	}

	down := wp.downMembers(&w.placement)
	wp.locator.loadFallbacks(&w.placement)
	others := slices.DeleteFunc(slices.Concat(w.placement.up, w.placement.fallbacks), func(id ring.NodeID) bool { return id == wp.self })
	for range 2 { // read twice, because hinted handoff can move a version between two nodes during one read
		more, err := wp.reads.readReplicas(ctx, &w.requestState, others)
		if err == nil {
			read = causal.Join(read, more)
		}
		if !w.req.update.Replaces() || !isIncomplete() {
			return read, nil
		}
		if err != nil {
			return nil, err
		}
	}

	if len(down) == 0 {
		return read, nil // every member is up, so the versions that only the client has seen were garbage collected
	}
	contacted := 1 + len(others)
	return nil, &request.QuorumError{
		Op: w.op, Bucket: w.key.bucket, Key: w.key.key, Outcome: request.None, Need: contacted + len(down), Got: contacted, Replicas: down,
	}
}

// downMembers returns a request.ReplicaResult for each member that is down and may store versions of the key, for use in
// a quorum error.
func (wp *writePath) downMembers(p *placement) (all []request.ReplicaResult) {
	for _, m := range p.state.Members {
		if !wp.health.Up(m.ID) && (!p.state.Excludes(p.partition, m.ID) || p.state.Change != nil || slices.Contains(p.state.Draining, m.ID)) {
			all = append(all, request.ReplicaResult{
				Node: m.ID, Name: m.Name, Role: p.memberFor(m.ID).Role, Result: request.ResultDown, Detail: wp.health.Node(m.ID).Reason,
			})
		}
	}
	return all
}
