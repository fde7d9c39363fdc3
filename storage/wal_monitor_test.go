package storage

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// walFiles returns the paths of the store's WAL files, oldest first.
func walFiles(t *testing.T, fs vfs.FS) (paths []string) {
	t.Helper()
	for _, name := range slices.Sorted(slices.Values(must.Get(fs.List("store/db"))(t))) {
		if strings.HasSuffix(name, ".log") {
			paths = append(paths, "store/db/"+name)
		}
	}
	return paths
}

// putAndFlush leaves an obsolete WAL file, which Pebble will try to reuse.
func putAndFlush(t *testing.T, s *Store) {
	t.Helper()
	mustPut(t, s, testKey(0), []byte("flushed"))
	must.Do(t, s.Partitions.flush(t.Context()))
	synctest.Wait()
}

// No write is lost if the WAL is removed from a running store, whether that then crashes or is closed at once.
func TestWAL_RemovedWhileOpen(t *testing.T) {
	removals := map[string]func(fs vfs.FS, path string) error{
		"deleted": vfs.FS.Remove,
		"rotated": func(fs vfs.FS, path string) error {
			must.Do(t, fs.Rename(path, path+".1"))
			return must.Get(fs.Create(path, vfs.WriteCategoryUnspecified))(t).Close()
		},
	}
	for name, remove := range removals {
		for _, end := range []string{"crash", "close"} {
			t.Run(name+"/"+end, func(t *testing.T) {
				runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
					putAndFlush(t, s)
					mustPut(t, s, testKey(1), []byte("before"))
					time.Sleep(2 * walCheckInterval)
					if !s.WAL.LostAt().IsZero() {
						t.Error("an intact WAL is reported as lost")
					}

					for _, path := range walFiles(t, fs) {
						must.Do(t, remove(fs, path))
					}
					mustPut(t, s, testKey(2), []byte("after"))

					old := s
					if end == "crash" {
						time.Sleep(2 * walCheckInterval)
						s = crashed(t, s, fs)
					} else {
						must.Do(t, s.Close())
						s = openTestStore(t, fs, Options{})
					}

					if old.WAL.LostAt().IsZero() || s.WAL.WasMissing() {
						t.Errorf("lost at %v, missing at the next start: %t", old.WAL.LostAt(), s.WAL.WasMissing())
					}
					if got := string(readValue(t, s, testKey(1))) + string(readValue(t, s, testKey(2))); got != "beforeafter" {
						t.Errorf("the values are %q", got)
					}
				})
			})
		}
	}
}

// A store without its WAL opens with the flushed data and reports the loss, even if an obsolete WAL file is left.
func TestWAL_MissingAtOpen(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		if s.WAL.WasMissing() {
			t.Error("a new store reports a missing WAL")
		}
		putAndFlush(t, s)
		must.Do(t, s.Close())
		paths := walFiles(t, fs)
		must.Do(t, fs.Remove(paths[len(paths)-1]))

		s = openTestStore(t, fs, Options{})
		if got := string(readValue(t, s, testKey(0))); !s.WAL.WasMissing() || !s.Unclean() || got != "flushed" {
			t.Errorf("missing: %t, unclean: %t, value: %q", s.WAL.WasMissing(), s.Unclean(), got)
		}

		must.Do(t, s.Close())
		if openTestStore(t, fs, Options{}).WAL.WasMissing() {
			t.Error("the WAL is still missing after another restart")
		}
	})
}
