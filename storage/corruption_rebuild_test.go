package storage

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
)

// readAll returns all records that a full scan yields, and the error that ended it.
func readAll(t *testing.T, s *Store) (records []Record, err error) {
	t.Helper()
	for r, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
		if err != nil {
			return records, err
		}
		records = append(records, r)
	}
	return records, nil
}

// repairAll rebuilds all known corruption, with others as the other replicas' objects. It returns the summed results
// and the number of spans.
func repairAll(t *testing.T, s *Store, others []Record) (sum Rebuilt, spans int) {
	t.Helper()
	const version = 2 // the newest cluster state that any caller installs
	for range 20 {
		list := s.Repair.Corruptions()
		if len(list) == 0 {
			return sum, spans
		}
		found, err := s.Repair.Locate(t.Context(), list[0], noThrottle)
		if err != nil {
			t.Fatalf("locate %+v: %v", list[0], err)
		}
		for _, sp := range found {
			r, err := s.Repair.Rebuild(t.Context(), sp, func() []Record { return others }, version)
			if err != nil {
				t.Fatalf("rebuild %x: %v", sp, err)
			}
			sum.Objects += r.Objects
			sum.Fetched += r.Fetched
			sum.Unread += r.Unread
			sum.Hints += r.Hints
			spans++
		}
		if err := s.Repair.MarkRepaired(t.Context(), list[0]); err != nil {
			t.Fatalf("Mended %+v: %v", list[0], err)
		}
		if _, err := readAll(t, s); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Fatalf("scan: %v", err)
		}
	}
	t.Fatalf("corruption remains after 20 repairs: %+v", s.Repair.Corruptions())
	return sum, spans
}

// compactedFS is like flushedFS, but compacts the store into one sstable and also returns its records.
func compactedFS(t *testing.T, keys int) (*vfs.MemFS, []Record) {
	t.Helper()
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, populateAndFlush(t, fs, keys), Options{})
	whole, err := readAll(t, s)
	if err != nil || len(whole) != keys {
		t.Fatalf("%d records, %v", len(whole), err)
	}
	must.Do(t, errors.Join(s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false), s.Close()))
	return fs, whole
}

func cloneFS(fs *vfs.MemFS) *vfs.MemFS { return fs.CrashClone(vfs.CrashCloneCfg{}) }

// checkRecords checks that s contains exactly the given records.
func checkRecords(t *testing.T, s *Store, want []Record) {
	t.Helper()
	got, err := readAll(t, s)
	if err != nil || len(got) != len(want) {
		t.Fatalf("%d of %d records are there, %v", len(got), len(want), err)
	}
	for i, r := range got {
		if r.Key != want[i].Key || !bytes.Equal(r.Object.Append(nil), want[i].Object.Append(nil)) {
			t.Errorf("record %d is %v, want %v", i, r, want[i])
		}
	}
}

// A random corrupt data block is detected and repaired, and only about one block's keys are taken from other replicas.
func TestRepair_CorruptDataBlock(t *testing.T) {
	const keys = 300
	seed := seeds.Next(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	synctest.Test(t, func(t *testing.T) {
		whole, others := compactedFS(t, keys)
		for range 10 {
			fs := cloneFS(whole)
			corruptAllTables(t, fs, rng)
			s := openTestStore(t, fs, Options{})
			if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("scan: %v, want ErrCorrupt", err)
			}
			select {
			case <-s.Repair.Found():
			default:
				t.Error("Found was not signalled")
			}
			done, spans := repairAll(t, s, others)
			if spans == 0 || done.Fetched == 0 || done.Fetched > keys/10 || done.Unread > 0 {
				t.Errorf("%d spans, %+v: want a block's keys of %d fetched", spans, done, keys)
			}
			checkRecords(t, s, others)
			// With the corrupt block excised, the rest of the sstable can be compacted again.
			if err := s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false); err != nil {
				t.Errorf("compaction: %v", err)
			}
			if err := s.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
			checkRecords(t, openTestStore(t, fs, Options{}), others)
		}
	})
}

// A rebuild keeps the keys in its span that exist only in this store's memtable.
func TestRepair_KeepsMemtableWrites(t *testing.T) {
	const keys, own = 300, 1000
	fs := flushedFS(t, keys)
	s := openTestStore(t, fs, Options{CacheBytes: 1, MemTableBytes: 4 << 20}) // so that every read goes to disk
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	for i := range own {
		mustPut(t, s, testKey(keys+i), encodeUint(7))
	}
	corruptByte(t, fs, newestTable(t, fs), 0.4)
	if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("scan: %v", err)
	}
	if done, spans := repairAll(t, s, nil); spans == 0 || done.Objects < 10 || done.Fetched != 0 {
		t.Errorf("%d spans, %+v, want at least 10 objects kept", spans, done)
	}
	for i := range own {
		if got := decodeUint(readValue(t, s, testKey(keys+i))); got != 7 {
			t.Errorf("key %d reads %d after the rebuild, want 7", keys+i, got)
		}
	}
	got, err := readAll(t, s)
	if lost := own + keys - len(got); err != nil || lost == 0 || lost > keys/10 {
		t.Errorf("%d keys are lost, %v, want about one block's worth", lost, err)
	}
}

