package sim

import (
	"io"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// After any sequence of writes and syncs, a crash leaves the same WAL contents on a memDisk as on a plain MemFS.
func TestMemDisk_CrashMatchesMemFS(t *testing.T) {
	const name = "1.log"
	text := func(fs vfs.FS) string { return string(must.Get(io.ReadAll(must.Get(fs.Open(name))(t)))(t)) }
	for seed := range uint64(50) {
		draw, plain, disk := rand.New(rand.NewPCG(seed, 0)), vfs.NewCrashableMem(), newMemDisk()
		var files []vfs.File
		for _, fs := range []vfs.FS{plain, disk} {
			files = append(files, must.Get(fs.Create(name, "test"))(t))
			must.Do(t, must.Get(fs.OpenDir(""))(t).Sync())
		}

		const steps = 30
		for step := range steps {
			kind, at := draw.IntN(4), draw.Int64N(steps)
			for _, f := range files {
				switch {
				case step == steps-1:
					must.Do(t, f.Close())
				case kind == 0:
					must.Do(t, f.SyncData())
				case kind == 1:
					must.Get(f.WriteAt([]byte{0}, at))(t)
				default:
					must.Get(f.Write([]byte{byte('a' + step)}))(t)
				}
			}

			if step < steps-1 && draw.IntN(3) > 0 {
				continue
			}
			cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: 100 * draw.IntN(2), RNG: draw}
			if got, want := text(must.Get(disk.crashClone(cfg))(t)), text(plain.CrashClone(cfg)); got != want {
				t.Fatalf("seed %d, step %d: a crash leaves %q, want %q", seed, step, got, want)
			}
		}
	}
}

// A crash does not deadlock with the operations in which MemFS takes its read lock twice.
func TestMemDisk_CrashDuringNestedLock(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // on one CPU, nothing runs between the two locks
	disk := newMemDisk()
	must.Do(t, must.Get(disk.Create("1.log", "test"))(t).Close())

	const rounds = 5000
	var crashes sync.WaitGroup
	defer crashes.Wait()
	crashes.Go(func() {
		for range rounds {
			if _, err := disk.crashClone(vfs.CrashCloneCfg{}); err != nil {
				t.Error(err)
			}
		}
	})

	for range rounds {
		must.Do(t, must.Get(disk.Lock("LOCK"))(t).Close())
		must.Do(t, disk.Link("1.log", "2.log"))
		must.Do(t, must.Get(disk.ReuseForWrite("2.log", "1.log", "test"))(t).Close())
	}
}
