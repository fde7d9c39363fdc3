package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/admin"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
	"github.com/hengedb/henge/storage/clock"
)

// This file implements the coordinator's local part of a write: evaluating preconditions and creating the new version
// under the key lock. It also handles a coordinator whose own copy is stale: readForCondition runs before the local
// write, and replaceMissedVersions after the W acks.

// readReplicas reads the key of the write w from this node and all the given other nodes or, if none are given, from a
// majority of the replicas. It uses at most half of the write's timeout.
func (wp *writePath) readReplicas(ctx context.Context, w *writeRequest, others []ring.NodeID) (*causal.Object, error) {
	q, err := wp.locator.newReadForWrite(w, request.ReadOptions{R: request.Quorum, Timeout: max(w.params.timeout/2, time.Millisecond)})
	if err != nil {
		return nil, err
	}
	if len(others) > 0 {
		q.placement.up = others
		q.params.quorum = len(others) + boolToInt(q.placement.isReplica)
	}

	ctx, cancel := clock.WithTimeout(ctx, wp.clock, q.params.timeout)
	defer cancel()
	res, err := wp.reads.coordinateRead(ctx, q)
	if err != nil {
		return nil, err
	}
	return res.object, nil
}

// localWrite is a write that the coordinator has submitted to its own store.
type localWrite struct {
	object *causal.Object
	commit *storage.Commit
	fsync  fsyncResult
}

// writeLocal creates the new version in the local store: in the object if this node is a replica, and in a hint if it
// is a fallback. That takes one commit and at most one read, under the key lock. It returns without waiting for the
// fsync.
func (wp *writePath) writeLocal(ctx context.Context, w *writeRequest) (*localWrite, error) {
	// Check everything that can reject the write before taking the key lock.
	if err := wp.clusterTime.checkSkew(); err != nil {
		return nil, err
	}
	if ctx.Err() != nil { // the client has given up, and may have written a newer value through another node
		return nil, notWrittenError{wp.lifecycle.ContextErr(ctx)}
	}
	if err := wp.awaitClock(ctx, w); err != nil {
		return nil, err
	}
	if request.HungUp(ctx) {
		return nil, errClientDisconnected
	}

	local := &localWrite{}
	if wp.dispatcher.tracer.Wants(w.options.Trace) {
		defer wp.traceDiskWrite(w.options.Trace, local, wp.clock.Now())
	}

	kind := storage.KindPut
	if w.isDelete || w.op == opGet { // a linearizable read must work on a disk that is nearly full
		kind = storage.KindDelete
	}
	change := func(tx *storage.Tx) error { return wp.writeLocalObject(tx, w, local) }
	if !w.placement.isReplica {
		change = func(tx *storage.Tx) error { return wp.writeLocalHint(tx, w, local) }
	}

	var commit *storage.Commit
	var err error
	if w.bucket.Linearizable {
		commit, err = wp.acceptLocally(ctx, w, kind, local)
	} else {
		commit, err = wp.store.WriteThen(ctx, w.key.storageKey(), kind, change, local.fsync.resolve)
	}
	if err == nil && w.params.skipFsync { // without an fsync to wait for, the write counts once it is visible to reads
		err = commit.Applied(ctx)
	}
	if errors.Is(err, request.ErrQuotaExceeded) {
		return nil, errors.Unwrap(err) // without the store's prefix, because the error concerns the bucket and not the key
	}

	// Turn the errors after which another attempt can succeed into errStaleLayout.
	if errors.Is(err, storage.ErrNotHeld) {
		return nil, errStaleLayout // the store has not yet installed the cluster state that makes this node a replica
	}
	if errors.Is(err, storage.ErrEpoch) { // tombstone GC began after we read the key, so retry with a fresh read
		w.preRead = nil
		w.priorAttempt = nil
		if err := wp.store.Epochs.Await(ctx); err != nil {
			return nil, message.ToClientError(err)
		}
		return nil, errStaleLayout
	}
	if err != nil {
		return nil, message.ToClientError(err)
	}

	local.commit = commit
	return local, nil
}

