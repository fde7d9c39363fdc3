//go:build unix && long

package drill

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// A soak test of a few seconds leaks no files or goroutines. Memory and disk usage are not checked, because caches are
// still filling.
func TestSteady_NoFileOrGoroutineLeak(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	var output strings.Builder
	used, err := runSoak(t.Context(), Options{Dir: t.TempDir(), Phase: time.Second, Out: &output, Restarts: 2})
	if err != nil {
		t.Fatalf("%v; output:\n%s", err, &output)
	}
	for _, u := range used {
		second, last := u.quarterMedians()
		if counted := u.name == "open files" || u.name == "goroutines"; second == 0 || last == 0 || counted && !u.isFlat() {
			t.Errorf("%s, %s: %v in the second quarter, %v in the last", u.node, u.name, second, last)
		}
	}
	if len(used) != clusterSize*len(resourceGauges) || !strings.Contains(output.String(), "; 2 restarts.") || strings.Contains(output.String(), "\n0 requests") {
		t.Errorf("%d gauges; output:\n%s", len(used), &output)
	}
}

func TestUsageSamples_IsFlat(t *testing.T) {
	series := func(at func(i int) float64) (q [4][]float64) {
		for i := range 40 {
			q[i/10] = append(q[i/10], at(i))
		}
		return q
	}
	for name, test := range map[string]struct {
		at   func(i int) float64
		want bool
	}{
		"constant":         {func(int) float64 { return 100 }, true},
		"warm-up":          {func(i int) float64 { return 100 * min(1, float64(i)/10) }, true},
		"oscillating":      {func(i int) float64 { return 100 + 50*float64(i%2) }, true},
		"decreasing":       {func(i int) float64 { return 100 - float64(i) }, true},
		"occasional spike": {func(i int) float64 { return 100 + 1000*float64(i%10/9) }, true},
		"linear growth":    {func(i int) float64 { return 100 + float64(i) }, false},
		"permanent step":   {func(i int) float64 { return 100 + 20*float64(i/25) }, false},
	} {
		if u := (&usageSamples{resourceGauge: resourceGauge{slack: 5}, quarters: series(test.at)}); u.isFlat() != test.want {
			second, last := u.quarterMedians()
			t.Errorf("%s: isFlat = %v for medians %v and %v", name, u.isFlat(), second, last)
		}
	}
	if (&usageSamples{}).isFlat() {
		t.Error("a gauge without samples counts as flat")
	}
}
