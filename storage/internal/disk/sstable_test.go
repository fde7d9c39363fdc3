package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

type readCountingFile struct {
	vfs.File
	reads int
}

func (f *readCountingFile) ReadAt(p []byte, offset int64) (int, error) {
	f.reads++
	return f.File.ReadAt(p, offset)
}

// Even a cached block is read through package os, which releases the processor if the call blocks. A raw system call on
// a stalled disk would freeze the whole process.
func TestSSTable_NoRawReads(t *testing.T) {
	const content = "footer"
	path := filepath.Join(t.TempDir(), "000001.sst")
	must.Do(t, os.WriteFile(path, []byte(content), 0o600))
	file := &readCountingFile{File: must.Get(vfs.Default.Open(path))(t)}
	defer func() { must.Do(t, file.Close()) }()

	table := &sstableFile{File: file, fs: &ErrorFS{onOS: true, clock: clock.System{}}, size: int64(len(content))}
	must.Get(table.ReadAt(make([]byte, len(content)), 0))(t)
	if file.reads != 1 {
		t.Errorf("%d reads went through the file, want 1", file.reads)
	}
}
