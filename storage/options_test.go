package storage

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/fdlimit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/internal/disk"
)

// Memtables follow the cache size, and differ between stores so that replicas flush at different times.
func TestOptions_DefaultMemTable(t *testing.T) {
	must.SkipUnlessLong(t)
	for cache, largest := range map[int64]int64{1: 256 << 10, 16 << 20: 4 << 20, 32 << 20: 8 << 20, 96 << 20: 16 << 20, 512 << 20: 64 << 20, 2 << 30: 128 << 20} {
		sizes := map[int64]bool{}
		for seed := range uint64(20) {
			s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: cache, Rand: func() uint64 { return splitMix64(seed) }})
			size := s.engine.opts.MemTableBytes
			mustClose(t, s)

			sizes[size] = true
			if size > largest || size < largest*7/8 {
				t.Errorf("cache of %d bytes: memtable of %d, want up to an eighth below %d", cache, size, largest)
			}
		}
		if staggered := len(sizes) > 10; staggered != (largest >= 8<<20) {
			t.Errorf("cache of %d bytes: %d different memtable sizes in 20 stores", cache, len(sizes))
		}
	}
}

// Memtables, sstables, spare WAL files and the manifest shrink with a small disk.
func TestOptions_ScaleWithDisk(t *testing.T) {
	type sizes struct{ memTable, queued, sstable, manifest int64 }
	for total, want := range map[uint64]sizes{
		1 << 20:   {256 << 10, 5, 64 << 10, 256 << 10},
		512 << 20: {4 << 20, 5, 1 << 20, 4 << 20},
		1 << 40:   {6 << 20, 6, 4 << 20, 128 << 20},
	} {
		s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: 24 << 20, Space: func(string) (uint64, uint64, error) { return total, total, nil }})
		o := s.engine.pebbleOptions()
		if got := (sizes{s.engine.opts.MemTableBytes, int64(o.MemTableStopWritesThreshold), o.TargetFileSizes[0], o.MaxManifestFileSize}); got != want {
			t.Errorf("disk of %d bytes: got %+v, want %+v", total, got, want)
		}
	}
}

// Compactions follow the processors, but only as far as the node's memory allows.
func TestOptions_MaxCompactions(t *testing.T) {
	for name, tc := range map[string]struct {
		processors int
		cacheBytes int64
		want       int
	}{
		"few processors": {2, 1 << 30, 2},
		"least memory":   {64, 16 << 20, 2},
		"default memory": {64, 96 << 20, 6},
		"large node":     {64, 1 << 30, 8},
	} {
		if got := maxCompactions(tc.processors, tc.cacheBytes); got != tc.want {
			t.Errorf("%s: %d compactions, want %d", name, got, tc.want)
		}
	}
}

// The limits that protect a store grow with what they protect, from the smallest node to the largest.
func TestOptions_LimitsSuitEveryNode(t *testing.T) {
	for name, node := range map[string]Options{
		"least memory":     {CacheBytes: 32 << 20},
		"default memory":   {CacheBytes: 168 << 20},
		"large memory":     {CacheBytes: 8 << 30},
		"largest memtable": {CacheBytes: 8 << 30, MemTableBytes: 1 << 30},
	} {
		for _, diskBytes := range []uint64{400 << 20, 5 << 30, 20 << 30, 1 << 40} {
			t.Run(fmt.Sprintf("%s, disk of %d MiB", name, diskBytes>>20), func(t *testing.T) { checkSpaceLimits(t, node, diskBytes) })
		}
	}
}

func checkSpaceLimits(t *testing.T, o Options, diskBytes uint64) {
	var free atomic.Uint64
	free.Store(diskBytes)
	o.Space = func(string) (uint64, uint64, error) { return free.Load(), diskBytes, nil }
	fs := &preallocationFS{FS: vfs.NewMem()}
	s := openTestStore(t, fs, o)
	memTable, marks := uint64(s.engine.opts.MemTableBytes), s.Space.State()

	// Two memtables may be flushed at once, and the compaction that frees space needs room after that.
	if marks.Full < 3*memTable || marks.Low < marks.Full+2*memTable || marks.Low > diskBytes/10 {
		t.Errorf("watermarks at %d and %d MiB for memtables of %d", marks.Low>>20, marks.Full>>20, memTable>>20)
	}

	// After a start, memtables double from 256 KiB, and each has a WAL file until they total half of the full size.
	firstFiles := uint64(bits.Len64(memTable / (256 << 10)))
	if each := uint64(fs.largest.Load()); each == 0 || firstFiles*each > marks.Low {
		t.Errorf("%d WAL files preallocate %d MiB each, with the low watermark at %d", firstFiles, each>>20, marks.Low>>20)
	}

	// A compaction of all of L0 and Lbase must be split before it can cross the low watermark.
	free.Store(marks.Low + 2*disk.L0CompactionSublevels*memTable)
	refreshSpace(t, s, disk.SpaceOK)
	if !s.Partitions.IsShortOfSpace() {
		t.Errorf("with memtables of %d MiB, %d MiB free are not short of space", memTable>>20, free.Load()>>20)
	}
}

