package storage

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// valueLabel is the start of the value that putLabelled writes to key i.
func valueLabel(i int) []byte { return fmt.Appendf(nil, "<value %d>", i) }

// putLabelled writes the keys in [from, to), each with its own fsync.
func putLabelled(t *testing.T, s *Store, from, to, size int) {
	t.Helper()
	for i := from; i < to; i++ {
		mustPut(t, s, testKey(i), append(valueLabel(i), bytes.Repeat([]byte{'.'}, size)...))
	}
}

// checkKeyPrefix checks that exactly the first want of the written keys exist.
func checkKeyPrefix(t *testing.T, s *Store, want, written int) {
	t.Helper()
	for i := range written {
		if exists := readValue(t, s, testKey(i)) != nil; exists != (i < want) {
			t.Fatalf("key %d exists: %t; want the first %d of %d keys", i, exists, want, written)
		}
	}
}

func fileContent(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f := must.Get(fs.Open(path))(t)
	defer func() { must.Do(t, f.Close()) }()
	return must.Get(io.ReadAll(f))(t)
}

// damageWAL flips a bit in the value of key i, and returns the path and new content of the WAL file that has it, if any.
func damageWAL(t *testing.T, fs vfs.FS, i int) (path string, content []byte) {
	t.Helper()
	for _, path := range walFiles(t, fs) {
		content := fileContent(t, fs, path)
		if at := bytes.Index(content, valueLabel(i)); at >= 0 {
			content[at] ^= 1
			f := must.Get(fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified))(t)
			must.Get(f.WriteAt(content, 0))(t)
			must.Do(t, f.Close())
			return path, content
		}
	}
	return "", nil
}

// failFlushes is an injector for faultyFS.
func failFlushes(op errorfs.Op) error {
	if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
		return syscall.EDQUOT
	}
	return nil
}

// After a clean shutdown, no write depends on the WAL.
func TestWAL_DamagedAfterClose(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	putLabelled(t, s, 0, 20, 100)
	must.Do(t, s.Close())
	damageWAL(t, fs, 10)

	s = openTestStore(t, fs, Options{})
	checkKeyPrefix(t, s, 20, 20)
	if s.Unclean() || s.WAL.MayHaveLostWrites() {
		t.Errorf("unclean: %t, lost writes: %t", s.Unclean(), s.WAL.MayHaveLostWrites())
	}
}

// A store whose flushes fail still closes, and its writes stay in the WAL.
func TestWAL_FlushFailsAtClose(t *testing.T) {
	fs := newFaultyFS(vfs.NewMem())
	s := openTestStore(t, fs, Options{})
	putLabelled(t, s, 0, 20, 100)
	fs.inject(failFlushes)
	must.Do(t, s.Close())

	fs.stopInjecting()
	checkKeyPrefix(t, openTestStore(t, fs, Options{}), 20, 20)
}

// Damage before the last fsync is reported, whether or not Pebble would notice it. The store opens with the writes
// before the damage, and keeps the file and the report until an operator removes it.
func TestWAL_DamagedAfterCrash(t *testing.T) {
	const keys = 20
	for name, tc := range map[string]struct{ flushes, size, damaged int }{
		"first WAL of a store":       {0, 100, 10},
		"within the last block":      {1, 100, keys - 2},
		"noticed by Pebble":          {1, 4 << 10, 1},
		"large values, recycled WAL": {5, 100 << 10, keys - 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewCrashableMem()
				s := openTestStore(t, fs, Options{})
				for range tc.flushes {
					putLabelled(t, s, keys, 2*keys, tc.size)
					putAndFlush(t, s)
				}
				putLabelled(t, s, 0, keys, tc.size)
				synctest.Wait()
				fs = fs.CrashClone(vfs.CrashCloneCfg{})
				path, content := damageWAL(t, fs, tc.damaged)

				for start := range 2 {
					must.Do(t, s.Close())
					s = openTestStore(t, fs, Options{})
					checkKeyPrefix(t, s, tc.damaged, keys)
					if !s.WAL.MayHaveLostWrites() {
						t.Fatalf("start %d reports no damage", start)
					}
				}
				if !bytes.Equal(fileContent(t, fs, fs.PathJoin(s.WAL.DamagedDir(), fs.PathBase(path)+".damaged")), content) {
					t.Error("the kept file differs from the damaged one")
				}

				must.Do(t, fs.RemoveAll(s.WAL.DamagedDir()))
				time.Sleep(2 * walCheckInterval)
				if dir := s.WAL.DamagedDir(); dir != "" {
					t.Errorf("%s is reported after its removal", dir)
				}
			})
		})
	}
}

// A WAL file with a successor cannot have a torn tail. The successor is kept, and not replayed across the gap.
func TestWAL_OlderFileDamaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewCrashableMem()
		fs := newFaultyFS(mem)
		s := openTestStore(t, fs, Options{})
		putLabelled(t, s, 0, 10, 100)
		fs.inject(failFlushes)
		must.Get(s.db.pebble.AsyncFlush())(t)
		putLabelled(t, s, 10, 20, 100)
		synctest.Wait()
		clone := mem.CrashClone(vfs.CrashCloneCfg{})
		damageWAL(t, clone, 9)

		s = openTestStore(t, clone, Options{})
		checkKeyPrefix(t, s, 9, 20)
		if kept := must.Get(clone.List(s.WAL.DamagedDir()))(t); len(kept) != 2 {
			t.Errorf("kept %q, want both files", kept)
		}
	})
}

// tearingFS calls tear before each fsync of a WAL, when most of it is at risk. Unlike faultyFS, it recycles files.
type tearingFS struct {
	*vfs.MemFS
	tear func()
}

func (fs tearingFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return tearingFile{f, fs.tear}, nil
}

func (fs tearingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.MemFS.Create(name, category)
	return fs.wrap(name, f, err)
}

func (fs tearingFS) ReuseForWrite(oldname, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.MemFS.ReuseForWrite(oldname, name, category)
	return fs.wrap(name, f, err)
}

type tearingFile struct {
	vfs.File
	tear func()
}

func (f tearingFile) SyncData() error {
	f.tear()
	return f.File.SyncData()
}

// A power loss that keeps any subset of the unsynced pages is not damage, in new and in recycled files.
func TestWAL_TornTailIsNotDamage(t *testing.T) {
	must.SkipUnlessLong(t)
	mem := vfs.NewCrashableMem()
	rng := rand.New(rand.NewPCG(1, 2))
	var clones []*vfs.MemFS
	tear := func() {
		clones = append(clones, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 70, RNG: rng}))
	}

	const rounds, writers = 12, 6
	s := openTestStore(t, tearingFS{mem, tear}, Options{MemTableBytes: 128 << 10})
	for range rounds {
		var wg sync.WaitGroup
		for i := range writers {
			wg.Go(func() { putLabelled(t, s, i, i+1, 9<<10) })
		}
		wg.Wait()
	}
	must.Do(t, s.Close())

	if len(clones) < rounds {
		t.Fatalf("only %d fsyncs were torn", len(clones))
	}
	for i, clone := range clones {
		s := openTestStore(t, clone, Options{})
		if s.WAL.DamagedDir() != "" {
			t.Errorf("a crash in fsync %d is reported as damage", i)
		}
		must.Do(t, s.Close())
	}
}
