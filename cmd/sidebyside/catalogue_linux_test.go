package main

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/must"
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

// A small catalogue yields the figures of every phase for both versions, and the intervals of every load. On a busy machine
// the loads are void, and are published all the same.
func TestCatalogue_ReportsEveryPhase(t *testing.T) {
	must.SkipUnlessLong(t)
	out := t.TempDir()
	binary := hengeBinary(t)
	runErr := run(t.Context(), []string{
		"-catalogue", "-keys", "200", "-seconds", "2", "-clients", "2", "-henge", binary, "-before", binary, "-dir", t.TempDir(), "-out", out,
	})
	if runErr != nil && !errors.Is(runErr, errVoidLoad) {
		t.Fatal(runErr)
	}

	var results struct {
		Figures []figure
		Loads   []sustainedLoad
	}
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(out, "catalogue.json")))(t), &results))
	figures := make(map[string]float64)
	for _, f := range results.Figures {
		figures[f.System+", "+f.Name] = f.Value
	}

	// The bytes written are not checked, because the kernel does not count them on tmpfs.
	for _, system := range []string{"Henge", "Henge before"} {
		for name, least := range map[string]float64{
			"new keys: requests per second":                           0,
			"95 % reads, closed loop: requests per second":            0,
			"50/50, closed loop: requests per second":                 0,
			"overwrites: bytes on disk per byte stored, on each node": 1,
			"overwrites: peak resident MiB of a node so far":          10,
		} {
			if got := figures[system+", "+name]; got <= least {
				t.Errorf("%s, %s is %g, want more than %g", system, name, got, least)
			}
		}
	}

	if len(results.Loads) != 8 || slices.ContainsFunc(results.Loads, sustainedLoad.isVoid) != (runErr != nil) {
		t.Fatalf("%d loads, %v; want 8, and an error only if one is void", len(results.Loads), runErr)
	}
	for _, load := range results.Loads {
		checkIntervals(t, load)
	}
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

// A request counts in the interval in which it was due, however late its response is, and a failed one as the slowest.
func TestCatalogue_IntervalsFollowDueTime(t *testing.T) {
	l := loadgen.Load{Duration: 5 * time.Minute}
	intervals := observeIntervals(&l)
	l.Observe(loadgen.Get, 59*time.Second, 2*time.Minute, nil)
	l.Observe(loadgen.Put, 299*time.Second, time.Millisecond, io.EOF)

	if first, last := intervals[0]["get"], intervals[4]["put"]; first[120_000_000] != 1 || last[failedMicros] != 1 {
		t.Errorf("the first interval has the gets %v, and the last the puts %v", first, last)
	}
}
