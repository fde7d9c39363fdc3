package integration

import (
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// "go doc" shows neither the fields nor the methods of an alias, so the comment of every alias in a package for
// applications must have a doc link to its target.
func TestAliases_LinkToTarget(t *testing.T) {
	aliases := 0
	for _, dir := range []string{".", "api/client", "api/client/admin", "api/kv"} {
		pkg := loadDocs(t, filepath.Join("..", "..", "..", dir))
		for _, typ := range pkg.Types {
			spec, ok := typ.Decl.Specs[0].(*ast.TypeSpec)
			if !ok || !spec.Assign.IsValid() {
				continue
			}
			aliases++
			target := types.ExprString(spec.Type)
			if !slices.Contains(docLinks(pkg.Parser().Parse(typ.Doc)), target) {
				t.Errorf("the comment of %s.%s has no doc link [%s]", pkg.Name, typ.Name, target)
			}
		}
	}
	if aliases < 50 {
		t.Errorf("found only %d aliases", aliases)
	}
}

// loadDocs returns the documentation of the package in dir, as "go doc" extracts it.
func loadDocs(t *testing.T, dir string) *doc.Package {
	t.Helper()
	return parseDocs(t, token.NewFileSet(), dir)
}

func parseDocs(t *testing.T, fset *token.FileSet, dir string) *doc.Package {
	t.Helper()
	var files []*ast.File
	for _, name := range must.Get(filepath.Glob(filepath.Join(dir, "*.go")))(t) {
		if !strings.HasSuffix(name, "_test.go") {
			files = append(files, must.Get(parser.ParseFile(fset, name, nil, parser.ParseComments))(t))
		}
	}
	return must.Get(doc.NewFromFiles(fset, files, dir))(t)
}

// docLinks returns the links to other packages in a comment, in the form "package.Name".
func docLinks(d *comment.Doc) (links []string) {
	for _, block := range d.Content {
		paragraph, ok := block.(*comment.Paragraph)
		if !ok {
			continue
		}
		for _, text := range paragraph.Text {
			if link, ok := text.(*comment.DocLink); ok && link.ImportPath != "" {
				links = append(links, filepath.Base(link.ImportPath)+"."+link.Name)
			}
		}
	}
	return links
}
