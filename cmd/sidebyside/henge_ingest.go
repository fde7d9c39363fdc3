package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// ingestKeys bulk-loads all keys of l except the first into every Henge node, as if they had been written by puts. The
// nodes must be down. The first key must have been written by a real put, because its object supplies the bucket
// generation.
//
//	objects and index ──> tables/*.sst ──┬─ copy ─> n1/tables ─ ingest ─> n1/db
//	                                     └─ copy ─> n2/tables ─ ingest ─> n2/db ...
//
// The key format is documented in package storage, and the object format in package causal.
func (c *cluster) ingestKeys(ctx context.Context, l loadgen.Load, logf func(string, ...any)) error {
	format, put, err := c.readFirstObject()
	if err != nil {
		return err
	}

	tables := filepath.Join(c.dir, "tables")
	if err := os.MkdirAll(tables, 0o700); err != nil {
		return err
	}
	logf("Henge: writing tables")
	if err := writeTables(tables, format, put, l); err != nil {
		return err
	}

	for i := range nodes {
		logf("Henge: ingesting tables into node %d of %d", i+1, nodes)
		if err := ingestAt(ctx, c.nodeDir(i), tables); err != nil {
			return fmt.Errorf("ingest at node %d: %w", i, err)
		}
	}
	return os.RemoveAll(tables)
}

// Key prefixes in Henge's Pebble store.
const (
	indexSection   = 'i'
	objectSection  = 'o'
	leafLogSection = 't'
)

// openStore opens the Pebble store of a stopped node without upgrading its format.
func openStore(home string) (*pebble.DB, error) {
	o := storeOptions()
	o.FormatMajorVersion = pebble.FormatMinSupported
	return pebble.Open(filepath.Join(home, "db"), o)
}

// storeOptions mirrors the sstable options of Henge's store, with logging disabled.
func storeOptions() *pebble.Options {
	const mib = 1 << 20
	o := &pebble.Options{
		FormatMajorVersion: pebble.FormatNewest, CacheSize: 128 * mib, MemTableSize: 16 * mib, MemTableStopWritesThreshold: 4,
		L0CompactionThreshold: 4, L0StopWritesThreshold: 20, LBaseMaxBytes: 64 * mib,
	}
	o.Levels[0].BlockSize = 4 << 10
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	o.Levels[0].IndexBlockSize = 128 << 10
	o.Logger = discardLogger{}
	o.EnsureDefaults()
	return o
}

// discardLogger silences Pebble, which also returns its errors.
type discardLogger struct{}

func (discardLogger) Infof(string, ...any)  {}
func (discardLogger) Errorf(string, ...any) {}

// Fatalf panics, because Pebble requires that it does not return.
func (discardLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// readFirstObject returns the store's sstable format and the object of key 0.
func (c *cluster) readFirstObject() (format sstable.TableFormat, put *causal.Object, err error) {
	db, err := openStore(c.nodeDir(0))
	if err != nil {
		return 0, nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	value, closer, err := db.Get(objectKey(loadgen.Key(0)))
	if err != nil {
		return 0, nil, fmt.Errorf("read the first object: %w", err)
	}
	put, err = causal.Decode(bytes.Clone(value))
	return db.TableFormat(), put, errors.Join(err, closer.Close())
}

// objectKey returns the Pebble key of an object.
func objectKey(key string) []byte {
	raw := binary.BigEndian.AppendUint64([]byte{objectSection}, uint64(ring.PositionOf(bucketName, key)))
	return append(append(append(raw, byte(len(bucketName))), bucketName...), key...)
}

// indexKey returns the Pebble key of a key index entry.
func indexKey(key string) []byte {
	return append(append([]byte{indexSection, byte(len(bucketName))}, bucketName...), key...)
}

// tableBytes is the approximate size of the generated sstables, matching those in the last level.
const tableBytes = 64 << 20

// writeTables writes all keys except the first to sstables, in parallel. Each table of objects is paired with a table
// of as many index entries.
func writeTables(dir string, format sstable.TableFormat, put *causal.Object, l loadgen.Load) error {
	keys := inRingOrder(l.Keys)
	count := len(keys)*(l.Size+len(objectKey(loadgen.Key(0))))/tableBytes + 1

	writers := runtime.GOMAXPROCS(0)
	problems := make([]error, writers)
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			for i := w; i < count && problems[w] == nil; i += writers {
				from, to := len(keys)*i/count, len(keys)*(i+1)/count
				p := newObjectEncoder(put, newValueSource(l, i))
				problems[w] = errors.Join(
					writeTable(filepath.Join(dir, fmt.Sprintf("objects-%d.sst", i)), format, to-from, func(n int) (key, value []byte) {
						key = objectKey(loadgen.Key(keys[from+n]))
						return key, p.encodeNext(key)
					}),
					writeTable(filepath.Join(dir, fmt.Sprintf("index-%d.sst", i)), format, to-from, func(n int) (key, value []byte) {
						return indexKey(loadgen.Key(1 + from + n)), nil
					}),
				)
			}
		})
	}
	writing.Wait()
	return errors.Join(problems...)
}

