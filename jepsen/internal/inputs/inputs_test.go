package inputs

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// sampleFiles is a module in which api imports storage, and the tests of api also import helper.
var sampleFiles = map[string]string{
	"README.md":      "",
	"docs/http.md":   "",
	"docs/limits.md": "",

	"storage/store.go":         "package storage",
	"storage/store_windows.go": "package storage\nimport _ \"" + modulePath + "/windows\"",
	"storage/store_test.go":    "package storage",
	"storage/testdata/golden":  "",
	"windows/errors.go":        "package windows",
	"helper/helper.go":         "package helper",

	"api/api.go":       "package api\nimport (_ \"embed\"; _ \"" + modulePath + "/storage\")\n//go:embed page\nvar page string",
	"api/page/page.js": "",
	"api/api_test.go":  "//go:build long\n\npackage api_test\nimport _ \"" + modulePath + "/helper\"\nconst page = \"../docs/http.md\"",

	"cli/cli_test.go":     "package cli\nvar path = []string{\"..\", \"docs\"}",
	"names/names_test.go": "package names\nconst tests = `.." + "/storage/*_test.go`", // split, or this test would read every test
}

func writeTree(t *testing.T, files map[string]string) *Tree {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return newTree(root, slices.Collect(maps.Keys(files)))
}

func TestSelect_Kinds(t *testing.T) {
	const storage = " storage/store.go storage/store_windows.go windows/errors.go"
	const api = " api/api.go api/page/page.js" + storage
	const nontest = api + " README.md docs/http.md docs/limits.md helper/helper.go storage/testdata/golden"

	tree := writeTree(t, sampleFiles)
	for selector, files := range map[string]string{
		"docs":         "docs/http.md docs/limits.md",
		"./README.md":  "README.md",
		"*.js":         "api/page/page.js",
		"nontest:.":    nontest,
		"build:./api":  api,
		"test:storage": storage + " storage/store_test.go storage/testdata/golden",
		"test:api":     api + " api/api_test.go helper/helper.go docs/http.md",
		"test:cli":     nontest + " cli/cli_test.go",
		"test:names":   "names/names_test.go storage/store_test.go",
	} {
		want := slices.Sorted(strings.FieldsSeq(files))
		if got := must.Get(tree.Select(selector))(t); !slices.Equal(got, want) {
			t.Errorf("%s selects\n%v, want\n%v", selector, got, want)
		}
	}
}

// A selector whose files have moved must not leave a check without those inputs.
func TestSelect_RejectsStaleSelector(t *testing.T) {
	tree := writeTree(t, sampleFiles)
	for _, selector := range []string{"doc", "*.py", "build:ring", "test:docs", "nontest:cli", "tests:api"} {
		if _, err := tree.Select("README.md", selector); err == nil || !strings.Contains(err.Error(), selector) {
			t.Errorf("%s: got %v, want an error that names it", selector, err)
		}
	}
}

func TestHash_DependsOnNamesContentsAndSettings(t *testing.T) {
	hash := func(files map[string]string, setting string) string {
		tree := writeTree(t, files)
		return must.Get(tree.Hash(tree.files, setting))(t)
	}

	original := hash(map[string]string{"a": "1", "b": "2"}, "go1")
	if again := hash(map[string]string{"a": "1", "b": "2"}, "go1"); again != original {
		t.Errorf("the same files in another folder have the hash %s, want %s", again, original)
	}

	for change, got := range map[string]string{
		"content": hash(map[string]string{"a": "1", "b": "3"}, "go1"),
		"name":    hash(map[string]string{"a": "1", "c": "2"}, "go1"),
		"file":    hash(map[string]string{"a": "1", "b": "2", "c": ""}, "go1"),
		"setting": hash(map[string]string{"a": "1", "b": "2"}, "go2"),
	} {
		if got == original {
			t.Errorf("a new %s does not change the hash", change)
		}
	}
}
