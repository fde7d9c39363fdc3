package simulate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
)

// TestMain makes this binary act as a fake simulation when a Simulator executes it.
func TestMain(m *testing.M) {
	if dir := os.Getenv("HENGE_EVIDENCE"); dir != "" {
		os.Exit(fakeSimulation(dir))
	}
	os.Exit(m.Run())
}

// fakeSimulation returns the exit code of a fake run. Seed 3 is invalid, 5 crashes, 7 reports valid but exits with an
// error, and 9 hangs.
func fakeSimulation(dir string) int {
	seed, err := strconv.ParseUint(os.Getenv("HENGE_SEED"), 10, 64)
	if err != nil || !slices.Contains(os.Args, "-test.run=^TestSimulation_Swarm$") {
		return 99
	}
	run := evidence.Run{
		Name: "TestSimulation_Swarm", Test: "TestSimulation_Swarm", Seed: seed, Events: map[string]int{"every seed": 2, "never": 0},
		Report: checker.Report{{Checker: "progress", Valid: checker.Valid, Stats: map[string]int{"put ok": 10}}},
	}
	code := 0
	switch seed {
	case 3:
		run.Report[0].Valid, code = checker.Invalid, 1
	case 5:
		fmt.Println("panic: at the disco")
		return 2
	case 7:
		code = 1
	case 9:
		time.Sleep(time.Hour)
	case 4:
		run.Events["even seeds"] = 1
	}
	if err := evidence.Save(filepath.Join(dir, fmt.Sprintf("TestSimulation_Swarm-%d", seed)), run); err != nil {
		return 98
	}
	return code
}

func newTestSimulator(t *testing.T) *Simulator {
	t.Helper()
	binary := must.Get(os.Executable())(t)
	return &Simulator{Binary: binary, Test: "TestSimulation_Swarm", Dir: t.TempDir(), Timeout: time.Minute}
}

func TestSimulator_RunSeeds(t *testing.T) {
	s := newTestSimulator(t)
	var tally Tally
	s.RunSeeds(t.Context(), 1, 8, 3, tally.Add)
	slices.SortFunc(tally.Failed, func(a, b Outcome) int { return int(a.Seed) - int(b.Seed) })
	var failed []uint64
	for _, o := range tally.Failed {
		failed = append(failed, o.Seed)
	}
	if tally.Seeds != 8 || !slices.Equal(failed, []uint64{3, 5, 7}) || tally.Operations != 70 {
		t.Errorf("%d seeds, %d operations, failed %v", tally.Seeds, tally.Operations, failed)
	}
	if e := tally.Events["every seed"]; e != (Event{14, 7}) {
		t.Errorf("event that occurs in every seed: got %+v", e)
	}
	if names := tally.Names(); !slices.Equal(names, []string{"even seeds", "every seed"}) {
		t.Errorf("events %q", names)
	}
	crashed := tally.Failed[1]
	output, err := os.ReadFile(filepath.Join(crashed.Dir, outputFile))
	if err != nil || !strings.Contains(string(output), "at the disco") || crashed.Err == nil {
		t.Errorf("output of the crashed seed is %q, %v; its error is %v", output, err, crashed.Err)
	}
	if tally.Failed[0].Err != nil || tally.Failed[2].Err == nil {
		t.Errorf("invalid seed has error %v, want none; inconsistent seed has error %v, want one", tally.Failed[0].Err, tally.Failed[2].Err)
	}
	left, err := filepath.Glob(filepath.Join(s.Dir, "*"))
	if err != nil || len(left) != 3 {
		t.Errorf("remaining directories are %v, %v; want those of the 3 failed seeds", left, err)
	}
}

func TestSimulator_AllKeepsPassingSeeds(t *testing.T) {
	s := newTestSimulator(t)
	s.All = true
	out := s.Run(t.Context(), 1)
	if out.Failed() || out.Dir == "" {
		t.Fatalf("%+v", out)
	}
	if _, err := evidence.Load(out.Dir); err != nil {
		t.Error(err)
	}
}

func TestSimulator_Cancellation(t *testing.T) {
	s := newTestSimulator(t)
	ctx, cancel := context.WithTimeoutCause(t.Context(), 300*time.Millisecond, errors.New("enough"))
	defer cancel()
	seen := 0
	s.RunSeeds(ctx, 9, 1000, 2, func(o Outcome) {
		if o.Seed == 9 {
			t.Errorf("seed 9 hangs, but was reported: %+v", o)
		}
		seen++
	})
	if seen >= 1000 {
		t.Error("all seeds ran despite the cancellation")
	}
}

func TestResolveTest_KnownNames(t *testing.T) {
	for name, want := range map[string]string{"swarm": "TestSimulation_Swarm", "TestSimulation_GC": "TestSimulation_GC"} {
		if got, err := ResolveTest(name); got != want || err != nil {
			t.Errorf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
	if got, err := ResolveTest("nonsense"); err == nil {
		t.Errorf("unknown name resolved to %q", got)
	}
	source := ""
	files := must.Get(filepath.Glob("../../../../jepsen/internal/sim/*_test.go"))(t)
	files = append(files, must.Get(filepath.Glob("../../../../jepsen/combined/*_test.go"))(t)...)
	for _, file := range files {
		raw := must.Get(os.ReadFile(file))(t)
		source += string(raw)
	}
	for name, test := range Tests() {
		if !strings.Contains(source, "func "+test+"(") {
			t.Errorf("simulation %s refers to %s, which does not exist", name, test)
		}
	}
}
