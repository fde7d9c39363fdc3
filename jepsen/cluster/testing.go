//go:build unix

package cluster

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
)

// logTailLines is how many lines of each node's log a failed test prints.
const logTailLines = 12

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

// Run starts a cluster and kills it when the test ends. If the test failed, it prints the end of each node's log.
func Run(t testing.TB, o Options) *Cluster {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	c, err := Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if !t.Failed() {
			return
		}
		for _, n := range c.nodes {
			t.Logf("end of the log of %s:\n%s", n.Name, subprocess.LastLines(n.Log, logTailLines))
		}
	})
	return c
}

// Eventually polls a condition until it holds, and returns the elapsed time. After the timeout it fails the test with
// the last state that the condition reported. The polling interval grows over time, so that polling does not slow down
// nodes that are already overloaded.
func Eventually(t testing.TB, timeout time.Duration, what string, ok func() (yes bool, seen string)) time.Duration {
	t.Helper()
	begun := time.Now()
	for {
		yes, seen := ok()
		if yes {
			return time.Since(begun)
		}
		if time.Since(begun) > timeout {
			t.Fatalf("%s: timed out after %s; last state: %s", what, timeout, seen)
		}
		<-time.After(50*time.Millisecond + time.Since(begun)/20)
	}
}
