package storage

import (
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The power fails during Open, on a file system that persists any subset of the new directory entries. The store opens
// again, and has its data. That holds for the first start, and for later ones, each of which replaces the manifest.
func TestOpen_PowerLossReordersDirectory(t *testing.T) {
	for _, start := range []string{"first start", "restart"} {
		t.Run(start, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			if start == "restart" {
				s := openTestStore(t, mem, Options{})
				mustPut(t, s, testKey(1), []byte("kept"))
				must.Do(t, s.Close())
			}

			for _, crashed := range crashDuringOpen(t, mem) {
				s := openTestStore(t, crashed, Options{})
				if start == "restart" && string(readValue(t, s, testKey(1))) != "kept" {
					t.Error("an acknowledged write was lost")
				}
				must.Do(t, s.Close())
			}
		})
	}
}

// crashDuringOpen opens a store, and returns the disks that a power loss before each directory fsync can leave: one
// with all new entries, and one without each of them.
func crashDuringOpen(t *testing.T, mem *vfs.MemFS) (disks []*vfs.MemFS) {
	const dir = "store/db"
	cloneAll := func() *vfs.MemFS {
		return mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
	}

	var mu sync.Mutex // guards disks
	faulty := newFaultyFS(mem)
	faulty.inject(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileSync || op.Path != dir {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()

		synced, all := cloneFS(mem), cloneAll()
		disks = append(disks, all)
		names, err := all.List(dir)
		for _, name := range names {
			path := mem.PathJoin(dir, name)
			if _, err := synced.Stat(path); err == nil {
				continue
			}
			reordered := cloneFS(all)
			if err := reordered.Remove(path); err != nil {
				return err
			}
			disks = append(disks, reordered)
		}
		return err
	})

	s := must.Get(Open("store", Options{FS: faulty, CacheBytes: 1 << 20}))(t)
	faulty.stopInjecting()
	must.Do(t, s.Close())
	if len(disks) == 0 {
		t.Fatal("Open did not sync its directory")
	}
	return disks
}
