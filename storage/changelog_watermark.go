package storage

import (
	"slices"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// turnoverWatermark is the timestamp of the newest record that the records of a rebalance's copies may not replace. When
// a majority of the replicas has changed, a reader of the change logs must reset only if it is behind the watermark plus
// the maximum clock skew. The watermark is usually a grace period old, so a rollout does not reset an incremental backup.
//
// A copy of a change is logged no later than the change's timestamp plus the skew (see Tx.Copied). A record is late if it
// is later than that, as it is after an outage.
//
// Invariant: at each event of the turnover, a known watermark is at least the copyStamp and the expiry of every key that any
// node has collected. It is also at least the time of every late record of the removed member or, if the replica sets grow,
// of any member.
//
//   - Every member takes part in every GC round, and no key is purged until all have served the commit step. In that step,
//     a member raises its watermark to those times of the round's candidates.
//   - A process knows no watermark until it has inherited those of the other members, which first install a cluster state
//     that lists it. They then commit no round of an older state, and the later rounds include the new member.
//   - A late record raises the watermark of its store. While that store is leaving or the replica sets are growing, the
//     others keep inheriting from it. A leaving store receives no write from the drop phase on, which precedes its removal.
//   - Wherever a store may lack one of these times, it uses the present: after a restart, for the round of a release that
//     sends none, and in the cases of noteMissedRaises.
//
// Claim: a reader that lacks a change either finds a record of it, or is reset. Each replica logs the change when it
// receives it. One that has received it by a copy logs it again when the hint of the replica that missed it is handed off
// (see Tx.HandedOff, which also has the one exception: restarts of all such replicas in between). So a majority of the
// replicas has an ordinary record, and a reader that lacks the change has not passed it: a listing reads a majority, and
// begins after the positions have been chosen. It may well have passed the records of the other replicas, if it started
// while those were cut off. The reader finds the change until that majority has been removed, and then one of three cases
// applies:
//
//  1. The records were not late, and the key still exists. Its copies are then logged no earlier than those records, and
//     the reader reads the copies again from its position in the removed logs.
//  2. The records were not late, and the key was collected. The reader is behind its copyStamp plus the skew, and so behind
//     the watermark plus the skew. This compares only timestamps that were issued when the key was written, so it holds
//     however early wrong clocks or a short grace period have let the key be collected. The same goes for a renewal that
//     made a collected value expire, with its expiry in place of the copyStamp.
//  3. The records were late. The reader is behind them, and so behind the watermark.
//
// The claim holds for an expiry log too, with the time for which a record is scheduled in place of the change's timestamp.
// That is the later of the key's copyStamp and its expiry plus expiryRecordDelay, and Tx.logExpiry dates copies and notes
// late records by it. The invariant covers the expiry without that delay, so case 2 adds the delay to the skew.
type turnoverWatermark struct {
	stamp          causal.Stamp
	lastLateRecord causal.Stamp // at most stamp
	isKnown        bool         // InheritWatermark has been called

	hasBeenMember bool // this process has installed a cluster state that lists it
	missesRounds  bool // under the last one, GC rounds may proceed without it

	going    []ring.Member // the members that the last one is removing
	reported []ring.NodeID // those of them that were passed to NoteFinalReport
}

// Watermark returns the timestamp of the newest record that a rebalance may not replace, such as that of a collected
// delete. It reports false until InheritWatermark has been called.
func (cs *Changes) Watermark() (stamp causal.Stamp, isKnown bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.watermark.stamp, cs.watermark.isKnown
}

// RaiseWatermark raises the Watermark to at least stamp.
func (cs *Changes) RaiseWatermark(stamp causal.Stamp) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.watermark.stamp = max(cs.watermark.stamp, stamp)
}

// RaiseWatermarkToNow raises the Watermark to the present, which covers whatever has happened so far.
func (cs *Changes) RaiseWatermarkToNow() { cs.RaiseWatermark(causal.StampOf(cs.clock.Time())) }

// InheritWatermark is like RaiseWatermark, for a stamp that covers all GC rounds from before this process was a member.
func (cs *Changes) InheritWatermark(stamp causal.Stamp) {
	cs.RaiseWatermark(stamp)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.watermark.isKnown = true
}

// LastLateRecord returns the latest time that has been passed to NoteLateRecord.
func (cs *Changes) LastLateRecord() causal.Stamp {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.watermark.lastLateRecord
}

// NoteLateRecord raises the Watermark to the time of a late record in this or another member's log. Unlike a collected
// key, such a record can be more recent than maxTurnoverLag, so its time is also kept by itself.
func (cs *Changes) NoteLateRecord(at causal.Stamp) {
	cs.RaiseWatermark(at)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.watermark.lastLateRecord = max(cs.watermark.lastLateRecord, at)
}

// NoteFinalReport records that NoteLateRecord has been called for a leaving member which receives no more writes.
func (cs *Changes) NoteFinalReport(member ring.NodeID) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !slices.Contains(cs.watermark.reported, member) {
		cs.watermark.reported = append(cs.watermark.reported, member)
	}
}

// noteMissedRaises raises the watermark to the present if GC rounds may have run without this member, because fallbacks
// are limited, or because it has left the cluster and joined again. It does the same if late records may have been lost
// unnoticed. The caller holds installSem.
func (cs *Changes) noteMissedRaises(d *ring.State) {
	w := &cs.watermark
	isMember := cs.partitions.isMember(d)
	lacksReport := cs.updateGoing(d)
	if isMember && (w.missesRounds || d.LimitsFallbacks() || lacksReport) {
		cs.RaiseWatermarkToNow()
	}

	w.hasBeenMember = w.hasBeenMember || isMember
	w.missesRounds = d.LimitsFallbacks() || w.hasBeenMember && !isMember
}

// updateGoing records the members that d is removing, and reports whether it lacks one whose final report is needed but
// missing. An expelled member never reports, and members that leave together may have all the late records of a change.
func (cs *Changes) updateGoing(d *ring.State) (lacksReport bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	w := &cs.watermark
	lacksReport = slices.ContainsFunc(w.going, func(m ring.Member) bool {
		isNeeded := m.Going == ring.Expelled || len(w.going) > 1
		return isNeeded && !d.IsMember(m.ID) && !slices.Contains(w.reported, m.ID)
	})

	w.going = slices.DeleteFunc(slices.Clone(d.Members), func(m ring.Member) bool { return m.Going == "" })
	if len(w.going) == 0 || d.Change != nil && d.Change.Reverting {
		w.reported = nil
	}
	return lacksReport
}

// noteIfLate calls NoteLateRecord if the transaction's record is late for a change with the given timestamp. The record of a
// fallback does not count, because the replicas log the change again when its hint is handed off.
func (t *Tx) noteIfLate(changed causal.Stamp) {
	if !t.log.copied && t.state.Held && t.store.Changes.latestWriteTime(changed).Before(t.log.at.Time()) {
		t.store.Changes.NoteLateRecord(t.log.at)
	}
}
