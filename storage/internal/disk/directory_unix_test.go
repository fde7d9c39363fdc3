//go:build unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Other users can read nothing that a new store creates, even in a directory that they can enter. Existing directories
// keep their mode, and a store that others could read stays readable for them.
func TestDirectory_Permissions(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))

	for _, tc := range []struct {
		name                string
		existing            string // created beforehand, with mode 755
		store, pebble, file fs.FileMode
	}{
		{"new directory", ".", 0o750, 0o750, 0o640},
		{"given directory", "store", 0o755, 0o750, 0o640},
		{"store of an earlier release", "store/db", 0o755, 0o755, 0o644},
	} {
		t.Run(tc.name, func(t *testing.T) {
			root := t.TempDir()
			must.Do(t, os.MkdirAll(filepath.Join(root, tc.existing), 0o755))
			d := must.Get(OpenDirectory(filepath.Join(root, "store"), nil, func(vfs.DiskSlowInfo) {}))(t)
			defer func() { must.Do(t, errors.Join(d.Unlock(), d.Close())) }()

			file := filepath.Join(d.Path, "TREES")
			must.Do(t, must.Get(d.FS.Create(file, "test"))(t).Close())

			for path, want := range map[string]fs.FileMode{d.Path: tc.store, d.Pebble(): tc.pebble, file: tc.file} {
				if got := must.Get(os.Stat(path))(t).Mode().Perm(); got != want {
					t.Errorf("%s has mode %o, want %o", path, got, want)
				}
			}
		})
	}
}

// Creating a file again does not modify the sstable that Pebble has ingested by linking to the earlier file.
func TestDirectory_CreateKeepsHardLinks(t *testing.T) {
	d := must.Get(OpenDirectory(t.TempDir(), nil, func(vfs.DiskSlowInfo) {}))(t)
	defer func() { must.Do(t, errors.Join(d.Unlock(), d.Close())) }()
	file := filepath.Join(d.Path, "REBUILD.sst")
	link := filepath.Join(d.Pebble(), "000001.sst")
	must.Do(t, os.WriteFile(file, []byte("ingested"), 0o600))
	must.Do(t, os.Link(file, link))

	f := must.Get(d.FS.Create(file, "test"))(t)
	must.Get(f.Write([]byte("new")))(t)
	must.Do(t, f.Close())

	for path, want := range map[string]string{file: "new", link: "ingested"} {
		if got := string(must.Get(os.ReadFile(path))(t)); got != want {
			t.Errorf("%s contains %q, want %q", path, got, want)
		}
	}
}

// If the directory or a parent is a link to a volume that is not mounted, the error names the link's target.
func TestDirectory_DanglingLink(t *testing.T) {
	root := t.TempDir()
	link := filepath.Join(root, "data")
	target := filepath.Join(root, "volume", "henge")
	must.Do(t, os.Symlink(target, link))

	for _, path := range []string{link, filepath.Join(link, "node1")} {
		_, err := OpenDirectory(path, nil, func(vfs.DiskSlowInfo) {})
		if !errors.Is(err, fs.ErrExist) || !strings.Contains(err.Error(), link+" is a symbolic link to "+target) {
			t.Errorf("open %s: %v; want an error that names %s", path, err, target)
		}
	}
	if _, err := os.Stat(target); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("stat of the link's target: %v; want it to be missing still", err)
	}
}
