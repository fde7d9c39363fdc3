package sim

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

func TestEvidence_SavedWithPlanOverride(t *testing.T) {
	dir := t.TempDir()
	plan := Plan{{At: 2 * time.Second, Do: FaultSplit, Groups: [][]string{{"n1"}, {"n2", "n3"}}}, {At: 4 * time.Second, Do: EndHeal}, {At: 6 * time.Second, Do: FaultKill, Node: "n2"}, {At: 9 * time.Second, Do: EndStart, Node: "n2"}}
	raw := must.Get(json.Marshal(plan))(t)
	file := filepath.Join(dir, "plan.json")
	must.Do(t, os.WriteFile(file, raw, 0o600))
	t.Setenv(capture.EnvDir, dir)
	t.Setenv(capture.EnvAll, "1")
	t.Setenv(capture.EnvPlan, file)
	out := checkScenario(t, Scenario{Options: Options{Nodes: 3, Seed: 5}, Length: 15 * time.Second})
	got := must.Get(evidence.Load(filepath.Join(dir, t.Name()+"-5")))(t)
	var kept Plan
	if err := json.Unmarshal(got.Plan, &kept); err != nil || !slices.EqualFunc(kept, plan, func(a, b Step) bool { return a.String() == b.String() && a.At == b.At }) {
		t.Errorf("saved plan is %v, %v; want %v", kept, err, plan)
	}
	if len(got.History) != len(out.History) || got.Report.Valid() != checker.Valid || got.Seed != 5 || len(got.Dumps) == 0 || len(got.Counters) != 3 || len(got.Series) != 3 {
		t.Errorf("got %d operations, %v, seed %d, %d dumps, counters %v, %d series", len(got.History), got.Report, got.Seed, len(got.Dumps), got.Counters, len(got.Series))
	}
	if want := "go run ./cmd/jepsen replay " + filepath.Join(dir, t.Name()+"-5", evidence.PlanFile); got.Replay != want {
		t.Errorf("replay command is %q; want %q", got.Replay, want)
	}
	if len(got.Logs["n1"]) == 0 || len(got.Logs["n3"]) == 0 {
		t.Error("the log of n1 or n3 is missing")
	}
	if len(got.Faults) != 2 || got.Faults[0].Kind != "split" || got.Faults[0].To-got.Faults[0].From != 2*time.Second || got.Faults[1].To-got.Faults[1].From != 3*time.Second || !got.Faults[1].Down {
		t.Errorf("faults %+v", got.Faults)
	}
	parts := slices.ContainsFunc(got.History, func(op history.Op) bool { return len(op.Parts) > 1 })
	if !parts {
		t.Error("no response lists the replicas that took part")
	}
}

func TestFaultIntervals_PairsSteps(t *testing.T) {
	steps := []executedStep{
		{Step{Do: FaultOneWay, From: "n1", To: "n2"}, 1}, {Step{Do: FaultSplit, Groups: [][]string{{"n1"}, {"n2"}}}, 2},
		{Step{Do: FaultReset, Node: "n1"}, 3}, {Step{Do: FaultPower, Node: "n2"}, 4}, {Step{Do: EndHeal}, 5}, {Step{Do: FaultSlow, Node: "n3"}, 6},
	}
	want := []struct {
		kind     string
		from, to time.Duration
		down     bool
	}{{"oneway", 1, 5, false}, {"split", 2, 5, false}, {"reset", 3, 3, false}, {"power", 4, 9, true}, {"slow", 6, 9, false}}
	got := faultIntervals(steps, 9)
	if len(got) != len(want) {
		t.Fatalf("got %+v", got)
	}
	for i, w := range want {
		if f := got[i]; f.Kind != w.kind || f.From != w.from || f.To != w.to || f.Down != w.down {
			t.Errorf("got %+v; want %+v", f, w)
		}
	}
}
