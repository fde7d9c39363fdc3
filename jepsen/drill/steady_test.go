//go:build unix

package drill

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// A share of seconds of the load that "jepsen steady" makes for hours. In so short a time caches
// still fill, so that only what is counted is judged.
func TestASteadyLoadLeavesNoFilesAndGoroutines(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	var told strings.Builder
	used, err := steady(t.Context(), Options{Dir: t.TempDir(), Phase: time.Second, Out: &told, Restarts: 2})
	if err != nil {
		t.Fatalf("%v; it told:\n%s", err, &told)
	}
	for _, u := range used {
		second, last := u.medians()
		if counted := u.name == "open files" || u.name == "goroutines"; second == 0 || last == 0 || counted && !u.level() {
			t.Errorf("%s, %s: %v in the second quarter, %v in the last", u.node, u.name, second, last)
		}
	}
	if len(used) != nodes*len(gauges) || !strings.Contains(told.String(), "; 2 restarts.") || strings.Contains(told.String(), "\n0 requests") {
		t.Errorf("%d gauges; it told:\n%s", len(used), &told)
	}
}

func TestWhatGrowsIsNotLevel(t *testing.T) {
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
		"the same all the time":         {func(int) float64 { return 100 }, true},
		"a start from nothing":          {func(i int) float64 { return 100 * min(1, float64(i)/10) }, true},
		"up and down":                   {func(i int) float64 { return 100 + 50*float64(i%2) }, true},
		"less and less":                 {func(i int) float64 { return 100 - float64(i) }, true},
		"a peak now and then":           {func(i int) float64 { return 100 + 1000*float64(i%10/9) }, true},
		"a little more each time":       {func(i int) float64 { return 100 + float64(i) }, false},
		"a step that is not taken back": {func(i int) float64 { return 100 + 20*float64(i/25) }, false},
	} {
		if u := (&usage{gauge: gauge{slack: 5}, quarters: series(test.at)}); u.level() != test.want {
			second, last := u.medians()
			t.Errorf("%s: level is %v for %v and then %v", name, u.level(), second, last)
		}
	}
	if (&usage{}).level() {
		t.Error("what nobody has looked at counts as level")
	}
}
