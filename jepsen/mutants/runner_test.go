package mutants

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// catcherTimeout stops a test that hangs on the mutated code. It must allow for the slowest control run, whose 20 seeds
// of the combined simulation take up to eight minutes on two busy cores.
const catcherTimeout = 15 * time.Minute

// Try builds the mutant in an empty scratch directory and runs the test that should catch it. It returns nil if the
// mutant was caught, and otherwise an error that wraps ErrText, ErrBuild, ErrSurvived or ErrMissed. An ErrMissed error
// includes the test's output.
func (m Mutant) Try(ctx context.Context, root, work string) error {
	source, err := m.Source(root)
	if err != nil {
		return err
	}
	overlay, err := writeOverlay(root, work, map[string][]byte{m.File: source})
	if err != nil {
		return err
	}

	binary, err := buildTests(ctx, root, work, m.Package, "-overlay="+overlay)
	if err != nil {
		return err
	}
	return m.runCatcher(ctx, root, work, binary)
}

// runCatcher runs the catcher in a test binary that contains the mutant. It returns nil, ErrSurvived or ErrMissed.
func (m Mutant) runCatcher(ctx context.Context, root, work, binary string) error {
	output, err := runTests(ctx, root, work, binary, m.Package, m.Run, m.Env)
	crashed := strings.Contains(output, "\npanic: ") || strings.Contains(output, "\nfatal error: ")
	switch {
	case err == nil:
		return fmt.Errorf("%w %s in %s: %s", ErrSurvived, m.Run, m.Package, m.Rule)
	case !strings.Contains(output, m.expectedOutput()) || crashed:
		return fmt.Errorf("%w: want %q: %w\n%s", ErrMissed, m.expectedOutput(), err, output)
	}
	return nil
}

// writeOverlay writes an overlay file for go build that replaces or adds the given files, whose names are relative to
// root, and returns its path.
func writeOverlay(root, work string, sources map[string][]byte) (string, error) {
	replace := make(map[string]string)
	for name, source := range sources {
		mutated := filepath.Join(work, fmt.Sprintf("mutated%d.go", len(replace)))
		if err := os.WriteFile(mutated, source, 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(root, filepath.FromSlash(name))] = mutated
	}

	raw, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(work, "overlay.json")
	return path, os.WriteFile(path, raw, 0o600)
}

// buildTests compiles the test binary of pkg. On failure, the error wraps ErrBuild.
func buildTests(ctx context.Context, root, work, pkg string, flags ...string) (binary string, err error) {
	binary = filepath.Join(work, "catcher.test")
	args := append([]string{"test", "-c", "-tags=long", "-vet=off", "-ldflags=-s -w", "-o", binary}, flags...) // no debug info, to link faster
	cmd := exec.CommandContext(ctx, "go", append(args, pkg)...)
	cmd.Dir = root
	if output, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s %w: %w\n%s", pkg, ErrBuild, err, output)
	}
	return binary, nil
}

// runTests runs the named tests in a directory with a copy of their testdata. It returns their combined output, and an
// error if they failed. Regression seeds are not copied, because a mutant specifies the seeds that it needs.
func runTests(ctx context.Context, root, work, binary, pkg, tests string, env []string) (output string, err error) {
	runDir := filepath.Join(work, "run")
	if err := os.Mkdir(runDir, 0o700); err != nil {
		return "", err
	}
	testdata := filepath.Join(root, filepath.FromSlash(pkg), "testdata")
	if _, err := os.Stat(testdata); err == nil {
		if err := os.CopyFS(filepath.Join(runDir, "testdata"), os.DirFS(testdata)); err != nil {
			return "", err
		}
		if err := os.RemoveAll(filepath.Join(runDir, "testdata", "seeds")); err != nil {
			return "", err
		}
	}

	// A caught mutant needs neither the smallest failing input nor evidence that outlives the scratch directory.
	defaults := []string{"HENGE_LONG=1", "RAPID_SHRINKTIME=1ms", "HENGE_EVIDENCE=" + filepath.Join(work, "evidence")}
	cmd := exec.CommandContext(ctx, binary, "-test.v", "-test.run=^("+tests+")$", "-test.timeout="+catcherTimeout.String())
	cmd.Dir = runDir
	cmd.Env = slices.Concat(os.Environ(), defaults, env)
	raw, err := cmd.CombinedOutput()
	if err == nil && !strings.Contains(string(raw), "--- PASS: ") {
		err = fmt.Errorf("no test of %s is named %s", pkg, tests)
	}
	return string(raw), err
}

// Control is a control run: tests that should catch mutants and that share a package and environment, to be run against
// the unmodified source.
type Control struct {
	Package string
	Run     []string
	Env     []string
}

// Controls groups the tests that should catch the given mutants into control runs on the unmodified source. A test's
// failure on a mutant is meaningful only if its control run passes.
func Controls(rows []Mutant) []Control {
	var controls []Control
	for _, m := range rows {
		i := slices.IndexFunc(controls, func(c Control) bool { return c.Package == m.Package && slices.Equal(c.Env, m.Env) })
		if i < 0 {
			i = len(controls)
			controls = append(controls, Control{Package: m.Package, Env: m.Env})
		}
		if c := &controls[i]; !slices.Contains(c.Run, m.Run) {
			c.Run = append(c.Run, m.Run)
		}
	}
	return controls
}

// Check runs the control run's tests on the unmodified source, in an empty scratch directory. It returns nil if all of
// them ran and passed.
func (c Control) Check(ctx context.Context, root, work string) error {
	binary, err := buildTests(ctx, root, work, c.Package)
	if err != nil {
		return err
	}
	return c.run(ctx, root, work, binary)
}

// run is Check with a test binary that has already been built.
func (c Control) run(ctx context.Context, root, work, binary string) error {
	output, err := runTests(ctx, root, work, binary, c.Package, strings.Join(c.Run, "|"), c.Env)
	if err != nil {
		return fmt.Errorf("%s fails without a mutant: %w\n%s", c.Package, err, output)
	}
	for _, test := range c.Run {
		if !strings.Contains(output, "--- PASS: "+test+" ") {
			return fmt.Errorf("%s has no test %s", c.Package, test)
		}
	}
	return nil
}
