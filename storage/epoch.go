package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hengedb/henge/ring"
)

// EpochTable manages each partition's GC epochs, which record the tombstone GC rounds that this store has taken part
// in, and its quarantine flag, which is set if the store was rolled back to before such a round (protocol rule R5). A change is made
// durable first, then enforced on writes, and finally published to reads.
type EpochTable struct {
	engine     *engine
	db         *database
	partitions *Partitions
	meta       *Meta
	changes    *Changes
	changeSem  semaphore // serializes updates of the tombstone GC epochs
}

// Of returns the tombstone GC epochs of partition p, or the zero value if no cluster state is installed.
func (et *EpochTable) Of(p ring.Partition) Epochs {
	if l := et.partitions.layout.Load(); l != nil && int(p) < len(l.states) {
		return l.states[p].Load().Epochs
	}
	return Epochs{}
}

// Quarantined returns the partitions that are out of service because this node's copy was rolled back.
func (et *EpochTable) Quarantined() []ring.Partition {
	var quarantined []ring.Partition
	if l := et.partitions.layout.Load(); l != nil {
		for i := range l.states {
			if l.states[i].Load().Epochs.Fenced {
				quarantined = append(quarantined, ring.Partition(i))
			}
		}
	}
	return slices.Clip(quarantined)
}

// Change updates the GC epochs of the given partitions. It calls the callback for each partition, and stores the result
// if the callback returns true. It returns nil once the new epochs are durable and all writes admitted under the old
// ones have been applied. From then on, a write is rejected with ErrEpoch if its object was read before the latest
// round began. Calls are serialized, so the callback must not block.
func (et *EpochTable) Change(ctx context.Context, partitions []ring.Partition, change func(ring.Partition, Epochs) (Epochs, bool)) error {
	return et.changeWith(ctx, partitions, change, nil)
}

// changeWith is like Change, but also writes the given meta records in the same batch.
func (et *EpochTable) changeWith(ctx context.Context, partitions []ring.Partition, change func(ring.Partition, Epochs) (Epochs, bool), extra map[string][]byte) error {
	if err := et.engine.enter(); err != nil {
		return err
	}
	defer et.engine.gate.leave()
	l := et.partitions.layout.Load()
	if l == nil {
		return ErrNoClusterState
	}
	if err := et.changeSem.acquire(ctx, et.engine.fault); err != nil {
		return err
	}
	defer et.changeSem.release()

	// Compute the new epochs and their meta records.
	next := map[ring.Partition]Epochs{}
	records := map[string][]byte{}
	maps.Copy(records, extra)
	quarantined := false
	var err error
	for _, p := range partitions {
		if int(p) >= len(l.states) {
			err = errors.Join(err, fmt.Errorf("partition %d is out of range: the ring has %d", p, len(l.states)))
			continue
		}
		e, changed := change(p, l.states[p].Load().Epochs)
		if !changed {
			continue
		}
		// ForgetExcluded resets a partition to this value, which deletes its record.
		if e == (Epochs{Awaited: true}) && l.states[p].Load().excluded {
			next[p] = e
			records[epochRecordName(p)] = nil
			continue
		}
		e.Known = true
		e.Awaited = false
		quarantined = quarantined || e.Fenced && !l.states[p].Load().Epochs.Fenced
		next[p] = e
		records[epochRecordName(p)] = e.encode()
	}

	if err != nil || len(next) == 0 {
		return err
	}

	// A store that was rolled back (hence the quarantine) has also lost change log records.
	if quarantined {
		maps.Copy(records, et.changes.markGap())
	}
	if err := et.meta.putAll(ctx, et.db.pebble.NewBatch(), records, func() {}); err != nil {
		return fmt.Errorf("persist GC epochs: %w", err)
	}

	// Enforce the new epochs on writes, wait for the writes that began under the old ones, and only then tag reads with
	// them.
	et.partitions.swapEpochs(l, next)
	if err := et.partitions.locks.waitForHolders(et.engine.fault); err != nil {
		return err
	}
	et.partitions.layoutMu.Lock()
	defer et.partitions.layoutMu.Unlock()
	et.partitions.publishEpochsLocked(l)
	return nil
}

// Await waits for any update of the GC epochs that is in progress. During an update, EpochTable.Of already returns the
// new epoch, while objects that are read may still be tagged with the old one. After Await returns, they are tagged
// with the new one.
func (et *EpochTable) Await(ctx context.Context) error {
	err := et.changeSem.acquire(ctx, et.engine.fault)
	if err == nil {
		et.changeSem.release()
	}
	return err
}

// ForgetExcluded durably deletes the GC epochs of the empty partitions whose preference lists exclude this node. Their
// GC rounds proceed without it, so it must fetch the epochs again (Epochs.Awaited) if it returns to a preference list.
// ForgetExcluded returns the number of such partitions that keep their epochs, because they still have objects or hints
// or are quarantined.
func (et *EpochTable) ForgetExcluded(ctx context.Context) (remaining int, err error) {
	if err := et.engine.enter(); err != nil {
		return 0, err
	}
	defer et.engine.gate.leave()

	// Keep the cluster state from changing, so that an excluded partition that is found empty stays empty.
	if err := et.partitions.installSem.acquire(ctx, et.engine.fault); err != nil {
		return 0, err
	}
	defer et.partitions.installSem.release()

	l := et.partitions.layout.Load()
	if l == nil {
		return 0, ErrNoClusterState
	}
	var excluded []ring.Partition
	for i := range l.states {
		if state := l.states[i].Load(); state.excluded && !state.Epochs.Awaited {
			excluded = append(excluded, state.Partition)
		}
	}
	if len(excluded) == 0 {
		return 0, nil
	}

	// Wait for the writes that began under an earlier cluster state, because they could still add data.
	if err := et.partitions.locks.waitForHolders(et.engine.fault); err != nil {
		return 0, err
	}
	var readErr error
	err = et.Change(ctx, excluded, func(p ring.Partition, e Epochs) (Epochs, bool) {
		hasData, err := et.hasData(p, len(l.states))
		readErr = errors.Join(readErr, err)
		if err != nil || hasData || e.Fenced {
			remaining++
			return e, false
		}
		return Epochs{Awaited: true}, true
	})
	return remaining, errors.Join(err, readErr)
}