// preallocationFS records the most space that a WAL file has preallocated at once.
type preallocationFS struct {
	vfs.FS
	largest atomic.Int64
}

func (fs *preallocationFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return preallocationFile{f, fs}, nil
}

type preallocationFile struct {
	vfs.File
	fs *preallocationFS
}

// Fd pretends to have a descriptor, because Pebble does not preallocate without one.
func (preallocationFile) Fd() uintptr { return 0 }

func (f preallocationFile) Preallocate(_, length int64) error {
	f.fs.largest.Store(max(f.fs.largest.Load(), length))
	return nil
}

// The store takes a quarter of the process's file descriptors, within fixed bounds.
func TestOptions_MaxOpenFiles(t *testing.T) {
	for limit, want := range map[int]int{0: 1000, 1024: 1000, 20_000: 5000, 65_536: 16_384, 1 << 30: 16_384} {
		if got := maxOpenFiles(limit); got != want {
			t.Errorf("with a limit of %d, the store keeps %d files open, want %d", limit, got, want)
		}
	}
}

// With any number of processors, compactions run concurrently only under a backlog, or beside a manual one.
func TestOptions_OneCompactionWithoutBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		space := &fakeSpace{}
		space.free.Store(1000)
		s := openWithSpace(t, space, vfs.NewMem(), -1)
		expect := func(when string, want int) {
			t.Helper()
			time.Sleep(time.Second)
			mustPut(t, s, testKey(1), incompressible(100<<10))
			must.Do(t, s.db.pebble.Flush()) // which makes the pacer take a sample

			for _, processors := range []int{1, 64} {
				most := maxCompactions(processors, 1<<30)
				if got := s.engine.allowedCompactions(most); got != min(want, most) {
					t.Errorf("%s, %d processors may run %d compactions, want %d", when, processors, got, min(want, most))
				}
			}
		}

		expect("without a backlog", 1)
		s.db.manualCompactions.Add(1)
		expect("during a manual compaction", 2)
		s.db.manualCompactions.Add(-1)

		space.free.Store(50)
		refreshSpace(t, s, disk.SpaceLow)
		time.Sleep(time.Second)
		must.Do(t, s.WriteSynced(t.Context(), testKey(2), KindRepair, putTx(incompressible(100<<10))))
		must.Do(t, s.db.pebble.Flush())
		if got := s.engine.allowedCompactions(8); got != 8 {
			t.Errorf("while space is low, %d of 8 compactions may run", got)
		}
	})
}

// A store with 2,400 sstables, which is about 100 GiB, keeps them all open under the systemd unit's limit.
func TestOptions_GetsReopenNoFile(t *testing.T) {
	const tables, unitLimit = 2400, 65_536
	if maxOpenFiles(unitLimit) < tables {
		t.Fatalf("the limit of %d allows only %d open files", unitLimit, maxOpenFiles(unitLimit))
	}
	must.SkipUnlessLong(t)
	if maxOpenFiles(fdlimit.Get()) < tables+10 { // Pebble reserves ten for its other files
		t.Skipf("the limit on open files is only %d", fdlimit.Get())
	}

	fs := newFaultyFS(vfs.NewMem())
	s := openTestStore(t, fs, Options{manualCompactions: true})
	key := func(i int) []byte { return binary.BigEndian.AppendUint32([]byte{0xfe}, uint32(i)) }
	for i := range tables {
		must.Do(t, s.db.pebble.Set(key(i), []byte("value"), pebble.NoSync))
		must.Do(t, s.db.pebble.Flush())
	}
	getAll := func() {
		for i := range tables {
			if value := must.Get(s.db.get(key(i)))(t); value == nil {
				t.Fatalf("key %d is missing", i)
			}
		}
	}
	getAll()

	var opens atomic.Int64
	fs.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && strings.HasSuffix(op.Path, ".sst") {
			opens.Add(1)
		}
		return nil
	})
	getAll()
	if stored := s.db.pebble.Metrics().Total().TablesCount; stored < tables || opens.Load() > 0 {
		t.Errorf("%d gets from %d sstables opened %d files", tables, stored, opens.Load())
	}
}
