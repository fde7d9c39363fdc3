package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/internal/feature/indexterm"
	"github.com/hengedb/henge/storage/causal"
)

// This file builds and checks secondary indexes. Both are a pass over the keys of the index's bucket: the first pass
// writes their entries, and later ones look them up. A pass visits the keys in one of two orders:
//
//   - In key order, it lists the bucket in the key index and makes a random read for each object.
//   - In disk order, it reads sequentially, but also the objects of all other buckets, which are interleaved with its own.

const (
	// indexCheckInterval is the time between two passes. It is the same as for the scans that verify Merkle trees.
	indexCheckInterval = 7 * 24 * time.Hour
	// buildPageKeys keeps a page to about two milliseconds of CPU at most, because a pass yields only between pages.
	buildPageKeys = 64
	// lookupCost is RecordCost for a point lookup, which takes about 24 µs even if its block is in the page cache.
	lookupCost = 12 << 10
	// diskOrderFlag is set in the encoded indexProgress.keysVisited of a pass in disk order.
	diskOrderFlag = 1 << 62
)

// indexProgress is stored in the batches that add the entries, so a pass resumes after a restart.
type indexProgress struct {
	lastPassEnd int64 // in Unix seconds; 0 until the index is built
	keysVisited int64 // the keys with a value that the current pass has visited
	inDiskOrder bool
	after       string // the last key that it has visited; in disk order, the Pebble key of an object of any bucket
}

func (p indexProgress) isBuilt() bool { return p.lastPassEnd != 0 }

func (p indexProgress) encode() []byte {
	if p.inDiskOrder {
		p.keysVisited |= diskOrderFlag
	}
	raw := binary.BigEndian.AppendUint64(nil, uint64(p.lastPassEnd))
	return append(binary.BigEndian.AppendUint64(raw, uint64(p.keysVisited)), p.after...)
}

// loadProgress reads the progress of an index, and publishes it for Range and States.
func (ss *Secondaries) loadProgress(index *secondaryIndex) (p indexProgress, err error) {
	generation := ss.keys.generation.Load() // before the read, which a reset may follow
	raw, err := ss.db.get(index.progressKey())
	if len(raw) >= 16 {
		visited := int64(binary.BigEndian.Uint64(raw[8:]))
		p = indexProgress{
			lastPassEnd: int64(binary.BigEndian.Uint64(raw)),
			keysVisited: visited &^ diskOrderFlag,
			inDiskOrder: visited&diskOrderFlag != 0,
			after:       string(raw[16:]),
		}
	}

	index.keysVisited.Store(p.keysVisited)
	if p.isBuilt() {
		index.builtIn.Store(generation)
	}
	return p, err
}

// Maintain builds the key index and the new secondary indexes, deletes the dropped ones, and checks those that are due,
// all while writes continue. Between pages it calls pace with their cost in bytes.
func (ss *Secondaries) Maintain(ctx context.Context, pace func(ctx context.Context, read int) error) error {
	if err := ss.maintainSem.acquire(ctx, ss.engine.fault); err != nil {
		return err
	}
	defer ss.maintainSem.release()
	return ss.maintainLocked(ctx, pace)
}

