//go:build unix

package cluster_test

import (
	"os"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// parentOf names a directory; with it set, this executable is not a test but a
// parent that is to be killed.
const parentOf = "CLUSTER_TEST_PARENT_OF"

func TestMain(m *testing.M) {
	if dir := os.Getenv(parentOf); dir != "" {
		os.Exit(parent(dir, os.Getenv(parentOf+"_BINARY")))
	}
	os.Exit(cluster.Main(m))
}

// binary is the path of the built command.
func binary(t *testing.T) string {
	t.Helper()
	must.HaveTime(t)
	return cluster.Built(t)
}

// run starts three nodes.
func run(t *testing.T, args ...string) *cluster.Cluster {
	t.Helper()
	return cluster.Run(t, cluster.Options{Binary: binary(t), Args: args})
}
