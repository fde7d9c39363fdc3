package replication_test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// No component refers to the Coordinator, so the compiler enforces which components can call which.
func TestCoordinator_ComponentsDoNotReferToIt(t *testing.T) {
	must.SkipUnlessLong(t)
	const limit = 60 // including the methods of embedded fields
	files := token.NewFileSet()
	source, exports := parsePackage(t, files)
	imports := importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	info := types.Info{Uses: make(map[*ast.Ident]types.Object)}
	checked := must.Get((&types.Config{Importer: imports}).Check("replication", files, source, &info))(t)
	coordinator := checked.Scope().Lookup("Coordinator")
	if n := types.NewMethodSet(types.NewPointer(coordinator.Type())).Len(); n >= limit {
		t.Errorf("Coordinator has %d methods; want fewer than %d: move some to a component", n, limit)
	}
	for _, file := range source {
		for _, declared := range file.Decls {
			if f, is := declared.(*ast.FuncDecl); is && (f.Name.Name == "New" || isMethodOf(coordinator, f, info)) {
				continue
			}
			ast.Inspect(declared, func(n ast.Node) bool {
				if name, is := n.(*ast.Ident); is && info.Uses[name] == coordinator {
					t.Errorf("%s: a component refers to Coordinator; pass it only the components that it calls", files.Position(name.Pos()))
				}
				return true
			})
		}
	}
}

// isMethodOf reports whether f is a method of typ with a pointer receiver.
func isMethodOf(typ types.Object, f *ast.FuncDecl, info types.Info) bool {
	if f.Recv == nil {
		return false
	}
	pointer, is := f.Recv.List[0].Type.(*ast.StarExpr)
	if !is {
		return false
	}
	name, is := pointer.X.(*ast.Ident)
	return is && info.Uses[name] == typ
}

// parsePackage parses this package's files. exports maps each dependency to its export data file.
func parsePackage(t *testing.T, files *token.FileSet) (source []*ast.File, exports map[string]string) {
	t.Helper()
	out := must.Get(exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-json=ImportPath,Export,GoFiles", ".").Output())(t)
	exports = make(map[string]string)
	var last struct { // go list prints this package after all its dependencies
		ImportPath, Export string
		GoFiles            []string
	}
	for d := json.NewDecoder(strings.NewReader(string(out))); ; exports[last.ImportPath] = last.Export {
		if err := d.Decode(&last); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range last.GoFiles {
		file := must.Get(parser.ParseFile(files, name, nil, parser.SkipObjectResolution))(t)
		source = append(source, file)
	}
	return source, exports
}
