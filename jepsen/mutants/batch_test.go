package mutants

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// envActiveMutant names the mutant whose code a test binary of a batch runs.
const envActiveMutant = "HENGE_ACTIVE_MUTANT"

// batch tries many mutants with one build of each catcher's package, a technique known as mutant schemata. For each
// mutant, the function that it changes begins with
//
//	if activeMutant == "name" { return func(parameters) results { mutated body }(parameters) }
//
// It is safe for concurrent use.
type batch struct {
	root, work string
	overlay    string
	included   map[string]bool // by mutant name
	builds     sync.Map        // package -> func() (binary string, err error)
	controls   sync.Map        // testRun as text -> func() error
}

func newBatch(root, work string, rows []Mutant) (*batch, error) {
	b := &batch{root: root, work: work, included: make(map[string]bool)}
	sources := make(map[string][]byte)
	insertions := make(map[string]map[int]string) // by file and offset
	for _, m := range rows {
		branch, ok := newBranch(root, m)
		if !ok {
			continue
		}

		b.included[m.Name] = true
		if insertions[m.File] == nil {
			insertions[m.File] = make(map[int]string)
		}
		insertions[m.File][branch.offset] += branch.text
		sources[path.Join(path.Dir(m.File), "active_mutant.go")] = fmt.Appendf(nil,
			"package %s\nimport \"os\"\nvar activeMutant = os.Getenv(%q)\n", branch.pkg, envActiveMutant)
	}

	for name, byOffset := range insertions {
		source, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(name)))
		if err != nil {
			return nil, err
		}
		// Insert from the end of the file, so that the remaining offsets stay valid.
		for _, offset := range slices.Backward(slices.Sorted(maps.Keys(byOffset))) {
			source = slices.Insert(source, offset, []byte(byOffset[offset])...)
		}
		sources[name] = source
	}

	var err error
	b.overlay, err = writeOverlay(root, work, sources)
	return b, err
}

// branch is the statement that runs a mutant's version of a function.
type branch struct {
	pkg    string // name of the function's package
	offset int    // start of the function's body in the unmodified file
	text   string
}

// newBranch returns false if m is invalid, or is not confined to the body of one function.
func newBranch(root string, m Mutant) (branch, bool) {
	filename := filepath.Join(root, filepath.FromSlash(m.File))
	original, readErr := os.ReadFile(filename)
	mutated, applyErr := m.Source(root)
	if readErr != nil || applyErr != nil {
		return branch{}, false
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, filename, mutated, parser.SkipObjectResolution)
	if err != nil {
		return branch{}, false
	}

	offset := func(p token.Pos) int { return files.Position(p).Offset }
	sourceOf := func(n ast.Node) string { return string(mutated[offset(n.Pos()):offset(n.End())]) }
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Body == nil {
			continue
		}
		bodyStart := offset(f.Body.Lbrace) + 1
		before, after := string(mutated[:bodyStart]), string(mutated[offset(f.Body.Rbrace):])
		if !strings.HasPrefix(string(original), before) || !strings.HasSuffix(string(original), after) {
			continue
		}

		// The line directives make the compiler and stack traces name the mutant, and keep the other lines' numbers.
		line := files.Position(f.Body.Lbrace).Line
		body := fmt.Sprintf("/*line %s (mutant %s):%d*/%s", filename, m.Name, line, sourceOf(f.Body))
		text := fmt.Sprintf("if activeMutant == %q { %s };/*line %s:%d*/", m.Name, tailCall(f, body, sourceOf), filename, line)
		return branch{pkg: file.Name.Name, offset: bodyStart, text: text}, true
	}
	return branch{}, false
}

// tailCall returns statements that run body in place of the body of f. The parameters are passed and not captured, so
// that := in body assigns to them as it does in f, instead of shadowing them.
func tailCall(f *ast.FuncDecl, body string, sourceOf func(ast.Node) string) string {
	var params, args []string
	for _, field := range f.Type.Params.List {
		for _, name := range field.Names {
			if name.Name == "_" {
				continue
			}
			arg := name.Name
			if _, isVariadic := field.Type.(*ast.Ellipsis); isVariadic {
				arg += "..."
			}
			params = append(params, name.Name+" "+sourceOf(field.Type))
			args = append(args, arg)
		}
	}

	paramList, argList := strings.Join(params, ", "), strings.Join(args, ", ")
	if f.Type.Results == nil {
		return fmt.Sprintf("func(%s) %s(%s); return", paramList, body, argList)
	}
	return fmt.Sprintf("return func(%s) %s %s(%s)", paramList, sourceOf(f.Type.Results), body, argList)
}

