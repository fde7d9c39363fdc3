package storage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/internal/disk"
)

// The leaf log lets the Merkle trees survive a crash. It consists of a checkpoint for each partition and a record for
// each batch that has changed objects since. A record is part of its batch, so a crash loses both or neither. A wrong
// tree would hide differences from anti-entropy and read leases, so these invariants hold:
//
//   - A batch that changes objects logs either the new values of their leaves, or a reset of their partition, which
//     invalidates every earlier checkpoint of it.
//   - Records hold values rather than differences, so replaying a record that a checkpoint already reflects is
//     harmless. A checkpoint can therefore be taken while writes continue.
//   - The log is valid only if its header holds the start count (how often the store has been opened) of the previous
//     run. A release that does not maintain the log thus invalidates it, and so does deleting the header.
//
// The second byte of a key distinguishes the header, the checkpoints and the records. See doc.go for their format.
var (
	leafLogHeaderKey     = []byte{byte(sectionLeafLog), 0}
	leafCheckpointPrefix = []byte{byte(sectionLeafLog), 1}
	leafRecordPrefix     = []byte{byte(sectionLeafLog), 2}
)

// leafLogHeader returns the header of the run with the given start count. It ends with the rules by which the leaves count
// objects, so that a release with other rules rejects the log; see blockKindTree.
func leafLogHeader(startCount uint64) []byte {
	return append(binary.BigEndian.AppendUint64(nil, startCount), blockKindTree)
}

func leafCheckpointKey(p ring.Partition) []byte {
	return binary.BigEndian.AppendUint32(leafCheckpointPrefix[:2:2], uint32(p))
}

func leafRecordKey(seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 2+8), leafRecordPrefix...), seq)
}

// leafEntry is one entry of the leaf log. The zero value stands for no entry.
type leafEntry struct {
	kind      leafEntryKind
	partition ring.Partition
	segment   ring.Segment
	leaf      merkleLeaf
}

type leafEntryKind byte

const (
	leafValue leafEntryKind = 1 // the new value of a leaf
	leafReset leafEntryKind = 2 // objects of the partition have changed in a way that is not logged
)

// deferredIndex, plus twice the count of a leaf's deferred objects, follows the leaf's entry if there are any. Releases up to
// 0.12.0 take that for the reset of a partition that does not exist, and ignore it.
const deferredIndex = 1<<31 | 1

func (e *leafEntry) appendTo(dst []byte) []byte {
	index := (uint64(e.partition)*ring.SegmentsPerPartition + uint64(e.segment)) << 1
	switch e.kind {
	case leafReset:
		dst = binary.AppendUvarint(dst, index|1)
	case leafValue:
		dst = binary.BigEndian.AppendUint64(binary.AppendUvarint(dst, index), e.leaf.hash)
		for _, n := range [...]int32{e.leaf.objects, e.leaf.expiring, e.leaf.prunable} {
			dst = binary.AppendUvarint(dst, uint64(uint32(n)))
		}
		if e.leaf.deferred > 0 {
			dst = binary.AppendUvarint(dst, deferredIndex+2*uint64(e.leaf.deferred))
		}
	}
	return dst
}

var errLeafLog = fmt.Errorf("%w: malformed leaf log record", ErrCorrupt)

// decodeLeafEntries calls visit for each entry in raw.
func decodeLeafEntries(raw []byte, visit func(leafEntry)) error {
	valid := true
	next := func() uint32 {
		v, n := binary.Uvarint(raw)
		raw = raw[max(n, 0):]
		valid = valid && n > 0 && v <= math.MaxUint32
		return uint32(v)
	}

	for len(raw) > 0 {
		// The lowest bit distinguishes a reset from a leaf value; see doc.go.
		index := next()
		e := leafEntry{kind: leafReset, partition: ring.Partition(index / 2 / ring.SegmentsPerPartition), segment: ring.Segment(index / 2 % ring.SegmentsPerPartition)}
		if index&1 == 0 {
			if len(raw) < 8 {
				return errLeafLog
			}
			e.kind = leafValue
			e.leaf.hash = binary.BigEndian.Uint64(raw)
			raw = raw[8:]
			e.leaf.objects = int32(next())
			e.leaf.expiring = int32(next())
			e.leaf.prunable = int32(next())
			if following, _ := binary.Uvarint(raw); following > deferredIndex {
				e.leaf.deferred = int32((next() - deferredIndex) / 2)
			}
		}
		if !valid {
			return errLeafLog
		}
		visit(e)
	}
	return nil
}

