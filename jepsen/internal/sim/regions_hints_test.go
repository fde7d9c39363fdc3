//go:build long

package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Batches let hinted handoff fill a long link.
func TestRegions_HintRate(t *testing.T) {
	must.SkipUnlessLong(t)
	inRegions(t, 3, farRegions, func(t *testing.T, r regions) {
		const hints = 6000
		r.createBucket("b", "nearest", "1")
		r.Nodes()[2].Kill()
		time.Sleep(10 * time.Second)
		openLoop(t, hints, 20_000, func(i int) error { return r.put(r.bucket(0, "b"), fmt.Sprint("hinted", i)) })
		pending := func() int64 { return r.Nodes()[0].Process().Status(t.Context()).Hints.Count }
		if time.Sleep(time.Second); pending() != hints {
			t.Fatalf("%d hints are pending, want %d", pending(), hints)
		}
		must.Do(t, r.Nodes()[2].Start(t.Context()))
		for pending() == hints {
			time.Sleep(10 * ms)
		}
		began := time.Now().Add(-80 * ms) // the first hints were sent one round trip ago
		for pending() > 0 {
			time.Sleep(10 * ms)
		}
		rate := hints / time.Since(began).Seconds()
		if t.Logf("%.0f hints per second at 80 ms", rate); rate < 10_000 {
			t.Errorf("%.0f hints per second, want at least 10,000", rate)
		}
	})
}
