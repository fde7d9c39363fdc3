package disk

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// newDirectFS returns an open ErrorFS over the operating system's file system, and its directory for Pebble. It skips
// the test if that file system has no direct I/O.
func newDirectFS(t *testing.T) (*ErrorFS, string) {
	t.Helper()
	probe, err := os.OpenFile(filepath.Join(t.TempDir(), "probe"), os.O_CREATE|os.O_WRONLY|unix.O_DIRECT, 0o600)
	if err != nil {
		t.Skipf("the temporary directory does not support direct I/O: %v", err)
	}
	must.Do(t, probe.Close())

	d := must.Get(OpenDirectory(t.TempDir(), vfs.Default, nil))(t)
	must.Do(t, d.Unlock()) // so that a test can open Pebble there

	log := NewThrottledLog(slog.New(slog.DiscardHandler), clock.System{})
	space := must.Get(NewSpace(d, SpaceOptions{}, log, clock.System{}))(t)
	fault := NewFault(func(err error) { t.Errorf("the store failed: %v", err) })
	fs := NewErrorFS(d, space, fault, log, clock.System{}, Pacing{}, make(chan struct{}))
	fs.MarkOpen(func() float64 { return 1 })
	return fs, d.Pebble()
}

func usesDirectIO(t *testing.T, f vfs.File) bool {
	t.Helper()
	return must.Get(unix.FcntlInt(f.Fd(), unix.F_GETFL, 0))(t)&unix.O_DIRECT != 0
}

// checkWALContent fails the test unless the file starts with want, followed by zeros up to the end of that block.
func checkWALContent(t *testing.T, path string, want []byte) {
	t.Helper()
	padded := make([]byte, alignUp(int64(len(want))))
	copy(padded, want)
	if got := must.Get(os.ReadFile(path))(t); !bytes.HasPrefix(got, padded) {
		t.Fatalf("the %d bytes of the file do not start with the %d that were written and their padding", len(got), len(want))
	}
}

// Each way to sync or close a WAL writes everything before it, whatever the alignment, also over recycled content.
func TestDirectWAL_FileMatchesWrites(t *testing.T) {
	fs, dir := newDirectFS(t)
	random := rand.NewChaCha8([32]byte{})
	sizes := []int{1, directAlignment - 1, directAlignment, 100, 3 * directAlignment, directBufferSize + 7, 5, 2 * directBufferSize}

	var previous string
	for _, name := range []string{"1.log", "2.log"} {
		path := filepath.Join(dir, name)
		wal := mustOpenWAL(t, func() (vfs.File, error) {
			if previous == "" {
				return fs.Create(path, "")
			}
			return fs.ReuseForWrite(previous, path, "")
		})
		syncTo := func() error {
			_, err := wal.SyncTo(wal.end)
			return err
		}
		syncs := []func() error{wal.Sync, wal.SyncData, syncTo}

		var written []byte
		for i, size := range sizes {
			record := make([]byte, size)
			must.Get(random.Read(record))(t)
			must.Get(wal.Write(record))(t)
			written = append(written, record...)
			must.Do(t, syncs[i%len(syncs)]())
			checkWALContent(t, path, written)
		}
		if !usesDirectIO(t, wal) {
			t.Error("the WAL is written through the page cache")
		}

		must.Get(wal.Write([]byte("end")))(t)
		must.Do(t, wal.Close())
		checkWALContent(t, path, append(written, "end"...))
		previous = path
	}
}

// failingFile fails its first WriteAt after writing half of it.
type failingFile struct {
	vfs.File
	err error
}

func (f *failingFile) WriteAt(p []byte, offset int64) (int, error) {
	err := f.err
	f.err = nil
	if err == nil {
		return f.File.WriteAt(p, offset)
	}
	n, _ := f.File.WriteAt(p[:len(p)/2], offset)
	return n, err
}

// A write is repeated once a full disk has space again, and through the page cache if the disk rejects its alignment.
func TestDirectWAL_RetriesWrite(t *testing.T) {
	for cause, staysDirect := range map[syscall.Errno]bool{syscall.ENOSPC: true, syscall.EINVAL: false} {
		t.Run(cause.Error(), func(t *testing.T) {
			fs, dir := newDirectFS(t)
			path := filepath.Join(dir, "1.log")
			wal := mustOpenWAL(t, func() (vfs.File, error) { return fs.Create(path, "") })
			wal.direct.file = &failingFile{File: wal.File, err: cause}

			record := bytes.Repeat([]byte("x"), 2*directAlignment-1)
			must.Get(wal.Write(record))(t)
			must.Do(t, wal.SyncData())

			checkWALContent(t, path, record)
			if got := usesDirectIO(t, wal); got != staysDirect {
				t.Errorf("direct I/O is %v, want %v", got, staysDirect)
			}
			must.Do(t, wal.Close())
		})
	}
}

// A WAL whose records are still in memory is not mistaken for a truncated one, but a truncated one is detected.
func TestDirectWAL_LostWAL(t *testing.T) {
	fs, dir := newDirectFS(t)
	path := filepath.Join(dir, "1.log")
	wal := mustOpenWAL(t, func() (vfs.File, error) { return fs.Create(path, "") })

	must.Get(wal.Write(bytes.Repeat([]byte("x"), 2*directAlignment)))(t)
	if lost := fs.LostWAL(); lost != "" {
		t.Errorf("before the fsync, %s is reported as lost", lost)
	}
	must.Do(t, wal.SyncData())
	if lost := fs.LostWAL(); lost != "" {
		t.Errorf("after the fsync, %s is reported as lost", lost)
	}

	must.Do(t, os.Truncate(path, 0))
	if lost := fs.LostWAL(); lost != path {
		t.Errorf("after a truncation, %q is reported as lost, want %s", lost, path)
	}
	must.Do(t, wal.Close())
}

// Pebble replays all of a WAL that was never closed, and in which the padding is followed by recycled records.
func TestDirectWAL_PebbleReplaysRecycledFile(t *testing.T) {
	fs, dir := newDirectFS(t)
	db := must.Get(pebble.Open(dir, &pebble.Options{FS: fs, FormatMajorVersion: pebble.FormatNewest, DisableAutomaticCompactions: true}))(t)
	defer func() { must.Do(t, db.Close()) }()

	// Fill and flush WALs until Pebble recycles one.
	for range 4 {
		must.Do(t, db.Set([]byte("old"), bytes.Repeat([]byte("x"), 100<<10), pebble.Sync))
		must.Do(t, db.Flush())
	}
	if size := fs.currentWAL.Load().file.size; size < 100<<10 {
		t.Fatalf("the current WAL has %d bytes, so it was not recycled", size)
	}

	const keys = 50
	for i := range keys {
		must.Do(t, db.Set([]byte(strconv.Itoa(i)), make([]byte, 1000), pebble.Sync))
	}

	// A copy of the open directory is what kill -9 leaves, provided that no file changes meanwhile.
	db.TestOnlyWaitForCleaning()
	crashed := t.TempDir()
	must.Do(t, os.CopyFS(crashed, os.DirFS(dir)))
	recovered := must.Get(pebble.Open(crashed, &pebble.Options{}))(t)
	defer func() { must.Do(t, recovered.Close()) }()
	for i := range keys {
		_, closer, err := recovered.Get([]byte(strconv.Itoa(i)))
		if err != nil {
			t.Fatalf("key %d: %v", i, err)
		}
		must.Do(t, closer.Close())
	}
}
