package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// HandleJoin handles a replicated write. It merges the object into the local copy, or into a hint if this node is a
// fallback, and acknowledges after the WAL fsync (protocol rule R2) unless the write is unsynced.
func (r *Replica) HandleJoin(ctx context.Context, req *rpc.Request) ([]byte, error) {
	m, err := message.DecodeJoin(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	if err := r.opts.Peers.PullNewerState(ctx, req); err != nil {
		return nil, message.Rejection{Err: err}
	}

	// A node with an outdated state must store nothing that its earlier release cannot read.
	if err := r.opts.Peers.ClusterState().CheckUpgraded(); err != nil {
		return nil, message.Rejection{Err: fmt.Errorf("%w: %w", request.ErrNotReady, err)}
	}

	ctx = storage.WithWriteSize(ctx, m.Object.Size())
	kind := storage.KindJoin
	switch {
	case m.Repair:
		kind = storage.KindRepair
	case len(m.Targets) > 0:
		kind = storage.KindHint
	}
	write := func() (err error) {
		if m.IsProposal() {
			return r.acceptProposal(ctx, req, m)
		}

		change := func(tx *storage.Tx) error { return r.joinTx(tx, m, req.Document) }
		if m.Unsynced {
			r.opts.Store.Commits.MarkUnawaited()
			_, err = r.opts.Store.Write(ctx, m.Key, kind, change)
			return err
		}
		if r.opts.Tracer.Wants(req.Trace) {
			began := r.opts.Clock.Now()
			commit, err := r.opts.Store.Write(ctx, m.Key, kind, change)
			if err != nil {
				return err
			}
			return r.WaitDurableTraced(ctx, req.Trace, began, commit)
		}
		return r.opts.Store.WriteSynced(ctx, m.Key, kind, change)
	}

	err = write()
	if errors.Is(err, message.ErrStale) || errors.Is(err, storage.ErrNoClusterState) { // the store may not have installed the newest cluster state yet
		if err := r.opts.Peers.WaitInstalled(ctx); err != nil {
			return nil, message.Rejection{Err: err}
		}
		err = write()
	}

	// A client write must wait for other nodes' read leases to expire; a repair need not, because its ack counts
	// towards no write quorum. A shutdown must not end the wait, because the coordinator would take the rejection to mean
	// that the write was not applied here, and so would not wait for the lease either.
	mayBeApplied := err == nil || ctx.Err() != nil
	if mayBeApplied && !m.Repair {
		partition := m.Key.Position().Partition(r.opts.Peers.ClusterState().Partitions)
		err = cmp.Or(r.opts.Leases.WaitBeforeAck(context.WithoutCancel(ctx), partition, m.Key.Bucket, req.From.ID), err)
	}
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}
	return m.Ack(), nil
}

// joinTx merges a replicated object under the key lock, after checking that the partition's layout has not changed
// since the sender's cluster state (protocol rule R3). If this node is a primary and must also keep a hint for other replicas, it
// merges the object into its own copy and stores a hint that only refers to that copy.
func (r *Replica) joinTx(tx *storage.Tx, m *message.Join, senderVersion uint64) error {
	partition := tx.Partition()
	if partition.Entry.Changed > senderVersion {
		return message.ErrStale
	}
	// Checked under the key lock, so that no write lands after a dropped bucket has been purged.
	if m.Object != nil {
		if err := r.checkGeneration(m.Key.Bucket, m.Object.Generation); err != nil {
			return err
		}
	}

	primary := partition.Entry.StoresWrites(r.self)
	switch {
	case primary:
		// Compare before merging, because the ack reports what the coordinator had missed.
		m.HasConcurrent = HasMissed(m.Object, tx.Metadata())
		m.Prior = tx.Metadata().Revision()
		m.HasConflict = r.votesAgainst(m, tx.Metadata())
		tx.Join(m.Object)
		if m.IsHandoff {
			tx.HandedOff(m.Object)
		}
		if len(m.Targets) > 0 {
			tx.SetHint(AddHintTargets(tx.Hint(), m.Targets, m.W, tx.Now(), r.opts.Rand()))
		}
	case len(m.Targets) > 0:
		if r.IsLeaving() {
			return fmt.Errorf("%w: this node is leaving or has left the cluster, and cannot store hints", request.ErrNotReady)
		}

		existing := tx.Hint()
		m.HasConcurrent = existing != nil && HasMissed(m.Object, existing.Object)
		if existing != nil {
			m.Prior = existing.Object.Revision()
		}
		tx.SetHint(MergeIntoHint(existing, m.Object, m.Targets, m.W, tx.Now(), r.opts.Rand()))
	default:
		return fmt.Errorf("%w: this node is not a replica of the key", message.ErrStale)
	}
	return nil
}

