package integration

import (
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
)

// promisedPackages are the API for applications, which .ci/apidiff compares with the last release.
var promisedPackages = []string{
	".", "api/client", "api/client/admin", "api/kv", "cmd/henge/backup", "jepsen/lab", "replication/request", "replication/trace",
}

// unpromisedPackages cannot be internal, because they are examples or because another layer imports them.
var unpromisedPackages = []string{
	"ring", "ring/gossip", "ring/roster", "ring/secret",
	"storage", "storage/causal", "storage/causal/document", "storage/clock",
	"replication", "replication/admission", "replication/rpc", "replication/rpc/memnet",
	"api", "api/access", "api/page", "api/problem", "api/quick", "api/redis", "api/wire",
	"jepsen", "jepsen/cluster", "jepsen/released",
	"docs/examples/recipes",
}

// A program can import only the listed packages, and none of the module's code is deprecated.
func TestPackages_Importable(t *testing.T) {
	root := os.DirFS("../../..")
	importable := make(map[string]bool)
	must.Do(t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && isOutsideModule(root, name):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}

		source := must.Get(fs.ReadFile(root, name))(t)
		if strings.Contains(string(source), "// Deprecated"+":") {
			t.Errorf("%s deprecates a name; keep it, or delete it and add a step to docs/upgrade-notes.md", name)
		}

		file := must.Get(parser.ParseFile(token.NewFileSet(), name, source, parser.PackageClauseOnly))(t)
		if file.Name.Name != "main" && !slices.Contains(strings.Split(name, "/"), "internal") {
			importable[path.Dir(name)] = true
		}
		return nil
	}))

	want := slices.Sorted(slices.Values(slices.Concat(promisedPackages, unpromisedPackages)))
	if diff := cmp.Diff(want, slices.Sorted(maps.Keys(importable))); diff != "" {
		t.Errorf("importable packages (-want +got); put a new one below a directory named internal:\n%s", diff)
	}
}

// isOutsideModule reports whether the go command ignores a directory.
func isOutsideModule(root fs.FS, dir string) bool {
	_, err := fs.Stat(root, dir+"/go.mod")
	name := path.Base(dir)
	return err == nil || name == "testdata" || name[0] == '.' || name[0] == '_'
}