// leafLog appends records to the leaf log.
type leafLog struct {
	seq    atomic.Uint64 // sequence number of the latest record
	room   atomic.Int64  // bytes that may still be appended before the log is truncated
	onFull func()        // requests a checkpoint; must not block
}

// leafRecordOverhead is charged for each record in addition to its entries, because it costs time to replay.
const leafRecordOverhead = 24

// add adds a record with the given encoded entries to b.
func (l *leafLog) add(b *pebble.Batch, entries []byte) error {
	if len(entries) == 0 {
		return nil
	}
	if l.room.Add(-int64(len(entries)+leafRecordOverhead)) <= 0 {
		l.onFull()
	}
	return b.Set(leafRecordKey(l.seq.Add(1)), entries, nil)
}

// addGroup adds one record with the entries of a group of writes to their merged batch.
func (l *leafLog) addGroup(b *pebble.Batch, group []pendingCommit) error {
	entries := make([]byte, 0, 512)
	for i := range group {
		entries = group[i].leaf.appendTo(entries)
		for j := range group[i].unitLeaves {
			entries = group[i].unitLeaves[j].appendTo(entries)
		}
	}
	return l.add(b, entries)
}

// addReset adds a record to b that invalidates partition p's checkpoint. Partitions.loggedTree must already return nil
// for p, or the next checkpoint could miss the changes in b.
func (l *leafLog) addReset(b *pebble.Batch, p ring.Partition) error {
	return l.add(b, (&leafEntry{kind: leafReset, partition: p}).appendTo(nil))
}

// truncateSoon requests a checkpoint of all trees and the truncation of the log.
func (l *leafLog) truncateSoon() {
	l.room.Store(math.MinInt64 / 2)
	l.onFull()
}

// loggedTree returns a partition's Merkle tree if its leaves may be logged and checkpointed, and otherwise nil. During
// an ingestion they may not, because they lag behind the objects. After a forced recovery from the loss of a majority no
// tree is logged, because object hashes can differ at the next start.
func (ps *Partitions) loggedTree(state *PartitionState) *merkleTree {
	if t := state.tree; t != nil && t.built.Load() && !state.isQuarantined() && ps.forced.Load() == nil && ps.reservationIn(state.Partition) == nil {
		return t
	}
	return nil
}

// leafEntry returns what the transaction adds to the leaf log. The key lock keeps the leaf unchanged until onApplied.
func (t *Tx) leafEntry(segment ring.Segment) leafEntry {
	if t.object == t.prevObject {
		return leafEntry{}
	}
	tree := t.store.Partitions.loggedTree(t.state)
	if tree == nil {
		return leafEntry{kind: leafReset, partition: t.state.Partition}
	}
	return leafEntry{leafValue, t.state.Partition, segment, tree.leafAt(segment).plus(t.leafChange())}
}

