package disk

import (
	"testing"
	"time"
)

// The estimate converges on the duration of operations, reports one that is stuck, and forgets an idle disk.
func TestLatencyEstimate_Lifecycle(t *testing.T) {
	var e latencyEstimate
	now := time.Unix(1000, 0)
	run := func(count int, took time.Duration) {
		for range count {
			began := e.begin(now)
			now = now.Add(took)
			e.end(began, now)
		}
	}
	expect := func(when string, low, high time.Duration) {
		t.Helper()
		if got := e.value(now); got < low || got > high {
			t.Errorf("%s: estimate is %v, want %v to %v", when, got, low, high)
		}
	}
	run(1, 50*time.Millisecond)
	expect("after one slow operation", 5*time.Millisecond, 10*time.Millisecond)
	run(40, 50*time.Millisecond)
	expect("after many", 49*time.Millisecond, 50*time.Millisecond)
	now = now.Add(estimateLifetime + 1)
	expect("when idle", 0, 0)
	run(1, 0)
	expect("after a fast operation", 0, 0)
	e.begin(now)
	now = now.Add(time.Minute)
	e.begin(now)
	expect("while operations are stuck", time.Minute, time.Minute)
}