// awaitClock waits until the hybrid clock can timestamp the write, which it cannot while a full or stalled disk keeps
// it from persisting its upper bound. If an fsync has taken half of the write's timeout, another coordinator has a
// better chance. The last candidate waits for the whole timeout, because all disks may be slow.
func (wp *writePath) awaitClock(ctx context.Context, w *writeRequest) (err error) {
	if w.hasNextCoordinator {
		err = wp.store.Clock.AwaitWithin(ctx, w.params.timeout/2)
	} else {
		err = wp.store.Clock.Await(ctx)
	}
	if err != nil {
		return notWrittenError{message.ToClientError(err)}
	}
	return nil
}

func (wp *writePath) writeLocalObject(tx *storage.Tx, w *writeRequest, local *localWrite) error {
	if tx.Partition().Entry.Changed > w.placement.state.Version {
		return errStaleLayout
	}

	// The stored metadata is usually enough to apply a write. Load the values only to merge with a copy of the object from
	// another read or attempt, to edit a JSON document, or to compute an ETag when some siblings may be identical.
	stored := tx.Metadata()
	hasOtherCopy := w.priorAttempt != nil || w.preRead != nil
	if hasOtherCopy || w.isMergeBucket() || w.hasETagCondition() && stored.NeedsValues(wp.clusterTime.Time()) {
		stored = tx.Object()
	}

	w.actor = tx.Actor()
	next, err := wp.applyWithBallot(w, stored, tx.Partition().Epochs.Raised, tx.NextDot)
	if err != nil {
		return err
	}

	local.object = tx.Whole(next)
	tx.SetObject(local.object)
	if len(w.referenceHintsFor) > 0 {
		tx.SetHint(replica.AddHintTargets(tx.Hint(), w.referenceHintsFor, w.params.quorum, wp.store.Clock.Now(), wp.rand()))
	}
	return nil
}

func (wp *writePath) writeLocalHint(tx *storage.Tx, w *writeRequest, local *localWrite) error {
	if tx.Partition().Entry.Changed > w.placement.state.Version {
		return errStaleLayout
	}
	if tx.Partition().Entry.StoresWrites(wp.self) {
		// We were about to write a hint as a fallback, but a rebalance has made this node one of the partition's old or
		// new replicas. A replica must not create versions in a hint (protocol rule R1), so retry with the new layout.
		return errStaleLayout
	}
	if wp.replica.IsLeaving() {
		return fmt.Errorf("%w: this node is leaving the cluster or has left it, and does not store hints", request.ErrNotReady)
	}

	stored := tx.Hint()
	var object *causal.Object
	if stored != nil {
		object = stored.Object
	}
	next, err := wp.applyWithBallot(w, object, tx.Partition().Epochs.Raised, tx.NextHintDot)
	if err != nil {
		return err
	}

	local.object = next
	tx.SetHint(replica.MergeIntoHint(stored, next, w.hintedFor, w.params.quorum, wp.store.Clock.Now(), wp.rand()))
	return nil
}

