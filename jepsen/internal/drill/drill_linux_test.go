//go:build long

package drill

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
)

func TestDisk_OtherNodesUnaffected(t *testing.T) {
	must.SkipUnlessLong(t)
	if f := nemesis.Look(t.Context(), t.TempDir()).Find(nemesis.DiskQuota); !f.Able {
		t.Skipf("this host cannot throttle disks: %s", f.Why)
	}
	t.Parallel()
	var output strings.Builder
	passed, err := Disk(t.Context(), Options{Dir: t.TempDir(), Phase: time.Second, Out: &output, Counted: true})
	if err != nil || !passed {
		t.Errorf("passed: %v, error %v; output:\n%s", passed, err, &output)
	}
}

// The advice for a lost node, a lost disk and network faults is right, and its commands work as printed. The other
// incidents are not tested here, because they take longer.
func TestNight_SuggestedCommandWorks(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	for name, pattern := range map[string]string{
		"lost node": "replacement is waiting",
		"lost disk": "is not mounted|disk of n3 is lost",
		"network":   "blocks the RPC port|drops large packets",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			selected := regexp.MustCompile(pattern)
			incidents := slices.DeleteFunc(allIncidents(), func(n incident) bool { return !selected.MatchString(n.name) })
			if want := strings.Count(pattern, "|") + 1; len(incidents) != want {
				t.Fatalf("%d incidents match, want %d", len(incidents), want)
			}

			var host nemesis.Findings
			if incidents[0].needs != "" {
				host = nemesis.Look(t.Context(), t.TempDir())
				if f := host.Find(incidents[0].needs); !f.Able {
					t.Skipf("this host cannot inject network faults: %s", f.Why)
				}
			}

			var output strings.Builder
			passed, err := runNight(t.Context(), Options{Dir: t.TempDir(), Out: &output}, host, incidents)
			if err != nil || !passed {
				t.Errorf("passed: %v, error %v", passed, err)
			}
			t.Logf("output:\n%s", &output)
		})
	}
}
