package write

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file performs the reads that a plan puts before a write.

// readIfStale implements readUnlessLeased. It returns nil if it has read nothing.
func (wp *Path) readIfStale(ctx context.Context, w *Operation) (*causal.Object, error) {
	p := &w.Placement
	switch {
	case p.IsSingleReplica():
		return nil, nil
	case !p.IsReplica && !hasDocuments(w.Bucket): // a fallback reads documents, in case only the forwarding node is cut off
		return nil, nil
	case !w.Params.Strict && wp.reads.Leases.ValidGrantors(p.State, p.Partition, w.Key.Bucket, p.Up, ballot.Majority(p.Replicas)-1) != nil:
		return nil, nil
	}

	object, err := wp.reads.ReadReplicas(ctx, &w.Route, nil)
	if errors.Is(err, placement.ErrStaleLayout) {
		return nil, err
	}
	if w.Plan.failsWithoutMajority && err != nil {
		return nil, NotWritten(err)
	}
	return object, nil
}

// readBeforeWrite implements readRequired. If there turns out to be nothing to write, for example because the key to
// delete does not exist, it returns the client's receipt instead of the object.
func (wp *Path) readBeforeWrite(ctx context.Context, w *Operation) (_ *causal.Object, noop *request.Receipt, err error) {
	object, responses, err := wp.reads.ReadForWrite(ctx, &w.Route)
	if err == nil {
		object, err = wp.fetchSeenVersions(ctx, w, object)
	}
	if err != nil {
		return nil, nil, err
	}

	// With a low R, the read may have missed the value, or an earlier attempt of this write. Read a majority if the
	// plan needs a current object, or before a write with a majority for W is acknowledged without storing anything.
	majority := ballot.Majority(w.Placement.Replicas)
	mayBeStale := responses.Got < majority && (object == nil || w.Params.Quorum >= majority)
	mayBeNoop := object == nil && w.Params.Quorum >= majority && w.Bucket.Generation != 0 // the responses would stand for W acks
	if (mayBeNoop || w.Plan.needsCurrentObject) && mayBeStale {
		current, err := wp.readIfStale(ctx, w)
		if err != nil {
			return nil, nil, err
		}
		object = causal.Join(object, current)
	}

	live := object.Live(wp.ClusterTime.Time())
	if err := w.checkResponses(object, live, responses); err != nil {
		return nil, nil, err
	}
	if !w.isNoop(object, responses) {
		return object, nil, nil
	}

	// The replicas that responded to the read stand for the acks.
	return nil, &request.Receipt{
		Replicas: len(w.Placement.Replicas), Need: w.Params.Quorum, Acks: responses.Got, Primary: responses.Primary,
		Durable: responses.Got, Siblings: len(live), OpID: w.req.clientOpID, Results: responses.Replicas,
		WasAbsent: w.req.isDelete() && len(live) == 0,
	}, w.req.checkPreconditions(live)
}

// checkResponses rejects a write whose read has reached too few primaries to show what the write would act on.
func (w *Operation) checkResponses(read *causal.Object, live []causal.Sibling, responses request.Answers) error {
	// A tombstone that does not cover the primaries' versions lets them reappear when the network partition heals. In a
	// last-write-wins bucket it wins by timestamp.
	_, isApplied := read.Find(w.req.opID)
	needsVersions := w.req.options.Context == "" && !isApplied && !isLWW(w.Bucket)

	switch {
	case responses.Primary == 0 && needsVersions:
		return placement.NoReplicaError(w.Key, "a delete without a causal context")
	case responses.Primary == 0 && w.Op == datapath.OpRenew && len(live) == 0:
		return placement.NoReplicaError(w.Key, "a TTL renewal")
	case responses.Primary < ballot.Majority(w.Placement.Replicas) && w.Bucket.Generation == 0:
		return placement.NoReplicaError(w.Key, "a node that does not know the bucket")
	}
	return nil
}

// isNoop reports whether the write can be acknowledged without storing anything, given the result of its read.
func (w *Operation) isNoop(read *causal.Object, responses request.Answers) bool {
	req := &w.req
	switch {
	case w.Bucket.Generation == 0: // the read would have failed if it had found the key
		return true
	case req.op == datapath.OpRenew, req.update != nil && !req.update.OnlyRemoves():
		return false
	case req.isDelete() && req.options.Context != "": // the context is empty, and so covers nothing
		return true
	}

	// In an lww bucket, a tombstone also removes a value that any node which has not responded may have, even as a hint.
	// And a write that may be repeated or has failed over must record its operation, or its other copy would remove a
	// later value.
	mayExist := read != nil || isLWW(w.Bucket) && responses.Got < len(w.Placement.State.Members)
	return !mayExist && !req.needsDuplicateCheck && !w.Outcome.mayHaveCopy
}