// If the corrupt block held Pebble tombstones, a rebuild does not resurrect the deleted objects from an older sstable.
func TestRepair_ResurrectsNothing(t *testing.T) {
	const keys = 300
	fs := flushedFS(t, keys)
	s := openTestStore(t, fs, Options{})
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	for i := range keys {
		must.Get(s.Write(t.Context(), testKey(i), KindRepair, func(tx *Tx) error {
			tx.SetObject(nil)
			return nil
		}))(t)
		mustPut(t, s, testKey(keys+i), incompressible(1<<10)) // so that the new sstable has many blocks
	}
	must.Do(t, s.db.pebble.Flush())
	must.Do(t, s.Close())
	corruptByte(t, fs, newestTable(t, fs), 0.5)
	s = openTestStore(t, fs, Options{})
	if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("scan: %v", err)
	}
	repairAll(t, s, nil)
	for i := range keys {
		if v := readValue(t, s, testKey(i)); v != nil {
			t.Errorf("key %d was resurrected", i)
		}
	}
}

// listTables returns the paths of the store's sstables, oldest first.
func listTables(t *testing.T, fs vfs.FS) (paths []string) {
	t.Helper()
	dir := fs.PathJoin("store", "db")
	names := must.Get(fs.List(dir))(t)
	slices.Sort(names)
	for _, name := range names {
		if strings.HasSuffix(name, ".sst") {
			paths = append(paths, fs.PathJoin(dir, name))
		}
	}
	return paths
}

func newestTable(t *testing.T, fs vfs.FS) string {
	t.Helper()
	all := listTables(t, fs)
	return all[len(all)-1]
}

// corruptAllTables corrupts one byte in the second quarter of every sstable, which is among the data blocks but after
// the meta records.
func corruptAllTables(t *testing.T, fs vfs.FS, rng *rand.Rand) {
	t.Helper()
	for _, table := range listTables(t, fs) {
		corruptByte(t, fs, table, (1+rng.Float64())/4)
	}
}

// corruptByte flips a bit at the given fraction of a file's length.
func corruptByte(t *testing.T, fs vfs.FS, path string, part float64) {
	t.Helper()
	f := must.Get(fs.OpenReadWrite(path, "test"))(t)
	info := must.Get(f.Stat())(t)
	at := int64(float64(info.Size()-1) * part)
	var b [1]byte
	must.Get(f.ReadAt(b[:], at))(t)
	b[0] ^= 0x40
	must.Get(f.WriteAt(b[:], at))(t)
	must.Do(t, f.Close())
}

// Corruption anywhere in an sstable, including its index, filter and footer, is either repaired or reported by Open.
func TestRepair_CorruptionAtAnyOffset(t *testing.T) {
	const keys = 100
	whole, others := compactedFS(t, keys)
	flips := seeds.Count(t, 40)
	for flip := range flips + 1 {
		part := float64(flip) / float64(flips)
		fs := cloneFS(whole)
		corruptByte(t, fs, newestTable(t, fs), part)
		s, err := Open("store", Options{FS: fs})
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !isCorruption(err) {
				t.Errorf("open with a byte flipped at %.2f: %v, want corruption", part, err)
			}
			continue // the meta records are unreadable, and Open reported that
		}
		installState(t, s, 1, s.NodeID())
		for _, r := range others {
			if _, err := s.Read(t.Context(), r.Key); err != nil && !errors.Is(err, ErrCorrupt) {
				t.Fatal(err)
			}
		}
		_, err = readAll(t, s)
		if err != nil || len(s.Repair.Corruptions()) > 0 {
			repairAll(t, s, others)
		}
		checkRecords(t, s, others)
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestRepair_ResetsActorAndTree(t *testing.T) {
	const keys = 200
	fs := flushedFS(t, keys)
	corruptAllTables(t, fs, rand.New(rand.NewPCG(1, 1)))
	s := openTestStore(t, fs, Options{})
	if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("scan: %v", err)
	}

	spans, err := s.Repair.Locate(t.Context(), s.Repair.Corruptions()[0], noThrottle)
	if err != nil || len(spans) == 0 {
		t.Fatalf("%d spans, %v", len(spans), err)
	}
	first, last, _ := spans[0].Objects()

	inside, outside := testKey(keys), testKey(keys)
	for i := keys; inside.Position().Partition(testPartitions) != first.Partition(testPartitions) ||
		outside.Position().Partition(testPartitions) <= last.Partition(testPartitions) && outside.Position().Partition(testPartitions) >= first.Partition(testPartitions); i++ {
		if p := testKey(i).Position().Partition(testPartitions); p == first.Partition(testPartitions) {
			inside = testKey(i)
		} else if p > last.Partition(testPartitions) || p < first.Partition(testPartitions) {
			outside = testKey(i)
		}
	}

	for p := range ring.Partition(testPartitions) {
		s.Partitions.treeOf(p).built.Store(true)
	}
	near, far := nextDot(t, s, inside), nextDot(t, s, outside)

	must.Get(s.Repair.Rebuild(t.Context(), spans[0], func() []Record { return nil }, 1))(t)
	if got := nextDot(t, s, inside); got.Actor == near.Actor {
		t.Error("the actor of a rebuilt partition was not retired")
	}
	if got := nextDot(t, s, outside); got.Actor != far.Actor {
		t.Error("the actor of another partition was retired")
	}
	if _, known := s.Trees.Root(first.Partition(testPartitions)); known {
		t.Error("the Merkle tree of a rebuilt partition was not reset")
	}
	if _, known := s.Trees.Root(outside.Position().Partition(testPartitions)); !known {
		t.Error("the Merkle tree of another partition was reset")
	}
}

