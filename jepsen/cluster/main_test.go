//go:build unix && long

package cluster_test

import (
	"os"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// parentDirEnv, if set, makes this binary call runParent in that directory instead of running tests.
const parentDirEnv = "CLUSTER_TEST_PARENT_OF"

func TestMain(m *testing.M) {
	if dir := os.Getenv(parentDirEnv); dir != "" {
		os.Exit(runParent(dir, os.Getenv(parentDirEnv+"_BINARY")))
	}
	os.Exit(cluster.Main(m))
}

// hengeBinary returns the path of the henge binary, building it on first use.
func hengeBinary(t *testing.T) string {
	t.Helper()
	must.SkipUnlessLong(t)
	return cluster.Built(t)
}

// startCluster starts a three-node cluster.
func startCluster(t *testing.T, args ...string) *cluster.Cluster {
	t.Helper()
	return cluster.Run(t, cluster.Options{Binary: hengeBinary(t), Args: args})
}
