//go:build long

package singlefault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

const (
	promisedLatency = 2 * time.Second
	// steadyDelay is the time after which calls should hardly notice a fault.
	steadyDelay    = 5 * time.Second
	callsPerSecond = 150
	// burstPeriod is about the duration of a write, so that the fault finds the calls of the burst in all their phases.
	burstPeriod = 8 * time.Millisecond
)

// TestMain uses one CPU, because the goroutines of a simulation mostly wait for each other.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	must.RaiseGOGC()
	m.Run()
}

// While one node has a fault, every call gets its result within two seconds, and soon about as fast as without it.
func TestSingleFault_Table(t *testing.T) {
	stats := newStatistics()
	defer stats.log(t)

	seeds.Over(t, 0, uint64(len(promisedFaults)), func(t *testing.T, seed uint64) {
		// The cluster size alternates between the faults, and between the rounds of each.
		round, index := seed/uint64(len(promisedFaults)), seed%uint64(len(promisedFaults))
		f := promisedFaults[index]
		results := runSeed(t, seed, f, 3+2*int((round+index)%2))
		stats.add(f, results)

		for _, r := range results {
			if r.verdict() == broken {
				t.Errorf("seed %d, %s: %s began at %+.3f s (the fault ended at %.3f s), took %v and returned %v",
					seed, f.name, r.cell, r.began.Seconds(), r.faultLength.Seconds(), r.latency.Round(time.Millisecond), r.err)
			}
		}
	})
	stats.checkSteadyLatency(t)
}

// Faults outside the promise may fail or delay calls, but cause no wrong result. The test reports their cost.
func TestSingleFault_BeyondPromise(t *testing.T) {
	must.SkipUnlessLong(t)
	stats := newStatistics()
	defer stats.log(t)

	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) {
		f := unpromisedFaults[seed%2]
		stats.add(f, runSeed(t, seed, f, 3+2*int(seed/2%2)))
	})
}

// cell is an entry of the table.
type cell struct {
	call     call
	bucket   string
	route    route
	deadline time.Duration // of the caller's context; 0 for none
}

func (c cell) String() string {
	return fmt.Sprintf("%s/%s/%s/%v", c.call.name, c.bucket, c.route.name, c.deadline)
}

func (c *cluster) cells(t *testing.T) (cells []cell) {
	filter := must.Get(regexp.Compile(os.Getenv("HENGE_CELLS")))(t)
	for _, call := range calls {
		for _, bucket := range call.buckets {
			for _, route := range c.routes {
				for _, deadline := range []time.Duration{0, 30 * time.Second} {
					next := cell{call, bucket, route, deadline}
					if (call.isListing || !route.onlyLists) && filter.MatchString(next.String()) {
						cells = append(cells, next)
					}
				}
			}
		}
	}

	if len(cells) == 0 {
		t.Fatalf("HENGE_CELLS=%s matches no cell", filter)
	}
	return cells
}

// result is that of one call.
type result struct {
	cell        cell
	began       time.Duration // since the start of the fault; negative before it
	faultLength time.Duration
	latency     time.Duration
	err         error
	fault       *fault
}

type verdict string

// The second and third verdicts are the promise's qualification.
const (
	kept           verdict = "kept"
	unknownOutcome verdict = "unknown outcome"
	waitedForTTL   verdict = "waited for a lock's TTL"
	broken         verdict = "broken"
)

func (r result) verdict() verdict {
	call := r.cell.call
	limit := promisedLatency
	if call.isCompound {
		limit *= 2
	}
	mayBeUnknown := call.isBatch || call.isConditional && !strings.HasPrefix(r.cell.bucket, "linearizable")
	mayRace := r.isNearTransition(steadyDelay) || call.isConditional && r.fault.hasTwoCoordinators && r.isDuringFault()

	switch {
	case r.err == nil && r.latency <= limit:
		return kept
	case r.err == nil && call.isContended && r.latency <= limit+lockTTL && r.isNearTransition(lockTTL):
		return waitedForTTL
	case errors.Is(r.err, henge.ErrWriteConflict) && mayBeUnknown && r.latency <= limit && mayRace:
		return unknownOutcome
	}
	return broken
}

