//go:build linux && long

package trial

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
)

func TestFaultIntervals_PairsSteps(t *testing.T) {
	step := func(at time.Duration, do nemesis.Kind, node, description string) executedStep {
		return executedStep{Do: do, Node: node, Words: description, at: at, endedAt: at + 1}
	}
	got := faultIntervals([]executedStep{
		step(1, nemesis.Kill, "n1", "n1 dies"),
		step(2, nemesis.Links, "", "a cut"),
		step(3, nemesis.Start, "n1", "n1 starts"),
		step(4, nemesis.Heal, "", "healed"),
		step(5, nemesis.Clock, "n2", "off"),
		step(6, nemesis.Clock, "n2", "right"),
		step(7, nemesis.Swap, "n3", "n6 for n3"),
		step(8, nemesis.Pause, "n4", "n4 is paused"),
		step(9, nemesis.Resume, "n5", "resumes a node that was not paused"),
		step(10, nemesis.Release, "n1", "n1 is upgraded"),
		step(12, nemesis.Finalize, "", "the upgrade is finalized"),
	}, 20)
	want := []evidence.Fault{
		{Kind: "kill", Text: "n1 dies", Nodes: []string{"n1"}, From: 1, To: 3, Down: true},
		{Kind: "links", Text: "a cut", From: 2, To: 4},
		{Kind: "clock", Text: "off", Nodes: []string{"n2"}, From: 5, To: 6},
		{Kind: "swap", Text: "n6 for n3", Nodes: []string{"n3"}, From: 7, To: 20, Down: true},
		{Kind: "pause", Text: "n4 is paused", Nodes: []string{"n4"}, From: 8, To: 20},
		{Kind: "release", Text: "n1 is upgraded", Nodes: []string{"n1"}, From: 10, To: 11, Down: true},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestOptions_Validate(t *testing.T) {
	for name, o := range map[string]Options{
		"no directory":                       {},
		"too few nodes":                      {Dir: "d", Nodes: 2},
		"too short":                          {Dir: "d", Length: time.Millisecond},
		"unknown workload":                   {Dir: "d", Workload: "rest"},
		"unknown nemesis":                    {Dir: "d", Nemeses: []string{"melt"}},
		"node replacement with blind writes": {Dir: "d", Nemeses: []string{"replace"}},
	} {
		o.EnsureDefaults()
		if err := o.Validate(); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	o := Options{Dir: "d", Workload: "strict", Nemeses: []string{"replace"}}
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		t.Error(err)
	}
}

func TestReplayCommand_NamesBinariesAndPlan(t *testing.T) {
	run := testRun{opts: Options{Dir: "/runs/1", Binary: "/bin/new henge", Old: "/bin/old", Plan: nemesis.Plan{}}}
	const want = " --plan /runs/1/plan.json --binary '/bin/new henge' --old /bin/old"
	if got := run.replayCommand(); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want the suffix %q", got, want)
	}
}
