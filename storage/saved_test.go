package storage

import (
	"errors"
	"io"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/seeds"
	"github.com/hengedb/henge/ring"
)

const savedKeys = 300

// stopped is the disk of a store with some objects, after a clean stop.
func stopped(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	s := open(t, fs, Options{})
	for i := range savedKeys {
		mustPut(t, s, key(i), number(uint64(i)))
	}
	mustClose(t, s)
	return fs
}

func mustClose(t *testing.T, s *Store) {
	t.Helper()
	must.Do(t, s.Close())
}

// savedText is the file of saved trees.
func savedText(t *testing.T, fs vfs.FS) string {
	t.Helper()
	f := must.Get(fs.Open("store/" + savedFile))(t)
	raw := must.Get(io.ReadAll(f))(t)
	return string(raw)
}

// checkKnown wants so many trees known, and each of them as the objects are.
func checkKnown(t *testing.T, s *Store, want int) {
	t.Helper()
	if got := s.Trees.Stats(); got.Known != want {
		t.Errorf("%d trees are known, want %d", got.Known, want)
	}
	buildAll(t, s)
	checkTrees(t, s)
	if wrong := s.Counters.WrongLeaves.Load(); wrong != 0 {
		t.Errorf("%d saved leaves were not as the objects", wrong)
	}
}

func TestTreesAndHeadsAreThereAfterACleanStop(t *testing.T) {
	fs := stopped(t)
	for range 2 {
		s := open(t, fs, Options{})
		reads := s.Counters.Reads.Load()
		for i := range savedKeys {
			mustPut(t, s, key(i), number(7))
		}
		if reads = s.Counters.Reads.Load() - reads; reads != 0 {
			t.Errorf("%d writes looked at the disk", reads)
		}
		checkKnown(t, s, testPartitions)
		if s.Partitions.saved != nil {
			t.Error("the saved trees stay in memory beside those made of them")
		}
		if _, err := fs.Stat("store/" + savedFile); err == nil {
			t.Error("the file is there after writes")
		}
		mustClose(t, s)
	}
}

// A disk may lose the end of the log and keep the file, and may lose that the start removed the file.
func TestNoSavedTreeIsUsedAfterACrash(t *testing.T) {
	fs := stopped(t)
	before := savedText(t, fs)
	s := open(t, fs, Options{})
	mustPut(t, s, key(1), number(99))
	atStart, atStop := fs.CrashClone(vfs.CrashCloneCfg{}), fs.CrashClone(vfs.CrashCloneCfg{})
	mustPut(t, s, key(2), number(99))
	mustClose(t, s)
	writeText(t, atStart, "store/"+savedFile, before)
	checkKnown(t, open(t, atStart, Options{}), 0)
	writeText(t, atStop, "store/"+savedFile, savedText(t, fs))
	checkKnown(t, open(t, atStop, Options{}), 0)
}

// The disk is full once the store writes the file, or the process is killed then.
func TestAStopIsACleanOneWithoutSavedTrees(t *testing.T) {
	fs := stopped(t)
	sick := newSickDisk(fs)
	s := open(t, sick, Options{})
	var killed *vfs.MemFS
	sick.fail(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileWrite || fs.PathBase(op.Path) != savedFile {
			return nil
		}
		killed = fs.CrashClone(vfs.CrashCloneCfg{})
		return syscall.ENOSPC
	})
	mustClose(t, s)
	if killed == nil {
		t.Fatal("no trees were saved")
	}
	if _, err := fs.Stat("store/" + savedFile); err == nil {
		t.Error("a part of the file takes room on the full disk")
	}
	for name, fs := range map[string]vfs.FS{"full": fs, "killed": killed} {
		if open(t, fs, Options{}).unclean {
			t.Errorf("%s: the stop was not a clean one", name)
		}
	}
}

func TestASmallStoreSavesASmallFile(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := open(t, fs, Options{})
	mustClose(t, s)
	if size := len(savedText(t, fs)); size > 100*testPartitions {
		t.Errorf("%d trees without an object take %d bytes", testPartitions, size)
	}
}

func TestTreesAreSavedAndReadOnlyWhereTheDiskHasRoom(t *testing.T) {
	const low, size = 100, testPartitions * ring.SegmentsPerPartition * savedLeaf
	for name, test := range map[string]struct {
		atStop, atStart uint64 // free bytes
		known           int
	}{
		"room":             {low + 2*size, low, testPartitions},
		"no room to save":  {low + size, low + size, 0},
		"no room to start": {low + 2*size, low - 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r, fs := &room{}, stopped(t)
			r.free.Store(test.atStop)
			mustClose(t, withRoom(t, r, fs, 0))
			r.free.Store(test.atStart)
			if got := withRoom(t, r, fs, 0).Trees.Stats().Known; got != test.known {
				t.Errorf("%d trees are known, want %d", got, test.known)
			}
		})
	}
}