// openLog replays the leaf log, for the first Install to restore the trees from, and adds the header for this run to b.
// It deletes a log that is invalid or unreadable.
func (ts *Trees) openLog(b *pebble.Batch) error {
	log := &ts.commits.leafLog
	log.room.Add(ts.minLogBytes())
	header, err := ts.db.get(leafLogHeaderKey)
	valid := bytes.Equal(header, leafLogHeader(ts.engine.startCount-1))
	if valid {
		err = ts.replayLog(log)
	}
	if err != nil {
		ts.engine.log.Warn("cannot read the leaf log; rebuilding the Merkle trees", err)
	}
	if !valid || err != nil {
		lower, upper := sectionLeafLog.bounds()
		if err := ts.db.deleteRange(b, lower, upper); err != nil {
			return err
		}
	}
	return b.Set(leafLogHeaderKey, leafLogHeader(ts.engine.startCount), nil)
}

// minLogBytes is the least size at which the leaf log is truncated. By default it holds 100,000 to 280,000 writes.
func (ts *Trees) minLogBytes() int64 { return ts.engine.opts.MemTableBytes / 4 }

// replayLog reads the checkpoints, which sort first, and applies the later records to them.
func (ts *Trees) replayLog(log *leafLog) error {
	trees := map[ring.Partition]*treeCheckpoint{}
	err := ts.db.iterate(context.Background(), leafCheckpointPrefix, prefixEnd(leafRecordPrefix), func(key, value []byte) error {
		var seq uint64
		switch {
		case key[1] == leafRecordPrefix[1] && len(key) == 2+8:
			seq = binary.BigEndian.Uint64(key[2:])
			log.room.Add(-int64(len(value) + leafRecordOverhead))
		case key[1] == leafCheckpointPrefix[1] && len(key) == 2+4 && len(value) >= 8+sha256.Size:
			seq = binary.BigEndian.Uint64(value)
			trees[ring.Partition(binary.BigEndian.Uint32(key[2:]))] = &treeCheckpoint{seq: seq, secret: [sha256.Size]byte(value[8:])}
			value = value[8+sha256.Size:]
		default:
			return errLeafLog
		}

		log.seq.Store(max(seq, log.seq.Load()))
		return decodeLeafEntries(value, func(e leafEntry) {
			// Skip the entries that the partition's checkpoint already reflects, or that have no checkpoint to apply to.
			switch t := trees[e.partition]; {
			case t == nil || seq < t.seq:
			case e.kind == leafReset:
				delete(trees, e.partition)
			default:
				t.leaves[e.segment] = e.leaf
			}
		})
	})

	for p, t := range trees {
		// A tree from checkpointFile comes with cached metadata.
		if err == nil && ts.partitions.checkpoints[p] == nil {
			ts.partitions.checkpoints[p] = t
		}
	}
	return err
}

// checkpointSoon requests a new checkpoint of t.
func (ts *Trees) checkpointSoon(t *merkleTree) {
	t.checkpointed.Store(false)
	ts.requestCheckpoint()
}

// requestCheckpoint runs checkpoint in the background. Concurrent requests are coalesced.
func (ts *Trees) requestCheckpoint() {
	if !ts.engine.fs.IsOpen() || !ts.engine.gate.enter() {
		return
	}
	if ts.checkpointRequests.Add(1) > 1 {
		ts.engine.gate.leave()
		return
	}
	ts.engine.workers.Go(func() {
		defer ts.engine.gate.leave()
		for served := int32(1); served != 0; served = ts.checkpointRequests.Add(-served) {
			if err := ts.checkpoint(); err != nil && !ts.engine.fault.Failed() {
				ts.engine.log.Warn("cannot checkpoint the Merkle trees", err)
			}
		}
	})
}

