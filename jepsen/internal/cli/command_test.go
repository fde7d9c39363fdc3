//go:build long

package cli

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/cli/simulate"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/report"
)

const (
	putOps = `{"index":0,"process":1,"type":"invoke","f":"put","bucket":"b","key":"k","value":"a","node":"n1","side":3,"t":1}
{"index":1,"process":1,"type":"ok","f":"put","bucket":"b","key":"k","value":"a","node":"n1","side":3,"t":2}
`
	putAndFinalRead = putOps + `{"index":2,"process":1,"type":"invoke","f":"get","bucket":"b","key":"k","node":"n1","session":"final","side":3,"t":3}
`
	readReturnsValue = `{"index":3,"process":1,"type":"ok","f":"get","bucket":"b","key":"k","node":"n1","session":"final","side":3,"values":["a"],"t":4}` + "\n"
	readMissesValue  = `{"index":3,"process":1,"type":"ok","f":"get","bucket":"b","key":"k","node":"n1","session":"final","side":3,"t":4}` + "\n"
)

// runJepsen runs one command line in this process.
func runJepsen(t *testing.T, args ...string) (code int, out, err string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = run(context.WithoutCancel(t.Context()), args, outputStreams{out: &stdout, err: &stderr})
	return code, stdout.String(), stderr.String()
}

func writeHistory(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "history.jsonl")
	must.Do(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func TestCheck_Verdicts(t *testing.T) {
	for name, test := range map[string]struct {
		history    string
		code       int
		wantOutput string
	}{
		"lost":         {putAndFinalRead + readMissesValue, exitFailure, "lost: invalid\n  b/k: put \"a\" was acknowledged"},
		"not finished": {putOps, exitUnknown, "key b/k has no final read"},
		"no history":   {`{"index":4}` + "\n", exitFailure, ""},
	} {
		code, out, _ := runJepsen(t, "check", writeHistory(t, test.history))
		if code != test.code || !strings.Contains(out, test.wantOutput) {
			t.Errorf("%s: code %d, want %d; output:\n%s", name, code, test.code, out)
		}
	}
	// The only read is the final one, which returns the value.
	code, out, _ := runJepsen(t, "check", writeHistory(t, putAndFinalRead+readReturnsValue))
	if code != exitOK || !strings.Contains(out, "lost: valid (acknowledged 1)") {
		t.Errorf("code %d; output:\n%s", code, out)
	}
}

func TestReport_WritesPage(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "made")
	if code, _, err := runJepsen(t, "check", "--report", dir, writeHistory(t, putAndFinalRead+readMissesValue)); code != exitFailure || !strings.Contains(err, report.PageFile) {
		t.Fatalf("code %d: %s", code, err)
	}
	code, out, err := runJepsen(t, "report", dir)
	if code != exitFailure || !strings.Contains(out, `client 1 puts "a"`) || !strings.Contains(err, report.PageFile) {
		t.Errorf("code %d\n%s%s", code, out, err)
	}
	if code, _, err := runJepsen(t, "report", t.TempDir()); code != exitFailure || !strings.Contains(err, evidence.RunFile) {
		t.Errorf("report of an empty directory: code %d, %s", code, err)
	}
}

func TestCommandLine_UsageErrors(t *testing.T) {
	for _, args := range [][]string{{"nonsense"}, {"check"}, {"sim", "--seeds", "x"}, {"report", "a", "b"}, {"replay"}, {"overlay", "x"}} {
		if code, _, err := runJepsen(t, args...); code != exitUsage || !strings.Contains(err, "jepsen --help") {
			t.Errorf("%q: code %d, %s", args, code, err)
		}
	}
	for _, args := range [][]string{{"sim", "--test", "nonsense", "--binary", "x"}, {"replay", "no-such-file"}} {
		if code, _, err := runJepsen(t, args...); code != exitFailure || err == "" {
			t.Errorf("%q: code %d, %s", args, code, err)
		}
	}
}

func TestReplay_ResolvesArgument(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, evidence.Save(dir, evidence.Run{Name: "x", Test: "TestSimulation_Swarm", Seed: 26, Plan: []byte("[]")}))
	for arg, want := range map[string]string{dir: "", filepath.Join(dir, evidence.RunFile): "", filepath.Join(dir, evidence.PlanFile): filepath.Join(dir, evidence.PlanFile)} {
		var o simOptions
		seed, plan, err := o.resolveReplayArg(arg)
		if err != nil || seed != 26 || o.test != "TestSimulation_Swarm" || plan != want {
			t.Errorf("%s: seed %d of %q, plan %q, %v; want %q", arg, seed, o.test, plan, err, want)
		}
	}
	var o simOptions
	if seed, _, err := o.resolveReplayArg("17"); seed != 17 || err != nil {
		t.Errorf("seed %d, %v", seed, err)
	}
	must.Do(t, evidence.SaveSummary(dir, evidence.Run{Name: "x", Replay: "some command"}))
	if _, _, err := o.resolveReplayArg(dir); err == nil || !strings.Contains(err.Error(), "some command") {
		t.Errorf("run that was not simulated: got %v, want an error with its replay command", err)
	}
}

// In a module that does not even require Henge, the command prints only a path in the build cache, and always the same.
// It needs no home directory, and GOFLAGS does not confuse it.
func TestOverlay_OutsideCheckout(t *testing.T) {
	cache := t.TempDir()
	for name, value := range map[string]string{"GOCACHE": cache, "GOFLAGS": "-json", "HOME": "", "XDG_CACHE_HOME": ""} {
		t.Setenv(name, value)
	}
	t.Chdir(t.TempDir())
	must.Do(t, os.WriteFile("go.mod", []byte("module example.com/shop\n"), 0o600))

	code, out, stderr := runJepsen(t, "overlay")
	if strings.Contains(stderr, "is in the module cache") {
		t.Skipf("skipped: %s", stderr)
	}
	if code != exitOK || !strings.HasPrefix(out, cache) {
		t.Fatalf("code %d\n%s%s", code, out, stderr)
	}
	must.Get(os.Stat(strings.TrimSuffix(out, "\n")))(t)

	if _, again, _ := runJepsen(t, "overlay"); again != out {
		t.Errorf("got %q, and then %q", out, again)
	}
}

// The command prints the remedy, and no path, for a toolchain that GOTOOLCHAIN has downloaded.
func TestOverlay_ToolchainInModuleCache(t *testing.T) {
	root := must.Get(exec.Command("go", "env", "GOROOT").Output())(t)
	t.Setenv("GOMODCACHE", filepath.Dir(strings.TrimSpace(string(root))))

	code, out, stderr := runJepsen(t, "overlay")
	if code != exitFailure || out != "" || !strings.Contains(stderr, "is in the module cache") || !strings.Contains(stderr, "GOTOOLCHAIN=local") {
		t.Errorf("code %d\n%s%s", code, out, stderr)
	}
}

// A simulation that does not count its operations must not appear to have run none.
func TestSim_SummaryOmitsUncountedOperations(t *testing.T) {
	for operations, want := range map[int]string{
		0:  "3 seeds of brief from 1, in 1s: 0 failed",
		70: "3 seeds of brief from 1, 70 operations, in 1s: 0 failed",
	} {
		var out bytes.Buffer
		a := &app{std: outputStreams{out: &out}}
		must.Do(t, a.printSummary(simOptions{test: "brief", from: 1}, simulate.Tally{Seeds: 3, Operations: operations}, time.Second))
		if !strings.Contains(out.String(), want) {
			t.Errorf("the summary is %q, want it to contain %q", &out, want)
		}
	}
}
