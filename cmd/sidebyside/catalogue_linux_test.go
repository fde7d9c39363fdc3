package main

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/testutil/must"
)

func TestCatalogue_KeysFollowMultiple(t *testing.T) {
	for line, want := range map[string]int{
		"-catalogue":                        98_304,
		"-catalogue -multiple 25":           491_520,
		"-catalogue -multiple 1 -size 1024": 196_608,
		"-catalogue -keys 7":                7,
	} {
		if o, err := parseFlags(strings.Fields(line)); err != nil || o.keys != want {
			t.Errorf("%s: %d keys, %v; want %d", line, o.keys, err, want)
		}
	}
}

// A small catalogue yields the figures of every phase, and the intervals of every load. On a busy machine
// the loads are void, and are published all the same.
func TestCatalogue_ReportsEveryPhase(t *testing.T) {
	must.SkipUnlessLong(t)
	results := runCatalogue(t, "-seconds", "2", "-warm-up", "0", "-steps", "2", "-henge", hengeBinary(t))
	figures := make(map[string]float64)
	for _, f := range results.Figures {
		figures[f.Name] = f.Value
	}

	// The bytes written are not checked, because the kernel does not count them on tmpfs.
	for name, least := range map[string]float64{
		"new keys: requests per second":                           0,
		"95 % reads, closed loop: requests per second":            0,
		"50/50, closed loop: requests per second":                 0,
		"overwrites: bytes on disk per byte stored, on each node": 1,
		"overwrites: peak resident MiB of a node":                 10,
	} {
		if got := figures[name]; got <= least {
			t.Errorf("%s is %g, want more than %g", name, got, least)
		}
	}

	// Each mix has a closed loop and two steps, and the last load has a TTL.
	if len(results.Loads) != 7 || len(results.Searches) != 2 {
		t.Fatalf("%d loads and %d searches, want 7 and 2", len(results.Loads), len(results.Searches))
	}
	for i, s := range results.Searches {
		if last := results.Loads[4+i].OfferedRate; last == 0 || last != s.Met.Rate && last != s.Missed.Rate {
			t.Errorf("%s: the search ended between %g and %g, want its last load of %g on one side", s.Workload, s.Met.Rate, s.Missed.Rate, last)
		}
	}
	for _, load := range results.Loads {
		checkIntervals(t, load)
		if slowest := load.Floor["get"].percentile(100); (slowest == 0) != strings.Contains(load.Load, "closed loop") || slowest == failedMicros {
			t.Errorf("%s: the floor's gets are %v, want successes beside each open loop", load, load.Floor["get"])
		}
	}
}

// Garbage collection scans a bucket with a TTL in the second half of a load. That depends on the product's delay of the
// first scan, which the benchmark has copied. A scan begins up to ten seconds after it is due.
func TestCatalogue_ScanIsDueInTheMiddle(t *testing.T) {
	must.SkipUnlessLong(t)
	results := runCatalogue(t, "-seconds", "28", "-warm-up", "8", "-loads", "ttl", "-henge", hengeBinary(t))

	load := results.Loads[len(results.Loads)-1]
	const leaderBytes = 200 * 10240 / nodes
	if scanned := load.Intervals[3].CollectorBytes - load.Intervals[1].CollectorBytes; scanned < leaderBytes/2 {
		t.Errorf("%s: a node scanned %g bytes in the second half, want about %d", load, scanned, leaderBytes)
	}
}

type catalogueResults struct {
	Searches []rateSearch
	Figures  []figure
	Loads    []sustainedLoad
}

// runCatalogue measures 200 keys with the given further flags. It checks that the run fails only if a load is void.
func runCatalogue(t *testing.T, flags ...string) (results catalogueResults) {
	t.Helper()
	out := t.TempDir()
	err := run(t.Context(), append([]string{"-catalogue", "-keys", "200", "-clients", "2", "-dir", t.TempDir(), "-out", out}, flags...))
	if err != nil && !errors.Is(err, errVoidLoad) {
		t.Fatal(err)
	}

	must.Do(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(out, "catalogue.json")))(t), &results))
	if slices.ContainsFunc(results.Loads, sustainedLoad.isVoid) != (err != nil) {
		t.Fatalf("the run returned %v, want an error if and only if a load is void", err)
	}
	return results
}

