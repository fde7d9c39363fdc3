package main

import (
	"testing"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

func TestFormatFigure_Rounding(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 0.01234: "0.0123", 4.449: "4.45", 99.94: "99.9", 99.96: "100", 6888.4: "6,888", 1234567: "1,234,567"} {
		if got := formatFigure(value); got != want {
			t.Errorf("%v is %s, want %s", value, got, want)
		}
	}
}

func TestHistogram_CountsUnsentRequestsAsSlowest(t *testing.T) {
	h := pool([]histogram{{1000: 98}, newHistogram(loadgen.Result{Unsent: 2})})
	if p99 := h.percentile(99); p99 != failedMicros {
		t.Errorf("p99 is %v µs, want that of a failed request", p99)
	}
}