// isNearTransition reports whether the call was in flight as the fault began or ended, or began within d after that.
func (r result) isNearTransition(d time.Duration) bool {
	overlaps := func(at time.Duration) bool { return r.began+r.latency >= at && r.began < at+d }
	return overlaps(0) || overlaps(r.faultLength) || r.fault.isIntermittent && r.isDuringFault()
}

func (r result) isDuringFault() bool { return r.began >= 0 && r.began < r.faultLength }

// runSeed makes calls before, during and after a fault, and checks that their results are right.
func runSeed(t *testing.T, seed uint64, f fault, nodes int) (results []*result) {
	sim.Test(t, sim.Options{Nodes: nodes, Seed: seed, DiskBytes: 64 << 30}, func(t *testing.T, l *sim.Lab) {
		c := newCluster(t, l, seed, f)
		defer c.closeRoutes(t)
		cells := c.cells(t)

		// Start the load.
		began := time.Now().Add(2*time.Second + time.Duration(c.rand.Int64N(int64(time.Second))))
		running, stop := context.WithCancel(t.Context())
		defer stop()
		var load sync.WaitGroup
		load.Go(func() { results = c.makeCalls(running, cells, seed, began) })

		// Gossip takes 5 to 10 s, so it detects some of the faults but not others.
		time.Sleep(time.Until(began))
		f.inject(t, c, 7*time.Second+time.Duration(c.rand.Int64N(int64(5*time.Second))))
		length := time.Since(began)

		time.Sleep(steadyDelay)
		stop()
		load.Wait()

		for _, r := range results {
			r.faultLength = length
			r.fault = &f
		}
		c.checkResults(t, results)
	})
	return results
}

// makeCalls starts calls at random intervals until running ends, and then waits for them. It repeats all cells in a new
// order about every three seconds. The load is an open loop, so that slow calls do not reduce it.
//
// Few of those calls are in flight at any one instant, so it also starts a burst of one call per cell just before the fault.
func (c *cluster) makeCalls(running context.Context, cells []cell, seed uint64, faultStart time.Time) (results []*result) {
	var callers sync.WaitGroup
	defer callers.Wait()
	startAt := func(at time.Time, cell cell) {
		n := len(results)
		r := &result{cell: cell, began: at.Sub(faultStart)}
		results = append(results, r)
		callers.Go(func() {
			time.Sleep(time.Until(at))
			r.err = c.makeCall(context.WithoutCancel(running), cell, n)
			r.latency = time.Since(at)
		})
	}

	random := rand.New(rand.NewPCG(seed, 2))
	inBurst := make(map[string]bool)
	for _, cell := range cells {
		if !inBurst[cell.String()] {
			inBurst[cell.String()] = true
			startAt(faultStart.Add(-1-time.Duration(random.Int64N(int64(burstPeriod)))), cell)
		}
	}

	for n := 0; running.Err() == nil; n++ {
		if n%len(cells) == 0 {
			random.Shuffle(len(cells), func(i, j int) { cells[i], cells[j] = cells[j], cells[i] })
		}
		startAt(time.Now(), cells[n%len(cells)])
		time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second/callsPerSecond)))
	}
	return results
}

func (c *cluster) makeCall(ctx context.Context, cell cell, n int) error {
	if cell.deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cell.deadline)
		defer cancel()
	}

	open := cell.route.bucket
	return cell.call.run(ctx, arguments{
		n: n, bucket: open(cell.bucket, n), claims: open("claims", n),
		busyKey: c.busyKeys[cell.bucket], retriesItself: cell.route.retriesItself,
	})
}

// checkResults requires that no failover has changed a result, or lost or repeated an update of a linearizable key.
func (c *cluster) checkResults(t *testing.T, results []*result) {
	var succeeded, failed int
	for _, r := range results {
		switch {
		case errors.Is(r.err, errWrongResult):
			t.Errorf("%s: %v", r.cell, r.err)
		case r.cell.call.name != busyUpdate || r.cell.bucket != "linearizable":
		case r.err == nil:
			succeeded++
		default:
			failed++
		}
	}

	bucket := c.Node(c.healthyNames()[0]).Process().Bucket("linearizable")
	count := must.Get(counters(bucket).Read(t.Context(), c.busyKeys["linearizable"]))(t).Value.N
	if count < succeeded || count > succeeded+failed {
		t.Errorf("the busy key counts %d, but %d updates succeeded and %d failed", count, succeeded, failed)
	}
}
