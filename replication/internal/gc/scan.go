package gc

import (
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// pruneDelay is how long an object must be unchanged before GC prunes its causal context. It equals the minimum GC
// grace period. If we waited for the configured grace period instead, a key that is written every hour would never be
// pruned, and would keep the ID of every actor that ever wrote it. An object that reaches pruneDelay does not trigger a
// scan; it is pruned when its partition is next scanned anyway.
const pruneDelay = time.Minute

// The limits on the keys and bytes that a GC scan reads at a time.
const (
	maxScanPageKeys  = 1024
	maxScanPageBytes = 1 << 20
)

// duePartitions returns the partitions whose GC rounds this node leads, as their first replica, and that may contain
// objects old enough to collect.
func (gc *Collector) duePartitions(state *ring.State) []ring.Partition {
	now := gc.opts.Clock.Now()
	grace := state.Settings.Grace()
	gc.mu.Lock()
	defer gc.mu.Unlock()

	// The scans were scheduled for the old grace period.
	if grace != gc.grace {
		clear(gc.nextScan)
		gc.grace = grace
	}

	var due []ring.Partition
	for i, e := range state.Layout {
		p := ring.Partition(i)
		if len(e.Serving) == 0 || e.Serving[0] != gc.opts.Self || now.Before(gc.nextScan[p]) {
			continue
		}
		if residue, known := gc.opts.Store.Trees.Residue(p); known && residue.Any() {
			due = append(due, p)
		}
	}
	return due
}

// isBlocked reports whether no GC round of a partition could complete now, and records the reasons: a rebalance in
// progress, members that may still have data from before it, or unreachable members in the preference list.
func (b *candidateBatch) isBlocked(p ring.Partition) bool {
	var reasons []string
	if b.state.Change != nil {
		reasons = append(reasons, "a layout change is in progress")
	}
	for _, id := range b.state.Draining {
		reasons = append(reasons, b.state.NameOf(id)+" has yet to hand off its data of other nodes' partitions")
	}
	for _, id := range b.state.PreferenceList(p) {
		if !b.gc.isUp(id) {
			reasons = append(reasons, b.state.NameOf(id)+" is unreachable")
		}
	}

	for _, reason := range reasons {
		b.markFailed(p, reason)
	}
	return len(reasons) > 0
}

// scanPartition adds the objects of a partition that are old enough to collect to the batch. It reads only the segments
// (Merkle tree leaves) that contain tombstones, expiring values or prunable causal contexts. It returns the time until
// the next object may become collectable, which is at most the grace period because new deletes may arrive at any time.
func (b *candidateBatch) scanPartition(p ring.Partition) (next time.Duration, err error) {
	grace := b.state.Settings.Grace()
	if b.aborted != nil {
		return grace, b.aborted
	}

	b.gc.updateHorizon(grace)
	result := scanResult{next: grace, now: time.UnixMilli(b.gc.opts.Cluster.Time())}
	spans, known := b.gc.opts.Store.Trees.Remains(p)
	if !known { // the Merkle tree, which tells us which ranges to scan, is being rebuilt, so retry later
		return 0, nil
	}
	for _, span := range spans {
		if err := b.scanRange(p, span, &result); err != nil {
			return result.next, err
		}
	}

	// Report shows these times until the next scan.
	b.gc.mu.Lock()
	defer b.gc.mu.Unlock()
	b.gc.oldestPending[p] = result.oldestPending
	b.gc.oldestEligible[p] = result.oldestEligible
	return result.next, nil
}

// scanResult accumulates the result of scanning a partition.
type scanResult struct {
	now                           time.Time
	next                          time.Duration // time until the next object may become old enough to collect
	oldestPending, oldestEligible time.Time     // oldest deletion or expiry still within the grace period, and oldest past it
}

// scanRange scans one range of ring positions in a partition for collectable objects, page by page.
func (b *candidateBatch) scanRange(p ring.Partition, span storage.PositionRange, result *scanResult) error {
	var after storage.Key
	for more := true; more; {
		if err := b.gc.opts.Budget.Wait(b.gc.Context()); err != nil {
			return err
		}
		page, hasMore, err := b.gc.opts.Store.ObjectPage(b.gc.Context(), span.First, span.Last, after, maxScanPageKeys, maxScanPageBytes)
		if err != nil {
			return err
		}

		read := storage.RecordCost // a page has a minimum cost in the background I/O budget, even if it is empty
		for _, record := range page {
			after = record.Key
			size := storage.RecordCost
			for _, s := range record.Object.Siblings {
				size += len(s.Value)
			}
			read += size
			if err := b.considerObject(p, record, size, result); err != nil {
				return err
			}
		}

		b.gc.opts.Budget.Pay(read)
		more = hasMore
	}
	return nil
}

// considerObject adds an object to the batch if GC may purge or prune it now, and otherwise records in result when it
// may.
func (b *candidateBatch) considerObject(p ring.Partition, record storage.Record, size int, result *scanResult) error {
	grace := b.state.Settings.Grace()
	fold := b.state.Format >= formatlevel.CounterFolding && document.Foldable(record.Object, len(b.state.Entry(p).Serving)+2)
	deadSince, prune, collectable := classifyObject(record.Object)
	if !collectable && !fold || b.state.Discarded(record.Key.Bucket, record.Object.Generation) {
		return nil
	}

	// A document that is renewed for as long as it is in use must not accumulate counters.
	prune = prune || fold && !isDead(record.Object, result.now.UnixMilli())

	// The grace period runs from the last write, and for an expired value also from its expiry.
	wait := record.Object.MaxStamp().Time().Add(grace).Sub(result.now)
	if !prune {
		wait = max(wait, b.gc.horizon.remainingWait(lastExpiry(record.Object), grace), b.gc.historyWait(record.Object))
	}
	if prune || deadSince.After(result.now) {
		deadSince = time.Time{}
	}

	// Pruning waits only for pruneDelay, or until the first attempt of a retried write can no longer arrive.
	delay := pruneDelay
	if pins := record.Object.Pins; len(pins) > 0 {
		wait = max(wait, pins[0].Stamp.Time().Add(grace).Sub(result.now))
		delay = causal.PinWindow
	}
	if wait > 0 && (!prune || wait > grace-delay) {
		result.oldestPending = earliestNonZero(result.oldestPending, deadSince)
		result.next = min(result.next, wait)
		return nil
	}

	result.oldestEligible = earliestNonZero(result.oldestEligible, deadSince)
	b.newest[p] = max(b.newest[p], record.Object.MaxStamp())
	if !prune && hasLinearizableValue(record.Object) {
		result.next = 0 // this round leaves a tombstone for the next
	}

	digest := record.Object.Digest(b.state.Secret, record.Key.Bucket, record.Key.Key)
	return b.add(p, candidateKey{
		Bucket: record.Key.Bucket, Key: []byte(record.Key.Key), Digest: digest[:], Prune: prune, Fold: prune && fold,
		needsRecheck: prune && fold || !prune && record.Object.Register != nil,
	}, size)
}

// historyWait returns how long to postpone the purge of a linearizable key, because one of its writes may be retried.
func (gc *Collector) historyWait(o *causal.Object) time.Duration {
	if o.Register == nil {
		return 0
	}
	lastStart := o.HistoryExpiry().Add(-causal.HistoryWindow)
	return min(lastStart.Sub(gc.opts.Cluster.HistoryCutoff()), causal.HistoryWindow)
}

func hasLinearizableValue(o *causal.Object) bool {
	return o.Register != nil && !o.Siblings[0].Tombstone
}

// isDead reports whether all of an object's values are deleted or expired at now, in Unix milliseconds.
func isDead(o *causal.Object, now int64) bool { return o.IsDeletedOrExpiring() && lastExpiry(o) <= now }

// classifyObject reports whether GC has any work to do on an object. The result prune is true for a live object whose
// causal context can be pruned, and false for an object that is deleted or expiring. The returned time is the last
// write of a live object, and otherwise the deletion or expiry.
func classifyObject(o *causal.Object) (since time.Time, prune, collectable bool) {
	since = o.MaxStamp().Time()
	if !o.IsDeletedOrExpiring() {
		return since, true, o.IsPrunable()
	}
	if expiry := time.UnixMilli(lastExpiry(o)); expiry.After(since) {
		since = expiry
	}
	return since, false, true
}
