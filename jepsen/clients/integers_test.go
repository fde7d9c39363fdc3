//go:build linux && long

package clients

import (
	"testing"

	"github.com/hengedb/henge/jepsen/cluster"
)

// The JavaScript client rounds no integer. Python has no such limit.
func TestIntegers_JavaScript(t *testing.T) {
	t.Parallel()
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	output(t, scriptCommand(t, "js", readFile(t, "testdata", "integers_test.mjs"), url))
}
