//go:build linux && long

package clients

import (
	"path/filepath"
	"testing"

	"github.com/hengedb/henge/jepsen/cluster"
)

// The packages pass the Go client's conformance cases for secondary indexes, in Python also through henge.aio.
func TestIndexes(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	cases := filepath.Join(repositoryRoot, "api", "client", "testdata", "indexes.json")
	forEachPackage(t, func(t *testing.T, language string) {
		output(t, scriptCommand(t, language, readFile(t, "testdata", "index_test"+scriptLanguages[language].extension), url, cases))
	})
}