// applyWrite returns the object that results from applying the write w to the stored object. It is idempotent: if the
// write's operation ID is already known, it creates no version and does not evaluate the preconditions again.
func (wp *writePath) applyWrite(w *writeRequest, stored *causal.Object, epoch causal.Epoch, nextDot dotSource) (*causal.Object, error) {
	// The bucket may have been dropped, and even recreated, since the request or the stored object began.
	if current, _ := wp.agent.ClusterState().Bucket(w.key.bucket); current.Generation != w.bucket.Generation {
		return nil, fmt.Errorf("%w: bucket %q was dropped", request.ErrNoBucket, w.key.bucket)
	}
	if stored != nil && stored.Generation > w.bucket.Generation {
		return nil, fmt.Errorf("%w: bucket %q was dropped and recreated", request.ErrNoBucket, w.key.bucket)
	}
	if stored != nil && stored.Generation < w.bucket.Generation {
		stored = nil
	}

	if w.restores != nil {
		return wp.applyRestored(w, stored)
	}

	if w.op == opGet {
		if merged := causal.Join(stored, w.preRead); merged != nil {
			return merged, nil
		}
		return nil, errNothingToCommit
	}

	// If any copy has the operation, this is a retry.
	if w.priorAttempt != nil && w.priorAttempt.Generation == w.bucket.Generation {
		stored = causal.Join(stored, w.priorAttempt)
		// Check whether an earlier attempt already applied this write. Search that attempt's object rather than the
		// merged one, because an object remembers only its latest operation IDs, and the merge may have evicted ours.
		if _, known := w.priorAttempt.Find(w.opID); known {
			return stored, nil
		}
	}
	if _, known := stored.Find(w.opID); known || w.hasWon {
		return stored, nil
	}
	if _, known := w.preRead.Find(w.opID); known { // another coordinator applied this write; our copy lacks it, and perhaps later writes
		return causal.Join(stored, w.preRead), nil
	}

	if w.overwrites > 0 && stored != nil && !w.preRead.Context.Includes(stored.Context) {
		return stored, nil // a put that replaceMissedVersions repeats must not overwrite a newer write
	}

	// The write is new, so it must still be wanted.
	if wp.clusterTime.isPastDeadline(w) {
		return nil, errDeadlinePassed
	}
	if err := wp.clusterTime.checkNotExpired(w.expiry); err != nil {
		return nil, err
	}

	stored = causal.Join(stored, w.preRead)
	next, err := wp.applyNewWrite(w, stored, epoch, nextDot)
	if err != nil {
		return nil, err
	}
	if err := wp.checkQuota(w, stored, next); err != nil {
		return nil, err
	}
	return next, nil
}

// checkQuota rejects a write that would grow a full bucket. Expired values do not count, so to replace one is to grow.
func (wp *writePath) checkQuota(w *writeRequest, stored, next *causal.Object) error {
	err := admin.CheckQuota(wp.store.Usage, w.bucket)
	if err == nil || w.isDelete || w.op == opRenew {
		return nil
	}

	key := w.key.storageKey()
	now := wp.clusterTime.Time()
	if storage.LiveSize(key, next, now).Bytes <= storage.LiveSize(key, stored, now).Bytes {
		return nil
	}
	return err
}

// applyNewWrite checks the preconditions of a write that has not been applied before, and creates its version.
func (wp *writePath) applyNewWrite(w *writeRequest, stored *causal.Object, epoch causal.Epoch, nextDot dotSource) (*causal.Object, error) {
	if w.isMergeBucket() && w.clientContext != nil {
		w.clientContext = &causal.Seen{Context: document.Knows(stored, w.clientContext.Context), Ops: w.clientContext.Ops}
	}

	// Evaluate the preconditions. A fallback cannot conclude from its hint that the key has no value.
	live := stored.Live(wp.clusterTime.Time())
	if !w.placement.isReplica && w.preRead == nil && len(live) == 0 && w.conditionNeedsReplica() {
		return nil, noReplicaError(w.key, "a fallback node")
	}
	if err := w.checkExpiry(stored.Revision(), wp.self); err != nil {
		return nil, err
	}
	if err := w.checkPreconditions(live); err != nil {
		return nil, err
	}

	// Only a plain put or delete creates exactly one version.
	if w.op == opRenew {
		if len(live) == 0 {
			return nil, fmt.Errorf("%w: %q in bucket %q", request.ErrNotFound, w.key.key, w.key.bucket)
		}
		return stored.Renew(w.expiry), nil
	}
	w.created = len(live) == 0 && !w.isDelete
	w.wasAbsent = len(live) == 0 && w.isDelete
	if w.isMergeBucket() && !w.isDelete {
		return wp.editDocument(w, stored, epoch, nextDot)
	}

	dot, timestamp, err := nextDot(w.seenContext())
	if err != nil {
		return nil, fmt.Errorf("create version: %w", err)
	}
	next := stored.Put(w.newVersion(dot, timestamp, epoch))
	if err := checkSiblingLimits(stored, next); err != nil {
		return nil, err
	}

	if w.keepsExpiry() {
		wp.expiryLineage.add(dot, stored.Revision())
	}
	return next, nil
}

