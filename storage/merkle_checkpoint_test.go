package storage

import (
	"bufio"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
)

const checkpointKeys = 300

// cleanlyClosedFS returns the file system of a store with some objects, after a clean shutdown.
func cleanlyClosedFS(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	for i := range checkpointKeys {
		mustPut(t, s, testKey(i), encodeUint(uint64(i)))
	}
	closeWithoutLeafLog(t, s)
	return fs
}

// closeWithoutLeafLog closes s so that the next start can restore trees only from checkpointFile.
func closeWithoutLeafLog(t *testing.T, s *Store) {
	t.Helper()
	discardLeafLog(t, s)
	mustClose(t, s)
}

func mustClose(t *testing.T, s *Store) {
	t.Helper()
	must.Do(t, s.Close())
}

func checkpointContents(t *testing.T, fs vfs.FS) string {
	t.Helper()
	f := must.Get(fs.Open("store/" + checkpointFile))(t)
	raw := must.Get(io.ReadAll(f))(t)
	return string(raw)
}

// checkBuiltTrees checks that want trees are built, and that they match the objects.
func checkBuiltTrees(t *testing.T, s *Store, want int) {
	t.Helper()
	if got := s.Trees.Stats(); got.Known != want {
		t.Errorf("%d trees are built, want %d", got.Known, want)
	}
	buildAllTrees(t, s)
	checkTrees(t, s)
	if wrong := s.Counters.WrongLeaves.Load(); wrong != 0 {
		t.Errorf("%d restored leaves did not match the objects", wrong)
	}
}

func TestCheckpoint_RestoresTreesAndMetadata(t *testing.T) {
	fs := cleanlyClosedFS(t)
	for range 2 {
		s := openTestStore(t, fs, Options{})
		reads := s.Counters.Reads.Load()
		for i := range checkpointKeys {
			mustPut(t, s, testKey(i), encodeUint(7))
		}
		if reads = s.Counters.Reads.Load() - reads; reads != 0 {
			t.Errorf("%d writes read from disk", reads)
		}
		checkBuiltTrees(t, s, testPartitions)
		if s.Partitions.checkpoints != nil {
			t.Error("the checkpoint is still in memory after Install")
		}
		if _, err := fs.Stat("store/" + checkpointFile); err == nil {
			t.Error("the checkpoint file still exists after Open")
		}
		mustClose(t, s)
	}
}

// A checkpoint can survive a crash that loses the end of the WAL, and its deletion at startup can be lost too. It must
// not be used in either case.
func TestCheckpoint_IgnoredAfterCrash(t *testing.T) {
	fs := cleanlyClosedFS(t)
	before := checkpointContents(t, fs)
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, testKey(1), encodeUint(99))
	discardLeafLog(t, s)
	atStart, atStop := fs.CrashClone(vfs.CrashCloneCfg{}), fs.CrashClone(vfs.CrashCloneCfg{})
	mustPut(t, s, testKey(2), encodeUint(99))
	mustClose(t, s)
	writeText(t, atStart, "store/"+checkpointFile, before)
	checkBuiltTrees(t, openTestStore(t, atStart, Options{}), 0)
	writeText(t, atStop, "store/"+checkpointFile, checkpointContents(t, fs))
	checkBuiltTrees(t, openTestStore(t, atStop, Options{}), 0)
}

// A shutdown is still clean if the disk fills up, or the process is killed, while the checkpoint is being written.
func TestCheckpoint_NotNeededForCleanShutdown(t *testing.T) {
	fs := cleanlyClosedFS(t)
	faulty := newFaultyFS(fs)
	s := openTestStore(t, faulty, Options{})
	var killed *vfs.MemFS
	faulty.inject(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileWrite || fs.PathBase(op.Path) != checkpointFile {
			return nil
		}
		killed = fs.CrashClone(vfs.CrashCloneCfg{})
		return syscall.ENOSPC
	})
	mustClose(t, s)
	if killed == nil {
		t.Fatal("no checkpoint was written")
	}
	if _, err := fs.Stat("store/" + checkpointFile); err == nil {
		t.Error("a partial checkpoint remains on the full disk")
	}
	for name, fs := range map[string]vfs.FS{"full": fs, "killed": killed} {
		if openTestStore(t, fs, Options{}).unclean {
			t.Errorf("%s: the shutdown was reported as unclean", name)
		}
	}
}