// An unreadable leftover object is not counted as lost, because the partition's replicas still have it.
func TestRepair_LeftoverIsNotCountedAsLost(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	installState(t, s, 2, s.NodeID()+1)
	k := testKey(1)
	raw := appendKey(nil, sectionObject, k.Position(), k)
	must.Do(t, s.db.pebble.Set(raw, []byte{0}, nil))
	got, err := s.Repair.Rebuild(t.Context(), Corruption{first: raw, last: raw}.span(), func() []Record { return nil }, 2)
	if err != nil || got != (Rebuilt{}) {
		t.Errorf("%+v, %v", got, err)
	}
}

// A rebuild keeps the readable hints, and the hint counts match what remains.
func TestRepair_KeepsReadableHints(t *testing.T) {
	const keys = 200
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	storeHints(t, s, keys)
	must.Do(t, s.Close())
	corruptAllTables(t, fs, rand.New(rand.NewPCG(1, 1)))
	s = openTestStore(t, fs, Options{})
	if len(s.Repair.Corruptions()) == 0 {
		t.Fatal("Open did not detect the corrupt hints")
	}
	repairAll(t, s, nil)
	left := 0
	for _, err := range s.Hints.All(t.Context(), nil) {
		if err != nil {
			t.Fatalf("hints: %v", err)
		}
		left++
	}
	stats := s.Hints.Stats()
	if left < keys/2 || left == keys || stats.Count != int64(left) || stats.ByTarget[9] != int64(left) {
		t.Errorf("%d of %d hints are left, and counted as %+v", left, keys, stats)
	}
}

// Corruption in an sstable's filter, index or range deletion block is detected by a read and can be repaired.
func TestRepair_NonDataBlocks(t *testing.T) {
	whole, others := compactedFS(t, 300)
	for name, at := range map[string]func(*sstable.Layout) block.Handle{
		"filter":        func(l *sstable.Layout) block.Handle { return l.Filter[0].Handle },
		"index":         func(l *sstable.Layout) block.Handle { return l.Index[0] },
		"range deletes": func(l *sstable.Layout) block.Handle { return l.RangeDel },
	} {
		t.Run(name, func(t *testing.T) {
			s := openTestStore(t, cloneFS(whole), Options{CacheBytes: 1}) // so that every read goes to disk
			snapshot := s.db.pebble.NewSnapshot()                         // keeps the compaction from dropping the range tombstone
			defer snapshot.Close()                                        //nolint:errcheck // never read
			r := others[100]
			key := appendKey(nil, sectionObject, r.Position, r.Key)
			must.Do(t, s.db.pebble.DeleteRange(successor(key), append(successor(key), 0), nil))
			must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
			corruptBlock(t, s, at)
			if _, _ = s.db.getLikelyAbsent(key); len(s.Repair.Corruptions()) == 0 {
				t.Fatal("no corruption was detected")
			}
			repairAll(t, s, others)
			if _, err := s.db.getLikelyAbsent(key); err != nil || len(s.Repair.Corruptions()) > 0 {
				t.Errorf("after the repair: %v; remaining corruption: %+v", err, s.Repair.Corruptions())
			}
			checkRecords(t, s, others)
		})
	}
}

