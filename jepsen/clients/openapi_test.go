//go:build linux && long

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// clientGenerator is the version that docs/writing-clients.md names. The go.mod in testdata/openapi pins its runtime library.
const clientGenerator = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0"

// A Go client that is generated from the OpenAPI document with default options passes the tests in testdata/openapi.
// A validator cannot show this, because generators support less than the standard allows.
func TestOpenAPI_GeneratedGoClient(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL

	module := t.TempDir()
	must.Do(t, os.CopyFS(module, os.DirFS(filepath.Join("testdata", "openapi"))))
	document := readFile(t, repositoryRoot, "api", "openapi.yaml")
	must.Do(t, os.WriteFile(filepath.Join(module, "openapi.yaml"), []byte(document), 0o600))
	runGo := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = module
		cmd.Env = append(os.Environ(), "GOWORK=off", "HENGE_URL="+url)
		return output(t, cmd)
	}

	runGo("run", clientGenerator, "-generate", "types,client", "-package", "henge", "-o", "client.go", "openapi.yaml")
	results := runGo("test", "-vet=off", "-count=1", "-v", ".")
	if !strings.Contains(results, "--- PASS") {
		t.Errorf("no test ran:\n%s", results)
	}
}
