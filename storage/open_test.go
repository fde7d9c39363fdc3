package storage

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func TestOpen_NodeIDIsStable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	id := s.NodeID()
	if id == 0 {
		t.Error("the node's id is 0")
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	if got := openTestStore(t, fs, Options{}).NodeID(); got != id {
		t.Errorf("after a restart the node's id is %v, want %v", got, id)
	}
	if got := openTestStore(t, crashed, Options{}).NodeID(); got != id {
		t.Errorf("after a crash the node's id is %v, want %v", got, id)
	}
	if other := openTestStore(t, vfs.NewMem(), Options{}).NodeID(); other == id {
		t.Errorf("two stores have the id %v", id)
	}
}

func TestOpen_DirectoryInUse(t *testing.T) {
	for name, fs := range map[string]vfs.FS{"in memory": vfs.NewMem(), "on disk": nil} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			o := Options{FS: fs, BallastBytes: -1}
			first, err := Open(dir, o)
			if err != nil {
				t.Fatalf("open: %v", err)
			}
			if second, err := Open(dir, o); !errors.Is(err, ErrLocked) {
				t.Errorf("second open: %v, %v; want ErrLocked", second, err)
			}
			if err := first.Close(); err != nil {
				t.Fatalf("close: %v", err)
			}
			again, err := Open(dir, o)
			if err != nil {
				t.Fatalf("open after close: %v", err)
			}
			if err := again.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
		})
	}
}

func TestOpen_UnsupportedFormat(t *testing.T) {
	for name, test := range map[string]struct {
		text string
		want string
	}{
		"a newer format":             {"henge store format 129\n", "use a newer Henge"},
		"a foreign file":             {"rocks\n", "has unexpected content"},
		"an empty file":              {"", "has unexpected content"},
		"data without a FORMAT file": {"-", "no FORMAT file"},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			if err := openTestStore(t, fs, Options{}).Close(); err != nil {
				t.Fatalf("close: %v", err)
			}
			path := fs.PathJoin("store", "FORMAT")
			must.Do(t, fs.Remove(path))
			if test.text != "-" {
				writeText(t, fs, path, test.text)
			}
			s, err := Open("store", Options{FS: fs})
			if !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("open: %v, %v; want ErrFormat with %q", s, err, test.want)
			}
		})
	}
}

func writeText(t *testing.T, fs vfs.FS, path, text string) {
	t.Helper()
	f, err := fs.Create(path, "test")
	if err == nil {
		_, err = io.WriteString(f, text)
	}
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A new store rejects a directory with another program's files if Pebble would take them for its own, and leaves them
// intact. It ignores other files.
func TestOpen_ForeignFiles(t *testing.T) {
	for name, isRejected := range map[string]bool{"2025.log": true, "000007.sst": true, "app.log": false} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			path := fs.PathJoin("store", "db", name)
			must.Do(t, fs.MkdirAll(fs.PathDir(path), 0o755))
			writeText(t, fs, path, "theirs")

			for range 2 { // the first attempt must not claim the directory
				s, err := Open("store", Options{FS: fs})
				if err == nil {
					must.Do(t, s.Close())
				}
				namesFile := errors.Is(err, ErrFormat) && strings.Contains(err.Error(), "holds other files, such as db/"+name)
				if (err != nil) != isRejected || namesFile != isRejected {
					t.Errorf("open: %v", err)
				}
			}

			if text, err := readText(fs, path); text != "theirs" {
				t.Errorf("the file has %q, %v", text, err)
			}
		})
	}
}

func TestOpen_UnusableDirectory(t *testing.T) {
	path := t.TempDir() + "/file"
	must.Do(t, os.WriteFile(path, nil, 0o600))
	s, err := Open(path+"/store", Options{})
	if err == nil || errors.Is(err, ErrLocked) {
		t.Errorf("open below a file: %v, %v; want an error that is not ErrLocked", s, err)
	}
}

func TestOpen_InvalidOptions(t *testing.T) {
	_, err := Open("store", Options{FS: vfs.NewMem(), CacheBytes: -1, MemTableBytes: 1, LowWater: 1, FullWater: 2})
	for _, want := range []string{"cache", "memtable", "full watermark"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("open: %v; want it to mention the %s", err, want)
		}
	}
}

func TestMeta_BindsToOneCluster(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	if err := s.Meta.BindCluster(t.Context(), "aa"); err != nil {
		t.Fatalf("bind: %v", err)
	}
	if err := s.Meta.BindCluster(t.Context(), "aa"); err != nil {
		t.Errorf("bind again: %v", err)
	}
	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	err := s.Meta.BindCluster(t.Context(), "bb")
	if !errors.Is(err, ErrCluster) || !strings.Contains(err.Error(), "cluster aa and cannot serve cluster bb") {
		t.Errorf("bind to another: %v, want ErrCluster with both names", err)
	}
	if err := s.Meta.BindCluster(t.Context(), "aa"); err != nil {
		t.Errorf("bind after a crash: %v", err)
	}
}