// corruptBlock corrupts the chosen block of the store's only sstable.
func corruptBlock(t *testing.T, s *Store, at func(*sstable.Layout) block.Handle) {
	t.Helper()
	parts, err := s.Repair.tablesOverlapping(Span{lower: []byte{0}, upper: []byte{0xff}})
	if err != nil || len(parts) != 1 {
		t.Fatalf("%d tables, %v", len(parts), err)
	}
	r, it, err := s.Repair.openTable(t.Context(), parts[0])
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()  //nolint:errcheck // read-only
	defer it.Close() //nolint:errcheck // read-only
	l := must.Get(r.Layout())(t)
	info := must.Get(s.engine.directory.FS.Stat(parts[0].path))(t)
	corruptByte(t, s.engine.directory.FS, parts[0].path, (float64(at(l).Offset)+float64(at(l).Length)/2)/float64(info.Size()))
}

// An sstable cannot be excised right next to a corrupt block without losing data. Rebuilding a key on either side of
// the block fails, until Locate has widened the span to include the block.
func TestRepair_SpanAdjacentToCorruptBlock(t *testing.T) {
	whole, others := compactedFS(t, 300)
	for _, side := range []int{-1, 1} {
		fs := cloneFS(whole)
		corruptAllTables(t, fs, rand.New(rand.NewPCG(1, 1)))
		s := openTestStore(t, fs, Options{})
		neighbor := -1
		for i, r := range others {
			if _, err := s.Read(t.Context(), r.Key); err != nil && (neighbor < 0 || side > 0) {
				neighbor = i + side
			}
		}
		r := others[neighbor]
		key := appendKey(nil, sectionObject, r.Position, r.Key)
		d := Corruption{first: key, last: key}
		if _, err := s.Repair.Rebuild(t.Context(), d.span(), func() []Record { return others }, 1); !errors.Is(err, ErrCorrupt) {
			t.Errorf("rebuild: %v, want ErrCorrupt", err)
		}
		spans, err := s.Repair.Locate(t.Context(), d, noThrottle)
		if err != nil || len(spans) != 1 {
			t.Fatalf("%d spans, %v", len(spans), err)
		}
		if _, err := s.Repair.Rebuild(t.Context(), spans[0], func() []Record { return others }, 1); err != nil {
			t.Errorf("rebuild of the widened span: %v", err)
		}
		checkRecords(t, s, others)
	}
}

// badSector returns an injector that fails reads of 8 KiB of a file, starting at the given fraction of its length.
func badSector(t *testing.T, fs vfs.FS, path string, part float64, err error) func(errorfs.Op) error {
	t.Helper()
	info, failed := fs.Stat(path)
	if failed != nil {
		t.Fatal(failed)
	}
	at := int64(float64(info.Size()) * part)
	return func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, fs.PathBase(path)) && op.Offset >= at && op.Offset < at+8<<10 {
			return err
		}
		return nil
	}
}

func TestRepair_BadSector(t *testing.T) {
	whole, others := compactedFS(t, 300)
	for name, cause := range map[string]error{
		"I/O error": syscall.EIO, "truncated file": io.EOF,
		"file system checksum failure": syscall.EBADMSG, "file system corruption": syscall.Errno(117),
	} {
		t.Run(name, func(t *testing.T) {
			fs := cloneFS(whole)
			faulty := newFaultyFS(fs)
			faulty.inject(badSector(t, fs, newestTable(t, fs), 0.4, cause))
			s := openTestStore(t, faulty, Options{})
			if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) || !errors.Is(err, cause) {
				t.Errorf("scan: %v, want ErrCorrupt and %v", err, cause)
			}
			if done, spans := repairAll(t, s, others); spans == 0 || done.Fetched == 0 {
				t.Errorf("%d spans, %+v: want some keys fetched", spans, done)
			}
			checkRecords(t, s, others)
		})
	}
}

// If a bad sector becomes readable again, its hints are recounted without a rebuild.
func TestRepair_TransientBadSectorRecountsHints(t *testing.T) {
	const keys = 200
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	storeHints(t, s, keys)
	if err := s.db.pebble.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	faulty := newFaultyFS(fs)
	faulty.inject(badSector(t, fs, newestTable(t, fs), 0.4, syscall.EIO))
	s = openTestStore(t, faulty, Options{})
	if n := s.Hints.Count(); n == keys || len(s.Repair.Corruptions()) == 0 {
		t.Fatalf("Open with a bad sector counted %d of %d hints and listed %d corruptions", n, keys, len(s.Repair.Corruptions()))
	}
	faulty.stopInjecting()
	if _, spans := repairAll(t, s, nil); spans != 0 {
		t.Errorf("%d readable spans were rebuilt", spans)
	}
	if n := s.Hints.Count(); n != keys {
		t.Errorf("%d hints are counted, want %d", n, keys)
	}
}
