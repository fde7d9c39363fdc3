package storage

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// tinyMemTable makes Pebble rotate the WAL often.
var tinyMemTable = Options{MemTableBytes: 64 << 10}

// failOps returns an injector that fails the given kinds of operation on paths that contain part.
func failOps(err error, part string, kinds ...errorfs.OpKind) func(errorfs.Op) error {
	return func(op errorfs.Op) error {
		for _, kind := range kinds {
			if op.Kind == kind && strings.Contains(op.Path, part) {
				return err
			}
		}
		return nil
	}
}

// failWrites simulates a file system that was remounted read-only.
func failWrites(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
		return syscall.EROFS
	}
	return nil
}

// fatalFaults are the disk failures on which Pebble would terminate the process, by Fatalf or by an unrecoverable
// runtime error.
var fatalFaults = map[string]func(errorfs.Op) error{
	"WAL fsync fails":          failOps(syscall.EIO, ".log", errorfs.OpFileSync, errorfs.OpFileSyncData),
	"WAL write fails":          failOps(syscall.EIO, ".log", errorfs.OpFileWrite),
	"WAL fsync returns ENOSPC": failOps(syscall.ENOSPC, ".log", errorfs.OpFileSync, errorfs.OpFileSyncData),
	"WAL creation fails":       failOps(syscall.EIO, ".log", errorfs.OpCreate, errorfs.OpReuseForWrite),
	"WAL directory is missing": failOps(syscall.ENOENT, ".log", errorfs.OpCreate, errorfs.OpReuseForWrite),
	"directory fsync fails":    failOps(syscall.EIO, "db", errorfs.OpFileSync),
	"all operations fail":      func(errorfs.Op) error { return syscall.EIO },
	"file system is read-only": failWrites,
}

// After a fatal disk error the process survives, the store acknowledges nothing more, and no acknowledged
// write is lost.
func TestDiskFault_FailsStoreNotProcess(t *testing.T) {
	for name, injector := range fatalFaults {
		t.Run(name, func(t *testing.T) {
			before := runtime.NumGoroutine()
			mem := vfs.NewCrashableMem()
			faulty := newFaultyFS(mem)
			s := openTestStore(t, faulty, tinyMemTable)
			mustPut(t, s, testKey(0), encodeUint(1))

			faulty.inject(injector)
			acked := writeUntilFailed(t, s)
			for what, err := range map[string]error{
				"Failed":  s.Fault.Err(),
				"put":     syncPut(t.Context(), s, testKey(0), encodeUint(2)),
				"barrier": s.Commits.Barrier(t.Context()),
				"record":  s.Meta.Save(t.Context(), "x", nil),
			} {
				if !errors.Is(err, ErrFailed) {
					t.Errorf("%s of a failed store: %v, want ErrFailed", what, err)
				}
			}
			if err := s.Close(); !errors.Is(err, ErrFailed) {
				t.Errorf("close: %v, want ErrFailed", err)
			}
			awaitGoroutines(t, before)

			faulty.stopInjecting()
			checkAcked(t, openTestStore(t, mem.CrashClone(vfs.CrashCloneCfg{}), Options{}), acked)
			checkAcked(t, openTestStore(t, faulty, Options{}), acked) // reopen the same directory in the same process
		})
	}
}

// writeUntilFailed runs concurrent writers until the store fails, and returns the last acknowledged value of each key.
func writeUntilFailed(t *testing.T, s *Store) map[Key]uint64 {
	t.Helper()
	const writers, maxWrites = 8, 2000
	var mu sync.Mutex
	acked := map[Key]uint64{testKey(0): 1}
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for n := uint64(1); n < maxWrites; n++ {
				err := syncPut(t.Context(), s, testKey(w+1), append(encodeUint(n), make([]byte, 1<<10)...))
				if err != nil {
					if !errors.Is(err, ErrFailed) {
						t.Errorf("put: %v, want ErrFailed", err)
					}
					return
				}
				mu.Lock()
				acked[testKey(w+1)] = n
				mu.Unlock()
			}
			t.Error("the disk never failed")
		})
	}
	wg.Wait()
	return acked
}

