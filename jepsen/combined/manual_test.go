package combined

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/model"
)

const repositoryRoot = "../.."

// Every guarantee that jepsen/README.md lists from the manual names a checker or a test, and only ones that exist.
func TestManual_GuaranteesNameCheckers(t *testing.T) {
	known := declaredTests(t)
	m := model.New(&model.Recorder{}, model.Options{})
	_, report := m.Check(nil)
	for _, result := range append(report, m.CheckLiveness(nil)) {
		known[result.Checker] = true
	}
	known[checker.Ordered(nil, nil, false).Checker] = true // only the other simulations run it

	table := regexp.MustCompile(`(?m)^\|.*Checked by.*\n.*\n((?:\|.*\n)+)`)
	rows := 0
	readme := string(must.Get(os.ReadFile(repositoryRoot + "/jepsen/README.md"))(t))
	for _, match := range table.FindAllStringSubmatch(readme, -1) {
		for row := range strings.Lines(match[1]) {
			rows++
			cells := strings.Split(row, "|")
			for name := range strings.SplitSeq(cells[len(cells)-2], ",") {
				if !known[strings.Trim(name, " `")] {
					t.Errorf("%q is not a checker or a test, in the row %s", name, row)
				}
			}
		}
	}

	if rows < 20 {
		t.Errorf("found only %d guarantees; has the format of the table changed?", rows)
	}
}

// declaredTests returns the names of all tests in the repository.
func declaredTests(t *testing.T) map[string]bool {
	t.Helper()
	declaration := regexp.MustCompile(`\nfunc (Test\w+)\(`)
	names := make(map[string]bool)
	must.Do(t, filepath.WalkDir(repositoryRoot, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		for _, match := range declaration.FindAllSubmatch(must.Get(os.ReadFile(path))(t), -1) {
			names[string(match[1])] = true
		}
		return nil
	}))
	return names
}
