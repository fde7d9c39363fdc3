package disk

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// An abandoned Pebble instance can still be closed after its directory has been unlocked and reopened.
func TestDirectory_AbandonedPebbleCanClose(t *testing.T) {
	for name, fs := range map[string]vfs.FS{"in memory": vfs.NewMem(), "on disk": nil} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			d := must.Get(OpenDirectory(path, fs, nil))(t)
			db := must.Get(pebble.Open(d.Pebble(), &pebble.Options{FS: d.FS, Lock: d.Lock()}))(t)
			if err := d.UnlockLeft(); err != nil {
				t.Error(err)
			}
			next, err := OpenDirectory(path, fs, nil)
			if err != nil {
				t.Fatalf("the directory is still locked: %v", err)
			}
			if err := db.Close(); err != nil {
				t.Error(err)
			}
			if err := next.Unlock(); err != nil {
				t.Error(err)
			}
		})
	}
}

// The directory stays locked when other code in the process reads the lock files, although closing any descriptor of a
// file releases Pebble's fcntl lock on it.
func TestDirectory_LockSurvivesFileReads(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not allow opening the file while Pebble has it locked")
	}
	dir := t.TempDir()
	d := must.Get(OpenDirectory(dir, nil, func(vfs.DiskSlowInfo) {}))(t)
	path := filepath.Join(dir, lockFile)
	for _, file := range []string{path, filepath.Join(dir, pebbleDir, "LOCK")} {
		if _, err := os.ReadFile(file); err != nil { // opens and closes it
			t.Fatal(err)
		}
	}
	if lock, err := flock(path); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), `lsof "`+path+`"`) {
		t.Errorf("second flock: %v, %v; want ErrLocked, with a command that finds the holder", lock, err)
	}
	must.Do(t, errors.Join(d.Unlock(), d.Close()))
	lock, err := flock(path)
	if err != nil {
		t.Fatalf("after the store was closed: %v", err)
	}
	if err := lock.Close(); err != nil {
		t.Error(err)
	}
}