// checkAcked checks that each key has at least its acknowledged value.
func checkAcked(t *testing.T, s *Store, acked map[Key]uint64) {
	t.Helper()
	for k, n := range acked {
		if got := decodeUint(readValue(t, s, k)); got < n {
			t.Errorf("key %v holds %d, but %d was acknowledged", k, got, n)
		}
	}
}

// While no file can be opened, writes wait for the next WAL. They all succeed once file descriptors are free again.
func TestDiskFault_OutOfFilesIsNotFatal(t *testing.T) {
	for name, errno := range map[string]syscall.Errno{"process": syscall.EMFILE, "system": syscall.ENFILE} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			faulty := newFaultyFS(mem)
			s := openTestStore(t, faulty, tinyMemTable)

			// The shortage ends after the second attempt to create a WAL.
			var walAttempts atomic.Int64
			failOpens := failOps(errno, "", errorfs.OpCreate, errorfs.OpReuseForWrite, errorfs.OpOpen, errorfs.OpList)
			faulty.inject(func(op errorfs.Op) error {
				err := failOpens(op)
				if err != nil && op.Kind != errorfs.OpOpen && strings.HasSuffix(op.Path, ".log") && walAttempts.Add(1) == 2 {
					faulty.stopInjecting()
				}
				return err
			})

			acked := map[Key]uint64{}
			for n := range 200 {
				mustPut(t, s, testKey(n), append(encodeUint(1), make([]byte, 1<<10)...))
				acked[testKey(n)] = 1
			}
			if n := walAttempts.Load(); n < 2 {
				t.Fatalf("%d attempts to create a WAL have failed, want 2", n)
			}
			checkAcked(t, openTestStore(t, mem.CrashClone(vfs.CrashCloneCfg{}), Options{}), acked)
		})
	}
}

func TestDiskFault_ManifestErrorParksPebble(t *testing.T) {
	for name, injector := range map[string]func(errorfs.Op) error{
		"sync":  failOps(syscall.EIO, "MANIFEST", errorfs.OpFileSync, errorfs.OpFileSyncData),
		"write": failOps(syscall.EIO, "MANIFEST", errorfs.OpFileWrite),
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			faulty := newFaultyFS(mem)
			s := openTestStore(t, faulty, tinyMemTable)
			faulty.inject(injector)
			acked := writeUntilFailed(t, s)
			if _, err := s.Stats(t.Context()); !errors.Is(err, ErrFailed) {
				t.Errorf("stats: %v, want ErrFailed", err)
			}
			err := s.Close()
			if !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), "have been abandoned") {
				t.Errorf("close: %v, want ErrFailed and a report of abandoned goroutines", err)
			}
			delete(acked, testKey(0))
			faulty.stopInjecting()
			checkAcked(t, openTestStore(t, mem.CrashClone(vfs.CrashCloneCfg{}), Options{}), acked)
			checkAcked(t, openTestStore(t, faulty, Options{}), acked)
		})
	}
}

// A failed store delays the errors that it returns to Pebble's background work, because Pebble retries in a tight loop.
func TestDiskFault_DelaysBackgroundRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{})
		s.engine.fault.Fail(errors.New("boom"))
		rejected := runAsync(t, func() error {
			_, err := s.engine.fs.Create("flushed.sst", "test")
			if err != nil && strings.Contains(err.Error(), "writes are disabled") {
				return nil
			}
			return fmt.Errorf("create: %w, want writes to be disabled", err)
		})
		time.Sleep(time.Second)
		if rejected.Load() {
			t.Error("the error was returned without a delay")
		}
		if err := s.Close(); !errors.Is(err, ErrFailed) {
			t.Errorf("close: %v, want ErrFailed", err)
		}
		synctest.Wait()
		if !rejected.Load() {
			t.Error("the delay continued after Close")
		}
	})
}

