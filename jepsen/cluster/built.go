package cluster

import (
	"context"
	"os"
	"sync"
	"testing"
)

// binaries holds what this test process has built.
var binaries = struct {
	mu    sync.Mutex // held during a build, so that parallel tests wait for one build
	dirs  []string
	paths map[string]string // by commit; "" is this version
}{paths: make(map[string]string)}

// Built returns the path of the henge binary, which is built once per test process. The package's TestMain must call
// Main to remove it.
func Built(t testing.TB) string {
	t.Helper()
	return buildOnce(t, "", Build)
}

func buildOnce(t testing.TB, commit string, build func(ctx context.Context, dir string) (string, error)) string {
	t.Helper()
	binaries.mu.Lock()
	defer binaries.mu.Unlock()
	if path, found := binaries.paths[commit]; found {
		return path
	}

	dir, err := os.MkdirTemp("", "henge-cluster-test-") //nolint:usetesting // the binary outlives the test that needs it first
	if err != nil {
		t.Fatal(err)
	}
	binaries.dirs = append(binaries.dirs, dir)

	path, err := build(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	binaries.paths[commit] = path
	return path
}

// Main runs the tests, removes the binaries that they have built and returns the exit code.
func Main(m *testing.M) int {
	code := m.Run()
	for _, dir := range binaries.dirs {
		_ = os.RemoveAll(dir) // failing to clean up should not fail the tests
	}
	return code
}
