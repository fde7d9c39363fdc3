package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/storage/internal/disk"
)

// Flushes add L0 sublevels and compactions remove them; each sublevel adds read amplification. The store implements its
// own write stall and disables Pebble's (see l0StallDisabled), for two reasons. Pebble would block writers while they
// hold the key lock. And if a corrupt sstable makes compactions fail, Pebble would stall forever, including the flush
// that Repair.Rebuild needs to fix it. While compactions are failing, the store does not stall at all, but rejects the
// writes that other replicas can take.
const (
	// l0IngestThreshold is the number of L0 sublevels at which ingestions wait, long before client writes stall. If it were
	// any lower, they would wait for compactions that are still throttled.
	l0IngestThreshold = disk.L0UnthrottledSublevels
	// l0StallThreshold is the number of L0 sublevels at which writes stall. It is well above the point at which
	// compactions run unthrottled (see disk.Urgency), so that they can absorb a burst. If compactions are failing, the
	// store instead rejects client puts and new hints, as it does when disk space is low.
	l0StallThreshold = 20
	// l0RejectThreshold is the number of L0 sublevels at which a store with failing compactions rejects all writes that
	// add data, as it does when the disk is full. Otherwise replication would keep adding sublevels for as long as the
	// corruption lasts.
	l0RejectThreshold = 2 * l0StallThreshold
	// stallPollInterval is how often a stalled writer rechecks the sublevel count.
	stallPollInterval = 10 * time.Millisecond
)

// WriteKind classifies a write by its origin. It determines whether the write is accepted when disk space is low or the
// partition is quarantined.
type WriteKind uint8

// The kinds of write.
const (
	KindPut    WriteKind = iota // a client's put, on the coordinator or another replica
	KindDelete                  // a client's delete
	KindJoin                    // an object replicated from another node
	KindHint                    // a hint stored for another node
	KindNote                    // a hint's delivery is recorded, or the hint is deleted
	KindRepair                  // read repair or anti-entropy
	KindRefill                  // data from other replicas that rebuilds a quarantined partition
)

// writeController stalls or rejects writes based on free disk space and the number of L0 sublevels.
type writeController struct {
	engine            *engine
	db                *database
	compactionFailing atomic.Bool // the last compaction out of L0 failed
	sublevels         atomic.Int32
	pendingUpdates    atomic.Int32 // pending requests to refresh the L0 sublevel count
	largeWriteSem     semaphore    // see waitIfLarge; acquired before key locks
}

var errTooManySublevels = errors.New("too many L0 sublevels")

// updateSublevels refreshes the L0 sublevel count. It runs asynchronously because Pebble calls event listeners with its
// mutex held, and DB.Metrics takes the same mutex. Concurrent requests are coalesced.
func (wc *writeController) updateSublevels() {
	if !wc.engine.fs.IsOpen() || !wc.engine.gate.enter() {
		return
	}
	if wc.pendingUpdates.Add(1) > 1 {
		wc.engine.gate.leave()
		return
	}

	// Repeat until no request has arrived during the last update.
	wc.engine.workers.Go(func() {
		defer wc.engine.gate.leave()
		for served := int32(1); served != 0; served = wc.pendingUpdates.Add(-served) {
			n := wc.db.pebble.Metrics().Levels[0].Sublevels
			if n >= l0IngestThreshold { // the lowest count at which anything waits
				n = wc.l0Depth(n)
			}
			wc.sublevels.Store(n)
			if n >= l0StallThreshold {
				wc.engine.log.Warn("write stall: too many L0 sublevels", fmt.Errorf("%w: %d; writes wait for compactions, or are rejected if a corrupt sstable blocks them", errTooManySublevels, n))
			}
		}
	})
}

