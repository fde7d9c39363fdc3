package dev

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Under "go run", printed commands use "go run" instead of the path of the temporary binary.
func TestInvocation_GoRun(t *testing.T) {
	const pkg = "github.com/hengedb/henge/cmd/henge"
	root := t.TempDir()
	must.Do(t, os.MkdirAll(filepath.Join(root, "cmd/henge"), 0o700))
	must.Do(t, os.WriteFile(filepath.Join(root, "cmd/henge/main.go"), nil, 0o600))
	checkout := &debug.BuildInfo{Path: pkg, Main: debug.Module{Version: "(devel)"}}
	downloaded := &debug.BuildInfo{Path: pkg, Main: debug.Module{Version: "v0.3.0", Sum: "h1:x"}}
	temporary, cached := "/tmp/go-build123/b001/exe/henge", "/var/cache/go/ab/"+strings.Repeat("ab", 32)+"-d/henge"

	for _, c := range []struct {
		name, executable, dir string
		build                 *debug.BuildInfo
		want                  string
	}{
		{"work directory", temporary, ".", checkout, "go run ./cmd/henge"},
		{"build cache", cached, ".", checkout, "go run ./cmd/henge"},
		{"subdirectory", cached, "cmd", checkout, "go run " + pkg},
		{"downloaded module", cached, "cmd", downloaded, "go run " + pkg + "@v0.3.0"},
		{"installed binary", "/usr/bin/henge", ".", downloaded, "/usr/bin/henge"},
		{"binary built into a temporary directory", "/tmp/exe/henge", ".", checkout, "/tmp/exe/henge"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(filepath.Join(root, c.dir))
			node := planCluster(testOptions("/var/c"))[0]
			serve := node.ServeLine(invocation(c.executable, c.executable, c.build)...)
			text := welcomeText([]NodeInfo{{Name: node.Name, Serve: serve}}, DefaultBasePort, "") +
				Event{Event: Died, Node: node.Name, Serve: serve, Base: DefaultBasePort}.formatText()
			for _, args := range []string{"status", "dev add", "dev start n1", "serve --data"} {
				if want := " " + c.want + " " + args; !strings.Contains(text, want) {
					t.Errorf("output does not contain %q:\n%s", want, text)
				}
			}
			if c.want != c.executable && strings.Contains(text, c.executable) {
				t.Errorf("output contains the path %s:\n%s", c.executable, text)
			}
		})
	}
}