// seenContext returns the version vector of everything that the write has observed: the client's causal context and the
// result of any read before the write. The new version's dot must not be covered by that vector, and its timestamp must
// be higher than the vector's.
func (w *writeRequest) seenContext() causal.Context {
	var seen causal.Context
	if w.preRead != nil {
		seen = w.preRead.Context
	}
	if w.clientContext != nil {
		seen = seen.Join(w.clientContext.Context)
	}
	return seen
}

func (w *writeRequest) newVersion(dot causal.Dot, timestamp causal.Stamp, epoch causal.Epoch) causal.Write {
	return causal.Write{
		Dot: dot, Stamp: timestamp, Op: w.opID, Seen: w.clientContext,
		Policy: conflictPolicy(w.bucket), Generation: w.bucket.Generation, Epoch: epoch,
		Expiry: w.expiry, Tombstone: w.isDelete, ContentType: w.options.ContentType, Meta: w.meta, Value: w.value,
	}
}

// hasETagCondition reports whether If-Match or If-None-Match names a specific ETag.
func (i *writeIntent) hasETagCondition() bool {
	return i.options.IfMatch != "" && i.options.IfMatch != "*" || i.options.IfNoneMatch != "" && i.options.IfNoneMatch != "*"
}

// checkPreconditions evaluates If-Match and If-None-Match against the live siblings. Two coordinators can both find
// the condition true; conditional.go decides between them.
func (i *writeIntent) checkPreconditions(live []causal.Sibling) error {
	tag := etagOf(live)
	if want := i.options.IfMatch; want != "" && tag == "" {
		return fmt.Errorf("%w: If-Match %q, but the key was %w", request.ErrPrecondition, want, request.ErrNotFound)
	} else if want != "" && want != "*" && want != tag {
		return fmt.Errorf("%w: If-Match %q, but the value has ETag %q", request.ErrPrecondition, want, tag)
	}
	if want := i.options.IfNoneMatch; want != "" && tag != "" && (want == "*" || want == tag) {
		return fmt.Errorf("%w: If-None-Match %q, but a value with ETag %q exists", request.ErrPrecondition, want, tag)
	}
	return nil
}

// checkSiblingLimits rejects a client's write that increases the number or total size of the siblings beyond the
// limits. Merges between replicas are never rejected, so an object can already exceed them.
func checkSiblingLimits(stored, next *causal.Object) error {
	before, after := sumSiblings(stored), sumSiblings(next)
	if after.siblings > request.MaxSiblings && after.siblings > before.siblings {
		return fmt.Errorf("%w: %d; read the key, merge them, and write with the read's context", request.ErrSiblingLimit, after.siblings)
	}
	if after.siblings > 1 && after.bytes > request.MaxSiblingBytes && after.bytes > before.bytes {
		return fmt.Errorf("%w: %d siblings with a total of %d bytes; merge them first", request.ErrSiblingLimit, after.siblings, after.bytes)
	}
	return nil
}

type siblingTotals struct{ siblings, bytes int }

func sumSiblings(o *causal.Object) siblingTotals {
	var totals siblingTotals
	if o == nil {
		return totals
	}
	for i := range o.Siblings {
		totals.siblings++
		totals.bytes += o.Siblings[i].Size
	}
	return totals
}

func conflictPolicy(b ring.Bucket) causal.Policy {
	switch b.Policy {
	case ring.PolicyLWW:
		return causal.LWW
	case ring.PolicyMerge:
		return causal.Merge
	}
	return causal.Siblings
}

