package mutants

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// maxParallel limits concurrent builds and catchers, each of which keeps a core busy.
const maxParallel = 2

// moduleRoot returns the root directory of the module. It also lists every directory, so that go test invalidates its
// cached result when any file changes.
func moduleRoot(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func allMutants(t *testing.T) []Mutant {
	t.Helper()
	return must.Get(Table())(t)
}

// selectMutants returns the rows that HENGE_MUTANTS selects.
func selectMutants(t *testing.T, root string, rows []Mutant) []Mutant {
	t.Helper()
	word := os.Getenv("HENGE_MUTANTS")
	if word == "rotate" {
		word = fmt.Sprint("rotate:", hashSources(t, os.DirFS(root)))
	}
	if turn, ok := strings.CutPrefix(word, "rotate:"); ok {
		t.Logf("HENGE_MUTANTS=%s repeats this selection", word)
		return rotate(eligibleForRotation(t, root, rows), must.Get(strconv.Atoi(turn))(t))
	}
	return slices.DeleteFunc(slices.Clone(rows), func(m Mutant) bool {
		switch word {
		case "":
			return !m.Quick
		case "all":
			return false
		}
		named := func(part string) bool { return strings.Contains(m.Name, part) }
		return !slices.ContainsFunc(strings.Split(word, "|"), named)
	})
}

func TestMutants_ApplyToSource(t *testing.T) {
	root := moduleRoot(t)
	for _, m := range allMutants(t) {
		if _, err := m.Source(root); err != nil {
			t.Errorf("%s: %v", m.At, err)
		}
		if catcherSource(t, root, m) == "" {
			t.Errorf("%s: %s has no test %s", m.At, m.Package, m.Run)
		}
	}
}

// catcherSource returns the source of the test function that should catch m, or "" if there is no such function.
func catcherSource(t *testing.T, root string, m Mutant) string {
	t.Helper()
	for _, file := range must.Get(filepath.Glob(filepath.Join(root, m.Package, "*_test.go")))(t) {
		if _, rest, ok := strings.Cut(string(must.Get(os.ReadFile(file))(t)), "\nfunc "+m.Run+"("); ok {
			source, _, _ := strings.Cut(rest, "\n}\n")
			return source
		}
	}
	return ""
}

func TestMutants_AreCaught(t *testing.T) {
	if os.Getenv("HENGE_MUTANTS") == "" {
		must.SkipUnlessLong(t)
	}
	root, every := moduleRoot(t), allMutants(t)
	rows := selectMutants(t, root, every)
	if len(rows) == 0 {
		t.Fatal("HENGE_MUTANTS matches no mutant")
	}

	// The batch has the recorded mutants too, so that an interrupted run finds its packages in the build cache.
	batch := must.Get(newBatch(root, t.TempDir(), rows))(t)
	records := loadRecords(t, root, os.Getenv("HENGE_MUTANT_RECORDS"), rows)
	due := slices.DeleteFunc(slices.Clone(rows), records.has)

	slots := make(chan struct{}, maxParallel)
	var mu sync.Mutex
	results := make(map[string]string)
	t.Run("rows", func(t *testing.T) {
		for _, m := range due {
			t.Run(m.Name, func(t *testing.T) {
				t.Parallel()
				slots <- struct{}{}
				defer func() { <-slots }()

				began, by := time.Now(), strings.TrimSpace(m.Run+" "+m.Want)
				if err := batch.try(t.Context(), m, t.TempDir()); err != nil {
					by = "NOT CAUGHT"
					t.Error(err)
				}

				mu.Lock()
				defer mu.Unlock()
				if !t.Failed() {
					records.add(t, m)
				}
				t.Logf("%d of %d mutants: %s", len(results)+1, len(due), by) // progress, since a full run is slow
				results[m.Name] = fmt.Sprintf("%s\t%s\t%.1f s", m.Package, by, time.Since(began).Seconds())
			})
		}
	})
	t.Logf("%d of %d mutants were run, and %d had been caught with the same inputs (HENGE_MUTANTS=all selects all of them)\n%s",
		len(due), len(every), len(rows)-len(due), formatResults(due, results))
}

func formatResults(rows []Mutant, results map[string]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, m := range rows {
		_, _ = fmt.Fprintf(w, "%s\t%s\n", m.Name, results[m.Name]) // writes to a strings.Builder cannot fail
	}
	_ = w.Flush()
	return b.String()
}
