//go:build unix

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The files that a command creates for values are private.
func TestNewFiles_ArePrivate(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()
	s.run(exit.OK, "put", "k", "v")
	s.run(exit.OK, "export", "--out", filepath.Join(dir, "export"))
	s.run(exit.OK, "backup", filepath.Join(dir, "backup"))
	s.tryRun(`{"other":1}`, "import", "-", "--format", "ndjson", "--key", "k", "--failed", filepath.Join(dir, "failed"))
	must.Get(os.Stat(filepath.Join(dir, "failed")))(t)

	must.Do(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		if mode := must.Get(entry.Info())(t).Mode(); mode&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, mode)
		}
		return nil
	}))
}

// A file that the shell has just created for a credential or an export becomes private, and any other keeps its mode.
func TestRedirectedOutput_IsPrivate(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "k", "v")

	for _, tc := range []struct {
		command, content string
		before, after    fs.FileMode
	}{
		{"secret new", "", 0o644, 0o600},
		{"token create web --can metrics", "", 0o664, 0o600},
		{"token rotate web", "", 0o644, 0o600},
		{"export", "", 0o644, 0o600},
		{"secret new", "", 0o640, 0o640},
		{"secret new", "# appended to\n", 0o644, 0o644},
		{"get k", "", 0o644, 0o644},
	} {
		out := must.Get(os.Create(filepath.Join(t.TempDir(), "out")))(t)
		must.Get(out.WriteString(tc.content))(t)
		must.Do(t, out.Chmod(tc.before))

		var errs strings.Builder
		code := run(t.Context(), strings.Fields(tc.command), stdio{out: out, err: &errs}, []string{"HENGE_URL=" + s.url})
		info := must.Get(out.Stat())(t)
		must.Do(t, out.Close())
		if code != exit.OK || info.Mode() != tc.after || info.Size() == int64(len(tc.content)) {
			t.Errorf("henge %s into a file with the mode %v: exit code %d, mode %v, %d bytes; want the mode %v\n%s",
				tc.command, tc.before, code, info.Mode(), info.Size(), tc.after, &errs)
		}
	}
}

// An export with --out keeps the mode of the file that it replaces, even the bits that the umask would clear.
func TestExport_OutKeepsMode(t *testing.T) {
	s := startNode(t)
	out := writeTempFile(t, "out", "")
	must.Do(t, os.Chmod(out, 0o666))
	s.run(exit.OK, "export", "--out", out)
	if mode := must.Get(os.Stat(out))(t).Mode(); mode != 0o666 {
		t.Errorf("the mode is now %v", mode)
	}
}
