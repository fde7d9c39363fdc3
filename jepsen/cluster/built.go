package cluster

import (
	"context"
	"os"
	"sync"
	"testing"
)

// buildDir is the temporary directory of the binary that Built returns, or empty if none was built.
var buildDir string

var buildOnce = sync.OnceValues(func() (path string, err error) {
	if buildDir, err = os.MkdirTemp("", "henge-cluster-test-"); err != nil {
		return "", err
	}
	return Build(context.Background(), buildDir)
})

// Built returns the path of the henge binary, which is built once per test process. The package's TestMain must call
// Main to remove it.
func Built(t testing.TB) string {
	t.Helper()
	path, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Main runs the tests, removes the binary that Built created and returns the exit code.
func Main(m *testing.M) int {
	defer func() { _ = os.RemoveAll(buildDir) }() // failing to clean up should not fail the tests
	return m.Run()
}