func TestMeta_RecordsSurviveCrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	if raw, err := s.Meta.Document(); raw != nil || err != nil {
		t.Errorf("cluster state of a new store: %q, %v; want none", raw, err)
	}
	if err := s.Meta.SaveDocument(t.Context(), []byte("document 7")); err != nil {
		t.Fatalf("save: %v", err)
	}
	if err := s.Meta.Save(t.Context(), "document", []byte("another")); err != nil {
		t.Fatalf("save: %v", err)
	}
	if err := s.Meta.Save(t.Context(), "empty", nil); err != nil {
		t.Fatalf("save: %v", err)
	}
	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	if raw, err := s.Meta.Document(); string(raw) != "document 7" || err != nil {
		t.Errorf("cluster state: %q, %v", raw, err)
	}
	if raw, err := s.Meta.Read("document"); string(raw) != "another" || err != nil {
		t.Errorf("record: %q, %v", raw, err)
	}
	if raw, err := s.Meta.Read("empty"); raw == nil || len(raw) != 0 || err != nil {
		t.Errorf("empty record: %v, %v; want one that is there and empty", raw, err)
	}
	if raw, err := s.Meta.Read("absent"); raw != nil || err != nil {
		t.Errorf("absent record: %q, %v", raw, err)
	}
}

func TestClose_LaterCallsReturnErrClosed(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	c, err := s.Write(t.Context(), testKey(1), KindJoin, func(*Tx) error { return nil })
	if err != nil {
		t.Fatalf("write: %v", err)
	}

	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}

	calls := map[string]func() error{
		"Close":        s.Close,
		"Write":        func() error { return syncPut(t.Context(), s, testKey(1), nil) },
		"Wait":         func() error { return c.Wait(t.Context()) },
		"Barrier":      func() error { return s.Commits.Barrier(t.Context()) },
		"Read":         func() error { _, err := s.Read(t.Context(), testKey(1)); return err },
		"ReadHint":     func() error { _, err := s.ReadHint(t.Context(), testKey(1)); return err },
		"Document":     func() error { _, err := s.Meta.Document(); return err },
		"SaveDocument": func() error { return s.Meta.SaveDocument(t.Context(), nil) },
		"Meta":         func() error { _, err := s.Meta.Read("x"); return err },
		"SaveMeta":     func() error { return s.Meta.Save(t.Context(), "x", nil) },
		"BindCluster":  func() error { return s.Meta.BindCluster(t.Context(), "x") },
		"Install":      func() error { return s.Install(clusterState(2)) },
		"Stats":        func() error { _, err := s.Stats(t.Context()); return err },
		"Scan": func() error {
			for _, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
				return err
			}
			return nil
		},
		"Hints": func() error {
			for _, err := range s.Hints.All(t.Context(), nil) {
				return err
			}
			return nil
		},
	}

	for name, call := range calls {
		if err := call(); !errors.Is(err, ErrClosed) {
			t.Errorf("%s after Close: %v, want ErrClosed", name, err)
		}
	}
}

func TestClose_LeaksNoGoroutines(t *testing.T) {
	before := runtime.NumGoroutine()
	for range 3 {
		s := openTestStore(t, vfs.NewMem(), Options{})
		for i := range 20 {
			if _, err := s.Write(t.Context(), testKey(i), KindPut, putTx(encodeUint(1))); err != nil {
				t.Fatalf("write: %v", err) // these commits are never waited for
			}
		}
		if err := s.Close(); err != nil {
			t.Fatalf("close: %v", err)
		}
	}
	awaitGoroutines(t, before)
}

// awaitGoroutines waits for the number of goroutines to drop to want, since some may still be exiting, and fails the
// test if it does not.
func awaitGoroutines(t *testing.T, want int) {
	t.Helper()
	deadline := time.Now().Add(5 * time.Second)
	for runtime.NumGoroutine() > want {
		if time.Now().After(deadline) {
			stacks := make([]byte, 1<<20)
			t.Fatalf("%d goroutines, want %d:\n%s", runtime.NumGoroutine(), want, stacks[:runtime.Stack(stacks, true)])
		}
		runtime.Gosched()
	}
}

func TestOpen_DetectsUncleanShutdown(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	if s.Unclean() {
		t.Error("a new store reports an unclean shutdown")
	}
	crashed := openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	if !crashed.Unclean() {
		t.Error("a crash was not detected")
	}
	must.Do(t, s.Close())
	if openTestStore(t, fs, Options{}).Unclean() {
		t.Error("a clean shutdown was reported as unclean")
	}
}

// checkLocked checks that opening dir fails with ErrLocked.
func checkLocked(t *testing.T, dir string) {
	t.Helper()
	if s, err := Open(dir, Options{BallastBytes: -1}); !errors.Is(err, ErrLocked) {
		t.Errorf("open of %s: %v; want ErrLocked", dir, err)
		if err == nil {
			_ = s.Close()
		}
	}
}

