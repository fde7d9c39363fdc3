package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Hint is what a node stores for hinted handoff to replicas that could not be reached. A node has at most one hint per
// key. A Hint must not be modified once it has been passed to Tx.SetHint.
type Hint struct {
	Targets []ring.NodeID // the replicas that the hint is intended for; at most 255
	Noted   []ring.NodeID // the replicas known to have the hinted version already; at most 255
	W       int           // the largest write quorum that the hint was counted towards
	Since   causal.Stamp  // time of the first write to the hint
	Mark    uint64        // random; replaced with the content, so that handoff detects a concurrent write
	Object  *causal.Object
	// A nil Object makes this a reference hint: it has no copy of the data, and handoff sends the node's own object
	// under the same key.
}

const hintVersion = 1

// maxHintNodes bounds Targets and Noted, whose lengths are encoded in one byte.
const maxHintNodes = 255

var errMalformedHint = errors.New("malformed hint")

// encode returns the stored form of h, as drawn in doc.go.
func (h *Hint) encode() []byte {
	dst := []byte{hintVersion}
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.Since))
	dst = binary.BigEndian.AppendUint64(dst, h.Mark)
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.W))
	for _, nodes := range [][]ring.NodeID{h.Targets, h.Noted} {
		dst = append(dst, byte(len(nodes)))
		for _, id := range nodes {
			dst = binary.BigEndian.AppendUint64(dst, uint64(id))
		}
	}
	if h.Object == nil {
		return dst
	}
	return h.Object.At(causal.Epoch{}).Append(dst)
}

// objectOrNil returns h.Object, or nil if h is nil.
func (h *Hint) objectOrNil() *causal.Object {
	if h == nil {
		return nil
	}
	return h.Object
}

// validate rejects a hint that cannot be encoded.
func (h *Hint) validate() error {
	if n := max(len(h.Targets), len(h.Noted)); n > maxHintNodes {
		return fmt.Errorf("hint lists %d nodes, want at most %d", n, maxHintNodes)
	}
	if h.Object == nil {
		return nil
	}
	return checkObject(h.Object)
}

// decodeHint is the inverse of Hint.encode. The object's values alias raw.
func decodeHint(raw []byte) (*Hint, error) {
	h, rest, err := decodeHintHeader(raw)
	if err != nil || len(rest) == 0 {
		return h, err
	}
	h.Object, err = causal.Decode(rest)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformedHint, err)
	}
	return h, nil
}

// hintHeaderSize covers the version byte, Since, Mark and W.
const hintHeaderSize = 1 + 8 + 8 + 4

// decodeHintHeader decodes everything but the object, whose encoding it returns as rest.
func decodeHintHeader(raw []byte) (h *Hint, rest []byte, err error) {
	if len(raw) < hintHeaderSize {
		return nil, nil, fmt.Errorf("%w: only %d bytes", errMalformedHint, len(raw))
	}
	if raw[0] != hintVersion {
		return nil, nil, fmt.Errorf("%w: unknown version %d", errMalformedHint, raw[0])
	}

	h = &Hint{
		Since: causal.Stamp(binary.BigEndian.Uint64(raw[1:])),
		Mark:  binary.BigEndian.Uint64(raw[9:]),
		W:     int(binary.BigEndian.Uint32(raw[17:])),
	}

	// Each list of nodes is preceded by its length.
	rest = raw[hintHeaderSize:]
	for _, nodes := range []*[]ring.NodeID{&h.Targets, &h.Noted} {
		if len(rest) < 1 || len(rest) < 1+8*int(rest[0]) {
			return nil, nil, fmt.Errorf("%w: truncated node list", errMalformedHint)
		}
		n := int(rest[0])
		rest = rest[1:]
		for range n {
			*nodes = append(*nodes, ring.NodeID(binary.BigEndian.Uint64(rest)))
			rest = rest[8:]
		}
	}
	return h, rest, nil
}

// sinceShift is the number of low bits dropped from a hint's creation timestamp, which rounds it down to a multiple of
// 8.2 s. That is precise enough to report the age of the oldest hint, and keeps the histogram of creation times small.
const sinceShift = 16 + 13

// HintStats summarizes the hints that a node stores.
type HintStats struct {
	Count    int64
	ByTarget map[ring.NodeID]int64 // undelivered hints per target node
	Oldest   causal.Stamp          // creation time of the oldest hint, rounded down to 8.2 s; 0 if there are none
}

// Hints iterates over the stored hints and keeps exact counts of them in memory.
type Hints struct {
	engine     *engine
	db         *database
	partitions *Partitions
	reader     *objectReader

	mu       sync.Mutex // guards the fields below
	count    int64
	byTarget map[ring.NodeID]int64
	bySince  map[causal.Stamp]int64
}

func (hs *Hints) resetCounts() {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.count = 0
	hs.byTarget = map[ring.NodeID]int64{}
	hs.bySince = map[causal.Stamp]int64{}
}

