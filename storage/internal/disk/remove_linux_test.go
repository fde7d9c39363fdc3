package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// An sstable is freed in paced steps only while requests arrive, and never if somebody else can still read it.
func TestRemove_FreesGradually(t *testing.T) {
	const size = 4 * removeChunkBytes
	for name, test := range map[string]struct {
		load         fakeLoad
		linked, open bool
		pauses       int
	}{
		"under load":    {pauses: 3},
		"idle":          {load: fakeLoad{idle: true}},
		"large backlog": {load: fakeLoad{urgency: 1}},
		"hard link":     {linked: true},
		"open reader":   {open: true},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "1.sst")
			must.Do(t, os.WriteFile(path, make([]byte, size), 0o600))

			var stat func() (os.FileInfo, error)
			if test.linked {
				must.Do(t, os.Link(path, path+".copy"))
				stat = func() (os.FileInfo, error) { return os.Stat(path + ".copy") }
			} else if test.open {
				reader := must.Get(os.Open(path))(t)
				defer reader.Close() //nolint:errcheck // read-only
				stat = reader.Stat
			}

			synctest.Test(t, func(t *testing.T) {
				d := newTestFS(t)
				d.FS, d.onOS = vfs.Default, true
				d.MarkOpen(test.load.attach(&d.pacer))

				begin := time.Now()
				must.Do(t, d.Remove(path))
				if took, want := time.Since(begin).Round(time.Millisecond), time.Duration(test.pauses)*40*time.Millisecond; took != want {
					t.Errorf("Remove took %v of virtual time, want %v", took, want)
				}
				if err := d.Remove(path); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("second Remove: %v, want that the file does not exist", err)
				}
			})

			if stat != nil && must.Get(stat())(t).Size() != size {
				t.Error("a file that is still in use was truncated")
			}
		})
	}
}
