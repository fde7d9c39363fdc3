//go:build unix && long

package drill

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A soak test of a few seconds leaks no files or goroutines. Memory and disk usage are not checked, because caches are
// still filling.
func TestSteady_NoFileOrGoroutineLeak(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	var output strings.Builder
	result, err := runSoak(t.Context(), Options{Dir: t.TempDir(), Phase: time.Second, Out: &output, Restarts: 2})
	if err != nil || len(result.Failures) > 0 {
		t.Fatalf("%v; output:\n%s", err, &output)
	}
	for _, u := range result.Usage {
		isMeasured := u.Median(1) > 0 && u.Median(3) > 0
		isChecked := u.Name == "open files" || u.Name == "goroutines"
		if !isMeasured || isChecked && !u.IsFlat() {
			t.Errorf("not measured, or not flat: %v", u)
		}
	}

	const nodeGauges, clusterGauges = 6, 3
	if len(result.Usage) != clusterSize*nodeGauges+clusterGauges || !strings.Contains(output.String(), "; 2 restarts.") || strings.Contains(output.String(), "\n0 requests") {
		t.Errorf("%d gauges; output:\n%s", len(result.Usage), &output)
	}
}
