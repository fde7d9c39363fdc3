package storage

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Trees builds the hash trees of the partitions, and reads them.
type Trees struct {
	engine     *engine
	db         *database
	partitions *Partitions
	reader     *reader
	heads      *heads
	building   token // one Build at a time
}

// Residue counts the objects of a partition, and among them the objects that reaping looks for.
type Residue struct {
	Objects int // all, deleted ones too
	Mortal  int // objects that are deleted, or expire some day
	Wide    int // objects whose context names more writes than they hold
}

// Any reports whether there is something to reap, now or some day.
func (r Residue) Any() bool { return r.Mortal > 0 || r.Wide > 0 }

// Residue counts partition p's. It is not known where Root is not.
func (ts *Trees) Residue(p ring.Partition) (left Residue, known bool) {
	t := ts.partitions.treeOf(p)
	if t == nil || !t.built.Load() {
		return Residue{}, false
	}
	return Residue{Objects: int(t.allObjects.Load()), Mortal: int(t.allMortal.Load()), Wide: int(t.allWide.Load())}, true
}

// PositionRange is a range of positions, with both ends.
type PositionRange struct{ First, Last ring.Position }

// Remains returns the parts of partition p that hold the objects which Residue counts, among others. They are not
// known where Residue is not.
func (ts *Trees) Remains(p ring.Partition) (parts []PositionRange, known bool) {
	t := ts.partitions.treeOf(p)
	if t == nil || !t.built.Load() {
		return nil, false
	}
	q := len(ts.partitions.layout.Load().states)
	for i := range ring.Segment(ring.SegmentsPerPartition) {
		if t.mortal[i].Load() == 0 && t.wide[i].Load() == 0 {
			continue
		}
		first, last := p.SegmentRange(i, q)
		if n := len(parts); n > 0 && parts[n-1].Last+1 == first {
			parts[n-1].Last = last
		} else {
			parts = append(parts, PositionRange{first, last})
		}
	}
	return parts, true
}

// Root is the root of partition p's hash tree. It is not known while the tree is being built,
// and where this node holds no replica. Then nothing may be concluded from it. The root may count
// writes that a crash can still undo. A node that tells it to others calls Barrier in between.
func (ts *Trees) Root(p ring.Partition) (root uint64, known bool) {
	t := ts.partitions.treeOf(p)
	if t == nil || !t.built.Load() {
		return 0, false
	}
	return t.root.Load(), true
}

// Leaves are the leaves of partition p's hash tree, one a segment. Under writes they are of no
// one moment. Leaves is otherwise like Root.
func (ts *Trees) Leaves(p ring.Partition) (leaves []uint64, known bool) {
	t := ts.partitions.treeOf(p)
	if t == nil || !t.built.Load() {
		return nil, false
	}
	leaves = make([]uint64, len(t.leaves))
	for i := range t.leaves {
		leaves[i] = t.leaves[i].Load()
	}
	return leaves, true
}

// State reports whether this node holds partition p, and with it a hash tree, and
// whether that is built.
func (ts *Trees) State(p ring.Partition) (held, known bool) {
	t := ts.partitions.treeOf(p)
	return t != nil, t != nil && t.built.Load()
}

// TreeStats count the hash trees.
type TreeStats struct {
	Held  int // partitions: each has a tree
	Known int // trees that are built
}

// Stats counts the trees.
func (ts *Trees) Stats() TreeStats {
	var stats TreeStats
	l := ts.partitions.layout.Load()
	if l == nil {
		return stats
	}
	for i := range l.states {
		if t := ts.partitions.treeOf(ring.Partition(i)); t != nil { //nolint:gosec // there are few
			stats.Held++
			if t.built.Load() {
				stats.Known++
			}
		}
	}
	return stats
}

// These limits bound one step in building a tree. A step has enough segments to make a seek pay. It
// has few enough that their locks and their snapshot are not held for long.
const (
	buildSegments = 64
	buildBytes    = 4 << 20
)

// RecordCost is the cost of reading a record beside its value, in bytes. It takes two microseconds
// of CPU, as long as a KiB or two of value. Background work pays it for each record, or it would
// read a store of small records at the expense of requests.
const RecordCost = 1 << 10

// Build makes the leaves of partition p's hash tree what the disk holds, and the
// tree known. Of a tree that is known already it finds leaves that are not as the
// objects: a block that changed silently, or a bug. Such a leaf is corrected, logged
// and counted.
//
// For each few segments it takes their locks, for as long as a snapshot and a copy of
// their leaves take. Later writes are the difference of a leaf to its copy, so that, again
// under the lock,
//
//	leaf = scan of the snapshot ^ (leaf ^ copy)
//
// Between these steps, when no snapshot is held, it calls pace with the bytes that it
// read, 0 at first and RecordCost for each record among them, and ends with pace's error
// if there is one. One tree of a store is built at a time. ErrCorrupt leaves the tree as
// it was, as far as it came.
func (ts *Trees) Build(ctx context.Context, p ring.Partition, pace func(ctx context.Context, read int) error) error {
	t := ts.partitions.treeOf(p)
	if t == nil {
		return nil
	}
	if err := ts.building.take(ctx, ts.engine.fault); err != nil {
		return err
	}
	defer ts.building.give()
	step := ts.buildStep(p)
	read := 0
	for first := 0; first < ring.SegmentsPerPartition; first += step {
		if err := pace(ctx, read); err != nil {
			return fmt.Errorf("hash tree of partition %d: %w", p, err)
		}
		segments := segmentRange{p, ring.Segment(first), ring.Segment(min(first+step, ring.SegmentsPerPartition) - 1)} //nolint:gosec // at most 1,023
		var err error
		if read, err = ts.buildLeaves(ctx, t, segments); err != nil {
			return fmt.Errorf("hash tree of partition %d: %w", p, err)
		}
		if ts.partitions.treeOf(p) != t {
			return nil // the partition has another tree now, or no tree
		}
	}
	t.built.Store(true)
	return pace(ctx, read)
}