// l0Depth returns the largest number of L0 sstables that overlap at one key, which is at most the number of sublevels.
// Pebble compacts L0 by this measure. Narrow sstables that each overlap only the previous one add any number of sublevels
// without starting a compaction, so a stall on their account would never end.
func (wc *writeController) l0Depth(sublevels int32) int32 {
	levels, err := wc.db.pebble.SSTables()
	if err != nil {
		wc.engine.log.Warn("cannot list L0 sstables", err)
		return sublevels
	}

	// Sweep over the sstables' bounds. The depth at a start key is the number of sstables that have started but not
	// ended.
	var starts, ends []string
	for _, table := range levels[0] {
		starts = append(starts, string(table.Smallest.UserKey))
		ends = append(ends, string(table.Largest.UserKey))
	}
	slices.Sort(starts)
	slices.Sort(ends)

	depth := 0
	for i, start := range starts {
		ended, _ := slices.BinarySearch(ends, start)
		depth = max(depth, i+1-ended)
	}
	return min(int32(depth), sublevels)
}

func (wc *writeController) onCompactionEnd(info pebble.CompactionInfo) {
	fromL0 := slices.ContainsFunc(info.Input, func(from pebble.LevelInfo) bool { return from.Level == 0 })
	if fromL0 && !errors.Is(info.Err, pebble.ErrCancelledCompaction) {
		wc.compactionFailing.Store(info.Err != nil)
	}
	wc.updateSublevels()
}

// waitIfStalled blocks while L0 has too many sublevels and compactions are able to reduce them. It does not block when
// disk space is low, so that the write can fail over to another replica immediately.
func (wc *writeController) waitIfStalled(ctx context.Context) error {
	return wc.waitForSublevels(ctx, l0StallThreshold)
}

// waitForSublevels is like waitIfStalled, with the given threshold.
func (wc *writeController) waitForSublevels(ctx context.Context, threshold int32) error {
	isStalled := func() bool {
		return wc.sublevels.Load() >= threshold && !wc.compactionFailing.Load() && wc.engine.space.State().Level == disk.SpaceOK
	}

	for stalled := false; isStalled(); stalled = true {
		// Count each stalled write once. An ingestion, which backs off at a lower threshold, is not a write stall.
		if !stalled && threshold == l0StallThreshold {
			wc.engine.counters.Stalls.Add(1)
		}
		select {
		case <-time.After(stallPollInterval):
		case <-wc.engine.closing:
			return ErrClosed
		case <-wc.engine.fault.Done():
			return wc.engine.fault.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// l0Pressure expresses the number of L0 sublevels as a disk space level, so that a compaction backlog rejects writes by
// the same rules as low disk space. It is SpaceOK as long as compactions succeed.
func (wc *writeController) l0Pressure() disk.SpaceLevel {
	switch n := wc.sublevels.Load(); {
	case n < l0StallThreshold, !wc.compactionFailing.Load():
		return disk.SpaceOK
	case n >= l0RejectThreshold:
		return disk.SpaceFull
	}
	return disk.SpaceLow
}

// admit returns ErrFull if a write must be rejected because disk space is low or L0 has too many sublevels. grown is
// the write's net change in stored bytes, and newCopy is true if the write creates a hint that carries a value.
//
// A write that does not grow the store is accepted unless it is a client's put. Puts are the exception because even an
// overwrite takes space until the old value is compacted away, and a client can repeat it indefinitely.
func (wc *writeController) admit(kind WriteKind, grown int, newCopy bool) error {
	st := wc.engine.space.State()
	var err error
	switch note := kind == KindNote; { // recording a hint's delivery rewrites the whole hint, so it needs some space too
	case !isAllowedAt(st.Level, kind, grown, newCopy) && (!note || st.Free <= st.Full/2):
		err = fmt.Errorf("%w: %d bytes free, low watermark is %d", ErrFull, st.Free, st.Low)
	case !isAllowedAt(wc.l0Pressure(), kind, grown, newCopy) && !note:
		err = fmt.Errorf("%w: %w", ErrFull, errTooManySublevels)
	default:
		return nil
	}
	wc.engine.counters.Refused.Add(1)
	return err
}

// isAllowedAt reports whether a write is accepted at the given space level.
func isAllowedAt(l disk.SpaceLevel, kind WriteKind, grown int, newCopy bool) bool {
	switch {
	case l == disk.SpaceOK:
		return true
	case kind == KindPut:
		return false
	}
	return grown <= 0 || l == disk.SpaceLow && !newCopy
}
