//go:build unix

package cluster

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
)

// logTailLines is how many lines of each node's log a failed test prints.
const logTailLines = 12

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
