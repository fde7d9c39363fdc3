package disk

import (
	"testing"
	"time"
)

// The mean covers only its period, even if far more operations have preceded it.
func TestLatencyWindow_ForgetsByTime(t *testing.T) {
	const slow = 50 * time.Millisecond
	var w latencyWindow
	now := time.Unix(1000, 0)
	run := func(period time.Duration, perSecond int, took time.Duration) {
		for end := now.Add(period); now.Before(end); {
			now = now.Add(time.Second / time.Duration(perSecond))
			w.add(took, now)
		}
	}
	expect := func(when string, period, low, high time.Duration) {
		t.Helper()
		if _, mean, slowest := w.summarize(period, now); mean < low || mean > high || (slowest == slow) != (low > 0) {
			t.Errorf("%s: over %v, the mean is %v and the slowest %v; want a mean of %v to %v", when, period, mean, slowest, low, high)
		}
	}

	run(time.Minute, 1000, 0)
	run(2*time.Second, 10, slow)
	expect("just after the disk became slow", time.Second, slow, slow)
	expect("just after the disk became slow", windowLength, 1, time.Millisecond)

	run(8*time.Second, 10, slow)
	expect("after ten slow seconds", windowLength, slow, slow)
	if total, _, _ := w.summarize(windowLength, now); total < 90*slow || total > 100*slow {
		t.Errorf("after ten slow seconds: the total is %v, want that of 90 to 100 operations", total)
	}

	now = now.Add(windowLength)
	expect("when idle", windowLength, 0, 0)
}