// conditionNeedsReplica reports whether the write's precondition must be evaluated on a primary, because a fallback may
// not have the key's value. If-None-Match is exempt unless the bucket is last-write-wins: in other buckets a wrongly
// accepted write only becomes concurrent with the existing value, and does not replace it.
func (w *writeRequest) conditionNeedsReplica() bool {
	return w.options.IfMatch != "" || w.options.IfNoneMatch != "" && w.isLWW()
}

// noReplicaError returns the error for a write that depends on the key's current value when no primary has responded.
func noReplicaError(key bucketKey, what string) error {
	return fmt.Errorf("%w: %s cannot determine the current value of %q in bucket %q", request.ErrNoReplica, what, key.key, key.bucket)
}

// isLWW reports whether the bucket is last-write-wins, so that a write also replaces versions that it has not seen.
func (w *writeRequest) isLWW() bool { return conflictPolicy(w.bucket) == causal.LWW }

// replicasToOverwrite decides whether a blind write (one without a causal context or condition) must be repeated. Such
// a write should replace every earlier value, so a concurrent version in any ack means that the coordinator had missed
// that version. The result is then all other nodes that have acknowledged, from which the missed versions can be read,
// and otherwise nil.
func (wr *writeRound) replicasToOverwrite() (replicas []ring.NodeID) {
	hasConcurrent := false
	for _, call := range wr.calls {
		if call.State == quorum.OK && call.Node != wr.writes.self {
			replicas = append(replicas, call.Node)
			hasConcurrent = hasConcurrent || wr.acks.of(call).hasConcurrent
		}
	}
	if !hasConcurrent || !wr.req.isBlind() || wr.req.overwrites == maxOverwrites {
		return nil
	}
	return replicas
}

// isBlind reports whether the write replaces the key's value unconditionally, without a causal context.
func (w *writeRequest) isBlind() bool {
	return w.clientContext == nil && w.update == nil && !w.isConditional()
}

// maxOverwrites limits how often a put is repeated to replace versions that its coordinator had missed, because two
// coordinators of one key could otherwise overwrite each other indefinitely.
const maxOverwrites = 3

// replaceMissedVersions repeats a blind write so that it also replaces the versions that the coordinator had missed,
// which happens after a failover:
//
//	client ──▶ B         A is down; B has missed value 1, which A and C store
//	           B ──▶ C   B writes value 2 and replicates it
//	           B ◀── C   ack: "I also store a version concurrent with yours"
//	           B ──▶ C   B reads C's copy, writes value 2 again over both, and responds
//
// If W is a majority, consecutive write quorums intersect, so some ack reports the previous write. This does not depend
// on clocks: in an lww bucket, the second version gets a timestamp above that of value 1.
//
// written is the object that the first write produced. If the second write fails, the first still stands, with the
// missed versions as its siblings, and its receipt is returned.
func (wp *writePath) replaceMissedVersions(ctx context.Context, w *writeRequest, written *causal.Object, replicas []ring.NodeID, receipt request.Receipt) request.Receipt {
	merged, err := wp.readReplicas(ctx, w, replicas)
	if err != nil || written.IsReplaced(w.opID, merged) {
		return receipt
	}

	rewrite := *w
	rewrite.overwrites++
	rewrite.preRead = causal.Join(written, merged)
	rewrite.priorAttempt = nil

	// Give the repeated write a different operation ID. Otherwise reads would treat the version that it creates as a
	// duplicate of the first write's version. The stored object still records the original ID, so client retries are
	// recognized.
	rewrite.opID[0]++

	wp.counters.Overwrites.Add(1)
	second, err := wp.coordinateWrite(ctx, &rewrite)
	if err != nil {
		return receipt
	}

	// Report the key as newly created unless a different write had given it a value. The repeated write always finds
	// the version from our own first write, which must not count as a previous value.
	isOther := func(s causal.Sibling) bool { return s.Op != w.opID }
	hadValue := slices.ContainsFunc(merged.Live(wp.clusterTime.Time()), isOther)
	second.Created = receipt.Created && !hadValue
	second.WasAbsent = receipt.WasAbsent && !hadValue
	return second
}