// updateCounts accounts for a key's hint being replaced. Either hint may be nil.
func (hs *Hints) updateCounts(prev, next *Hint) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.addLocked(prev, -1)
	hs.addLocked(next, 1)
}

func (hs *Hints) addLocked(h *Hint, n int64) {
	if h == nil {
		return
	}
	hs.count += n
	addCount(hs.bySince, h.Since>>sinceShift, n)
	for _, id := range h.Targets {
		if !slices.Contains(h.Noted, id) { // count only targets that the hint has not been delivered to
			addCount(hs.byTarget, id, n)
		}
	}
}

// addCount adds n to m[k], and deletes the entry if it becomes zero.
func addCount[K comparable](m map[K]int64, k K, n int64) {
	m[k] += n
	if m[k] == 0 {
		delete(m, k)
	}
}

// Stats returns the hint counts as of the last applied write.
func (hs *Hints) Stats() HintStats {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	stats := HintStats{Count: hs.count, ByTarget: maps.Clone(hs.byTarget)}
	first := true
	for since := range hs.bySince {
		if first || since<<sinceShift < stats.Oldest {
			stats.Oldest = since << sinceShift
			first = false
		}
	}
	return stats
}

// Count returns Stats().Count without allocating.
func (hs *Hints) Count() int64 {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.count
}

// Empty reports whether there are no hints on disk. Unlike Stats, which omits hints in corrupt blocks, it returns an
// error if corruption could be hiding a hint.
func (hs *Hints) Empty() (bool, error) {
	if err := hs.engine.enter(); err != nil {
		return false, err
	}
	defer hs.engine.gate.leave()
	found, err := hs.db.hasKeyIn(sectionHint.bounds())
	return err == nil && !found, err
}

// HintRecord is a hint with its key, as yielded by Hints.All.
type HintRecord struct {
	Key      Key
	Position ring.Position
	Hint     *Hint
}

// All yields the hints in ring order, starting after the given key, or at the beginning if that is nil. It has the same
// guarantees as Store.Scan.
func (hs *Hints) All(ctx context.Context, after *Key) iter.Seq2[HintRecord, error] {
	var from ScanFrom
	if after != nil {
		from.Key = *after
	}
	return hs.Scan(ctx, from, ^ring.Position(0))
}

// Scan is like Store.Scan for hints.
func (hs *Hints) Scan(ctx context.Context, from ScanFrom, last ring.Position) iter.Seq2[HintRecord, error] {
	return func(yield func(HintRecord, error) bool) {
		for p := range hs.reader.scanRaw(ctx, sectionHint, "", from.lowerBound(sectionHint), last) {
			r := HintRecord{Key: p.key, Position: p.pos}
			err := p.err
			if err == nil {
				r.Hint, err = hs.partitions.decodeHint(p.key.Bucket, p.value, p.epoch)
				err = hs.reader.scanError(p, err)
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// Holds reports whether the store has any hint in partition p.
func (hs *Hints) Holds(p ring.Partition) (bool, error) {
	return hs.partitions.enterAndHasKeys(sectionHint, p)
}

// Writes returns how many writes have stored, changed or deleted a hint in partition p since Open. A write is counted
// after it has become visible, and before it releases its key lock. The store must have installed a cluster state.
func (hs *Hints) Writes(p ring.Partition) uint64 {
	return hs.partitions.layout.Load().hintWrites[p].Load()
}

// TotalWrites returns the sum of Writes over all partitions, or 0 if the store has not installed a cluster state.
func (hs *Hints) TotalWrites() (sum uint64) {
	layout := hs.partitions.layout.Load()
	if layout == nil {
		return 0
	}

	for p := range layout.hintWrites {
		sum += layout.hintWrites[p].Load()
	}
	return sum
}

// rebuildCounts recomputes the hint counts from disk. It opens the iterator and resets the counts while it holds all
// key locks, so each concurrent write is counted exactly once. Hints in and after a corrupt block are left out until it
// has been repaired.
func (hs *Hints) rebuildCounts(ctx context.Context) error {
	lower, upper := sectionHint.bounds()
	var it *pebble.Iterator
	err := hs.partitions.locks.withRange(ctx, 0, ring.SegmentsPerPartition-1, hs.engine.fault, func() (err error) {
		it, err = hs.db.newIter(ctx, lower, upper)
		if err == nil {
			hs.resetCounts()
		}
		return err
	})
	if err == nil {
		err = hs.db.drainIter(context.Background(), it, hs.countStored)
	}

	switch {
	case errors.Is(err, ErrCorrupt):
		hs.engine.log.Warn("cannot read some hints", err)
	case err != nil:
		return fmt.Errorf("count hints: %w", err)
	}
	return nil
}

// countStored adds an encoded hint to the counts.
func (hs *Hints) countStored(key, value []byte) error {
	h, _, err := decodeHintHeader(value)
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
		if pos, k, keyErr := parseKey(key, sectionHint); keyErr == nil {
			hs.reader.recordCorruptValue(pos, k, err)
		}
		return err
	}
	hs.updateCounts(nil, h)
	return nil
}
