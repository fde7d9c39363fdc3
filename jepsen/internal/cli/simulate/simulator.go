package simulate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/source"
)

// packageOf returns the package that has a simulation's test function.
func packageOf(test string) string {
	if test == Tests()["brief"] || test == Tests()["feeds"] {
		return "github.com/hengedb/henge/jepsen/internal/sim"
	}
	return "github.com/hengedb/henge/jepsen/combined"
}

// Tests maps the short name of each simulation to its test function.
func Tests() map[string]string {
	return map[string]string{
		"combined":     "TestSimulation_Combined",          // a subset of all features, settings and faults per seed
		"documents":    "TestSimulation_Documents",         // a preset of combined
		"partitions":   "TestSimulation_Partitions",        // a preset of combined
		"linearizable": "TestSimulation_Linearizable",      // a preset of combined
		"replicas":     "TestSimulation_ReplicationFactor", // a preset of combined
		"indexes":      "TestSimulation_Indexes",           // a preset of combined
		"retries":      "TestSimulation_Retries",           // a preset of combined
		"duplicates":   "TestSimulation_Duplicates",        // a preset of combined
		"updates":      "TestSimulation_SharedUpdates",     // a preset of combined
		"renewals":     "TestSimulation_RenewedUpdates",    // a preset of combined
		"membership":   "TestSimulation_AutoManage",        // a preset of combined
		"liveness":     "TestSimulation_Liveness",          // a preset of combined
		"rollouts":     "TestSimulation_Rollouts",          // a preset of combined
		"brief":        "TestSimulation_Brief",             // three nodes for ten seconds, to cover many seeds
		"swarm":        "TestSimulation_Swarm",             // a preset: five nodes, with a subset of the basic faults
		"changes":      "TestSimulation_LayoutChanges",     // a preset: joins, removals and replacements
		"forgets":      "TestSimulation_GC",                // a preset: garbage collection of deleted keys
		"feeds":        "TestSimulation_ChangeFeed",        // with change feed consumers, one of which loses its access token
	}
}

// ResolveTest returns the test function for a simulation's short or full name.
func ResolveTest(name string) (test string, err error) {
	for short, test := range Tests() {
		if name == short || name == test {
			return test, nil
		}
	}
	return "", fmt.Errorf("unknown simulation %q", name)
}

// Build compiles the simulation with the given test function into binary, with a deterministic scheduler. If there is
// no [Overlay] for the toolchain, it passes the reason to warn and uses the ordinary scheduler. The path of binary
// must be absolute.
func Build(ctx context.Context, test, binary string, warn func(error)) error {
	module, err := source.Dir(ctx)
	if err != nil {
		return err
	}

	overlay, err := Overlay(ctx, module)
	if err != nil {
		warn(err)
	}

	// Each run records the commit, because it replays only with the same source.
	stamp := "-ldflags=-X " + capturePackage + ".commit=" + describeCommit(ctx, module)
	return compileTest(ctx, module, packageOf(test), binary, "-overlay="+overlay, stamp)
}

const (
	capturePackage = "github.com/hengedb/henge/jepsen/internal/capture"
	patchedRuntime = "patched" // the fact "runtime" of a run that was built with the overlay
)

// describeCommit returns the commit of a checkout, or else the name of its directory, which for a downloaded module
// includes the version.
func describeCommit(ctx context.Context, module string) string {
	commit, err := exec.CommandContext(ctx, "git", "-C", module, "describe", "--always", "--dirty").Output()
	if err != nil {
		return url.PathEscape(filepath.Base(module))
	}
	return strings.TrimSpace(string(commit))
}

// compileTest builds the test binary of a package, in the directory module.
func compileTest(ctx context.Context, module, pkg, binary string, flags ...string) error {
	args := slices.Concat([]string{"test", "-c", "-vet=off", "-o", binary}, flags, []string{pkg})
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = module
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, output)
	}
	return nil
}

// Simulator runs one simulation with different seeds.
type Simulator struct {
	Binary string // path of the test binary that Build produces
	Test   string // name of the simulation's test function, as ResolveTest returns it
	Dir    string // each seed's results go to the subdirectory TEST-SEED
	All    bool   // also keep the results of seeds that pass
	Plan   string // optional file with a fault schedule to use instead of the faults that the seed generates
	Replay string // the command that replays a run, without the arguments that select it
	// Timeout limits the real time of one seed.
	Timeout time.Duration
}