// hasData reports whether the store has objects or hints in partition p of q.
func (et *EpochTable) hasData(p ring.Partition, q int) (bool, error) {
	if hasObjects, err := et.partitions.hasKeys(sectionObject, p, q); err != nil || hasObjects {
		return hasObjects, err
	}
	return et.partitions.hasKeys(sectionHint, p, q)
}

// checkPreferenceList rejects a write that adds data to a partition whose preference list excludes this node (protocol
// rule R5). Hints and objects that are left from an earlier layout can still be changed and deleted, because no GC round
// runs until they are gone.
func (t *Tx) checkPreferenceList() error {
	addsHint := t.hint != nil && t.prevHint == nil
	addsObject := t.object != nil && t.prevObject == nil
	if t.state.excluded && (addsHint || addsObject) {
		return ErrExcluded
	}
	return nil
}

// persistZeroEpochs runs just before tombstone GC is enabled. For each partition without a stored GC epoch, it records
// that no GC round has run yet, because from then on a missing record means that the store is new and may have missed
// rounds. It covers only the partitions in whose preference lists this node already was as a member, since it may have
// missed a round of any other.
func (et *EpochTable) persistZeroEpochs(d *ring.State) error {
	l := et.partitions.layout.Load()
	if l == nil || !d.Reaping {
		return nil
	}
	et.partitions.layoutMu.Lock()
	member := l.isMember
	et.partitions.layoutMu.Unlock()
	if !member {
		return nil
	}

	var unknown []ring.Partition
	for i := range l.states {
		if state := l.states[i].Load(); !state.Epochs.Known && !state.Epochs.Awaited && !state.excluded {
			unknown = append(unknown, ring.Partition(i))
		}
	}
	return et.Change(context.Background(), unknown, func(_ ring.Partition, e Epochs) (Epochs, bool) {
		return e, !e.Known && !e.Awaited
	})
}

// epochsUnder returns a partition's GC epochs under a new cluster state. Once tombstone GC is enabled, a store without
// data in the partition must fetch the epochs from a cluster member before its first write (Epochs.Awaited) in two
// cases:
//   - The store has no record of the epochs (it is new, or see ForgetExcluded), although a round may already have purged
//     tombstones (protocol rule R5).
//   - The node is not a cluster member. Rounds proceed without it, so its outdated epochs would be mistaken for a disk
//     that was rolled back.
//
// A store that has data in the partition keeps its epochs, even if they are zero.
func (et *EpochTable) epochsUnder(d *ring.State, state *PartitionState) (Epochs, error) {
	e := state.Epochs
	if e.Awaited && (d.Reaping || state.excluded) { // still empty, because it has accepted no writes
		return e, nil
	}
	e.Awaited = false
	if !d.Reaping || e.Fenced || e.Known && et.partitions.isMember(d) {
		return e, nil
	}
	if hasData, err := et.hasData(state.Partition, len(d.Layout)); err != nil || hasData {
		return e, err
	}
	return Epochs{Awaited: true}, nil
}

// deleteAwaited durably deletes the stored GC epochs of the partitions whose epochs must be fetched from a member.
// Otherwise a restart would load the stale epochs, and conclude from the GC rounds that ran without this node that its
// disk was rolled back.
func (et *EpochTable) deleteAwaited(ctx context.Context) error {
	if l := et.partitions.layout.Load(); !l.hasAwaitedEpochs() { // the common case
		return nil
	}
	if err := et.changeSem.acquire(ctx, et.engine.fault); err != nil {
		return err
	}
	defer et.changeSem.release()

	// Only partitions that have a stored record need a deletion.
	if err := et.meta.recordSem.acquire(ctx, et.engine.fault); err != nil {
		return err
	}
	saved := et.meta.snapshotLocked()
	et.meta.recordSem.release()

	old := map[string][]byte{}
	l := et.partitions.layout.Load()
	for i := range l.states {
		name := epochRecordName(ring.Partition(i))
		if saved[name] != nil && l.states[i].Load().Epochs.Awaited {
			old[name] = nil
		}
	}
	if len(old) == 0 {
		return nil
	}
	if err := et.meta.putAll(ctx, et.db.pebble.NewBatch(), old, func() {}); err != nil {
		return fmt.Errorf("delete stale GC epochs: %w", err)
	}
	return nil
}

// epochRecordName returns the name of the meta record that holds partition p's GC epochs.
func epochRecordName(p ring.Partition) string {
	return string(binary.BigEndian.AppendUint32([]byte(metaEpochs), uint32(p)))
}

// loadAll reads the persisted GC epochs of every partition.
func (et *EpochTable) loadAll(partitions int) ([]Epochs, error) {
	loaded := make([]Epochs, partitions)
	for i := range loaded {
		raw, err := et.db.get(metaKey(epochRecordName(ring.Partition(i))))
		if err == nil && raw != nil {
			loaded[i], err = decodeEpochs(raw)
		}
		if err != nil {
			return nil, fmt.Errorf("load GC epochs of partition %d: %w", i, err)
		}
	}
	return loaded, nil
}
