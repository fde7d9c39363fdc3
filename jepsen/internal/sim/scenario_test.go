package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// runScenario runs s in a new synctest bubble.
func runScenario(t *testing.T, s Scenario) evidence.Run {
	t.Helper()
	if s.Options.Logger == nil {
		s.Options.Logger = debugLogger()
	}
	var out evidence.Run
	synctest.Test(t, func(t *testing.T) {
		var err error
		if out, err = Run(t.Context(), s); err != nil {
			t.Fatalf("seed %d: %v", s.Options.Seed, err)
		}
	})
	return out
}

// checkScenario runs s and fails the test unless every checker's verdict is valid. It saves the results as described at
// capture.Log.Save.
func checkScenario(t *testing.T, s Scenario) evidence.Run {
	t.Helper()
	s.Plan = capture.PlanOrOverride(t, s.Plan)
	var log capture.Log
	s.Options.Logger = cmp.Or(debugLogger(), log.Logger())
	out := runScenario(t, s)
	if out.Report.Valid() != checker.Valid {
		t.Errorf("seed %d, %d operations:\n%v\n%s", s.Options.Seed, len(out.History), out.Report, describeAnomalies(out))
	}
	log.Save(t, out)
	return out
}

// faultLookback is how many history entries before an anomaly are searched for faults to print.
const faultLookback = 1500

// describeAnomalies formats the first anomaly of each checker, with its operations and the faults before and between
// them.
func describeAnomalies(out evidence.Run) string {
	var b strings.Builder
	for _, r := range out.Report {
		if r.Valid == checker.Valid || len(r.Anomalies) == 0 || len(r.Anomalies[0].Ops) == 0 {
			continue
		}
		a := r.Anomalies[0]
		fmt.Fprintf(&b, "%s, %s/%s: %s\n", r.Checker, a.Bucket, a.Key, a.Text)
		first, last := a.Ops[0], a.Ops[len(a.Ops)-1]
		part := make(map[int]bool)
		for _, n := range a.Ops {
			part[n] = true
		}
		for _, op := range out.History {
			switch {
			case part[op.Index]:
				fmt.Fprintf(&b, "  %v %s %s %s=%q by %d at %s: saw %q, returned %q %q, %s %s\n",
					op.T, op.Type, op.F, op.Key, op.Value, op.Process, op.Node, op.Saw, op.Values, op.Dots, op.Err, op.Outcome)
			case op.F == history.Fault && op.Index > first-faultLookback && op.Index < last:
				fmt.Fprintf(&b, "  %v %s\n", op.T, op.Value)
			}
		}
	}
	return b.String()
}

// A run that ends without a visible value cannot show that deleted values stay deleted. That is inconclusive for a full
// run, but must not fail a brief one, whose clients may end by deleting every key.
func TestRun_BriefEndsWithoutValues(t *testing.T) {
	for brief, want := range map[bool]checker.Verdict{true: checker.Valid, false: checker.Unknown} {
		report := runScenario(t, Scenario{Options: Options{Nodes: 3, Seed: 1}, Brief: brief}).Report
		report = slices.DeleteFunc(report, func(r checker.Result) bool { return r.Checker != "resurrected" })
		if got := report.Valid(); got != want {
			t.Errorf("brief=%v: verdict %v, want %v\n%v", brief, got, want, report)
		}
	}
}

// With a short grace period, Run also checks that the cluster collects its tombstones and then stays idle.
func TestRun_ChecksQuiescence(t *testing.T) {
	pace := FastGC()
	pace.Silent = 10 * time.Second
	out := checkScenario(t, Scenario{
		Options: Options{Nodes: 3, Seed: 1, GC: pace}, Length: 20 * time.Second, Brief: true,
		Workload: Workload{Clients: 3, Keys: 24, Pause: 700 * time.Millisecond, Mortal: true},
	})

	if !slices.ContainsFunc(out.Report, func(r checker.Result) bool { return r.Checker == "rest" }) {
		t.Errorf("the report has no verdict on quiescence:\n%v", out.Report)
	}
	if out.Events["keys garbage-collected during faults"] == 0 {
		t.Errorf("no key was collected during the workload: %v", out.Events)
	}
}

// formatHistory formats the operations in order of time, omitting the cluster's internal identifiers such as dots.
func formatHistory(h history.History) []string {
	h = slices.Clone(h)
	slices.SortStableFunc(h, func(a, b history.Op) int { return cmp.Or(cmp.Compare(a.T, b.T), cmp.Compare(a.Process, b.Process)) })
	lines := make([]string, len(h))
	for i, o := range h {
		lines[i] = fmt.Sprintf("%v p%d %s %s %s=%s saw %v returned %v at %s side %d: %s %s", o.T, o.Process, o.Type, o.F, o.Key, o.Value, o.Saw, o.Values, o.Node, o.Side, o.Err, o.Outcome)
	}
	return lines
}

// Running a seed twice produces the same history, including the time of every response to the nanosecond.
//
// The Go scheduler orders one node's goroutines within one instant, which changes the history of about one run in a
// hundred. The test allows one seed in ten to differ. To keep bad luck in a small sample from failing it, it adds seeds
// while the share is lower, and then fails at five differences in 40.
func TestRun_Deterministic(t *testing.T) {
	must.SkipUnlessLong(t)
	var ran, differed int
	isReproducible := func() bool { return 10*differed <= ran }

	seeds.OverUntil(t, 3*time.Second, 10, isReproducible, func(t *testing.T, seed uint64) {
		s := Scenario{
			Options: Options{Nodes: 3, Seed: seed}, Workload: Workload{Clients: 4}, Length: 30 * time.Second,
			Plan: Draw(seed, []string{"n1", "n2", "n3"}, 30*time.Second, AllFaults()),
		}
		first := formatHistory(runScenario(t, s).History)
		second := formatHistory(runScenario(t, s).History)
		ran++
		if slices.Equal(first, second) {
			return
		}

		differed++
		line := 0
		for line < min(len(first), len(second))-1 && first[line] == second[line] {
			line++
		}
		t.Logf("seed %d: the runs have %d and %d lines, and differ from line %d:\n%s\n%s", seed, len(first), len(second), line, first[line], second[line])
	})

	t.Logf("%d of %d seeds were reproducible", ran-differed, ran)
	if !isReproducible() && ran >= 10 { // fewer, as with HENGE_SEED, say little about the share
		t.Errorf("%d of %d seeds differed between two runs, want at most 10%%", differed, ran)
	}
}
