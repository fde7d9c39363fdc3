package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/storage/clock"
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

// A stuck read is reported although others complete, and the average only while the disk is being read.
func TestCurrentReads_StuckAndIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &ErrorFS{clock: clock.System{}}
		expect := func(wantAverage, wantOldest time.Duration) {
			t.Helper()
			if average, oldest := d.CurrentReads(time.Second); average != wantAverage || oldest != wantOldest {
				t.Errorf("got the average %v and the oldest %v, want %v and %v", average, oldest, wantAverage, wantOldest)
			}
		}

		stuck := d.recentReads.begin(time.Now())
		time.Sleep(8 * time.Second)
		d.recentReads.end(d.recentReads.begin(time.Now()), time.Now())
		expect(0, 8*time.Second)

		d.recentReads.end(stuck, time.Now())
		expect(time.Second, 0)

		time.Sleep(time.Second)
		expect(0, 0)
	})
}
