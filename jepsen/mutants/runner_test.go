package mutants

import (
	"context"
	"encoding/json"
	"errors"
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

// fullLevel is the variable that selects the full test level.
const fullLevel = "HENGE_LONG=1"

// build builds the catcher's test binary with this mutant alone, in an empty scratch directory. The error wraps ErrText or
// ErrBuild.
func (m Mutant) build(ctx context.Context, root, work string) (binary string, err error) {
	source, err := m.Source(root)
	if err != nil {
		return "", err
	}
	overlay, err := writeOverlay(root, work, map[string][]byte{m.File: source})
	if err != nil {
		return "", err
	}
	return buildTests(ctx, root, work, m.Package, "-overlay="+overlay)
}

// attempts returns the runs of the catcher, of which one must fail. The default level comes first, because it is much
// quicker and catches most mutants. A row with variables has chosen its seeds for the full level.
func (m Mutant) attempts() []testRun {
	full := testRun{pkg: m.Package, test: m.Run, env: append([]string{fullLevel}, m.Env...)}
	if len(m.Env) > 0 {
		return []testRun{full}
	}
	return []testRun{{pkg: m.Package, test: m.Run}, full}
}

// judge returns nil if the result of the catcher shows that it has caught the mutant, and otherwise ErrSurvived or ErrMissed.
func (m Mutant) judge(output string, err error) error {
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

// testRun is a test and the variables that it runs with.
type testRun struct {
	pkg, test string
	env       []string
}

// run runs the test in a new directory below work, with a copy of its testdata, and with the named mutant of a batch or
// none. It returns the output, and an error unless the test has passed. Regression seeds are not copied, because a mutant
// specifies the seeds that it needs.
func (r testRun) run(ctx context.Context, root, work, binary, activeMutant string) (output string, err error) {
	runDir, err := os.MkdirTemp(work, "run")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(runDir)) }()

	testdata := filepath.Join(root, filepath.FromSlash(r.pkg), "testdata")
	if _, err := os.Stat(testdata); err == nil {
		if err := os.CopyFS(filepath.Join(runDir, "testdata"), os.DirFS(testdata)); err != nil {
			return "", err
		}
		if err := os.RemoveAll(filepath.Join(runDir, "testdata", "seeds")); err != nil {
			return "", err
		}
	}

	// A caught mutant needs neither the smallest failing input nor evidence that outlives the scratch directory.
	defaults := []string{
		"HENGE_LONG=", "RAPID_SHRINKTIME=1ms", "HENGE_EVIDENCE=" + filepath.Join(runDir, "evidence"), envActiveMutant + "=" + activeMutant,
	}
	cmd := exec.CommandContext(ctx, binary, "-test.v", "-test.run=^"+r.test+"$", "-test.timeout="+catcherTimeout.String())
	cmd.Dir = runDir
	cmd.Env = slices.Concat(os.Environ(), defaults, r.env)
	raw, err := cmd.CombinedOutput()
	if err == nil && !strings.Contains(string(raw), "--- PASS: "+r.test+" ") {
		err = fmt.Errorf("%s has no test %s, or has skipped it", r.pkg, r.test)
	}
	return string(raw), err
}
