package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// Repair tracks detected corruption, locates the unreadable key ranges of an sstable, and rebuilds them.
type Repair struct {
	engine      *engine
	db          *database
	commits     *Committer
	meta        *Meta
	actors      *actorSource
	partitions  *Partitions
	changes     *Changes
	corruptions *corruptionList
	hints       *Hints
	index       *Index
	trees       *Trees
	rebuildSem  semaphore // serializes Rebuild; flushes and compactions are not paced while it is held
	ingestSem   semaphore // serializes ingestions with each other and with Rebuild, which all write to rebuildPath
}

// Corruptions returns the corruption that has been detected but not repaired, oldest first.
func (rp *Repair) Corruptions() []Corruption {
	rp.corruptions.mu.Lock()
	defer rp.corruptions.mu.Unlock()
	return slices.Clone(rp.corruptions.list)
}

// Found returns a channel that receives a value when new corruption is detected. It supports one receiver.
func (rp *Repair) Found() <-chan struct{} { return rp.corruptions.found }

// MarkRepaired removes c from the list of known corruptions, after its key range was rebuilt or turned out to be
// readable. If the range could contain hints, it then recounts the stored hints. c is removed first, so that any
// corruption that the recount finds is listed again.
func (rp *Repair) MarkRepaired(ctx context.Context, c Corruption) error {
	rp.corruptions.mu.Lock()
	rp.corruptions.list = slices.DeleteFunc(rp.corruptions.list, c.equal)
	rp.corruptions.mu.Unlock()
	rp.commits.leafLog.truncateSoon() // makes the leaf log valid again
	if !c.span().overlapsSection(sectionHint) {
		return nil
	}
	if err := rp.engine.enter(); err != nil {
		return err
	}
	defer rp.engine.gate.leave()
	return rp.hints.rebuildCounts(ctx)
}

// liveTable is the key range of an sstable file that the LSM uses. After an excise, that can be less than the whole
// file.
type liveTable struct {
	path, name  string
	first, last []byte // inclusive bounds
}

func (t liveTable) span() Span { return Span{bytes.Clone(t.first), successor(t.last), t.name} }

// tablesOverlapping lists the sstables that overlap a span. A compaction may delete them before the caller opens them.
func (rp *Repair) tablesOverlapping(sp Span) ([]liveTable, error) {
	levels, err := rp.db.pebble.SSTables(pebble.WithKeyRangeFilter(sp.lower, sp.upper))
	if err != nil {
		return nil, errors.Join(err, rp.engine.fault.Err())
	}
	var found []liveTable
	for _, level := range levels {
		for _, info := range level {
			table := info.BackingSSTNum.String() + ".sst"
			found = append(found, liveTable{
				name: table, path: rp.engine.directory.FS.PathJoin(rp.engine.directory.Pebble(), table),
				first: bytes.Clone(info.Smallest.UserKey), last: bytes.Clone(info.Largest.UserKey),
			})
		}
	}
	return found, nil
}

