package storage

import (
	"cmp"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// turnoverWatermark is the timestamp of the newest change that the records of a rebalance's copies may not replace. When
// a majority of the replicas has changed, a reader of the change logs must reset only if it is behind the watermark plus
// the maximum clock skew. The watermark is usually a grace period old, so a rollout does not reset an incremental backup.
//
// Invariant: a known watermark is at least the copyStamp and the expiry of every key that any node has collected.
//
//   - Every member takes part in every GC round, and no key is purged until all have served the commit step. In that step,
//     a member raises its watermark to those times of the round's candidates. If the leader has an older release and does
//     not send them, the member uses the present.
//   - A process knows no watermark until it has inherited those of the other members, which first install a cluster state
//     that lists it. They then commit no round of an older state, and the later rounds include the new member.
//   - A store that has been left out of rounds raises its watermark to the present; see noteMissedRounds.
//
// No reader misses a collected delete. Suppose that the tombstone had not been collected. The new replicas would then have
// logged its copies no later than its copyStamp plus the skew, and a reader that lacks the delete would find one of those
// records (see Tx.Copied). Such a reader is therefore behind that time, and so behind the watermark plus the skew. This
// compares only timestamps that were issued when the key was written, so it holds however early wrong clocks or a short
// grace period have let the key be collected.
//
// The same goes for a renewal that made a collected value expire, with its expiry in place of the copyStamp. Records that
// are later than these times raise the watermark themselves; see noteIfLate.
type turnoverWatermark struct {
	stamp   causal.Stamp
	isKnown bool // InheritWatermark has been called

	hasBeenMember bool // this process has installed a cluster state that lists it
	missesRounds  bool // under the last one, GC rounds may proceed without it
}

// Watermark returns the timestamp of the newest change whose record a rebalance may not replace, such as that of a
// collected delete. It returns 0 until InheritWatermark has been called.
func (cs *Changes) Watermark() causal.Stamp {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !cs.watermark.isKnown {
		return 0
	}
	return cs.watermark.stamp
}

// RaiseWatermark raises the Watermark to at least stamp, or to the present if that is 0.
func (cs *Changes) RaiseWatermark(stamp causal.Stamp) {
	stamp = cmp.Or(stamp, causal.StampOf(cs.clock.Time()))
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.watermark.stamp = max(cs.watermark.stamp, stamp)
}

// InheritWatermark is like RaiseWatermark, for a stamp that covers all GC rounds from before this process was a member.
func (cs *Changes) InheritWatermark(stamp causal.Stamp) {
	cs.RaiseWatermark(stamp)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.watermark.isKnown = true
}

// noteMissedRounds raises the watermark to the present if GC rounds may have run without this member, because fallbacks
// are limited, or because it has left the cluster and joined again. The caller holds installSem.
func (cs *Changes) noteMissedRounds(d *ring.State) {
	w := &cs.watermark
	isMember := cs.partitions.isMember(d)
	if isMember && (w.missesRounds || d.LimitsFallbacks()) {
		cs.RaiseWatermark(0)
	}

	w.hasBeenMember = w.hasBeenMember || isMember
	w.missesRounds = d.LimitsFallbacks() || w.hasBeenMember && !isMember
}

// noteIfLate raises the watermark to the time of the transaction's record, if that is later than the given timestamp of
// its change plus the maximum clock skew. No copy replaces such a record, although it may be the only one of its change:
// a hint that is handed off after an outage can add a sibling, and a clock that was set back dates a renewal after its
// expiry. A key that is new here is not merged with anything, so the log of its sender has the same change.
func (t *Tx) noteIfLate(changed causal.Stamp) {
	if !t.log.copied && t.prevObject != nil && t.store.Changes.latestWriteTime(changed).Before(t.log.at.Time()) {
		t.store.Changes.RaiseWatermark(t.log.at)
	}
}