func TestOpen_LockedUnderAnyPath(t *testing.T) {
	parent := t.TempDir()
	t.Chdir(parent)
	dir, alias := filepath.Join(parent, "data"), filepath.Join(parent, "alias")
	if err := os.Symlink("data", alias); err != nil {
		t.Skipf("no symbolic links here: %v", err)
	}
	for _, first := range []string{dir, "data", alias} {
		s, err := Open(first, Options{BallastBytes: -1})
		if err != nil {
			t.Fatalf("open of %s: %v", first, err)
		}
		for _, name := range []string{dir, "data", "./data/.", alias, "alias"} {
			checkLocked(t, name)
		}
		if err := s.Close(); err != nil {
			t.Fatalf("close: %v", err)
		}
	}
}

// Older releases use only Pebble's lock, so the store must both hold and respect it.
func TestOpen_HoldsPebbleLock(t *testing.T) {
	dir := must.Get(filepath.EvalSymlinks(t.TempDir()))(t)
	s := must.Get(Open(dir, Options{BallastBytes: -1}))(t)
	inner := filepath.Join(dir, "db")
	if _, err := pebble.LockDirectory(inner, vfs.Default); err == nil {
		t.Error("Pebble's lock, the only one that older releases check, is not held")
	}
	must.Do(t, s.Close())
	released := must.Get(pebble.LockDirectory(inner, vfs.Default))(t)
	checkLocked(t, dir)
	if err := released.Close(); err != nil {
		t.Error(err)
	}
}

// A store keeps using its directory after the symbolic link or the working directory changes.
func TestOpen_ResolvesPathOnce(t *testing.T) {
	parent := t.TempDir()
	t.Chdir(parent)
	for _, dir := range []string{"one", "two"} {
		must.Do(t, os.Mkdir(dir, 0o755))
	}
	if err := os.Symlink("one", "current"); err != nil {
		t.Skipf("no symbolic links here: %v", err)
	}
	s := must.Get(Open("current", Options{BallastBytes: -1}))(t)
	if want, err := filepath.EvalSymlinks(filepath.Join(parent, "one")); err != nil || s.engine.directory.Path != want {
		t.Errorf("the store's path is %s, want %s, %v", s.engine.directory.Path, want, err)
		_ = s.Close()
		return // the flush would retry forever in a missing directory
	}
	must.Do(t, errors.Join(os.Remove("current"), os.Symlink("two", "current")))
	t.Chdir(t.TempDir())
	if err := s.db.pebble.Flush(); err != nil {
		t.Errorf("flush: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	if left, err := os.ReadDir(filepath.Join(parent, "two")); err != nil || len(left) > 0 {
		t.Errorf("in the other directory: %v, %v", left, err)
	}
}

func TestOpen_RejectsEmptyPath(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, fs := range map[string]vfs.FS{"in memory": vfs.NewMem(), "on disk": nil} {
		if _, err := Open("", Options{FS: fs}); !errors.Is(err, errNoDirectory) {
			t.Errorf("%s: %v; want errNoDirectory", name, err)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("Open created files: %v, %v", left, err)
	}
}

func readText(fs vfs.FS, path string) (string, error) {
	f, err := fs.Open(path)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(f)
	return string(text), errors.Join(err, f.Close())
}

// RaiseLevel records the level in the FORMAT file and never lowers it. Older releases check that file, and refuse to
// open the store.
func TestFormat_LevelRecordedInFile(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	for _, step := range []struct {
		raise int
		want  string
	}{{ring.FirstLevel, "henge store format 1\n"}, {ring.Level, "henge store format 12\n"}, {ring.FirstLevel, "henge store format 12\n"}} {
		must.Do(t, s.Directory.RaiseLevel(step.raise))
		if text, err := readText(fs, fs.PathJoin("store", "FORMAT")); err != nil || text != step.want {
			t.Errorf("after raising to %d, the file contains %q: %v", step.raise, text, err)
		}
	}
	must.Do(t, s.Directory.RaiseLevel(ring.Level+1))
	must.Do(t, s.Close())
	if _, err := Open(s.engine.directory.Path, Options{FS: fs}); !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), "use a newer Henge") {
		t.Errorf("open at an unsupported level: %v, want ErrFormat", err)
	}
}

// Pebble's format is upgraded only at the first Open after the store's format level has been raised.
func TestFormat_PebbleVersionFollowsLevel(t *testing.T) {
	fs := vfs.NewMem()
	var o Options
	o.formats[0] = pebble.FormatNewest - 1
	o.formats[ring.Level-ring.FirstLevel] = pebble.FormatNewest
	for _, step := range []struct {
		raise int
		want  pebble.FormatMajorVersion
	}{{ring.FirstLevel, pebble.FormatNewest - 1}, {ring.Level, pebble.FormatNewest - 1}, {ring.Level, pebble.FormatNewest}} {
		s := openTestStore(t, fs, o)
		must.Do(t, s.Directory.RaiseLevel(step.raise))
		if got := s.db.pebble.FormatMajorVersion(); got != step.want {
			t.Errorf("Pebble's format is %v, want %v", got, step.want)
		}
		must.Do(t, s.Close())
	}
}
