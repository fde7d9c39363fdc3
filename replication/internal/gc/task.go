package gc

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file decides what a GC round does to a key. It is pure, so that the search of lifetimes in package write can run
// these decisions. scan.go decides when.

// A Task is what a GC round does to one key. The zero Task purges it.
type Task struct {
	Prune bool `json:"narrow,omitempty"` // keep the object and only prune its causal context
	// Fold makes GC compact the object's CRDT counters, by merging the entries of actor IDs that no longer write. The
	// object's causal context is then pruned only if there were no such entries. Fold requires Prune.
	Fold bool `json:"fold,omitempty"`
	// Cutoff makes GC trim the object: it compares only the writes that are dated before this timestamp, so that the key can
	// be written during the round. Cutoff requires Prune.
	Cutoff causal.Stamp `json:"cutoff,omitempty"`
}

// IsTrim reports whether the task trims a key that is in use.
func (t Task) IsTrim() bool { return t.Cutoff != 0 }

// DigestOf returns the digest by which a round compares the replicas' objects.
func (t Task) DigestOf(o *causal.Object, secret []byte, k storage.Key) causal.Digest {
	if t.IsTrim() {
		return o.DigestBefore(t.Cutoff, secret, k.Bucket, k.Key)
	}
	return o.Digest(secret, k.Bucket, k.Key)
}

// NeedsRecheck reports whether the round must compare the replicas again after its commit; see candidateBatch.recheck.
func (t Task) NeedsRecheck(o *causal.Object) bool {
	if t.Prune {
		return t.Fold || t.IsTrim()
	}
	return o.Register != nil || needsTombstone(o)
}

// A Round is what a replica knows of a committed GC round.
type Round struct {
	Epoch      causal.Epoch
	LiveActors []causal.Actor // see partitionRound
	Grace      time.Duration
	IsLeader   bool // this replica leads the round
}

// Apply returns what remains of an object after a round, or nil if it is deleted entirely.
func (t Task) Apply(o *causal.Object, r Round) (next *causal.Object, err error) {
	switch {
	case !t.Prune && needsTombstone(o):
		return o.Reclaimed(), nil
	case !t.Prune:
		return nil, nil
	case t.Fold:
		next, err = document.Shrink(o, r.LiveActors, r.Epoch)
	case !t.IsTrim():
		return o.PruneContext(), nil
	case r.IsLeader:
		next, err = oldCounters(t.Cutoff, r.Grace).Fold(o, r.LiveActors, r.Epoch)
	default:
		next = o
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", storage.ErrCorrupt, err)
	}

	// These are the records from before the fold, so the folded actors stay until a later round.
	if t.IsTrim() {
		next = next.Without(o.ObsoleteRecords(t.Cutoff))
	}
	return next, nil
}

// needsTombstone reports whether a dead object must be reduced to tombstones before it can be purged; see "Two-step
// purges" in the package comment.
func needsTombstone(o *causal.Object) bool {
	hasValue := slices.ContainsFunc(o.Siblings, func(s causal.Sibling) bool { return !s.Tombstone })
	return hasValue && (o.Register != nil || o.Lifetimes() != nil)
}

// IsDead reports whether all of an object's values are deleted or expired at now, in Unix milliseconds.
func IsDead(o *causal.Object, now int64) bool { return o.IsDeletedOrExpiring() && lastExpiry(o) <= now }

// Criteria select the tasks for the objects of one partition.
type Criteria struct {
	Now      time.Time // the cluster time
	Grace    time.Duration
	Replicas int
	CanFold  bool // the format level has folds
}

// minActorsToTrim is the number of obsolete actors, at 12 characters of a causal context each, that is worth a round.
const minActorsToTrim = 16

// minCountersToFold exceeds the actors that can be live by two, so that a fold always has something to merge.
func (c Criteria) minCountersToFold() int { return c.Replicas + 2 }

// TaskAtRest returns the task for an object once it has rested, and for a purge also expired. It reports false if there
// is none.
func (c Criteria) TaskAtRest(o *causal.Object) (Task, bool) {
	switch {
	case IsDead(o, c.Now.UnixMilli()):
		return Task{}, true
	case c.CanFold && document.Foldable(o, c.minCountersToFold()):
		return Task{Prune: true, Fold: true}, true
	case c.hasOldCounters(o, c.minCountersToFold()):
		return Task{}, false // they expire, so only a trim folds them, and pruning at every scan would starve it
	case o.IsDeletedOrExpiring() && !o.HasRetryRecords():
		return Task{}, true
	}
	return Task{Prune: true}, o.IsPrunable()
}

// TrimTask returns the task for an object whose TaskAtRest is not due. It reports false unless the object is live, and has
// enough obsolete records or old counters.
func (c Criteria) TrimTask(o *causal.Object) (Task, bool) {
	task := Task{Prune: true, Cutoff: c.cutoff()}
	if IsDead(o, c.Now.UnixMilli()) {
		return task, false
	}
	if c.hasOldCounters(o, c.minCountersToFold()) {
		return task, true
	}

	// Nearly every key with a TTL gets this far at every scan, and should allocate nothing.
	if o.Context.Len() < minActorsToTrim && o.CountPins() == 0 {
		return task, false
	}
	obsolete := o.ObsoleteRecords(task.Cutoff)
	return task, len(obsolete.Dots) >= minActorsToTrim || obsolete.HasPins()
}

// cutoff lies far enough back for the writes before it to have reached all replicas, or the comparison would fail.
func (c Criteria) cutoff() causal.Stamp {
	return causal.StampOf(c.Now.Add(-min(pruneDelay, c.Grace/2)))
}

func (c Criteria) hasOldCounters(o *causal.Object, count int) bool {
	return c.CanFold && oldCounters(c.cutoff(), c.Grace).AreFoldable(o, count)
}

// oldCounters selects the counters that a trim may fold. Every duplicate of their increments precedes the cutoff, unless
// the operator has chosen a grace period that is too short for that.
func oldCounters(cutoff causal.Stamp, grace time.Duration) document.OldCounters {
	age := min(causal.PinHorizon, grace/2)
	return document.OldCounters{Before: causal.StampOf(cutoff.Time().Add(-age)), Cutoff: cutoff}
}