// Check is like Maintain, but checks every complete index now. It returns how many entries it had to restore.
func (ss *Secondaries) Check(ctx context.Context, pace func(ctx context.Context, read int) error) (missing int, err error) {
	if err := ss.maintainSem.acquire(ctx, ss.engine.fault); err != nil {
		return 0, err
	}
	defer ss.maintainSem.release()

	before := ss.engine.counters.MissingEntries.Load()
	err = ss.commitStep(ctx, func(b *pebble.Batch) error {
		for _, index := range cmp.Or(ss.partitions.indexes.Load(), &indexSet{}).all {
			p, err := ss.loadProgress(index)
			if p.isBuilt() {
				err = b.Set(index.progressKey(), indexProgress{lastPassEnd: 1}.encode(), nil) // long overdue
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = ss.maintainLocked(ctx, pace)
	}
	return int(ss.engine.counters.MissingEntries.Load() - before), err
}

func (ss *Secondaries) maintainLocked(ctx context.Context, pace func(ctx context.Context, read int) error) (failures error) {
	if err := ss.keys.Build(ctx, pace); err != nil {
		return err
	}

	// Each index gets a page in turn, so that neither a large bucket nor an unreadable one delays the others.
	var set *indexSet
	var queue []*secondaryIndex
	for {
		if current := ss.partitions.indexes.Load(); current != set {
			if err := ss.adoptSet(ctx, current); err != nil {
				return err
			}
			set = current
			queue = slices.Clone(set.all)
		}
		if len(queue) == 0 {
			return failures
		}

		index := queue[0]
		queue = queue[1:]
		page, err := ss.advance(ctx, index)
		if err != nil {
			failures = cmp.Or(failures, fmt.Errorf("build or check index %s of bucket %q: %w", index.Name, index.Bucket, err))
		} else if page.hasMore {
			queue = append(queue, index)
			if err := pace(ctx, page.cost); err != nil {
				return err
			}
		}
	}
}

// adoptSet prepares the passes over a set of indexes, and deletes all others.
func (ss *Secondaries) adoptSet(ctx context.Context, set *indexSet) error {
	if set == ss.maintained && len(set.all) == 0 {
		return nil
	}

	// A write that began before an index was installed adds no entries, so the build must see its object.
	if set != ss.maintained {
		if err := ss.partitions.locks.waitForHolders(ss.engine.fault); err != nil {
			return err
		}
	}

	err := ss.commitStep(ctx, func(b *pebble.Batch) error { return ss.keys.deleteSecondaries(b, set.all) })
	if err == nil {
		ss.maintained = set
	}
	return err
}

// commitStep applies the batch that fill prepares, while no corruption repair can reset the indexes.
func (ss *Secondaries) commitStep(ctx context.Context, fill func(*pebble.Batch) error) error {
	if err := ss.engine.enter(); err != nil {
		return err
	}
	defer ss.engine.gate.leave()
	if err := ss.keys.buildSem.acquire(ctx, ss.engine.fault); err != nil {
		return err
	}

	b := ss.db.pebble.NewBatch()
	if err := fill(b); err != nil || b.Empty() {
		ss.keys.buildSem.release()
		return errors.Join(err, b.Close())
	}
	return ss.commits.submit(b, ss.keys.buildSem.release, func() {}).Applied(ctx)
}

// passPage is the result of one page of a pass.
type passPage struct {
	cost     int
	hasMore  bool
	suspects []Key // the keys for which a check has not found an entry
}

// advance runs the next page of an index's pass, if one is due.
func (ss *Secondaries) advance(ctx context.Context, index *secondaryIndex) (page passPage, err error) {
	if err := ss.engine.enter(); err != nil {
		return page, err
	}
	defer ss.engine.gate.leave()

	progress, err := ss.loadProgress(index)
	if err != nil {
		return page, err
	}
	if progress.isBuilt() && ss.engine.opts.Clock.Now().Sub(time.Unix(progress.lastPassEnd, 0)).Abs() < indexCheckInterval {
		return page, ss.detectOverflows(ctx, index)
	}

	if err := ss.writeCtl.waitIfStalled(ctx); err != nil {
		return page, err
	}
	err = ss.commitStep(ctx, func(b *pebble.Batch) error { return ss.fillPage(ctx, b, index, &page) })
	for _, k := range page.suspects { // only now, because key locks precede Index.buildSem
		err = errors.Join(err, ss.restoreEntries(ctx, index, k))
	}
	if err != nil || page.hasMore {
		return page, err
	}

	if !progress.isBuilt() {
		ss.engine.opts.Logger.Info("index built", "bucket", index.Bucket, "index", index.Name)
	}
	_, err = ss.loadProgress(index)
	return page, cmp.Or(err, ss.detectOverflows(ctx, index))
}

func (ss *Secondaries) detectOverflows(ctx context.Context, index *secondaryIndex) error {
	entries, _, err := ss.Range(ctx, index.Index, KeyRange{Prefix: indexterm.OverflowPrefix}, 1)
	index.hasOverflows.Store(len(entries) > 0)
	return err
}

// fillPage visits the next keys of a pass, and adds its progress to b. It takes no key locks, so a concurrent write can
// leave a stale entry in a build, or make a check suspect its key. The caller holds Index.buildSem.
func (ss *Secondaries) fillPage(ctx context.Context, b *pebble.Batch, index *secondaryIndex, page *passPage) error {
	progress, err := ss.loadProgress(index)
	if err != nil {
		return err
	}

	// The order is normally chosen at the first page. After a crash the sizes of the buckets are not known yet, so a
	// pass may also start over later.
	if !progress.inDiskOrder && ss.isDiskOrderCheaper(index.Bucket, progress.keysVisited) {
		first := appendPosition(nil, sectionObject, 0)
		progress = indexProgress{lastPassEnd: progress.lastPassEnd, inDiskOrder: true, after: string(first)}
	}
	readPage := ss.readInKeyOrder
	if progress.inDiskOrder {
		readPage = ss.readInDiskOrder
	}

	progress.after, err = readPage(ctx, index.Bucket, progress.after, page, func(k Key, o *causal.Object) error {
		if slices.ContainsFunc(o.EffectiveSiblings(), func(s causal.Sibling) bool { return !s.Tombstone }) {
			progress.keysVisited++
		}
		entries := index.Entries(k.Key, o)
		page.cost += RecordCost * len(entries)
		if !progress.isBuilt() {
			return index.setEntries(b, entries)
		}

		missing, err := ss.missingEntries(index, entries)
		if len(missing) > 0 {
			page.suspects = append(page.suspects, k)
		}
		return err
	})
	if err != nil {
		return err
	}

	if !page.hasMore {
		progress = indexProgress{lastPassEnd: max(ss.engine.opts.Clock.Now().Unix(), 1)}
	}
	return errors.Join(b.Set(index.progressKey(), progress.encode(), nil), ss.writeCtl.admit(KindRepair, b.Len(), false))
}

// isDiskOrderCheaper reports whether reading all objects costs less than looking up the remaining keys of a bucket. With
// values of 1 KiB, that is so if those are a sixth of the store.
func (ss *Secondaries) isDiskOrderCheaper(bucket string, keysVisited int64) bool {
	var sequential, random int64
	sizes, _ := ss.usage.Sizes()
	for id, size := range sizes {
		sequential += size.Bytes + size.Keys*RecordCost
		if id.Name == bucket && size.Keys > keysVisited {
			random += (size.Keys - keysVisited) * (size.Bytes/size.Keys + lookupCost)
		}
	}
	if random <= sequential {
		return false
	}

	// The sizes omit tombstones, and partitions that have not been counted. The estimate fails if an sstable is
	// unreadable, which lookups may not need.
	onDisk, err := ss.db.pebble.EstimateDiskUsage(sectionObject.bounds())
	return err == nil && random > int64(onDisk)
}

// objectVisitor processes one key of a pass. The object is nil if it has been removed.
type objectVisitor func(Key, *causal.Object) error

// readInKeyOrder visits a bucket's next objects until the page is full, and returns the new indexProgress.after.
func (ss *Secondaries) readInKeyOrder(ctx context.Context, bucket, after string, page *passPage, visit objectVisitor) (string, error) {
	keys, more, err := ss.keys.Range(ctx, bucket, KeyRange{After: after}, buildPageKeys)
	for ; err == nil && len(keys) > 0 && page.cost < pageBytes; keys = keys[1:] {
		k := Key{bucket, keys[0]}
		after = k.Key

		var o *causal.Object
		o, err = ss.keys.storedObject(k)
		if err == nil {
			page.cost += lookupCost + o.Size()
			err = visit(k, o)
		}
	}

	page.hasMore = more || len(keys) > 0
	return after, err
}

// readInDiskOrder is like readInKeyOrder. It too includes quarantined partitions; see Index.storedObject.
func (ss *Secondaries) readInDiskOrder(ctx context.Context, bucket, after string, page *passPage, visit objectVisitor) (string, error) {
	if !ss.keys.Ready() { // a corruption repair has reset the indexes, and Maintain must begin with the key index
		return "", ErrIndexing
	}

	last := []byte(after)
	_, upper := sectionObject.bounds()
	records, next, err := ss.keys.reader.readPage(ctx, sectionObject, []byte(after+"\x00"), upper, pageLimits{buildPageKeys, pageBytes})
	for ; err == nil && len(records) > 0 && page.cost < pageBytes; records = records[1:] {
		raw := records[0]
		last = appendKey(last[:0], sectionObject, raw.pos, raw.key)
		page.cost += RecordCost + len(raw.value)
		if raw.key.Bucket != bucket {
			continue
		}

		var r Record
		r, err = ss.keys.reader.decodeRecord(raw)
		if err == nil {
			err = visit(r.Key, r.Object)
		}
	}

	page.hasMore = next != nil || len(records) > 0
	return string(last), err
}

func (index *secondaryIndex) setEntries(b *pebble.Batch, entries []string) (err error) {
	for _, entry := range entries {
		err = errors.Join(err, b.Set(index.entryKey(entry), nil, nil))
	}
	return err
}

// missingEntries returns those of the entries that are not stored.
func (ss *Secondaries) missingEntries(index *secondaryIndex, entries []string) (missing []string, err error) {
	for _, entry := range entries {
		raw, err := ss.db.get(index.entryKey(entry))
		if err != nil {
			return nil, err
		}
		if raw == nil {
			missing = append(missing, entry)
		}
	}
	return missing, nil
}

// restoreEntries checks a key again under its lock, and adds the entries that are really missing.
func (ss *Secondaries) restoreEntries(ctx context.Context, index *secondaryIndex, k Key) error {
	segment := k.Position().Segment(len(ss.partitions.layout.Load().states))
	if err := ss.partitions.lockKey(ctx, segment, k.Position()); err != nil {
		return err
	}
	defer ss.partitions.locks[segment].release()

	return ss.commitStep(context.WithoutCancel(ctx), func(b *pebble.Batch) error {
		o, err := ss.keys.storedObject(k)
		if err != nil {
			return err
		}
		missing, err := ss.missingEntries(index, index.Entries(k.Key, o))
		if len(missing) == 0 {
			return err
		}

		// Entries are rightly missing if the index has been reset or dropped, or if Partitions.Drop or a quarantine, which
		// take no key locks, have just removed the object.
		o, err = ss.keys.storedObject(k)
		if o == nil || !ss.isBuilt(index) || ss.partitions.indexes.Load().find(k.Bucket, index.ID) == nil {
			return err
		}

		ss.engine.counters.MissingEntries.Add(int64(len(missing)))
		ss.engine.opts.Logger.Error("index entries were missing and have been restored; queries may have omitted the key",
			"index", index.Name, "key", slog.GroupValue(slog.String("bucket", k.Bucket), slog.String("name", k.Key)))
		return index.setEntries(b, missing)
	})
}
