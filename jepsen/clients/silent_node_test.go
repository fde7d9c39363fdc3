//go:build linux && long

package clients

import "testing"

// One node stays silent while the others restart. They return at the worst moment, just as the call has begun to wait for
// the silent node again, and the call then succeeds within a time that does not depend on the length of the outage. The
// scripts run in simulated time. The Go client has TestRevisit_OthersRestart.
func TestRetries_SilentNodeWhileOthersRestart(t *testing.T) {
	forEachPackage(t, func(t *testing.T, language string) {
		output(t, scriptCommand(t, language, readFile(t, "testdata", "silent_node_test"+scriptLanguages[language].extension)))
	})
}
