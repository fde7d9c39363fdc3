package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// wantFiles checks that dir contains exactly the given files and contents.
func wantFiles(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	entries := must.Get(os.ReadDir(dir))(t)
	if len(entries) != len(want) {
		t.Errorf("got %v, want %d files", entries, len(want))
	}
	for name, text := range want {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != text {
			t.Errorf("%s has %q, %v; want %q", name, got, err, text)
		}
	}
}

func TestAtomicFile_KeepsExistingFile(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	file, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	const text = "{\"k\":\"a\"}\n{\"k\":\"b\"}\n"
	must.Do(t, os.WriteFile(file, []byte(text), 0o640))
	mode := must.Get(os.Lstat(file))(t).Mode() // Windows has no such permissions
	if err := os.Symlink("file", link); err != nil {
		t.Skipf("no symbolic links here: %v", err)
	}

	wantContains(t, "--failed is the input", s.run(exit.Usage, "import", file, "--key", "k", "--failed", link).err, "is the input file")
	s.run(exit.Unavailable, "export", "--out", file, "--url", "http://127.0.0.1:1")
	wantFiles(t, dir, map[string]string{"file": text, "link": text})

	s.run(exit.OK, "put", "k", "v")
	wantContains(t, "export over an import source", s.run(exit.OK, "export", "--out", link).err, "file~")
	s.run(exit.OK, "export", "--format", "csv", "--out", link)
	s.run(exit.OK, "export", "--out", link) // must not replace the first saved copy
	exported := s.run(exit.OK, "export").out
	wantFiles(t, dir, map[string]string{"file": exported, "link": exported, "file~": text})
	if info, err := os.Lstat(file); err != nil || info.Mode() != mode {
		t.Errorf("got file mode %v, %v", info.Mode(), err)
	}
	s.run(exit.OK, "export", "--out", os.DevNull)
}

func TestAtomicFile_KeepsPartialOutput(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	f := must.Get(createAtomic(path, privateMode))(t)
	must.Get(f.WriteString("half"))(t)
	planted := errors.New("planted")
	if err := f.finish(planted); !errors.Is(err, planted) {
		t.Errorf("%v", err)
	} else {
		wantContains(t, "the error", err.Error(), f.Name())
	}
	wantFiles(t, filepath.Dir(path), map[string]string{filepath.Base(f.Name()): "half"})
}
