//go:build long

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/report"
	"github.com/hengedb/henge/jepsen/internal/trial"
)

func TestDoctor_ListsAllNemeses(t *testing.T) {
	code, out, errs := runJepsen(t, "doctor")
	if code != exitOK {
		t.Fatalf("code %d: %s", code, errs)
	}
	for _, name := range nemesis.Names() {
		if !strings.Contains(out, "\n"+name) {
			t.Errorf("output does not list %s:\n%s", name, out)
		}
	}
	for _, a := range []nemesis.Ability{nemesis.Network, nemesis.LoopDisks, nemesis.CPUQuota, nemesis.DiskQuota} {
		if !strings.Contains(out, "\n"+string(a)) {
			t.Errorf("output does not list %s:\n%s", a, out)
		}
	}
}

func TestRunCommand_RejectsInvalidOptions(t *testing.T) {
	t.Setenv(privateMountsEnv, "1") // prevent the test binary from re-executing itself
	bad := filepath.Join(t.TempDir(), "plan.json")
	must.Do(t, os.WriteFile(bad, []byte(`[{"at":0,"do":"kill","node":"n9","words":""}]`), 0o600))
	for name, test := range map[string]struct {
		args       []string
		wantOutput string
	}{
		"unknown nemesis":                    {[]string{"--nemesis", "melt"}, `unknown nemesis "melt"`},
		"unknown workload":                   {[]string{"--workload", "rest"}, `unknown workload "rest"`},
		"node replacement with blind writes": {[]string{"--nemesis", "replace"}, "use strict, mortal or linearizable"},
		"plan with an unknown node":          {[]string{"--plan", bad, "--dir", filepath.Join(t.TempDir(), "run")}, `unknown node "n9"`},
		"missing plan file":                  {[]string{"--plan", bad + ".none"}, "no such file"},
	} {
		code, _, errs := runJepsen(t, append([]string{"run"}, test.args...)...)
		if code == exitOK || !strings.Contains(errs, test.wantOutput) {
			t.Errorf("%s: code %d, stderr %q, want %q", name, code, errs, test.wantOutput)
		}
	}
}

// A short run with real processes is valid under the faults that this host supports, and saves a report, the history
// and a readable plan.
func TestRunCommand_RealProcesses(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Setenv(privateMountsEnv, "1")
	dir := filepath.Join(t.TempDir(), "run")
	code, out, errs := runJepsen(t, "run", "--time", "6s", "--nemesis", "halves,kill", "--seed", "1", "--dir", dir)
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
		t.Errorf("output lacks a valid verdict:\n%s", out)
	}
	if !strings.Contains(out, "expired: not exercised") {
		t.Errorf("a workload without TTLs claims to have checked expiry:\n%s", out)
	}
	if _, skipped, some := strings.Cut(out, "skipped: "); some {
		t.Logf("skipped: %s", skipped)
	} else if must.Get(evidence.Load(dir))(t).Events["fault "+string(nemesis.Links)] == 0 {
		t.Error("no partition was injected, although none was skipped")
	}
}

// The combined workload, with linearizable buckets, documents and feeds, is valid on a cluster with a secret while that is
// upgraded from the previous release, partly rolled back, upgraded again and finalized.
func TestRunCommand_UpgradeFromPreviousRelease(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Setenv(privateMountsEnv, "1")
	previous := must.Get(cluster.PreviousRelease.Build(t.Context(), t.TempDir()))(t)
	dir := filepath.Join(t.TempDir(), "run")

	// The last step of the upgrade begins after 31 seconds.
	code, out, errs := runJepsen(t, "run", "--old", previous, "--secret", "--workload", "combined-linearizable",
		"--nodes", "3", "--time", "40s", "--seed", "1", "--dir", dir)
	if code != exitOK || !strings.Contains(out, "verdict: valid") {
		t.Fatalf("code %d: %s%s", code, out, errs)
	}
	t.Log(out)

	run := must.Get(evidence.Load(dir))(t)
	if run.Events[trial.LevelRoseEvent] != 1 || run.Events["fault "+string(nemesis.Release)] != 5 {
		t.Errorf("the upgrade has not ended under load: %v", run.Events)
	}
}
