package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Record is an object with its key, as yielded by a scan.
type Record struct {
	Key      Key
	Position ring.Position
	Object   *causal.Object
}

// ScanFrom specifies where a scan starts: right after Key if that is set, and otherwise at the first key at or above
// Position.
type ScanFrom struct {
	Position ring.Position
	Key      Key
}

// lowerBound returns the inclusive lower bound of the scan in section s.
func (f ScanFrom) lowerBound(s keySection) []byte {
	if f.Key == (Key{}) {
		return appendPosition(nil, s, f.Position)
	}
	return append(appendKey(nil, s, f.Key.Position(), f.Key), 0)
}

// objectReader reads objects and hints. When it hits corruption, it records it for repair and replaces the actor IDs
// under which the lost versions may have been written.
type objectReader struct {
	engine      *engine
	db          *database
	actors      *actorSource
	partitions  *Partitions
	corruptions *corruptionList
}

// get returns a copy of the stored value, or nil if there is none.
func (r *objectReader) get(ctx context.Context, section keySection, pos ring.Position, k Key) ([]byte, error) {
	var stack [128]byte
	raw, err := lookUp(ctx, r.engine, (*database).get, appendKey(stack[:0], section, pos, k))
	return r.finishRead(pos, k, raw, err)
}

// getLikelyAbsent is like get, but optimized for a key that probably does not exist, such as one that a write did not
// find in the metadata cache.
func (r *objectReader) getLikelyAbsent(ctx context.Context, section keySection, pos ring.Position, k Key) ([]byte, error) {
	var stack [128]byte
	raw, err := lookUp(ctx, r.engine, (*database).getLikelyAbsent, appendKey(stack[:0], section, pos, k))
	return r.finishRead(pos, k, raw, err)
}

// finishRead counts a point lookup and handles corruption in its result.
func (r *objectReader) finishRead(pos ring.Position, k Key, raw []byte, err error) ([]byte, error) {
	r.engine.counters.Reads.Add(1)
	if err != nil && isCorruption(err) {
		return nil, r.handleCorruption(pos, k, err)
	}
	return raw, err
}

// handleCorruption records that k cannot be read, and wraps cause in ErrCorrupt. It replaces the actor IDs of k's
// partition and hint, because their next dot would claim to supersede versions of k that the node no longer has (protocol rule R1).
// IDs created after the corruption was first detected are kept, since every new ID adds an entry to the version vectors
// that it touches. An object from a newer release is not corrupt, and its error is returned unchanged.
func (r *objectReader) handleCorruption(pos ring.Position, k Key, cause error) error {
	if errors.Is(cause, ErrNewer) {
		return cause
	}
	r.engine.counters.CorruptReads.Add(1)
	r.recordCorruptValue(pos, k, cause)
	r.partitions.retireActorsUpTo(r.affectedActorSeq(cause), pos, pos)
	r.actors.hintActors.retire(k)
	return fmt.Errorf("%w: %w", ErrCorrupt, cause)
}

// Scans read a page at a time and hold no iterator while the caller runs, because an open iterator pins obsolete
// sstables. These limits are large enough to amortize the seek, and small enough to buffer a page in memory.
const (
	pageRecords = 256
	pageBytes   = 1 << 20
)

// pageLimits bounds a page. A page always includes its first record, however large.
type pageLimits struct{ records, bytes int }

// isFull reports whether a page of scan results with the given record count and size has no room for another record of
// next bytes.
func (l pageLimits) isFull(records, bytes, next int) bool {
	return records > 0 && (records >= l.records || bytes+next > l.bytes)
}

// rawRecord is an undecoded object or hint from a scan, or the error that ended the scan.
type rawRecord struct {
	key   Key
	pos   ring.Position
	value []byte
	epoch causal.Epoch // the partition's latest tombstone GC round before the record was read
	err   error
}