// inRingOrder returns the key indexes from 1 to keys-1, sorted by ring position, which is the order of objects in the
// store.
func inRingOrder(keys int) []int {
	type keyPosition struct {
		at  ring.Position
		key int
	}
	positions := make([]keyPosition, 0, keys)
	for i := 1; i < keys; i++ {
		positions = append(positions, keyPosition{ring.PositionOf(bucketName, loadgen.Key(i)), i})
	}
	slices.SortFunc(positions, func(a, b keyPosition) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.key, b.key)) })
	sorted := make([]int, len(positions))
	for i, p := range positions {
		sorted[i] = p.key
	}
	return sorted
}

// writeTable writes an sstable with the given number of entries.
func writeTable(path string, format sstable.TableFormat, keys int, entry func(n int) (key, value []byte)) error {
	if keys == 0 {
		return nil
	}
	f, err := vfs.Default.Create(path, "sidebyside")
	if err != nil {
		return err
	}
	const lastLevel = 6
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), storeOptions().MakeWriterOptions(lastLevel, format))
	for n := range keys {
		if err := w.Set(entry(n)); err != nil {
			return errors.Join(err, w.Close())
		}
	}
	return w.Close()
}

// objectEncoder produces encoded objects as puts would create them.
type objectEncoder struct {
	*valueSource
	write     causal.Write
	partition int // partition of the last object encoded; each partition gets its own version vector actor
	buffer    []byte
}

// newObjectEncoder returns an encoder whose objects copy their metadata from the given object.
func newObjectEncoder(first *causal.Object, v *valueSource) *objectEncoder {
	sibling := first.Siblings[0]
	return &objectEncoder{valueSource: v, partition: -1, write: causal.Write{
		Stamp: sibling.Stamp, Policy: first.Policy, Generation: first.Generation, ContentType: sibling.ContentType, Meta: sibling.Meta,
	}}
}

// encodeNext returns the encoded object for a Pebble object key. The result is valid until the next call. It assumes
// 256 partitions, so that the first byte of the ring position is the partition.
func (p *objectEncoder) encodeNext(key []byte) []byte {
	if at := int(key[1]); at != p.partition {
		p.partition = at
		p.write.Dot = causal.Dot{Actor: causal.Actor(p.rng.Uint64())}
	}
	p.write.Dot.Counter++
	for i := range len(p.write.Op) / 8 {
		binary.LittleEndian.PutUint64(p.write.Op[8*i:], p.rng.Uint64())
	}
	p.write.Value = p.next()
	p.buffer = (*causal.Object)(nil).Put(p.write).Append(p.buffer[:0])
	return p.buffer
}

// ingestAt ingests copies of the sstables into a node's store. It deletes the header of the leaf log, from which the
// node would otherwise recover Merkle trees that lack the new keys. Rebuilding the trees also fills the metadata cache.
func ingestAt(ctx context.Context, home, tables string) (err error) {
	copies := filepath.Join(home, "tables")
	if err := os.CopyFS(copies, os.DirFS(tables)); err != nil {
		return err
	}
	db, err := openStore(home)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close(), os.RemoveAll(copies)) }()
	paths, err := filepath.Glob(filepath.Join(copies, "*.sst"))
	if err != nil {
		return err
	}
	return errors.Join(db.Ingest(ctx, paths), db.Delete([]byte{leafLogSection, 0}, pebble.Sync))
}
