package mutants

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// doubleModule is a module with one function. TestDouble checks that function, and TestNothing always passes.
var doubleModule = map[string]string{
	"go.mod":             "module double\n\ngo 1.27\n",
	"double.go":          "package double\n\nfunc double(n int) int { return n + n }\n",
	"testdata/seeds/old": "1\n",
	"testdata/want":      "6",
	"double_test.go": `package double

import (
	"os"
	"strconv"
	"testing"
)

func TestDouble(t *testing.T) {
	want, err := os.ReadFile("testdata/want")
	if err != nil {
		t.Fatal(err)
	}
	if got := strconv.Itoa(double(3)); got != string(want) {
		t.Errorf("double(3) = %s", got)
	}
	if _, err := os.Stat("testdata/seeds/old"); err == nil {
		t.Fatal("regression seeds were copied")
	}
	if err := os.WriteFile("testdata/kept", nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestNothing(*testing.T) {}
`,
}

// writeModule writes doubleModule to a temporary directory and returns its path.
func writeModule(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range doubleModule {
		path := filepath.Join(root, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return root
}

func TestTry_Outcomes(t *testing.T) {
	must.SkipUnlessLong(t)
	root := writeModule(t)
	good := Mutant{File: "double.go", Old: "n + n", New: "n * n", Package: ".", Run: "TestDouble"}
	for name, tc := range map[string]struct {
		change func(*Mutant)
		want   error
		substr string
	}{
		"caught with the expected output": {func(m *Mutant) { m.Want = "double(3) = 9" }, nil, ""},
		"mutant survives":                 {func(m *Mutant) { m.Run = "TestNothing" }, ErrSurvived, "TestNothing"},
		"syntax error":                    {func(m *Mutant) { m.New = "n +" }, ErrBuild, "syntax error"},
		"unexpected output":               {func(m *Mutant) { m.Want = "lost: invalid" }, ErrMissed, "double(3) = 9"},
		"catcher panics":                  {func(m *Mutant) { m.New = "[]int{}[n]" }, ErrMissed, "index out of range"},
		"old text is missing":             {func(m *Mutant) { m.Old = "n - n" }, ErrText, "0 occurrences"},
		"old text is ambiguous":           {func(m *Mutant) { m.Old = "n" }, ErrText, "occurrences"},
		"new text equals old text":        {func(m *Mutant) { m.New = m.Old }, ErrText, "1 occurrences"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := good
			tc.change(&m)
			err := m.Try(t.Context(), root, t.TempDir())
			if !errors.Is(err, tc.want) || err != nil && !strings.Contains(err.Error(), tc.substr) {
				t.Errorf("%v; want %v with %q", err, tc.want, tc.substr)
			}
		})
	}
}

// Files that a catcher writes go to its scratch directory.
func TestControl_LeavesSourceTreeUnchanged(t *testing.T) {
	must.SkipUnlessLong(t)
	root := writeModule(t)
	if err := (Control{Package: ".", Run: []string{"TestDouble", "TestNothing"}}).Check(t.Context(), root, t.TempDir()); err != nil {
		t.Errorf("Check: %v", err)
	}
	if _, err := os.Stat(filepath.Join(root, "testdata", "kept")); err == nil {
		t.Error("the catcher wrote to the source tree")
	}
	if raw, err := os.ReadFile(filepath.Join(root, "double.go")); err != nil || string(raw) != doubleModule["double.go"] {
		t.Errorf("source file changed to %q, %v", raw, err)
	}
}

func TestControl_FailingOrMissingTest(t *testing.T) {
	must.SkipUnlessLong(t)
	root := writeModule(t)
	must.Do(t, os.WriteFile(filepath.Join(root, "testdata", "want"), []byte("7"), 0o600))
	for name, want := range map[string]string{"TestDouble": "fails without a mutant", "TestGone": "no test of . is named"} {
		err := Control{Package: ".", Run: []string{name}}.Check(t.Context(), root, t.TempDir())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", name, err, want)
		}
	}
	err := Control{Package: ".", Run: []string{"TestNothing", "TestGone"}}.Check(t.Context(), root, t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "has no test TestGone") {
		t.Errorf("one of two tests is missing: got %v", err)
	}
}

func TestControls_GroupByPackageAndEnv(t *testing.T) {
	seeds := []string{"HENGE_SEEDS=1"}
	got := Controls([]Mutant{
		{Package: "a", Run: "TestX"}, {Package: "b", Run: "TestX"}, {Package: "a", Run: "TestY"},
		{Package: "a", Run: "TestX"}, {Package: "a", Run: "TestX", Env: seeds},
	})
	want := []Control{{"a", []string{"TestX", "TestY"}, nil}, {"b", []string{"TestX"}, nil}, {"a", []string{"TestX"}, seeds}}
	if !slices.EqualFunc(got, want, func(a, b Control) bool {
		return a.Package == b.Package && slices.Equal(a.Run, b.Run) && slices.Equal(a.Env, b.Env)
	}) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
