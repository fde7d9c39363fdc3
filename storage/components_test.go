package storage_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// maxStoreMethods bounds the methods of Store itself, so that new features go into components.
const maxStoreMethods = 60

// layeringChecker checks that the components of a root type depend only on those that precede them in a given order.
type layeringChecker struct {
	root    string
	order   []string
	structs map[string]*ast.StructType
	methods map[string][]*ast.FuncDecl
}

func newLayeringChecker(root string, order []string, files ...*ast.File) *layeringChecker {
	w := &layeringChecker{root: root, order: order, structs: map[string]*ast.StructType{}, methods: map[string][]*ast.FuncDecl{}}
	for _, f := range files {
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok {
					w.structs[n.Name.Name] = s
				}
			case *ast.FuncDecl:
				if n.Recv != nil {
					of := strings.Join(typeNames(n.Recv.List[0].Type), "")
					w.methods[of] = append(w.methods[of], n)
				}
				return false
			}
			return true
		})
	}
	return w
}

// typeNames lists the package-local identifiers that a type expression refers to.
func typeNames(n ast.Node) (all []string) {
	ast.Inspect(n, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			return false // from another package
		case *ast.Field:
			all = append(all, typeNames(n.Type)...)
			return false
		case *ast.Ident:
			all = append(all, n.Name)
		}
		return true
	})
	return all
}

// violations returns a description of each violation of the order.
func (w *layeringChecker) violations() (faults []string) {
	for _, f := range w.structs[w.root].Fields.List {
		if len(f.Names) == 0 {
			faults = append(faults, fmt.Sprintf("%s embeds %s", w.root, typeNames(f.Type)))
		}
		for _, name := range typeNames(f.Type) {
			if w.structs[name] != nil && !slices.Contains(w.order, name) {
				faults = append(faults, name+" is not in the list of components")
			}
		}
	}
	for i, part := range w.order {
		if w.structs[part] == nil {
			faults = append(faults, part+" is listed but is not a struct")
			continue
		}
		below := append(slices.Clone(w.order[i+1:]), w.root)
		named := w.reachableTypes(w.structs[part], map[string]bool{part: true})
		for _, m := range w.methods[part] {
			named = append(named, typeNames(m.Type.Params)...)
		}
		for _, name := range named {
			if slices.Contains(below, name) {
				faults = append(faults, part+" refers to "+name)
			}
		}
	}
	return faults
}

// reachableTypes lists the types that a struct refers to, directly or through structs that are not components.
func (w *layeringChecker) reachableTypes(s *ast.StructType, seen map[string]bool) (all []string) {
	for _, name := range typeNames(s) {
		all = append(all, name)
		if inner := w.structs[name]; inner != nil && !seen[name] && !slices.Contains(w.order, name) && name != w.root {
			seen[name] = true
			all = append(all, w.reachableTypes(inner, seen)...)
		}
	}
	return all
}

// The fields and method parameters of each component refer only to components that precede it in the list in doc.go.
func TestComponents_FollowDocumentedOrder(t *testing.T) {
	text := must.Get(os.ReadFile("doc.go"))(t)
	_, list, _ := strings.Cut(string(text), "// # Components\n")
	list, _, _ = strings.Cut(list, "\n// # ")
	var order []string
	for _, line := range regexp.MustCompile(`(?m)^//\t(\w+)  `).FindAllStringSubmatch(list, -1) {
		order = append(order, line[1])
	}
	entries := must.Get(os.ReadDir("."))(t)
	var files []*ast.File
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".go") || strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		f := must.Get(parser.ParseFile(token.NewFileSet(), e.Name(), nil, parser.SkipObjectResolution))(t)
		files = append(files, f)
	}
	w := newLayeringChecker("Store", order, files...)
	for _, fault := range w.violations() {
		t.Error(fault)
	}
	if n := len(w.methods["Store"]); n >= maxStoreMethods {
		t.Errorf("Store has %d methods, want fewer than %d; move some to a component", n, maxStoreMethods)
	}
}

// The checker detects each kind of violation.
func TestComponents_CheckerDetectsViolations(t *testing.T) {
	const parts = "type Store struct { low *low; high *high }; type low struct { n int }; type high struct { low *low }; "
	for name, test := range map[string]struct{ source, want string }{
		"nothing":                                {parts, ""},
		"a field":                                {"type Store struct { low *low }; type low struct { high *high }; type high struct {}", "low refers to high"},
		"a field of a field":                     {"type Store struct { low *low }; type low struct { in inner }; type inner struct { all map[int]*high }; type high struct {}", "low refers to high"},
		"a component that refers to the root":    {"type Store struct { low *low }; type low struct {}; type high struct { s *Store }", "high refers to Store"},
		"a function as a field":                  {"type Store struct { low *low }; type low struct { f func(*high) }; type high struct {}", "low refers to high"},
		"a parameter":                            {parts + "func (l *low) do(n int, s *Store) {}", "low refers to Store"},
		"an embedded component":                  {"type Store struct { *low }; type low struct {}; type high struct {}", "Store embeds [low]"},
		"an unlisted component":                  {"type Store struct { other *other }; type low struct {}; type high struct {}; type other struct {}", "other is not in the list of components"},
		"a listed component that does not exist": {"type Store struct { low *low }; type low struct {}", "high is listed but is not a struct"},
	} {
		f := must.Get(parser.ParseFile(token.NewFileSet(), "", "package p; "+test.source, parser.SkipObjectResolution))(t)
		if got := strings.Join(newLayeringChecker("Store", []string{"low", "high"}, f).violations(), ", "); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}
