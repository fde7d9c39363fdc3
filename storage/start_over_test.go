package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

const rejoinNote = "the former cluster"

// openMarkedStore opens a store that has one record, marks it as removed, and returns its node ID.
func openMarkedStore(t *testing.T, fs vfs.FS) ring.NodeID {
	t.Helper()
	s := must.Get(Open("node", Options{FS: fs, CacheBytes: 1 << 20}))(t)
	must.Do(t, s.Meta.Save(t.Context(), "record", []byte("old")))
	must.Do(t, s.Directory.MarkRemoved([]byte(rejoinNote)))
	must.Do(t, s.Close())
	return s.NodeID()
}

// wantStartedOver checks that fs opens as a new store with the note, and that the store of oldID is complete beside it.
func wantStartedOver(t *testing.T, fs vfs.FS, oldID ring.NodeID) {
	t.Helper()
	s := must.Get(Open("node", Options{FS: fs, CacheBytes: 1 << 20}))(t)
	record := must.Get(s.Meta.Read("record"))(t)
	note := must.Get(s.Directory.RejoinNote())(t)
	must.Do(t, s.Close())
	if s.NodeID() == oldID || record != nil || string(note) != rejoinNote {
		t.Errorf("the store has the ID %s (before: %s), the record %q and the note %q", s.NodeID(), oldID, record, note)
	}

	must.Do(t, fs.RemoveAll("node/db"))
	must.Do(t, fs.Rename("node/removed", "node/db"))
	s = must.Get(Open("node", Options{FS: fs, CacheBytes: 1 << 20}))(t)
	record = must.Get(s.Meta.Read("record"))(t)
	must.Do(t, s.Close())
	if s.NodeID() != oldID || string(record) != "old" {
		t.Errorf("the store that was set aside has the ID %s, want %s, and the record %q", s.NodeID(), oldID, record)
	}
}

// The power fails before each write to the file system while a store starts over, for the second time in its life. The
// next start finishes the job, and never mistakes the new store for the old one.
func TestStartOver_PowerCutAtEachStep(t *testing.T) {
	must.SkipUnlessLong(t)
	fs := vfs.NewCrashableMem()
	openMarkedStore(t, fs)
	oldID := openMarkedStore(t, fs)

	// A crash may keep any subset of the unsynced directory entries.
	keptPercents := append([]int{0, 100}, slices.Repeat([]int{50}, 12)...)

	var mu sync.Mutex // guards the next two variables
	crashed := make(map[string]*vfs.MemFS)
	isOpen := false
	cutPower := errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if isOpen || op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
			return nil
		}

		for _, kept := range keptPercents {
			crash := vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rand.New(rand.NewPCG(1, uint64(len(crashed))))}
			crashed[fmt.Sprintf("%d %s keeping %d%%", len(crashed), op.Path, kept)] = fs.CrashClone(crash)
		}
		return nil
	})
	s := must.Get(Open("node", Options{FS: errorfs.Wrap(fs, cutPower), CacheBytes: 1 << 20}))(t)
	mu.Lock()
	isOpen = true
	mu.Unlock()
	must.Do(t, s.Close())

	if len(crashed) < 20 {
		t.Fatalf("only %d crashes", len(crashed))
	}
	for name, clone := range crashed {
		t.Run(name, func(t *testing.T) { wantStartedOver(t, clone, oldID) })
	}
}

// Once the markers are cleared, a power cut cannot bring them back.
func TestStartOver_ClearedMarkersStayCleared(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := must.Get(Open("node", Options{FS: fs}))(t)
	must.Do(t, s.Directory.MarkRemoved([]byte(rejoinNote)))
	must.Do(t, s.Directory.ClearMarkers())
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	must.Do(t, s.Close())

	reopened := must.Get(Open("node", Options{FS: crashed}))(t)
	must.Do(t, reopened.Close())
	if reopened.NodeID() != s.NodeID() {
		t.Error("the store has started over")
	}
}

// A second process does not move the files of a store that is marked but still open.
func TestStartOver_LockedStore(t *testing.T) {
	dir := t.TempDir()
	s := must.Get(Open(dir, Options{}))(t)
	must.Do(t, s.Directory.MarkRemoved([]byte(rejoinNote)))
	if _, err := Open(dir, Options{}); !errors.Is(err, ErrLocked) {
		t.Errorf("opening the store twice: %v", err)
	}
	must.Do(t, s.Meta.Save(t.Context(), "record", []byte("old")))
	must.Do(t, s.Close())

	reopened := must.Get(Open(dir, Options{}))(t)
	must.Do(t, reopened.Close())
	if reopened.NodeID() == s.NodeID() {
		t.Error("the store has not started over")
	}
}

type fullFS struct{ vfs.FS }

func (fullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, UsedBytes: 1<<30 - 1, AvailBytes: 1}, nil
}

// The old store is deleted if the disk has no room for it and its successor.
func TestStartOver_NoSpaceForOldStore(t *testing.T) {
	fs := vfs.NewMem()
	openMarkedStore(t, fs)

	must.Do(t, must.Get(Open("node", Options{FS: fullFS{fs}}))(t).Close())
	if _, err := fs.Stat("node/removed"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the old store still exists: %v", err)
	}
}
