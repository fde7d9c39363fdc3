package mutants

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// doubleModule is a module with one function. TestNothing always passes, and TestOwnSource fails in a scratch directory.
// The other tests check that function.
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

func TestFullLevel(t *testing.T) {
	if os.Getenv("HENGE_LONG") != "" && double(3) != 6 {
		t.Error("wrong at the full level")
	}
}

func TestDefaultLevel(t *testing.T) {
	if os.Getenv("HENGE_LONG") != "" {
		panic("the default level was enough")
	}
	if double(3) != 6 {
		t.Error("wrong at the default level")
	}
}

func TestSkippedByDefault(t *testing.T) {
	if os.Getenv("HENGE_LONG") == "" {
		t.Skip()
	}
	TestFullLevel(t)
}

func TestOwnSource(t *testing.T) {
	if _, err := os.Stat("double.go"); err != nil {
		t.Fatal(err)
	}
}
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
	good := Mutant{Name: "square", File: "double.go", Old: "n + n", New: "n * n", Package: ".", Run: "TestDouble"}
	for name, tc := range map[string]struct {
		change func(*Mutant)
		want   error
		substr string
	}{
		"caught with the expected output": {func(m *Mutant) { m.Want = "double(3) = 9" }, nil, ""},
		"caught at the default level":     {func(m *Mutant) { m.Run = "TestDefaultLevel" }, nil, ""},
		"caught only at the full level":   {func(m *Mutant) { m.Run = "TestFullLevel" }, nil, ""},
		"skipped at the default level":    {func(m *Mutant) { m.Run = "TestSkippedByDefault" }, nil, ""},
		"catcher always fails":            {func(m *Mutant) { m.Run = "TestOwnSource" }, ErrControl, "double.go"},
		"catcher is missing":              {func(m *Mutant) { m.Run = "TestGone" }, ErrMissed, "has no test TestGone"},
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
			err := tryAlone(t, root, m)
			if !errors.Is(err, tc.want) || err != nil && !strings.Contains(err.Error(), tc.substr) {
				t.Errorf("%v; want %v with %q", err, tc.want, tc.substr)
			}
		})
	}
}

func tryAlone(t *testing.T, root string, m Mutant) error {
	t.Helper()
	b := must.Get(newBatch(root, t.TempDir(), []Mutant{m}))(t)
	return b.try(t.Context(), m, t.TempDir())
}

// Files that a catcher writes go to its scratch directory.
func TestTry_LeavesSourceTreeUnchanged(t *testing.T) {
	must.SkipUnlessLong(t)
	root := writeModule(t)
	must.Do(t, tryAlone(t, root, Mutant{Name: "square", File: "double.go", Old: "n + n", New: "n * n", Package: ".", Run: "TestDouble"}))

	if _, err := os.Stat(filepath.Join(root, "testdata", "kept")); err == nil {
		t.Error("the catcher wrote to the source tree")
	}
	if raw, err := os.ReadFile(filepath.Join(root, "double.go")); err != nil || string(raw) != doubleModule["double.go"] {
		t.Errorf("source file changed to %q, %v", raw, err)
	}
}