// fetchSeenVersions reads from more nodes before a write that needsSeenEntries, if the client's causal context covers
// versions that the quorum read did not find.
// If an entry that the client has read may be only on a node that is down, a write that replaces entries
// is rejected, because entries that the client believes removed would reappear when that node returns.
func (wp *Path) fetchSeenVersions(ctx context.Context, w *Operation, read *causal.Object) (*causal.Object, error) {
	if !w.req.needsSeenEntries() || read.Seen().Context.Includes(w.req.clientContext.Context) {
		return read, nil
	}

	down := wp.downMembers(&w.Placement)
	wp.locator.LoadFallbacks(&w.Placement)
	others := slices.DeleteFunc(slices.Concat(w.Placement.Up, w.Placement.Fallbacks), func(id ring.NodeID) bool { return id == wp.Self })
	for range 2 { // read twice, because hinted handoff can move a version between two nodes during one read
		more, err := wp.reads.ReadReplicas(ctx, &w.Route, others)
		if err == nil {
			read = causal.Join(read, more)
		}
		if w.req.update != nil && !w.req.update.Replaces() || w.req.findsSeenEntries(read, wp.ClusterTime.Time()) {
			return read, nil
		}
		if err != nil {
			return nil, err
		}
	}

	if len(down) == 0 {
		return read, nil // every member is up, so the versions that only the client has seen were garbage collected
	}

	// The entries may also have been replaced and then collected, which the context of a new read would show.
	last := &down[len(down)-1]
	last.Detail = strings.TrimPrefix(last.Detail+"; "+textReadAgain, "; ")
	contacted := 1 + len(others)
	return nil, &request.QuorumError{
		Op: w.Op, Bucket: w.Key.Bucket, Key: w.Key.Key, Outcome: request.None, Need: contacted + len(down), Got: contacted, Replicas: down,
	}
}

// needsSeenEntries reports whether the coordinator must have the entries of a document that the client has read. An update can
// remove only those that it has. A delete removes others by its version vector, but that lacks the client's own puts, and the
// sums of the counters that it resets. A matching ETag implies all of these.
//
// A put whose context has a description needs none, because package document rejects the changes that it cannot apply.
func (req *writeRequest) needsSeenEntries() bool {
	seen := req.clientContext
	switch {
	case seen == nil:
		return false
	case req.update != nil:
		return true
	case req.namesVersion(), !req.isDelete() && seen.Description != nil:
		return false
	}
	return seen.HasCounters || seen.Context.HasOwnPuts()
}

// fetchSeenCounters is fetchSeenVersions for a put or delete, whose preceding read returns nil if it has read nothing.
func (wp *Path) fetchSeenCounters(ctx context.Context, w *Operation, read *causal.Object) (*causal.Object, error) {
	if !w.req.needsSeenEntries() || w.Placement.IsSingleReplica() {
		return read, nil
	}

	found := read
	if found == nil && w.Placement.IsReplica {
		found, _ = wp.Store.ReadMetadata(ctx, w.Key) // the write itself reports an unreadable copy
	}
	if w.req.findsSeenEntries(found, wp.ClusterTime.Time()) {
		return read, nil
	}
	return wp.fetchSeenVersions(ctx, w, read)
}

const textReadAgain = "the causal context may cover a write that no reachable node has, so read the key again and use the new context"

// findsSeenEntries reports whether a document stores or has superseded every entry that the write's client has read. It
// does not require the whole causal context, from which GC may have dropped actors since that read. The exception is an update
// whose result depends on the removals that its client has read, because those have no entry.
func (req *writeRequest) findsSeenEntries(o *causal.Object, now int64) bool {
	found := o.Seen().Context
	switch {
	case found.Includes(req.clientContext.Context):
		return true
	case req.update == nil: // the context of a put or delete has the effect of those removals
		return o.HasEntriesOf(req.clientContext)
	case !found.Includes(req.clientContext.OfEntries()):
		return false
	case o.HasRecord(req.opID): // an earlier attempt has applied the update
		return true
	}

	live := o.Live(now)
	conditionErr := cmp.Or(req.checkPreconditions(live), req.checkDocumentExpiry(o, live))
	return conditionErr == nil && !document.DependsOnRemovals(req.update, o, req.clientContext, now)
}

// downMembers returns a request.ReplicaResult for each member that is down and may store versions of the key, for use in
// a quorum error.
func (wp *Path) downMembers(p *placement.List) (all []request.ReplicaResult) {
	for _, m := range p.State.Members {
		if !wp.Health.Up(m.ID) && (!p.State.Excludes(p.Partition, m.ID) || p.State.Change != nil || slices.Contains(p.State.Draining, m.ID)) {
			all = append(all, request.ReplicaResult{
				Node: m.ID, Name: m.Name, Role: p.MemberFor(m.ID).Role, Result: request.ResultDown, Detail: wp.Health.Node(m.ID).Reason,
			})
		}
	}
	return all
}
