//go:build long

package soak

import "testing"

func TestSeries_IsFlat(t *testing.T) {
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
		if u := (&Series{slack: 5, quarters: series(test.at)}); u.IsFlat() != test.want {
			t.Errorf("%s: IsFlat = %v for medians %v and %v", name, u.IsFlat(), u.Median(1), u.Median(3))
		}
	}
	if (&Series{}).IsFlat() {
		t.Error("a gauge without samples counts as flat")
	}
}