// ScanBucket is like Scan, for a caller that wants only one bucket. It does not read the large objects of the others, and
// what it yields of those buckets may be outdated, so that it serves only to measure the scan's progress.
func (s *Store) ScanBucket(ctx context.Context, bucket string, from ScanFrom, last ring.Position) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for p := range s.reader.scanRaw(ctx, sectionObject, bucket, from.lowerBound(sectionObject), last) {
			if r, err := s.reader.decodeRecord(p); !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// scanRaw yields the undecoded objects or hints from the given Pebble key up to and including the given ring position,
// skipping quarantined partitions. It stops after yielding an error. The bucket may be empty; see Store.ScanBucket.
func (r *objectReader) scanRaw(ctx context.Context, section keySection, bucket string, lower []byte, last ring.Position) iter.Seq[rawRecord] {
	upper := positionEnd(section, last)
	return func(yield func(rawRecord) bool) {
		for lower != nil {
			var page []rawRecord
			var err error
			page, lower, err = r.readBucketPage(ctx, section, bucket, lower, upper, pageLimits{pageRecords, pageBytes})
			for _, p := range page {
				if r.partitions.stateOf(p.pos).isQuarantined() {
					continue
				}
				if !yield(p) {
					return
				}
			}
			if err != nil {
				yield(rawRecord{err: fmt.Errorf("scan: %w", err)})
				return
			}
		}
	}
}

// rawPage is the result of readPage.
type rawPage struct {
	records []rawRecord
	next    []byte
}

// readPage reads one page of records from [lower, upper). It also returns the first key of the following page, or nil.
func (r *objectReader) readPage(ctx context.Context, section keySection, lower, upper []byte, limits pageLimits) (_ []rawRecord, next []byte, _ error) {
	return r.readBucketPage(ctx, section, "", lower, upper, limits)
}

// readBucketPage is like readPage, but is reliable only for the given bucket, if there is one. See Store.ScanBucket.
func (r *objectReader) readBucketPage(
	ctx context.Context, section keySection, bucket string, lower, upper []byte, limits pageLimits,
) (_ []rawRecord, next []byte, _ error) {
	if err := r.engine.enter(); err != nil {
		return nil, nil, err
	}
	defer r.engine.gate.leave()

	r.engine.counters.Pages.Add(1)
	// Load the epochs before opening the iterator, so that no record is tagged with a later epoch than it was read in.
	raised := r.partitions.raisedEpochs()
	read := func(db *database, lower []byte) (page rawPage, err error) {
		it, err := db.newBucketIter(ctx, lower, upper, bucket)
		if err != nil {
			return page, err
		}

		size := 0
		err = db.drainIter(ctx, it, func(key, value []byte) error {
			pos, k, err := parseKey(key, section)
			if err != nil {
				return err
			}
			if limits.isFull(len(page.records), size, len(value)) {
				page.next = bytes.Clone(key)
				return errStopIteration
			}
			size += len(value)
			page.records = append(page.records, rawRecord{key: k, pos: pos, value: cloneValue(value), epoch: raised.forPosition(pos)})
			return nil
		})
		return page, err
	}

	page, err := lookUp(ctx, r.engine, read, lower)
	if errors.Is(err, ErrCorrupt) {
		r.retireUnreadActors(r.affectedActorSeq(err), lower, upper, page.records)
	}
	return page.records, page.next, err
}

// retireUnreadActors runs after a scan of [lower, upper) has hit corruption. The corrupt block could hold versions of
// any key that the scan did not reach, so all partitions in that part get new version vector actor IDs. IDs created
// after sequence number seq are kept, because they cannot have written to the block.
func (r *objectReader) retireUnreadActors(seq uint64, lower, upper []byte, page []rawRecord) {
	r.engine.counters.CorruptReads.Add(1)
	first := ring.Position(binary.BigEndian.Uint64(lower[1:]))
	if n := len(page); n > 0 {
		first = page[n-1].pos
	}
	last := ^ring.Position(0)
	if len(upper) > 1 {
		last = ring.Position(binary.BigEndian.Uint64(upper[1:])) - 1
	}
	r.partitions.retireActorsUpTo(seq, first, last)
	if lower[0] == byte(sectionHint) {
		r.actors.hintActors.retireUpTo(seq)
	}
}

func (r *objectReader) decodeRecord(p rawRecord) (Record, error) {
	if p.err != nil {
		return Record{}, p.err
	}
	o, err := r.partitions.decodeObject(p.key.Bucket, p.value, p.epoch)
	return Record{Key: p.key, Position: p.pos, Object: o}, r.scanError(p, err)
}

// scanError treats a decoding error during a scan as corruption of that key.
func (r *objectReader) scanError(p rawRecord, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("scan at %q in bucket %q: %w", p.key.Key, p.key.Bucket, r.handleCorruption(p.pos, p.key, err))
}

// recordCorruptTable adds an sstable that Pebble reported as corrupt to the corruption list.
func (r *objectReader) recordCorruptTable(info pebble.DataCorruptionInfo) {
	first, last := info.Bounds.Start, info.Bounds.End.Key
	if len(first) == 0 || len(last) == 0 {
		return
	}
	r.corruptions.add(Corruption{
		Table: r.engine.directory.FS.PathBase(info.Path), Cause: info.Details.Error(), Found: r.engine.opts.Clock.Now(),
		first: bytes.Clone(first), last: bytes.Clone(last), actorSeq: r.actors.lastSeq(),
	})
}

// affectedActorSeq returns the creation sequence number of the newest version vector actor that may have lost writes to
// the given corruption error. It returns maxActorSeq, which selects all actors, if the error names no sstable.
func (r *objectReader) affectedActorSeq(cause error) (seq uint64) {
	if info := pebble.ExtractDataCorruptionInfo(cause); info != nil {
		return r.corruptions.actorSeqFor(r.engine.directory.FS.PathBase(info.Path))
	}
	return maxActorSeq
}

// recordCorruptValue adds a key to the corruption list whose block is intact but whose value cannot be decoded. It
// lists both the object and the hint, and leaves it to the rebuild to find out which is corrupt.
func (r *objectReader) recordCorruptValue(pos ring.Position, k Key, cause error) {
	if pebble.ExtractDataCorruptionInfo(cause) != nil {
		return // the corrupt sstable is already in the corruption list
	}
	for _, section := range []keySection{sectionObject, sectionHint} {
		key := appendKey(nil, section, pos, k)
		r.corruptions.add(Corruption{Cause: cause.Error(), Found: r.engine.opts.Clock.Now(), first: key, last: key})
	}
}
