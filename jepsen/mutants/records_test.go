package mutants

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/inputs"
)

// records remembers the caught mutants as empty files, each of which is named after a hash of the mutant's row and of its
// catcher's inputs. What all mutants share, such as the Go version, is in the name of the directory. The zero value
// remembers nothing.
type records struct {
	dir    string
	tree   *inputs.Tree
	hashes map[string]string // of each catcher's package, before the run
}

func loadRecords(t *testing.T, root, dir string, rows []Mutant) records {
	t.Helper()
	if dir == "" {
		return records{}
	}
	must.Do(t, os.MkdirAll(dir, 0o750))

	r := records{dir: dir, tree: must.Get(inputs.Load(t.Context(), root))(t), hashes: make(map[string]string)}
	for _, m := range rows {
		if r.hashes[m.Package] == "" {
			r.hashes[m.Package] = r.hashPackage(t, m.Package)
		}
	}
	return r
}

// hashPackage leaves out what the package's tests read elsewhere, because a catcher runs in a scratch directory.
func (r records) hashPackage(t *testing.T, pkg string) string {
	t.Helper()
	files := must.Get(r.tree.TestFiles(pkg))(t)
	return must.Get(r.tree.Hash(files))(t)
}

func (r records) path(m Mutant) string {
	m.At = "" // a row that has only moved stays caught
	hash := sha256.Sum256(fmt.Appendf(nil, "%s %#v", r.hashes[m.Package], m))
	return filepath.Join(r.dir, fmt.Sprintf("%.16x.henge-ci", hash))
}

// has reports whether m was caught with the current inputs. It renews the record, because .ci/run deletes unused ones.
func (r records) has(m Mutant) bool {
	return r.dir != "" && os.Chtimes(r.path(m), time.Time{}, time.Now()) == nil
}

// add records that m was caught, unless its inputs were edited during the run.
func (r records) add(t *testing.T, m Mutant) {
	t.Helper()
	if r.dir != "" && r.hashPackage(t, m.Package) == r.hashes[m.Package] {
		must.Do(t, os.WriteFile(r.path(m), nil, 0o600))
	}
}

// A record lasts until the mutant's row or an input of its catcher changes.
func TestRecords_LastUntilInputsChange(t *testing.T) {
	must.SkipUnlessLong(t)
	root, dir := writeModule(t), t.TempDir()
	must.Do(t, exec.CommandContext(t.Context(), "git", "init", "--quiet", root).Run())
	write := func(name, text string) { must.Do(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600)) }
	load := func(m Mutant) records { return loadRecords(t, root, dir, []Mutant{m}) }

	m := Mutant{At: "a.txt:1", Name: "square", File: "double.go", Old: "n + n", New: "n * n", Package: ".", Run: "TestDouble"}
	load(m).add(t, m)

	moved, edited := m, m
	moved.At = "a.txt:9"
	edited.New = "n - n"
	if !load(moved).has(moved) || load(edited).has(edited) {
		t.Error("want a record for the moved row, and none for the edited one")
	}

	for _, name := range []string{"double.go", "double_test.go", "testdata/want"} {
		before := load(m)
		write(name, doubleModule[name]+"\n")
		before.add(t, m)
		if load(m).has(m) {
			t.Errorf("the mutant has a record after a change of %s", name)
		}
		write(name, doubleModule[name])
	}
}