func TestCheckpoint_SmallForEmptyStore(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	mustClose(t, s)
	if size := len(checkpointContents(t, fs)); size > 100*testPartitions {
		t.Errorf("%d empty trees take %d bytes", testPartitions, size)
	}
}

func TestCheckpoint_SkippedWhenSpaceIsLow(t *testing.T) {
	const low, size = 100, testPartitions * ring.SegmentsPerPartition * encodedLeafSize
	for name, test := range map[string]struct {
		atStop, atStart uint64 // free bytes
		known           int
	}{
		"enough space":          {low + 2*size, low, testPartitions},
		"low space at shutdown": {low + size, low + size, 0},
		"low space at startup":  {low + 2*size, low - 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r, fs := &fakeSpace{}, cleanlyClosedFS(t)
			r.free.Store(test.atStop)
			closeWithoutLeafLog(t, openWithSpace(t, r, fs, 0))
			r.free.Store(test.atStart)
			if got := openWithSpace(t, r, fs, 0).Trees.Stats().Known; got != test.known {
				t.Errorf("%d trees are built, want %d", got, test.known)
			}
		})
	}
}

// An older release ignores the checkpoint and leaves it in place while it changes objects, so only the very next run
// may use it.
func TestCheckpoint_IgnoredAfterInterveningRun(t *testing.T) {
	fs := cleanlyClosedFS(t)
	saved := checkpointContents(t, fs)
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, testKey(1), encodeUint(99))
	closeWithoutLeafLog(t, s)
	writeText(t, fs, "store/"+checkpointFile, saved)
	checkBuiltTrees(t, openTestStore(t, fs, Options{}), 0)
}

func TestCheckpoint_IgnoredForChangedPartition(t *testing.T) {
	const moved = 3
	for name, test := range map[string]struct {
		change func(d *ring.State, self ring.NodeID)
		known  int
	}{
		"nothing":               {func(*ring.State, ring.NodeID) {}, testPartitions},
		"cluster state version": {func(d *ring.State, _ ring.NodeID) { d.Version = 5 }, testPartitions},
		"layout entry":          {func(d *ring.State, _ ring.NodeID) { d.Layout[moved].Changed = 5 }, testPartitions - 1},
		"partition moved away":  {func(d *ring.State, self ring.NodeID) { d.Layout[moved].Serving = []ring.NodeID{self + 1} }, testPartitions - 1},
		"digest secret":         {func(d *ring.State, _ ring.NodeID) { d.Secret = []byte("another") }, 0},
		"forced layout": {func(d *ring.State, _ ring.NodeID) {
			d.Era.Number = 1
			d.Forced = &ring.Forced{}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := must.Get(Open("store", Options{FS: cleanlyClosedFS(t), CacheBytes: 1 << 20}))(t)
			defer mustClose(t, s)
			d := clusterState(1, s.NodeID())
			test.change(d, s.NodeID())
			must.Do(t, s.Install(d))
			if got := s.Trees.Stats(); got.Known != test.known {
				t.Errorf("%d trees are built, want %d", got.Known, test.known)
			}
			// A partition that moves back later must not use its checkpoint either.
			installState(t, s, 9, s.NodeID())
			buildAllTrees(t, s)
			checkTrees(t, s)
			if wrong := s.Counters.WrongLeaves.Load(); wrong != 0 {
				t.Errorf("%d restored leaves did not match the objects", wrong)
			}
		})
	}
}

func TestCheckpoint_OmitsQuarantinedPartition(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	quarantinePartition(t, s, testKey(1).Position().Partition(testPartitions))
	mustClose(t, s)
	if got := openTestStore(t, fs, Options{}).Trees.Stats(); got.Known != testPartitions-1 {
		t.Errorf("%d trees are built, want %d", got.Known, testPartitions-1)
	}
}

