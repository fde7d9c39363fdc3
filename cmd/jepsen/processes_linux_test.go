package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/nemesis"
	"github.com/hengedb/henge/jepsen/report"
)

func TestDoctorTellsOfEveryNemesis(t *testing.T) {
	code, out, errs := jepsen(t, "doctor")
	if code != exitOK {
		t.Fatalf("code %d: %s", code, errs)
	}
	for _, name := range nemesis.Names() {
		if !strings.Contains(out, "\n"+name) {
			t.Errorf("nothing is said of %s:\n%s", name, out)
		}
	}
	for _, a := range []nemesis.Ability{nemesis.Network, nemesis.LoopDisks, nemesis.CPUQuota, nemesis.DiskQuota} {
		if !strings.Contains(out, "\n"+string(a)) {
			t.Errorf("nothing is said of %s:\n%s", a, out)
		}
	}
}

func TestRunsThatCannotBeMadeAreRefused(t *testing.T) {
	t.Setenv(ownMounts, "1") // this executable is a test, and no command to start again
	bad := filepath.Join(t.TempDir(), "plan.json")
	must.Do(t, os.WriteFile(bad, []byte(`[{"at":0,"do":"kill","node":"n9","words":""}]`), 0o600))
	for name, test := range map[string]struct {
		args []string
		says string
	}{
		"a nemesis there is none":         {[]string{"--nemesis", "melt"}, `no nemesis "melt"`},
		"a workload there is none":        {[]string{"--workload", "rest"}, `no workload "rest"`},
		"a node replaced under any write": {[]string{"--nemesis", "replace"}, "take strict or mortal"},
		"a plan of other nodes":           {[]string{"--plan", bad, "--dir", filepath.Join(t.TempDir(), "run")}, `no node "n9"`},
		"a plan that is not there":        {[]string{"--plan", bad + ".none"}, "no such file"},
	} {
		code, _, errs := jepsen(t, append([]string{"run"}, test.args...)...)
		if code == exitOK || !strings.Contains(errs, test.says) {
			t.Errorf("%s: code %d, it says %q, want %q", name, code, errs, test.says)
		}
	}
}

// Real processes keep the laws under the faults that this machine can make. The run leaves a page and the history,
// and its plan can be carried out again.
func TestARunOfRealProcesses(t *testing.T) {
	must.HaveTime(t)
	t.Setenv(ownMounts, "1")
	dir := filepath.Join(t.TempDir(), "run")
	code, out, errs := jepsen(t, "run", "--time", "6s", "--nemesis", "halves,kill", "--seed", "1", "--dir", dir)
	if code != exitOK {
		t.Fatalf("code %d: %s%s", code, out, errs)
	}
	for _, file := range []string{report.PageFile, evidence.HistoryFile, evidence.RunFile, filepath.Join(evidence.LogFolder, "n1.log")} {
		if _, err := os.Stat(filepath.Join(dir, file)); err != nil {
			t.Error(err)
		}
	}
	f := must.Get(os.Open(filepath.Join(dir, evidence.PlanFile)))(t)
	plan, err := nemesis.ReadPlan(f)
	if err != nil || len(plan) < 2 {
		t.Errorf("the plan is %v, %v", plan, err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(out, "verdict: valid") {
		t.Errorf("it says:\n%s", out)
	}
	if _, skipped, some := strings.Cut(out, "skipped: "); some {
		t.Logf("skipped: %s", skipped)
	} else if must.Get(evidence.Load(dir))(t).Events["fault "+string(nemesis.Links)] == 0 {
		t.Error("no link was cut: the run proves nothing of that")
	}
}
