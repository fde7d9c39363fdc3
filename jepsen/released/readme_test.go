package released

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Every test that jepsen/README.md cites as evidence for a guarantee exists.
func TestReadme_CitedTestsExist(t *testing.T) {
	readme := must.Get(os.ReadFile("../README.md"))(t)
	citations := regexp.MustCompile("`([a-z/]+)\\.(Test\\w+)`").FindAllSubmatch(readme, -1)
	if len(citations) < 50 {
		t.Errorf("found only %d tests in the README; has the citation format changed?", len(citations))
	}
	for _, citation := range citations {
		pkg, test := string(citation[1]), string(citation[2])
		dir := pkg
		if pkg == "henge" { // the root package
			dir = ""
		}
		declaration := regexp.MustCompile(`(?m)^func ` + test + `\(`)
		files := must.Get(filepath.Glob(filepath.Join("..", "..", dir, "*_test.go")))(t)
		if !slices.ContainsFunc(files, func(file string) bool { return declaration.Match(must.Get(os.ReadFile(file))(t)) }) {
			t.Errorf("the README cites %s.%s, which does not exist", pkg, test)
		}
	}
}
