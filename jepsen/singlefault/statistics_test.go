//go:build long

package singlefault

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// minSamples keeps a p99 from depending on one or two calls.
const minSamples = 300

// latencies are samples by the name of their call.
type latencies map[string][]time.Duration

func (l latencies) add(r *result) { l[r.cell.call.name] = append(l[r.cell.call.name], r.latency) }

func (l latencies) p99(c call) time.Duration {
	samples := l[c.name]
	if len(samples) == 0 {
		return 0
	}
	slices.Sort(samples)
	return samples[len(samples)*99/100]
}

// statistics summarize the results of all seeds.
type statistics struct {
	healthy latencies // of the calls that ended before the fault
	steady  latencies // of those that began steadyDelay or more into it
	faults  map[string]*faultStatistics
}

type faultStatistics struct {
	steady   latencies
	verdicts map[verdict]int
	failed   int
	slowest  time.Duration // except for contended locks
}

func newStatistics() *statistics {
	return &statistics{healthy: make(latencies), steady: make(latencies), faults: make(map[string]*faultStatistics)}
}

func (s *statistics) add(f fault, results []*result) {
	if s.faults[f.name] == nil {
		s.faults[f.name] = &faultStatistics{steady: make(latencies), verdicts: make(map[verdict]int)}
	}
	own := s.faults[f.name]

	for _, r := range results {
		own.verdicts[r.verdict()]++
		if r.err != nil {
			own.failed++
		}
		if !r.cell.call.isContended {
			own.slowest = max(own.slowest, r.latency)
		}

		switch {
		case r.began+r.latency < 0:
			s.healthy.add(r)
		case r.began >= steadyDelay && r.began < r.faultLength:
			own.steady.add(r)
			if !f.isIntermittent {
				s.steady.add(r)
			}
		}
	}
}

func (s *statistics) checkSteadyLatency(t *testing.T) {
	for _, c := range calls {
		limit := 3*s.healthy.p99(c) + 50*time.Millisecond
		if min(len(s.healthy[c.name]), len(s.steady[c.name])) >= minSamples && s.steady.p99(c) > limit {
			t.Errorf("%s: the p99 during faults is %v; want at most %v", c.name, s.steady.p99(c), limit)
		}
	}
}

func (s *statistics) log(t *testing.T) {
	names := slices.Sorted(maps.Keys(s.faults))
	for _, name := range names {
		f := s.faults[name]
		t.Logf("%s: %d calls failed, and the slowest took %v; %v", name, f.failed, f.slowest.Round(time.Millisecond), f.verdicts)
	}

	var table strings.Builder
	fmt.Fprintf(&table, "%14s  samples  no fault  all faults  %s", "", strings.Join(names, "  "))
	for _, c := range calls {
		fmt.Fprintf(&table, "\n%14s%9d%10d%12d", c.name, len(s.steady[c.name]), s.healthy.p99(c).Milliseconds(), s.steady.p99(c).Milliseconds())
		for _, name := range names {
			fmt.Fprintf(&table, "%*d", len(name)+2, s.faults[name].steady.p99(c).Milliseconds())
		}
	}
	t.Logf("p99 in ms, from %v into the fault:\n%s", steadyDelay, &table)
}