func TestDiskFault_AbandonedFlushIsParked(t *testing.T) {
	must.SkipUnlessLong(t)
	s := openTestStore(t, vfs.NewMem(), Options{})
	s.engine.gate.enter() // simulates a writer that is blocked on the flush
	s.engine.fault.Fail(errors.New("boom"))
	if err := s.Close(); !strings.Contains(fmt.Sprint(err), "have been abandoned") {
		t.Errorf("close: %v, want a report of abandoned goroutines", err)
	}
	rejected := make(chan struct{})
	go func() {
		_, _ = s.engine.fs.Create("flushed.sst", "test")
		close(rejected)
	}()
	select {
	case <-s.engine.fs.Parked():
	case <-rejected:
		t.Error("the flush got an error and would be retried forever")
	}
}

// Open waits for the replayed WAL to be flushed. If that flush fails, Pebble's retries are rate-limited too.
func TestDiskFault_OpenRetriesFlushWithDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faulty := newFaultyFS(vfs.NewMem())
		s := openTestStore(t, faulty, Options{})
		mustPut(t, s, testKey(1), []byte("in the log"))
		must.Do(t, s.Close())
		var tries atomic.Int64
		faulty.inject(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && tries.Add(1) < 1000 {
				return syscall.EIO
			}
			return nil
		})
		go func() {
			time.Sleep(time.Second)
			faulty.stopInjecting()
		}()
		if got := string(readValue(t, openTestStore(t, faulty, Options{}), testKey(1))); got != "in the log" {
			t.Errorf("the store holds %q", got)
		}
		if n := tries.Load(); n == 0 || n > 100 {
			t.Errorf("%d attempts in one second", n)
		}
	})
}

func TestDiskFault_ReturnedByOpen(t *testing.T) {
	faulty := newFaultyFS(vfs.NewMem())
	if err := openTestStore(t, faulty, Options{}).Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	for _, part := range []string{"FORMAT", "MANIFEST", ".log", "marker"} {
		faulty.inject(func(op errorfs.Op) error {
			if strings.Contains(op.Path, part) {
				return syscall.EIO
			}
			return nil
		})
		if s, err := Open("store", Options{FS: faulty}); !errors.Is(err, syscall.EIO) {
			t.Errorf("open while %s cannot be used: %v, %v; want EIO", part, s, err)
		}
		faulty.stopInjecting()
		if err := openTestStore(t, faulty, Options{}).Close(); err != nil {
			t.Errorf("close after %s recovered: %v", part, err)
		}
	}
}

func TestDiskFault_SSTableWriteErrorIsNotFatal(t *testing.T) {
	faulty := newFaultyFS(vfs.NewMem())
	s := openTestStore(t, faulty, tinyMemTable)
	var rejected atomic.Int64
	faulty.inject(func(op errorfs.Op) error {
		if strings.Contains(op.Path, ".sst") && op.Kind == errorfs.OpCreate && rejected.Add(1) <= 3 {
			return syscall.ENOSPC
		}
		return nil
	})
	acked := map[Key]uint64{}
	for n := uint64(1); rejected.Load() <= 3; n++ {
		mustPut(t, s, testKey(1), append(encodeUint(n), make([]byte, 1<<10)...))
		acked[testKey(1)] = n
	}
	checkAcked(t, s, acked)
	if got := s.Counters.BackgroundErrors.Load(); got == 0 {
		t.Error("no background error was counted")
	}
}