// buildStep is the number of segments of partition p that are scanned at a time.
func (ts *Trees) buildStep(p ring.Partition) int {
	size, err := ts.partitions.Bytes(p)
	if err != nil || size == 0 {
		return buildSegments
	}
	fit := uint64(buildBytes) * ring.SegmentsPerPartition / size
	return int(max(1, min(fit, buildSegments))) //nolint:gosec // at most 64
}

// segmentRange is a few segments of a partition, the last one included.
type segmentRange struct {
	partition   ring.Partition
	first, last ring.Segment
}

// buildLeaves makes the leaves of a few segments what the disk holds, and tells how
// many bytes that were.
func (ts *Trees) buildLeaves(ctx context.Context, t *tree, r segmentRange) (read int, err error) {
	if err := ts.engine.begin(); err != nil {
		return 0, err
	}
	defer ts.engine.gate.leave()
	it, copied, err := ts.snapshot(ctx, t, r)
	if err != nil {
		return 0, err
	}
	scanned, seen, read, err := ts.scanLeaves(ctx, t, r, it)
	if err != nil {
		return read, err
	}
	for i := range copied {
		if copied[i] == scanned[i] {
			continue
		}
		segment := r.first + ring.Segment(i) //nolint:gosec // at most 64
		if err := ts.partitions.locks[segment].take(ctx, ts.engine.fault); err != nil {
			return read, err
		}
		if ts.partitions.treeOf(r.partition) != t { // it was fenced meanwhile, or given up
			ts.partitions.locks[segment].give()
			return read, nil
		}
		if t.leaf(segment) == copied[i] { // no write has changed it since the snapshot
			ts.heads.fill(seen[i])
		}
		t.add(segment, scanned[i].minus(copied[i]))
		wrong := t.built.Load()
		if wrong {
			ts.partitions.renumber(t)
		}
		ts.partitions.locks[segment].give()
		if wrong {
			ts.engine.counters.WrongLeaves.Add(1)
			ts.engine.options.Logger.Error("a leaf of a hash tree was not as the objects on disk; it is corrected, and other replicas will be compared",
				slog.Int("partition", int(r.partition)), slog.Int("segment", int(segment)))
		}
	}
	return read, nil
}

// snapshot copies the leaves of a few segments and opens an iterator over what they
// stood for at that moment.
func (ts *Trees) snapshot(ctx context.Context, t *tree, r segmentRange) (it *pebble.Iterator, copied []leaf, err error) {
	q := len(ts.partitions.layout.Load().states)
	first, _ := r.partition.SegmentRange(r.first, q)
	_, last := r.partition.SegmentRange(r.last, q)
	err = ts.partitions.locks.hold(ctx, r.first, r.last, ts.engine.fault, func() (err error) {
		for i := r.first; i <= r.last; i++ {
			copied = append(copied, t.leaf(i))
		}
		it, err = ts.db.iter(ctx, appendPosition(nil, sectionObject, first), keyAfter(sectionObject, last))
		return err
	})
	return it, copied, err
}

// scanLeaves sums up the objects under an iterator by segment, and closes it. If the tree is not known, it
// returns their heads too, as far as memory takes them.
func (ts *Trees) scanLeaves(ctx context.Context, t *tree, r segmentRange, it *pebble.Iterator) (leaves []leaf, seen [][]namedHead, read int, err error) {
	q := len(ts.partitions.layout.Load().states)
	leaves, seen = make([]leaf, r.last-r.first+1), make([][]namedHead, r.last-r.first+1)
	err = ts.db.visit(ctx, it, func(key, value []byte) error {
		pos, k, err := parseKey(key, sectionObject)
		if err != nil {
			return err
		}
		o, err := ts.partitions.decodeObject(k.Bucket, value, causal.Epoch{})
		if err != nil {
			return ts.reader.scanError(pair{key: k, pos: pos}, err)
		}
		i := pos.Segment(q) - r.first
		h := head{o, o.Digest(t.secret, k.Bucket, k.Key), len(value)}
		leaves[i] = leaves[i].plus(leafFrom(o, h.digest))
		if !t.built.Load() {
			if named := h.named(t, k); ts.heads.takes(named) { // a document may be large
				seen[i] = append(seen[i], named)
			}
		}
		read += len(value) + RecordCost
		return nil
	})
	return leaves, seen, read, err
}
