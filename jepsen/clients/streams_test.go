//go:build linux && long

package clients

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/cluster"
)

// With 300 feeds and 70 slow scans open on one address, other calls succeed, and a lock is kept. api/client tests the same
// for Go.
func TestStreams_DelayNothing(t *testing.T) {
	for language, l := range scriptLanguages {
		t.Run(language, func(t *testing.T) {
			url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
			output(t, scriptCommand(t, language, readFile(t, "testdata", "streams_test"+l.extension), url, "300", "70", language))
		})
	}
}

// If the feeds use up the open files of the process, the error names that limit instead of the node.
func TestStreams_ErrorNamesFileLimit(t *testing.T) {
	forEachPackage(t, func(t *testing.T, language string) {
		url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
		script := scriptCommand(t, language, readFile(t, "testdata", "streams_test"+scriptLanguages[language].extension), url, "300", "0", language)

		out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-c", `ulimit -n 100 && exec "$@"`, "sh"}, script.Args...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "watch bucket streams: the process has reached its limit of open files") {
			t.Errorf("the script ended with %v:\n%s", err, out)
		}
	})
}