func TestDiskFault_FatalfReturnsOnlyOnStoreGoroutines(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	l := s.engine.fs.Logger()
	// Pebble runs this callback on the calling goroutine, which counts as the store's.
	it := must.Get(s.db.pebble.NewIter(&pebble.IterOptions{SkipPoint: func([]byte) bool {
		l.Fatalf("found %s", "a mess")
		return false
	}}))(t)
	it.First()
	must.Do(t, it.Close())
	if !errors.Is(s.Fault.Err(), ErrFailed) || !strings.Contains(fmt.Sprint(s.Fault.Err()), "a mess") {
		t.Errorf("fault is %v; want ErrFailed with the message", s.Fault.Err())
	}
	// This goroutine did not enter Pebble from package storage.
	returned := make(chan struct{})
	go func() {
		l.Fatalf("found another")
		close(returned)
	}()
	select {
	case <-s.engine.fs.Parked():
	case <-returned:
		t.Error("Fatalf returned on a background goroutine")
	}
}

// Pebble reports success for an Apply during which the WAL failed. applyBatch must return the fault, because an
// unsynced write gets no other result.
func TestDiskFault_UnsyncedApplyReturnsFault(t *testing.T) {
	faulty := newFaultyFS(vfs.NewMem())
	s := openTestStore(t, faulty, tinyMemTable)
	faulty.inject(fatalFaults["WAL creation fails"])
	for range 2000 {
		b := s.db.pebble.NewBatch()
		must.Do(t, b.Set(metaKey("x"), incompressible(4<<10), nil))
		err := s.Commits.applyBatch(b, pebble.NoSync)
		if failed := s.Fault.Err(); (failed == nil) != (err == nil) {
			t.Fatalf("applyBatch returned %v, but the fault is %v", err, failed)
		}
		if err != nil {
			return
		}
	}
	t.Error("the disk never failed")
}

func TestDiskFault_PebblePanicFailsStore(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	b := s.db.pebble.NewBatch()
	must.Do(t, b.Set(metaKey("x"), nil, nil))
	must.Do(t, s.Commits.applyBatch(b, pebble.Sync))
	other := openTestStore(t, vfs.NewMem(), Options{})
	foreign := other.db.pebble.NewBatch()
	must.Do(t, foreign.Set(metaKey("x"), nil, nil))
	if err := s.Commits.applyBatch(foreign, pebble.Sync); !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), "batch db mismatch") {
		t.Errorf("apply of another store's batch: %v, want ErrFailed with the panic", err)
	}
}

// While the disk hangs, callers still time out, and the store recovers once the disk does.
func TestDiskFault_CallersTimeOutOnHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faulty := newFaultyFS(vfs.NewMem())
		s := openTestStore(t, faulty, tinyMemTable)
		held := make(chan struct{})
		faulty.inject(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				<-held
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		ended := 0
		for i := range 200 { // far more than the memtables hold
			c, err := s.Write(ctx, testKey(i), KindPut, putTx(incompressible(8<<10)))
			if err == nil {
				err = c.Wait(ctx)
			}
			if errors.Is(err, context.DeadlineExceeded) {
				ended++
			} else {
				t.Errorf("put: %v, want DeadlineExceeded", err)
			}
		}
		if ended != 200 {
			t.Errorf("%d callers timed out, want 200", ended)
		}
		if err := s.Commits.Barrier(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("barrier: %v, want DeadlineExceeded", err)
		}
		faulty.stopInjecting()
		close(held)
		mustPut(t, s, testKey(1), encodeUint(1))
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
}

func TestDiskFault_WALZeroFillErrorIsIgnored(t *testing.T) {
	disk := newFaultyFS(vfs.NewCrashableMem())
	s := openTestStore(t, disk, Options{})
	rejected := 0
	disk.inject(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileWriteAt {
			return nil
		}
		rejected++
		return errors.New("injected error")
	})
	for i := range 100 {
		mustPut(t, s, testKey(i), encodeUint(uint64(i)+1))
	}
	if rejected == 0 || s.Fault.Err() != nil {
		t.Errorf("%d zero-fill writes failed, fault is %v; want some failures and no fault", rejected, s.Fault.Err())
	}
}