func TestCatalogue_RejectsFlags(t *testing.T) {
	for line, want := range map[string]string{
		"-catalogue -loads half":   `unknown load "half"`,
		"-catalogue -steps 0":      "-steps",
		"-catalogue -seconds 900":  "would scan before the middle",
		"-catalogue -systems etcd": "measures only Henge",
	} {
		if _, err := parseFlags(strings.Fields(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

// Every file is evicted once in a second, and no more than a hundredth of them at the same instant.
func TestCatalogue_EvictionIsSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paths := make([]string, 950)
		for i := range paths {
			paths[i] = strconv.Itoa(i)
		}

		var evicted []string
		perInstant := map[time.Duration]int{}
		began := time.Now()
		must.Do(t, evictSpread(paths, func(path string) error {
			evicted = append(evicted, path)
			perInstant[time.Since(began)]++
			return nil
		}))

		largest := slices.Max(slices.Collect(maps.Values(perInstant)))
		if !slices.Equal(evicted, paths) || largest > 10 || time.Since(began) != time.Second {
			t.Errorf("evicted %d of %d files in %s, up to %d at once", len(evicted), len(paths), time.Since(began), largest)
		}
	})
}

// checkIntervals checks that the intervals of a load have all its requests, and that the probe ran without failures.
func checkIntervals(t *testing.T, load sustainedLoad) {
	t.Helper()
	for _, op := range []string{"get", "put"} {
		requests := pool(mapSlices(load.Intervals, func(i interval) histogram { return i.Requests[op] }))
		if got, want := requests.countWithin(failedMicros-1), load.Latencies[op].countWithin(failedMicros); got != want {
			t.Errorf("%s: the intervals have %d successful %ss of %d", load, got, op, want)
		}

		probes := pool(mapSlices(load.Intervals, func(i interval) histogram { return i.Probe[op] }))
		if slowest := probes.percentile(100); slowest == 0 || slowest == failedMicros {
			t.Errorf("%s: the probe's %ss are %v, want only successes", load, op, probes)
		}
	}
}

// One interval in which the host or another program takes CPU voids a load, but no latency does. The limits are written out, so
// that they cannot change unnoticed.
func TestCatalogue_VoidLoad(t *testing.T) {
	slow := latencies{"get": {900_000: 100}, "put": {900_000: 100}}
	for name, tc := range map[string]struct {
		last interval
		want bool
	}{
		"at every limit":         {interval{StolenCores: 0.05, ForeignCores: 0.2}, false},
		"steal time":             {interval{StolenCores: 0.051}, true},
		"another program":        {interval{ForeignCores: 0.21}, true},
		"slow requests and disk": {interval{Requests: slow, Probe: slow}, false},
	} {
		if got := (sustainedLoad{Intervals: []interval{{}, {}, tc.last}}).isVoid(); got != tc.want {
			t.Errorf("%s: void is %v, want %v", name, got, tc.want)
		}
	}
}

func TestCatalogue_IdleShareCoversAllCores(t *testing.T) {
	before := unusedCPU{idle: 100, at: time.Unix(1000, 0), cores: 4}
	after := unusedCPU{idle: 110, at: time.Unix(1010, 0), cores: 4}
	if got := after.idleShareSince(before); got != 0.25 {
		t.Errorf("one idle core of four is a share of %g, want 0.25", got)
	}
}

// A request counts in the interval in which it was due, however late its response is, and a failed one as the slowest.
func TestCatalogue_IntervalsFollowDueTime(t *testing.T) {
	l := loadgen.Load{Duration: 4 * time.Minute}
	intervals := observeIntervals(&l)
	l.Observe(loadgen.Get, 59*time.Second, 2*time.Minute, nil)
	l.Observe(loadgen.Put, 239*time.Second, time.Millisecond, io.EOF)

	if first, last := intervals[0]["get"], intervals[3]["put"]; first[120_000_000] != 1 || last[failedMicros] != 1 {
		t.Errorf("the first interval has the gets %v, and the last the puts %v", first, last)
	}
}
