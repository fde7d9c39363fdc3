//go:build long

package singlefault

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// missOneInTen returns the delays of a disk behind a page cache, whose misses take a log-normal time with the given median.
func missOneInTen(seed uint64, median time.Duration) func() time.Duration {
	const sigma = 0.5
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 0))
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		if random.IntN(10) > 0 {
			return 0
		}
		return time.Duration(float64(median) * math.Exp(sigma*random.NormFloat64()))
	}
}

// withPageCaches runs f after the warm-up of three nodes whose page caches miss one read in ten.
func withPageCaches(t *testing.T, miss time.Duration, f func(t *testing.T, l *sim.Lab, disks []*readDelayDisk)) {
	inDirectedLab(t, func(t *testing.T, l *sim.Lab) {
		var disks []*readDelayDisk
		for _, n := range l.Nodes() {
			disks = append(disks, restartWithReadDelay(t, n, tinyCacheBytes, 0))
		}
		time.Sleep(warmUpPeriod)

		for i, disk := range disks {
			disk.setDelays(missOneInTen(uint64(i), miss))
		}
		f(t, l, disks)
	})
}

// getAtRate sends gets through the nodes in turn, for the given time, and returns their errors.
func getAtRate(t *testing.T, l *sim.Lab, perSecond int, d time.Duration) error {
	var callers sync.WaitGroup
	interval := time.Second / time.Duration(perSecond)
	errs := make([]error, d/interval)
	for n := range errs {
		bucket := l.Nodes()[n%3].Process().Bucket("siblings")
		callers.Go(func() { _, errs[n] = bucket.Get(t.Context(), fmt.Sprint(n%(directedKeys-1)), henge.ReadOptions{}) })
		time.Sleep(interval)
	}

	callers.Wait()
	return errors.Join(errs...)
}

// No node steps aside if all disks are slow for the same second, although the others look fast again when it asks them.
func TestSlowReads_SharedSlowdown(t *testing.T) {
	must.SkipUnlessLong(t)
	withPageCaches(t, 0, func(t *testing.T, l *sim.Lab, disks []*readDelayDisk) {
		getFor := func(d, readDelay time.Duration) {
			for _, disk := range disks {
				disk.setDelays(func() time.Duration { return readDelay })
			}
			must.Do(t, getAtRate(t, l, 240, d))
		}

		for range 2 {
			getFor(11*time.Second, 0)
			getFor(time.Second, 30*time.Millisecond)
			getFor(3*time.Second, 0)
		}
		if count := countStepsAside(t, l); count != 0 {
			t.Errorf("nodes have stepped aside %v times", count)
		}
	})
}

// Nodes with equal disks do not step aside in turn, although each sometimes has several misses in a row while the others
// have none, and a few misses take three times as long as most.
func TestSlowReads_EqualPageCaches(t *testing.T) {
	must.SkipUnlessLong(t)

	// At the higher rate, a node often has enough misses to judge its disk by the last two seconds.
	for perSecond, duration := range map[int]time.Duration{15: 5 * time.Minute, 240: time.Minute} {
		t.Run(fmt.Sprint(perSecond, " gets per second"), func(t *testing.T) { checkEqualPageCaches(t, perSecond, duration) })
	}
}

func checkEqualPageCaches(t *testing.T, perSecond int, duration time.Duration) {
	withPageCaches(t, 100*time.Millisecond, func(t *testing.T, l *sim.Lab, disks []*readDelayDisk) {
		must.Do(t, getAtRate(t, l, perSecond, duration))

		for i, disk := range disks {
			if misses := disk.delayed.Load(); misses < 100 {
				t.Errorf("node %d has missed its page cache only %d times", i+1, misses)
			}
		}
		count := countStepsAside(t, l)
		t.Logf("nodes have stepped aside %v times, after %d misses on the first", count, disks[0].delayed.Load())
		if count > 2 {
			t.Error("want at most twice")
		}
	})
}

// delayEveryNth returns the delays of a disk that misses its page cache at regular intervals.
func delayEveryNth(n int64, delay time.Duration) func() time.Duration {
	var reads atomic.Int64
	return func() time.Duration {
		if reads.Add(1)%n != 0 {
			return 0
		}
		return delay
	}
}

// The slow misses of the other disks excuse a pause of one disk, but not a latency that lasts.
func TestSlowReads_MissesOfOthers(t *testing.T) {
	must.SkipUnlessLong(t)
	withPageCaches(t, 0, func(t *testing.T, l *sim.Lab, disks []*readDelayDisk) {
		const perSecond = 120
		disks[0].setDelays(delayEveryNth(40, 200*time.Millisecond))
		disks[1].setDelays(delayEveryNth(40, 200*time.Millisecond))

		// The pauses are so far apart that the node has forgotten the last one.
		disks[2].setDelays(delayEveryNth(600, 550*time.Millisecond))
		must.Do(t, getAtRate(t, l, perSecond, time.Minute))
		if pauses, count := disks[2].delayed.Load(), countStepsAside(t, l); pauses < 3 || count != 0 {
			t.Errorf("nodes have stepped aside %v times in %d pauses, want never in at least 3", count, pauses)
		}

		disks[2].setDelay(150 * time.Millisecond)
		must.Do(t, getAtRate(t, l, perSecond, 5*time.Second))
		disks[2].setDelay(0)
		if countStepsAside(t, l) == 0 {
			t.Error("the node has not stepped aside, although all its reads are slow")
		}
	})
}

// A node steps aside soon after its disk has become much slower than the others, and at once if a read is stuck.
func TestSlowReads_OneSlowerDisk(t *testing.T) {
	must.SkipUnlessLong(t)
	const ms = time.Millisecond
	always := func(delay time.Duration) func() time.Duration { return func() time.Duration { return delay } }

	for name, tc := range map[string]struct {
		miss   time.Duration // on all disks, at first
		delays func() time.Duration
		within time.Duration
		// A node steps aside only while the others are faster, so a limit as short as their misses needs those to end.
		othersRecover bool
	}{
		"all reads":          {5 * ms, always(20 * ms), steadyDelay - time.Second, false},
		"only misses":        {5 * ms, missOneInTen(7, 200*ms), 15 * time.Second, false},
		"among slow misses":  {100 * ms, always(150 * ms), 15 * time.Second, false},
		"stuck":              {5 * ms, always(3 * time.Second), 500 * ms, false},
		"stuck after misses": {100 * ms, always(3 * time.Second), time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			withPageCaches(t, tc.miss, func(t *testing.T, l *sim.Lab, disks []*readDelayDisk) {
				// Gets may fail if one disk is stuck while the others are slow.
				const healthy = 10 * time.Second
				var load sync.WaitGroup
				load.Go(func() {
					if err := getAtRate(t, l, 60, healthy+tc.within); err != nil && tc.miss < 100*ms {
						t.Error(err)
					}
				})
				time.Sleep(healthy)

				if tc.othersRecover {
					disks[0].setDelay(0)
					disks[1].setDelay(0)
				}
				faulty := disks[2]
				faulty.setDelays(tc.delays)
				began := time.Now()
				select {
				case <-faulty.steppedAside:
					t.Logf("the node stepped aside after %v", time.Since(began))
				case <-time.After(tc.within):
					t.Errorf("the node has not stepped aside within %v", tc.within)
				}
				faulty.setDelay(0)
				load.Wait()
			})
		})
	}
}
