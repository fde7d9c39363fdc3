package write

import (
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// quorumWrite is Dynamo's write, which serves every write without a ballot:
//
//  1. Prepare reads other replicas if the plan says so. A put without a condition or a client's operation ID
//     reads nothing.
//  2. Store creates the new version in the coordinator's object, or in its hint if the coordinator is a fallback.
//  3. Replicate sends the whole object to the other replicas during the local fsync, and waits for W acks, including
//     its own. If the acks show that the coordinator had missed a version or a TTL renewal, it writes again.
type quorumWrite struct {
	writes *Path
	read   *causal.Object   // what Prepare has read from other nodes, if anything
	readAt causal.Stamp     // see mutation
	noop   *request.Receipt // set if that read has shown that there is nothing to write
	local  localWrite
	unlock func()      // set by lockForUpdate
	member groupMember // set by commitInGroup

	current *causal.Object // set by Current
}

// Prepare implements Attempt.
func (q *quorumWrite) Prepare(ctx context.Context, w *Operation) (err error) {
	if w.Plan.isDatedByRead {
		q.readAt, err = q.writes.reserveClock(ctx, &w.Route)
		if err != nil {
			return err
		}
	}

	if err := q.readPlanned(ctx, w); err != nil || !q.mayBeOvertaken(ctx, w) {
		return err
	}
	return q.readPlanned(ctx, w)
}

// mayBeOvertaken reports whether this node has stored another write during the read of an attempt without a deadline. The
// responses may then predate a retry that has been acknowledged elsewhere, and that write may be the client's next.
// Prepare reads only once more, because a hot key changes during every read.
func (q *quorumWrite) mayBeOvertaken(ctx context.Context, w *Operation) bool {
	if !w.req.isReplayable || !w.Plan.isDatedByRead || !w.Placement.IsReplica || w.Placement.IsSingleReplica() {
		return false
	}
	stored, err := q.writes.Store.ReadMetadata(ctx, w.Key)
	return err == nil && stored.MaxStamp() > q.readAt // the write itself reports an unreadable copy
}

func (q *quorumWrite) readPlanned(ctx context.Context, w *Operation) (err error) {
	switch {
	case w.Outcome.version != nil: // an earlier attempt has evaluated the write
	case w.Plan.read == readRequired:
		q.read, q.noop, err = q.writes.readBeforeWrite(ctx, w)
	case w.Plan.read == readUnlessLeased:
		q.read, err = q.writes.readIfStale(ctx, w)
		if err == nil {
			q.read, err = q.writes.fetchSeenCounters(ctx, w, q.read)
		}
	}
	return err
}

// Store implements Attempt.
func (q *quorumWrite) Store(ctx context.Context, w *Operation) error {
	return q.storeVersion(ctx, w, applyAndComplete)
}

// storeVersion stores the result of apply, and records it in the write's outcome.
func (q *quorumWrite) storeVersion(ctx context.Context, w *Operation, apply applyFunc) error {
	if q.noop != nil {
		return nil
	}
	err := q.writeLocal(ctx, w, apply)

	// The client may have seen a TTL renewal that this node has missed, and would retry in vain until it arrives here.
	if errors.Is(err, errExpiryChanged) && q.read == nil {
		q.read, _ = q.writes.reads.ReadReplicas(ctx, &w.Route, nil) // if this fails, the local error stands
		if q.read != nil {
			err = q.writeLocal(ctx, w, apply)
		}
	}
	if err != nil {
		return err
	}

	w.Outcome.recordStored(q.local.object, q.local.effect)
	return nil
}

// Replicate implements Attempt.
func (q *quorumWrite) Replicate(ctx context.Context, w *Operation) (request.Receipt, error) {
	if q.noop != nil {
		return *q.noop, nil
	}
	acks, err := q.collectAcks(ctx, w, nil)
	if err != nil {
		return acks.receipt, err
	}
	return q.writes.runFollowUps(ctx, w, &acks)
}

// ackSummary is what the acks of a write have reported by the time that it may be acknowledged.
type ackSummary struct {
	receipt        request.Receipt
	local          *localWrite
	missedVersions []ring.NodeID   // if the coordinator had missed a version, the nodes from which it can be read
	priors         []priorRevision // see localWrite.wantsPrior
}

// collectAcks sends the stored object to its targets, and waits for W acks. If afterQuorum is not nil, the write must
// also pass that.
func (q *quorumWrite) collectAcks(ctx context.Context, w *Operation, afterQuorum func(context.Context, *writeRound) error) (ackSummary, error) {
	wp := q.writes
	if w.Placement.IsSingleReplica() && afterQuorum == nil {
		if receipt, ok := wp.awaitSingleReplica(ctx, w, &q.local); ok {
			return ackSummary{receipt: receipt}, wp.awaitDurableStamp(ctx, w, &q.local)
		}
	}

	wr := wp.startRound(&w.Route, &q.local)
	err := wr.AwaitQuorum(ctx)
	if errors.Is(err, placement.ErrStaleLayout) {
		wr.abortStale()
		return ackSummary{}, err
	}
	defer wr.finishAsync()

	// Other replicas can supply W acks before our own commit is visible to reads. While this node holds read leases, it
	// serves reads from its local copy alone, and those would miss the acknowledged write. So block until the commit is
	// visible, and discard the leases if that wait fails.
	if waitErr := q.local.commit.Applied(ctx); waitErr != nil {
		wp.reads.Leases.DiscardLeases()
	} else if !wp.stillHasWrite(ctx, &w.Route, &q.local) {
		err = message.ToClientError(storage.ErrQuarantined) // our local write may have counted towards W, but has been discarded
	}

	// W acks are not enough if some came from fallbacks.
	if err != nil {
		err = wr.QuorumError(request.Unknown, err)
	} else {
		err = wr.awaitPrimaries(ctx)
	}
	if err == nil && afterQuorum != nil {
		err = afterQuorum(ctx, wr)
	}
	if err == nil {
		err = wp.awaitDurableStamp(ctx, w, &q.local)
	}

	receipt := wp.buildReceipt(w, &q.local, wr.Calls, &wr.acks)
	return ackSummary{receipt, &q.local, wr.replicasWithMissedVersions(), wr.reportedRevisions()}, err
}

// Close implements Attempt.
func (q *quorumWrite) Close() {
	if q.unlock != nil {
		q.unlock()
	}
}

// maxUpdateWait is how long a write waits for an atomic update of its key. That is ample for a batch's offers on a local
// link, and leaves a forwarded write half of the time until its deadline.
const maxUpdateWait = health.MinTimeout / 2

// lockForUpdate queues the write behind the atomic update that has read its key, and behind the writes that wait for
// that one, until the write is stored. After maxUpdateWait it proceeds, and the update is evaluated again.
func (q *quorumWrite) lockForUpdate(ctx context.Context, w *Operation) {
	ctx, cancel := clock.WithTimeout(ctx, q.writes.Clock, min(maxUpdateWait, w.Params.Timeout/8))
	defer cancel()
	q.unlock = q.writes.updateLocks.lock(ctx, w.Key, nil)
}

// Current implements Attempt.
func (q *quorumWrite) Current(ctx context.Context, w *Operation, now time.Time) ([]causal.Sibling, error) {
	// Hold back new writes. The empty transaction waits for those that the store has not applied yet.
	q.lockForUpdate(ctx, w)
	if _, err := q.writes.Store.Write(ctx, w.Key, storage.KindJoin, func(*storage.Tx) error { return nil }); err != nil {
		return nil, NotWritten(message.ToClientError(err))
	}

	local, _, err := q.writes.Replica.ReadLocal(ctx, w.Key, w.Placement.IsReplica)
	if err != nil {
		return nil, NotWritten(message.ToClientError(err))
	}
	if local != nil && local.Generation != w.Bucket.Generation {
		local = nil
	}

	q.current = causal.Join(local, q.read)
	live := q.current.Live(now.UnixMilli())
	if len(live) == 0 && !w.Placement.IsReplica {
		return nil, placement.NoReplicaError(w.Key, "a fallback node")
	}
	return live, nil
}

// Confirm implements Attempt. An atomic update takes this protocol only on a single replica or with a W below a
// majority, where no other copy is promised.
func (*quorumWrite) Confirm(context.Context, *Operation) error { return nil }
