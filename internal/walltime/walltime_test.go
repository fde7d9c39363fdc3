package walltime_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/walltime"
)

func TestWalltimeSet_KeepsMonotonicReading(t *testing.T) {
	for _, by := range []time.Duration{
		0, 1, -1, 100 * time.Millisecond, -100 * time.Millisecond, 999_999_999, -999_999_999, time.Second, -time.Second, 90*time.Minute + 7, -90*time.Minute - 7,
	} {
		for range 20 {
			was := time.Now()
			now := walltime.Set(was, by)
			if got := now.Round(0).Sub(was.Round(0)); got != by {
				t.Errorf("offset %v: wall time differs by %v", by, got)
			}
			if got := now.Sub(was); got != 0 {
				t.Errorf("offset %v: monotonic time differs by %v", by, got)
			}
		}
	}
}