// IsLeaving reports whether this node is being removed from the cluster or is not a member. It must then accept no
// hints, because it may already have reported that all its hints are delivered, which allows its removal to complete.
func (r *Replica) IsLeaving() bool {
	self, member := r.opts.Peers.ClusterState().Member(r.self)
	return !member || self.Going != ""
}

// JoinLocal merges an object into the local copy. It returns message.ErrStale if this node no longer serves the
// partition.
func (r *Replica) JoinLocal(ctx context.Context, key storage.Key, object *causal.Object, kind storage.WriteKind) (*storage.Commit, error) {
	return r.opts.Store.Write(storage.WithWriteSize(ctx, object.Size()), key, kind, func(tx *storage.Tx) error {
		if !slices.Contains(tx.Partition().Entry.Serving, r.self) {
			return message.ErrStale
		}
		if err := r.checkGeneration(key.Bucket, object.Generation); err != nil {
			return err
		}
		tx.Join(object)
		return nil
	})
}

// StoreLocalHint records a hint on this node for the primaries that missed a write which this node has committed. A
// replica stores a hint that only refers to its own copy of the key, and a fallback adds the targets to the hint that
// holds the object. It does not wait for an fsync, because the write itself is already durable.
func (r *Replica) StoreLocalHint(ctx context.Context, m message.Join, isReplica bool) error {
	_, err := r.opts.Store.Write(ctx, m.Key, storage.KindHint, func(tx *storage.Tx) error {
		if err := r.checkGeneration(m.Key.Bucket, m.Object.Generation); err != nil {
			return err
		}
		if isReplica {
			tx.SetHint(AddHintTargets(tx.Hint(), m.Targets, m.W, tx.Now(), r.opts.Rand()))
		} else {
			tx.SetHint(MergeIntoHint(tx.Hint(), m.Object, m.Targets, m.W, tx.Now(), r.opts.Rand()))
		}
		return nil
	})
	return err
}

// MergeIntoHint merges an object and its targets into a fallback's existing hint, which may be nil. If that changes
// nothing, it returns existing. Otherwise the hint must be delivered to all of its targets again.
func MergeIntoHint(existing *storage.Hint, object *causal.Object, targets []ring.NodeID, w int, now causal.Stamp, mark uint64) *storage.Hint {
	if existing != nil {
		object = causal.Join(existing.Object, object)
		if object == existing.Object && w <= existing.W && containsAll(existing.Targets, targets) {
			return existing
		}
	}
	next := AddHintTargets(existing, targets, w, now, mark)
	next.Object = object
	return next
}

func containsAll(set, subset []ring.NodeID) bool {
	return !slices.ContainsFunc(subset, func(id ring.NodeID) bool { return !slices.Contains(set, id) })
}

// AddHintTargets returns a copy of an existing hint, which may be nil, with the given target nodes added and its
// recorded acks cleared. mark must be a new random ID: it identifies this revision of the hint, so that late acks for
// an earlier revision are ignored. If the hint has no object, hinted handoff delivers this node's own copy of the key.
func AddHintTargets(existing *storage.Hint, targets []ring.NodeID, w int, now causal.Stamp, mark uint64) *storage.Hint {
	next := storage.Hint{Since: now}
	if existing != nil {
		next = *existing
	}
	next.Targets = slices.Compact(slices.Sorted(slices.Values(slices.Concat(next.Targets, targets))))
	next.W = max(next.W, w)
	next.Noted, next.Mark = nil, mark
	return &next
}

// HasMissed reports whether the coordinator of the incoming object had missed a write that is stored here. Unlike
// causal.Object.Misses, it also finds an older write if the incoming one has arrived before by another route, and one that
// has only removed entries from a document.
func HasMissed(incoming, stored *causal.Object) bool {
	if incoming.Misses(stored) {
		return true
	}
	if incoming == nil || stored == nil || incoming.Generation != stored.Generation {
		return false
	}

	isMissed := func(dot causal.Dot, stamp causal.Stamp) bool {
		return !incoming.Context.Covers(dot) && stored.Context.Covers(dot) && stamp < incoming.MaxStamp()
	}
	if stored.Policy == causal.Merge {
		return slices.ContainsFunc(stored.Ops, func(r causal.Operation) bool { return isMissed(r.Dot, r.Stamp) })
	}
	return stored.Policy == causal.Siblings && slices.ContainsFunc(stored.Siblings, func(s causal.Sibling) bool { return isMissed(s.Dot, s.Stamp) })
}