// binary returns the test binary of pkg, which the first call builds.
func (b *batch) binary(ctx context.Context, pkg string) (string, error) {
	build, _ := b.builds.LoadOrStore(pkg, sync.OnceValues(func() (string, error) {
		dir, err := os.MkdirTemp(b.work, "")
		if err != nil {
			return "", err
		}
		return buildTests(ctx, b.root, dir, pkg, "-overlay="+b.overlay)
	}))
	return build.(func() (string, error))() //nolint:errcheck // the only type that is stored
}

// try runs the catcher of m, with work as a scratch directory. It returns nil if the catcher fails with the mutant and passes
// without it, and otherwise an error that wraps ErrText, ErrBuild, ErrSurvived, ErrMissed or ErrControl.
func (b *batch) try(ctx context.Context, m Mutant, work string) error {
	var binary string
	var err error
	if b.included[m.Name] {
		binary, err = b.binary(ctx, m.Package)
	} else {
		binary, err = m.build(ctx, b.root, work)
	}
	if err != nil {
		return err
	}

	for _, attempt := range m.attempts() {
		err = m.judge(attempt.run(ctx, b.root, work, binary, m.Name))
		if err == nil {
			return b.control(ctx, attempt)
		}
	}
	return err
}

// control repeats a catcher's run with no mutant active, once for all the mutants that it has caught. The test levels do not
// replace that: here the test runs in a scratch directory, and in a binary with the added branches.
func (b *batch) control(ctx context.Context, r testRun) error {
	check, _ := b.controls.LoadOrStore(fmt.Sprint(r), sync.OnceValue(func() error {
		binary, err := b.binary(ctx, r.pkg)
		if err != nil {
			return err
		}
		if output, err := r.run(ctx, b.root, b.work, binary, ""); err != nil {
			return fmt.Errorf("%s in %s %w: %w\n%s", r.test, r.pkg, ErrControl, err, output)
		}
		return nil
	}))
	return check.(func() error)() //nolint:errcheck // the only type that is stored
}

// Mutants of one function share a binary without affecting each other or the control run.
func TestBatch_ActivatesOneMutant(t *testing.T) {
	must.SkipUnlessLong(t)
	mutant := func(name, before, after, want string) Mutant {
		return Mutant{Name: name, File: "double.go", Old: before, New: after, Package: ".", Run: "TestDouble", Want: want}
	}
	rows := []Mutant{
		mutant("square", "n + n", "n * n", "double(3) = 9"),
		mutant("zero", "n + n", "n - n", "double(3) = 0"),
		mutant("signature", "(n int) int { return n + n", "(int) int { return 1", "double(3) = 1"),
		mutant("equivalent", "n + n", "2 * n", ""),
	}
	b := must.Get(newBatch(writeModule(t), t.TempDir(), rows))(t)
	if len(b.included) != 3 || b.included["signature"] {
		t.Errorf("the batch includes %v, want all but the mutant of the signature", b.included)
	}

	for _, m := range rows[:3] {
		must.Do(t, b.try(t.Context(), m, t.TempDir()))
	}
	if err := b.try(t.Context(), rows[3], t.TempDir()); !errors.Is(err, ErrSurvived) {
		t.Errorf("equivalent mutant: got %v, want %v", err, ErrSurvived)
	}
}

func TestBatch_BuildErrorNamesMutant(t *testing.T) {
	must.SkipUnlessLong(t)
	m := Mutant{Name: "typo", File: "double.go", Old: "n + n", New: "n + m", Package: ".", Run: "TestDouble"}
	b := must.Get(newBatch(writeModule(t), t.TempDir(), []Mutant{m}))(t)

	err := b.try(t.Context(), m, t.TempDir())
	if !errors.Is(err, ErrBuild) || !strings.Contains(err.Error(), "double.go (mutant typo):3") {
		t.Errorf("got %v, want a build error with the mutant's name and line", err)
	}
}
