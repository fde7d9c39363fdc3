package main

import (
	"os"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// TestMain lets the test binary act as a node.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == nodeArgument {
		exit(runNode(os.Args[2]))
	}
	os.Exit(m.Run())
}

// hengeBinary builds henge from this source tree.
func hengeBinary(t *testing.T) string {
	t.Helper()
	path, err := (&benchmark{dir: t.TempDir()}).buildHenge(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// startTestCluster starts a cluster that is stopped at the end of the test.
func startTestCluster(t *testing.T, name, binary string) *cluster {
	t.Helper()
	sys := must.Get(findSystem(name))(t)
	sys.path = binary
	c := must.Get(startCluster(t.Context(), sys, t.TempDir()))(t)
	t.Cleanup(func() { must.Do(t, c.stop()) })
	return c
}
