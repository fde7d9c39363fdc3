package main

import (
	"math"
	"slices"
	"testing"
)

// loadWithP99 returns a load of 100 requests of each operation, of which two take the given microseconds.
func loadWithP99(rate float64, getMicros, putMicros int64) sustainedLoad {
	return sustainedLoad{
		OfferedRate: rate,
		Latencies:   latencies{"get": {100: 98, getMicros: 2}, "put": {100: 98, putMicros: 2}},
		Intervals:   []interval{{IdleShare: 0.2}, {IdleShare: 0.4}},
	}
}

// A search widens until it has a load on each side of the target, and then bisects.
func TestSearch_BracketsTheLimit(t *testing.T) {
	for name, tc := range map[string]struct {
		limit       float64 // the highest rate that meets the target
		tried       []float64
		met, missed float64
	}{
		"just above a third":  {3900, []float64{3240, 4860, 4050, 3645}, 3645, 4050},
		"near the capacity":   {7000, []float64{3240, 4860, 7290, 6075}, 6075, 7290},
		"below a third":       {2000, []float64{3240, 2160, 1440, 1800}, 1800, 2160},
		"beyond the capacity": {20000, []float64{3240, 4860, 7290, 10935}, 10935, 0},
		"no rate":             {0, []float64{3240, 2160, 1440, 960}, 0, 960},
	} {
		s := rateSearch{Capacity: 9720}
		var tried []float64
		for range tc.tried {
			rate := math.Round(s.nextRate())
			tried = append(tried, rate)
			if rate <= tc.limit {
				s.record(loadWithP99(rate, 2000, 3000))
			} else {
				s.record(loadWithP99(rate, 50_000, 60_000))
			}
		}

		if !slices.Equal(tried, tc.tried) || s.Met.Rate != tc.met || s.Missed.Rate != tc.missed {
			t.Errorf("%s: tried %v, and found %g to %g; want %v, and %g to %g", name, tried, s.Met.Rate, s.Missed.Rate, tc.tried, tc.met, tc.missed)
		}
	}
}

func TestSearch_TargetAppliesToEachOperation(t *testing.T) {
	for name, tc := range map[string]struct {
		getMicros, putMicros int64
		want                 bool
	}{
		"both just below": {9900, 9900, true},
		"gets at 10 ms":   {10_000, 200, false},
		"puts at 10 ms":   {200, 10_000, false},
		"failed puts":     {200, failedMicros, false},
	} {
		if got := loadWithP99(1, tc.getMicros, tc.putMicros).Latencies.meetsTarget(); got != tc.want {
			t.Errorf("%s: meets the target: %v, want %v", name, got, tc.want)
		}
	}
}

// A void load may have misled the search, so it voids the result even after a later load has replaced it.
func TestSearch_ReportsBothSidesAndVoidLoads(t *testing.T) {
	s := rateSearch{Workload: "50/50", Capacity: 3000}
	void := loadWithP99(1000, 20_000, 20_000)
	void.Intervals[0].StolenCores = 1
	s.record(void)
	s.record(loadWithP99(667, 12_000, 13_000))

	want := [][]string{
		{"50/50 (void)", "3,000", "highest that meets the target", "none was found", "-", "-", "-"},
		{"50/50 (void)", "3,000", "lowest that misses it", "667", "12.00", "13.00", "30"},
	}
	if got := s.rows(); !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("rows %q, want %q", got, want)
	}
}