// Outcome is the result of one seed.
type Outcome struct {
	Seed uint64
	Run  evidence.Run // the run's results, without the operation history, which stays on disk
	Dir  string       // the seed's results; empty if they were removed
	Took time.Duration
	// Err is set if the simulation was canceled, produced no results, or exited with a status that contradicts its
	// verdict, or if its files could not be removed.
	Err error
}

// Failed reports whether the seed had an error or a verdict other than valid.
func (o Outcome) Failed() bool { return o.Err != nil || o.Run.Report.Valid() != checker.Valid }

// HasOrdinaryRuntime reports whether the seed has completed without the patches that make it replay exactly.
func (o Outcome) HasOrdinaryRuntime() bool {
	return o.Err == nil && o.Run.Facts["runtime"] != patchedRuntime
}

// outputFile is the file that receives a simulation's output if the process produced no results, or exited with a
// status that contradicts its verdict.
const outputFile = "output.txt"

// Run runs one seed. If it passes, its files are removed, unless All is set.
func (s *Simulator) Run(ctx context.Context, seed uint64) Outcome {
	began := time.Now()
	out := Outcome{Seed: seed, Dir: filepath.Join(s.Dir, fmt.Sprintf("%s-%d", s.Test, seed))}
	output, err := s.runProcess(ctx, seed)
	out.Took = time.Since(began)
	run, loadErr := evidence.LoadSummary(out.Dir)
	switch {
	case ctx.Err() != nil:
		out.Err = context.Cause(ctx)
	case loadErr != nil:
		out.Err = errors.Join(fmt.Errorf("seed %d produced no results: %w", seed, errors.Join(err, loadErr)), s.saveOutput(out.Dir, output))
	case (err == nil) != (run.Report.Valid() == checker.Valid):
		out.Run, out.Err = run, errors.Join(fmt.Errorf("seed %d has verdict %s, but its process exited with: %w",
			seed, run.Report.Valid(), cmp.Or(err, errExitedCleanly)), s.saveOutput(out.Dir, output))
	default:
		out.Run = run
	}
	if !out.Failed() && !s.All {
		if err := os.RemoveAll(out.Dir); err != nil {
			out.Err = err
		}
		out.Dir = ""
	}
	return out
}

var errExitedCleanly = errors.New("no error")

func (s *Simulator) saveOutput(dir string, output []byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, outputFile), output, 0o644)
}

// killDelay is the time that a simulation gets to print its stacks after a timeout.
const killDelay = 5 * time.Second

// runProcess runs the test binary in an empty directory, so that the test does not also run the regression seeds in its
// testdata.
func (s *Simulator) runProcess(ctx context.Context, seed uint64) (output []byte, err error) {
	dir, err := filepath.Abs(s.Dir)
	if err != nil {
		return nil, err
	}
	binary, err := filepath.Abs(s.Binary)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(filepath.Join(dir, fmt.Sprintf("%s-%d", s.Test, seed))); err != nil {
		return nil, err
	}
	empty, err := os.MkdirTemp("", "jepsen-seed-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(empty)) }()

	// Without preemption, a goroutine that spins would keep the test's own timeout from firing.
	ctx, cancel := context.WithTimeout(ctx, s.Timeout+killDelay)
	defer cancel()

	cmd := exec.CommandContext(ctx, binary, "-test.run=^"+s.Test+"$", "-test.timeout="+s.Timeout.String())
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	cmd.WaitDelay = killDelay
	cmd.Dir = empty
	cmd.Env = s.childEnv(dir, seed)
	return cmd.CombinedOutput()
}

// childEnv returns the environment for a seed's process. Inherited HENGE_ variables are removed.
func (s *Simulator) childEnv(dir string, seed uint64) []string {
	env := slices.DeleteFunc(os.Environ(), func(line string) bool { return strings.HasPrefix(line, "HENGE_") })
	env = append(env, "HENGE_SEED="+strconv.FormatUint(seed, 10), "HENGE_EVIDENCE="+dir, "HENGE_REPLAY="+s.Replay, "GOMAXPROCS=1")
	if s.All {
		env = append(env, "HENGE_EVIDENCE_ALL=1")
	}
	if s.Plan != "" {
		env = append(env, "HENGE_PLAN="+s.Plan)
	}
	return env
}
