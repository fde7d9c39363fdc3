package disk

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// recordingFile records what reaches the operating system.
type recordingFile struct {
	vfs.File
	data      []byte
	writes    int
	writeback int64 // the length passed to the last SyncTo
	err       error // returned by Write
}

func (f *recordingFile) Write(p []byte) (int, error) {
	if f.err != nil {
		return 0, f.err
	}
	f.data = append(f.data, p...)
	f.writes++
	return len(p), nil
}

func (f *recordingFile) SyncTo(length int64) (bool, error) {
	f.writeback = length
	return false, nil
}

func newPacedFile(t *testing.T) (vfs.File, *recordingFile) {
	t.Helper()
	d := newTestFS(t)
	d.MarkOpen(new(fakeLoad).attach(&d.pacer))
	f := must.Get(d.Create("1.sst", "pebble-compaction"))(t).(*pacedFile) //nolint:errcheck // compactions are paced
	recorder := &recordingFile{File: f.File}
	f.File = recorder
	return f, recorder
}

// Blocks of any size reach the file intact, in chunks, at the pacer's rate, and writeback keeps up with them.
func TestPacedFile_WritesChunksAtRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = 20
		f, recorder := newPacedFile(t)
		source := rand.NewChaCha8([32]byte{})
		want := make([]byte, chunks*chunkBytes+100)
		must.Get(source.Read(want))(t)
		begin := time.Now()
		for rest, rng := want, rand.New(source); len(rest) > 0; {
			n := min(len(rest), 1+rng.IntN(1<<rng.IntN(19)))
			rest = rest[must.Get(f.Write(rest[:n]))(t):]
		}
		must.Do(t, f.SyncData())
		if !bytes.Equal(recorder.data, want) || recorder.writes != chunks+1 || recorder.writeback != chunks*chunkBytes {
			t.Errorf("%d of %d bytes in %d writes, writeback up to %d", len(recorder.data), len(want), recorder.writes, recorder.writeback)
		}
		if took := time.Since(begin).Round(time.Millisecond); took != chunks*10*time.Millisecond {
			t.Errorf("%d chunks took %v of virtual time, want 10 ms each", chunks, took)
		}
	})
}

// The error of a buffered write must reach Pebble before it relies on the file.
func TestPacedFile_ReportsDeferredError(t *testing.T) {
	for name, finish := range map[string]func(vfs.File) error{
		"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close,
		"SyncTo": func(f vfs.File) error { _, err := f.SyncTo(1); return err },
		"Write":  func(f vfs.File) error { _, err := f.Write(make([]byte, chunkBytes)); return err },
	} {
		f, recorder := newPacedFile(t)
		recorder.err = syscall.ENOSPC
		must.Get(f.Write([]byte("block")))(t)
		if err := finish(f); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s returned %v, want ENOSPC", name, err)
		}
	}
}