// A release that does not know the file leaves it as it is, and changes the objects.
func TestNoSavedTreeIsUsedAfterAStartInBetween(t *testing.T) {
	fs := stopped(t)
	saved := savedText(t, fs)
	s := open(t, fs, Options{})
	mustPut(t, s, key(1), number(99))
	mustClose(t, s)
	writeText(t, fs, "store/"+savedFile, saved)
	checkKnown(t, open(t, fs, Options{}), 0)
}

func TestNoSavedTreeIsUsedOfAPartitionThatHasChanged(t *testing.T) {
	const moved = 3
	for name, test := range map[string]struct {
		change func(d *ring.Document, self ring.NodeID)
		known  int
	}{
		"nothing":             {func(*ring.Document, ring.NodeID) {}, testPartitions},
		"another document":    {func(d *ring.Document, _ ring.NodeID) { d.Version = 5 }, testPartitions},
		"an entry":            {func(d *ring.Document, _ ring.NodeID) { d.Layout[moved].Changed = 5 }, testPartitions - 1},
		"a partition is gone": {func(d *ring.Document, self ring.NodeID) { d.Layout[moved].Serving = []ring.NodeID{self + 1} }, testPartitions - 1},
		"the secret":          {func(d *ring.Document, _ ring.NodeID) { d.Secret = []byte("another") }, 0},
		"a layout was forced": {func(d *ring.Document, _ ring.NodeID) {
			d.Era.Number = 1
			d.Forced = &ring.Forced{}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := must.Get(Open("store", Options{FS: stopped(t), CacheBytes: 1 << 20}))(t)
			defer mustClose(t, s)
			d := document(1, s.NodeID())
			test.change(d, s.NodeID())
			must.Do(t, s.Install(d))
			if got := s.Trees.Stats(); got.Known != test.known {
				t.Errorf("%d trees are known, want %d", got.Known, test.known)
			}
			// A partition that comes back later has no saved tree either.
			install(t, s, 9, s.NodeID())
			buildAll(t, s)
			checkTrees(t, s)
			if wrong := s.Counters.WrongLeaves.Load(); wrong != 0 {
				t.Errorf("%d saved leaves were not as the objects", wrong)
			}
		})
	}
}

func TestAFencedPartitionHasNoSavedTree(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, Options{})
	mustPut(t, s, key(1), number(1))
	fenceAt(t, s, key(1).Position().Partition(testPartitions))
	mustClose(t, s)
	if got := open(t, fs, Options{}).Trees.Stats(); got.Known != testPartitions-1 {
		t.Errorf("%d trees are known, want %d", got.Known, testPartitions-1)
	}
}

// The store stops between the record of a fence and its effect.
func TestAPartitionThatTheDiskFencesHasNoSavedTree(t *testing.T) {
	fs := stopped(t)
	s := open(t, fs, Options{})
	p := key(1).Position().Partition(testPartitions)
	must.Do(t, s.Meta.put(t.Context(), epochName(p), Epochs{Fenced: true}.record()))
	mustClose(t, s)
	s = open(t, fs, Options{})
	state := s.Partitions.layout.Load().states[p].Load()
	if _, kept := s.heads.get(state.tree, key(1)); kept || state.tree.built.Load() || !state.fenced() {
		t.Errorf("fenced=%v, with a head=%v, with a tree=%v; want only a fence", state.fenced(), kept, state.tree.built.Load())
	}
}

// Saved trees would keep the next start from the scan that finds the damage.
func TestNoTreesAreSavedBesideDamage(t *testing.T) {
	fs := stopped(t)
	mustClose(t, open(t, fs, Options{})) // the log became a table
	flipBytes(t, fs, rand.New(rand.NewPCG(1, 1)))
	s := open(t, fs, Options{})
	if _, err := readAll(t, s); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("scan: %v, want ErrCorrupt", err)
	}
	if known := s.Trees.Stats().Known; known == 0 {
		t.Fatal("there is no tree to save")
	}
	mustClose(t, s)
	if known := open(t, fs, Options{}).Trees.Stats().Known; known != 0 {
		t.Errorf("%d saved trees hide the damage", known)
	}
}

// A damaged file costs some trees, and makes none wrong.
func TestADamagedFileHasNoWrongTrees(t *testing.T) {
	fs := stopped(t)
	saved := savedText(t, fs)
	draw := rand.New(rand.NewPCG(1, 0))
	known := 0
	for range seeds.Draws(20) {
		raw := []byte(saved)
		at := draw.IntN(len(raw))
		if raw[at] ^= 1 << draw.IntN(8); draw.IntN(4) == 0 {
			raw = raw[:at]
		}
		damaged := fs.CrashClone(vfs.CrashCloneCfg{})
		writeText(t, damaged, "store/"+savedFile, string(raw))
		s := open(t, damaged, Options{})
		known += s.Trees.Stats().Known
		for i := range savedKeys {
			if m := s.Recollect(key(i)); m.Known && m.Digest != digestOf(t, s, key(i)) {
				t.Errorf("memory knows another object of %v", key(i))
			}
		}
		checkKnown(t, s, s.Trees.Stats().Known)
		mustClose(t, s)
	}
	if known == 0 {
		t.Error("no tree was left of any file")
	}
}