// Locate scans the live part of a corrupt sstable block by block, and returns the key ranges that must be rebuilt. It
// returns none if the sstable has been compacted away or has become readable. If only the Bloom filter is corrupt,
// Locate repairs it locally. It periodically calls pace with the bytes read, so that the caller can throttle the scan.
func (rp *Repair) Locate(ctx context.Context, c Corruption, pace func(ctx context.Context, read int) error) ([]Span, error) {
	if err := rp.engine.enter(); err != nil {
		return nil, err
	}
	defer rp.engine.gate.leave()

	// Call pace once per page of data, and not for every key.
	read := 0
	visit := func(_ []byte, size int) error {
		read += size
		if read < pageBytes {
			return nil
		}
		defer func() { read = 0 }()
		return pace(ctx, read)
	}

	// Each gap must reach readable data on both sides in every sstable, or it could not be excised.
	gaps, err := rp.findGaps(ctx, c, visit)
	for i := range gaps {
		if err == nil {
			gaps[i], err = rp.widenSpan(ctx, gaps[i], visit)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("locate corruption in %q: %w", c.Table, err)
	}
	return gaps, nil
}

// findGaps returns the key ranges that the corruption c makes unreadable.
func (rp *Repair) findGaps(ctx context.Context, c Corruption, visit func(key []byte, size int) error) (gaps []Span, err error) {
	if c.Table == "" {
		return []Span{c.span()}, nil
	}
	tables, err := rp.tablesOverlapping(c.span())
	if err != nil {
		return nil, err
	}

	// After an excise, the file can back several virtual sstables.
	for _, p := range tables {
		if p.name != c.Table {
			continue
		}
		found, err := rp.walkTable(ctx, p, p.span(), visit)
		// If every key is readable, the corruption may be in the Bloom filter.
		if err == nil && len(found) == 0 {
			err = rp.repairFilter(ctx, p)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		gaps = append(gaps, found...)
	}
	return gaps, nil
}

// walkTable visits an sstable's keys within a span, and returns the gaps that unreadable blocks leave. A gap starts at
// the last readable key before the corruption and ends just before the next readable key, so that the sstable can be
// excised at both ends.
func (rp *Repair) walkTable(ctx context.Context, t liveTable, within Span, visit func(key []byte, size int) error) (gaps []Span, err error) {
	r, it, err := rp.openTable(ctx, t)
	if err != nil {
		if isCorruption(err) {
			return []Span{t.span()}, nil
		}
		return nil, err
	}
	defer r.Close()  //nolint:errcheck // read-only
	defer it.Close() //nolint:errcheck // repeats it.Error

	// Limit the walk to the live part of the sstable.
	w := &tableWalker{it: it, table: t, visit: visit}
	at := t.first
	if bytes.Compare(within.lower, at) > 0 {
		at = within.lower
	}
	end := successor(t.last)
	if bytes.Compare(within.upper, end) < 0 {
		end = within.upper
	}

	for at != nil {
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		gap, next, err := w.scanToGap(at, end)
		if err != nil {
			return nil, err
		}
		if gap != nil {
			gaps = append(gaps, *gap)
		}
		at = next
	}
	return gaps, nil
}

// openTable opens an sstable directly, bypassing the block cache, which could serve blocks that were read before they
// became corrupt.
func (rp *Repair) openTable(ctx context.Context, t liveTable) (*sstable.Reader, sstable.Iterator, error) {
	f, err := rp.engine.fs.Open(t.path)
	if err != nil {
		return nil, nil, err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(ctx, readable, rp.engine.tableOptions().MakeReaderOptions())
	if err != nil {
		return nil, nil, errors.Join(err, readable.Close())
	}

	// Without its range tombstones, none of the sstable's keys can be trusted, so check that they are readable.
	deletes, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	if deletes != nil {
		deletes.Close()
	}

	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return r, it, nil
}

// tableOptions returns the Pebble options, with defaults applied, for reading and writing sstables directly.
func (e *engine) tableOptions() *pebble.Options {
	o := e.pebbleOptions()
	o.EnsureDefaults()
	return o
}

// tableWalker iterates over one sstable, skipping corrupt blocks.
type tableWalker struct {
	it    sstable.Iterator
	table liveTable
	visit func(key []byte, size int) error
}

// scanToGap visits the keys in [at, end) until it hits a corrupt block. It then returns the unreadable key range and
// the key to resume from, which is nil if that range extends to the end of the sstable.
func (w *tableWalker) scanToGap(at, end []byte) (gap *Span, next []byte, err error) {
	from := bytes.Clone(w.table.first)
	for kv := w.it.SeekGE(at, 0); kv != nil; kv = w.it.Next() {
		if bytes.Compare(kv.K.UserKey, end) >= 0 {
			return nil, nil, nil
		}
		from = append(from[:0], kv.K.UserKey...)
		if err := w.visit(kv.K.UserKey, len(kv.K.UserKey)+kv.V.Len()); err != nil {
			return nil, nil, err
		}
	}

	if err := w.it.Error(); err == nil || !isCorruption(err) {
		return nil, nil, err
	}
	// If the seek itself hit corruption, the unreadable range may start earlier.
	if bytes.Compare(from, at) < 0 {
		from, err = w.lastKeyBefore(at)
		if err != nil {
			return nil, nil, err
		}
	}

	next, err = w.firstKeyAfterGap(from)
	switch {
	case err != nil:
		return nil, nil, err
	case next == nil:
		return &Span{from, successor(w.table.last), w.table.name}, nil, nil
	}
	return &Span{from, next, w.table.name}, next, nil
}

// lastKeyBefore returns the sstable's last key before the given one or, if that is unreadable, the sstable's first key.
func (w *tableWalker) lastKeyBefore(at []byte) ([]byte, error) {
	if kv := w.it.SeekLT(at, 0); kv != nil {
		return bytes.Clone(kv.K.UserKey), nil
	}
	if err := w.it.Error(); err != nil && !isCorruption(err) {
		return nil, err
	}
	return bytes.Clone(w.table.first), nil
}

// firstProbeDistance is how far along the hash ring firstKeyAfterGap first seeks to get past a corrupt block. It spans
// about one key in a store with a billion keys.
const firstProbeDistance = 1 << 34

// firstKeyAfterGap returns the first readable key after the corrupt blocks that follow the given key, or nil. It seeks
// forward at exponentially growing distances, falling back to the end of the sstable, and then iterates backward until
// it hits the corruption.
func (w *tableWalker) firstKeyAfterGap(from []byte) (next []byte, err error) {
	kv := w.it.SeekGE(probeKey(from, firstProbeDistance), 0)
	for step := uint64(firstProbeDistance << 2); kv == nil && step != 0; step <<= 2 {
		kv = w.it.SeekGE(probeKey(from, step), 0)
	}
	if kv == nil {
		kv = w.it.SeekLT(successor(w.table.last), 0)
	}
	for ; kv != nil && bytes.Compare(kv.K.UserKey, from) > 0; kv = w.it.Prev() {
		next = append(next[:0], kv.K.UserKey...)
	}
	if err := w.it.Error(); err != nil && !isCorruption(err) {
		return nil, err
	}
	return next, nil
}

// probeKey returns a Pebble key that lies the given number of ring positions after the given key. If that is past the
// end of the ring, it returns the first key of the next record type.
func probeKey(from []byte, step uint64) []byte {
	at := keyPosition(from)
	if at+step < at {
		return []byte{from[0] + 1}
	}
	return binary.BigEndian.AppendUint64([]byte{from[0]}, at+step)
}

// checkExcisable verifies that an sstable is readable just outside both ends of a span. When Pebble excises the span,
// it treats a side that it cannot read as empty, and would drop that data.
func (rp *Repair) checkExcisable(ctx context.Context, t liveTable, sp Span) error {
	left := bytes.Compare(t.first, sp.lower) < 0
	right := bytes.Compare(t.last, sp.upper) >= 0
	if !left && !right {
		return nil
	}

	r, it, err := rp.openTable(ctx, t)
	if err == nil {
		defer r.Close()  //nolint:errcheck // read-only
		defer it.Close() //nolint:errcheck // repeats it.Error
		if left {
			it.SeekLT(sp.lower, 0)
			err = it.Error()
		}
		if right && err == nil {
			it.SeekGE(sp.upper, 0)
			err = it.Error()
		}
	}
	if err != nil {
		return fmt.Errorf("check excise bounds in %s: %w", t.name, rp.db.iterError(err))
	}
	return nil
}

// widenSpan extends a corrupt key range over adjacent corruption in other sstables, until every sstable is readable
// just outside both ends of the range, which Pebble needs in order to excise it safely.
func (rp *Repair) widenSpan(ctx context.Context, sp Span, visit func(key []byte, size int) error) (Span, error) {
	tables, err := rp.tablesOverlapping(sp)
	if err != nil {
		return Span{}, err
	}

	for _, p := range tables {
		err := rp.checkExcisable(ctx, p, sp)
		// An sstable that is gone needs no check: a compaction has read all of it.
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if !errors.Is(err, ErrCorrupt) {
			return Span{}, err
		}

		// This sstable is corrupt next to the span. Add its gaps, and check all sstables again.
		gaps, failed := rp.walkTable(ctx, p, p.span(), visit)
		if failed != nil {
			return Span{}, failed
		}
		wider := sp
		for _, gap := range gaps {
			wider = wider.union(gap)
		}
		// If the scan found no adjacent corruption, the read error is intermittent.
		if bytes.Equal(wider.lower, sp.lower) && bytes.Equal(wider.upper, sp.upper) {
			return Span{}, err
		}
		return rp.widenSpan(ctx, wider, visit)
	}
	return sp, nil
}

// repairFilter checks the Bloom filter of an sstable whose keys are readable, and rewrites the sstable by a manual
// compaction if the filter is corrupt.
func (rp *Repair) repairFilter(ctx context.Context, t liveTable) error {
	r, it, err := rp.openTable(ctx, t)
	if err != nil {
		return err
	}
	defer r.Close()  //nolint:errcheck // read-only
	defer it.Close() //nolint:errcheck // repeats it.Error

	// Only a prefix seek reads the filter.
	it.SeekPrefixGE(t.first, t.first, 0)
	if err := it.Error(); !isCorruption(err) {
		return err
	}

	// Pebble rewrites a bottom-level sstable only if something above overlaps it. A range key deletion provides that
	// overlap and has no other effect, because the store uses no range keys.
	b := rp.db.pebble.NewBatch()
	end := successor(t.first)
	if err := b.RangeKeyDelete(t.first, end, nil); err != nil {
		return err
	}
	if err := rp.commits.submit(b, func() {}, func() {}).Wait(ctx); err != nil {
		return err
	}
	if err := rp.db.compact(ctx, t.first, end); err != nil {
		return fmt.Errorf("rewrite Bloom filter of %s: %w", t.name, err)
	}
	return nil
}