// checkpoint saves the trees that have no current checkpoint. If the leaf log is full, it saves all trees and truncates
// the log.
func (ts *Trees) checkpoint() error {
	l := ts.partitions.layout.Load()
	log := &ts.commits.leafLog
	if l == nil || ts.engine.space.State().Level == disk.SpaceFull {
		return nil
	}
	if err := ts.checkpointSem.acquire(context.Background(), ts.engine.fault); err != nil {
		return err
	}
	defer ts.checkpointSem.release()

	// Choose the trees to save. A truncation deletes the records on which all of them depend.
	truncate := log.room.Load() <= 0
	if truncate {
		log.room.Store(ts.minLogBytes())
	}

	due := map[*merkleTree]bool{}
	for i := range l.states {
		if t := ts.partitions.loggedTree(l.states[i].Load()); t != nil && (!t.checkpointed.Swap(true) || truncate) {
			due[t] = true
		}
	}
	if len(due) == 0 && !truncate {
		return nil
	}

	// Writes that began before a tree was built log resets, which would invalidate the new checkpoint if they came
	// after it. The second wait ensures that the trees reflect every record before seq.
	err := ts.partitions.locks.waitForHolders(ts.engine.fault)
	seq := log.seq.Add(1)
	err = errors.Join(err, ts.partitions.locks.waitForHolders(ts.engine.fault))
	if err != nil {
		return err
	}

	size, err := ts.saveTrees(l, due, seq)
	if err == nil && truncate {
		log.room.Add(2 * size) // so that checkpoints add at most half to the bytes logged
		err = ts.truncateLog(l, due, seq)
	}
	return errors.Join(err, ts.commits.syncWAL())
}

// saveTrees writes a checkpoint of each tree in due, and returns their total size. It removes trees from due that can
// no longer be saved.
func (ts *Trees) saveTrees(l *partitionTable, due map[*merkleTree]bool, seq uint64) (size int64, err error) {
	for i := range l.states {
		state := l.states[i].Load()
		t := ts.partitions.loggedTree(state)
		if !due[t] {
			delete(due, state.tree)
			continue
		}

		secret := sha256.Sum256(t.secret)
		value := append(binary.BigEndian.AppendUint64(nil, seq), secret[:]...)
		for segment := range ring.Segment(ring.SegmentsPerPartition) {
			// A leaf that is read during a write may be inconsistent, but that write's record supersedes it.
			if leaf := t.leafAt(segment); leaf != (merkleLeaf{}) {
				value = (&leafEntry{leafValue, state.Partition, segment, leaf}).appendTo(value)
			}
		}

		size += int64(len(value))
		b := ts.db.pebble.NewBatch()
		if err := ts.apply(b, b.Set(leafCheckpointKey(state.Partition), value, nil)); err != nil {
			return size, err
		}
	}
	return size, nil
}

// truncateLog deletes the records before seq, and the checkpoints of all trees but the saved ones, because the deleted
// records may have invalidated them. While there is unrepaired corruption it also deletes the header, so that the next
// start scans all objects and finds the corruption again.
func (ts *Trees) truncateLog(l *partitionTable, saved map[*merkleTree]bool, seq uint64) error {
	b := ts.db.pebble.NewBatch()
	var header []byte
	if !ts.reader.corruptions.any() {
		header = leafLogHeader(ts.engine.startCount)
	}
	err := errors.Join(setOrDelete(b, leafLogHeaderKey, header), ts.db.deleteRange(b, leafRecordPrefix, leafRecordKey(seq)))
	for i := range l.states {
		if state := l.states[i].Load(); !saved[state.tree] {
			err = errors.Join(err, b.Delete(leafCheckpointKey(state.Partition), nil))
		}
	}
	return ts.apply(b, err)
}

// apply applies b, unless building it has failed with err. It bypasses the commit queue, so it never returns if
// the disk fails meanwhile, and must not run on a caller's goroutine.
func (ts *Trees) apply(b *pebble.Batch, err error) error {
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return ts.commits.applyBatch(b, pebble.NoSync)
}

// invalidateLog durably invalidates the leaf log until its next truncation, before an operation that may lose objects
// or parts of the log. The caller holds checkpointSem until that operation has ended.
func (ts *Trees) invalidateLog() error {
	b := ts.db.pebble.NewBatch()
	if err := ts.apply(b, b.Delete(leafLogHeaderKey, nil)); err != nil {
		return err
	}
	return ts.commits.syncWAL()
}