// A tree is not restored if the store stopped after persisting a quarantine but before applying it in memory.
func TestCheckpoint_IgnoredForPendingQuarantine(t *testing.T) {
	fs := cleanlyClosedFS(t)
	s := openTestStore(t, fs, Options{})
	p := testKey(1).Position().Partition(testPartitions)
	must.Do(t, s.Meta.put(t.Context(), epochRecordName(p), Epochs{Fenced: true}.encode()))
	closeWithoutLeafLog(t, s)
	s = openTestStore(t, fs, Options{})
	state := s.Partitions.layout.Load().states[p].Load()
	if _, kept := s.metaCache.get(state.tree, testKey(1)); kept || state.tree.built.Load() || !state.isQuarantined() {
		t.Errorf("quarantined=%v, metadata cached=%v, tree built=%v; want only the first", state.isQuarantined(), kept, state.tree.built.Load())
	}
}

// No checkpoint is written while corruption is known, because the next start would skip the scan that detects it again.
func TestCheckpoint_SkippedAfterCorruption(t *testing.T) {
	fs := cleanlyClosedFS(t)
	corruptAllTables(t, fs, rand.New(rand.NewPCG(1, 1)))
	s := openTestStore(t, fs, Options{})
	if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("scan: %v, want ErrCorrupt", err)
	}
	if known := s.Trees.Stats().Known; known == 0 {
		t.Fatal("there is no tree to save")
	}
	mustClose(t, s)
	if known := openTestStore(t, fs, Options{}).Trees.Stats().Known; known != 0 {
		t.Errorf("%d restored trees hide the corruption", known)
	}
}

// A corrupt checkpoint may lose some trees, but never yields a wrong tree or digest.
func TestCheckpoint_CorruptFile(t *testing.T) {
	fs := cleanlyClosedFS(t)
	saved := checkpointContents(t, fs)
	rng := rand.New(rand.NewPCG(1, 0))
	known := 0
	for range seeds.Count(t, 20) {
		raw := []byte(saved)
		at := rng.IntN(len(raw))
		if raw[at] ^= 1 << rng.IntN(8); rng.IntN(4) == 0 {
			raw = raw[:at]
		}
		corrupted := fs.CrashClone(vfs.CrashCloneCfg{})
		writeText(t, corrupted, "store/"+checkpointFile, string(raw))
		s := openTestStore(t, corrupted, Options{})
		known += s.Trees.Stats().Known
		for i := range checkpointKeys {
			if m := s.CachedDigest(testKey(i)); m.Known && m.Digest != digestOf(t, s, testKey(i)) {
				t.Errorf("the cached digest of %v is wrong", testKey(i))
			}
		}
		checkBuiltTrees(t, s, s.Trees.Stats().Known)
		mustClose(t, s)
	}
	if known == 0 {
		t.Error("no tree was restored from any file")
	}
}

// Release 0.11.0 counts hidden duplicates, so its trees and usage are not restored, after a clean shutdown or a crash. It
// accepts only a header of eight bytes and the block kind 'l', and so restores none of ours.
func TestCheckpoint_CountsOfOlderReleaseIgnored(t *testing.T) {
	const oldKind, oldHeaderSize = 'l', 8
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		synctest.Wait()
		header := must.Get(s.db.get(leafLogHeaderKey))(t)
		must.Do(t, s.db.pebble.Set(leafLogHeaderKey, header[:oldHeaderSize], pebble.Sync))
		checkBuiltTrees(t, crashed(t, s, fs), 0)

		// Rewrite the checkpoint as that release would have written it.
		mustClose(t, s)
		r := &checkpointReader{file: bufio.NewReader(strings.NewReader(checkpointContents(t, fs))), start: s.engine.startCount}
		file := must.Get(fs.Create(s.checkpointPath(), "test"))(t)
		w := &checkpointWriter{file: bufio.NewWriter(file), start: s.engine.startCount}
		trees := 0
		for block, err := r.readBlock(); err == nil; block, err = r.readBlock() {
			if block[0] == blockKindTree {
				block[0] = oldKind
				trees++
			}
			w.writeBlock(block)
		}
		must.Do(t, errors.Join(w.file.Flush(), file.Close()))
		if trees != testPartitions {
			t.Fatalf("the checkpoint has %d trees", trees)
		}

		s = openTestStore(t, fs, smallMemTable)
		checkUsage(t, s, 0)
		checkBuiltTrees(t, s, 0)
	})
}
