package simulate

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// installedRoot returns the toolchain that this module selects.
func installedRoot(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(string(must.Get(exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output())(t)))
}

// copyToolchain writes the files that have patches to root, each after passing it through edit.
func copyToolchain(t *testing.T, root string, edit func(source string) string) {
	t.Helper()
	installed := installedRoot(t)
	for _, patch := range runtimePatches() {
		source := must.Get(os.ReadFile(filepath.Join(installed, "src", patch.file)))(t)
		must.Do(t, ensureFile(filepath.Join(root, "src", patch.file), []byte(edit(string(source)))))
	}
}

// readOverlay returns the content of each replacement, by the path that it replaces.
func readOverlay(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var overlay struct{ Replace map[string]string }
	if err := json.Unmarshal(text, &overlay); err != nil {
		return nil, err
	}

	for original, patched := range overlay.Replace {
		source, err := os.ReadFile(patched)
		if err != nil {
			return nil, err
		}
		overlay.Replace[original] = string(source)
	}
	return overlay.Replace, nil
}

// A program whose output depends on select, maps, timers, preemption and the garbage collector prints the same in every
// run, whatever else it allocates, and a goroutine that waits for a mutex does not stop virtual time. The program learns
// the path of its overlay, and its goroutines are preempted again after the bubble.
func TestRuntimeOverlay_FixesGoroutineOrder(t *testing.T) {
	must.SkipUnlessLong(t) // compiling the runtime takes a minute

	overlay, err := Overlay(t.Context(), ".")
	if err != nil && strings.Contains(err.Error(), "is in the module cache") {
		t.Skipf("skipped: %v", err)
	}
	must.Do(t, err)

	binary := filepath.Join(t.TempDir(), "scheduler.test")
	must.Do(t, compileTest(t.Context(), ".", "./testdata/scheduler", binary, "-overlay="+overlay))

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	outputs := make(map[string]int)
	for run := range 5 {
		cmd := exec.CommandContext(ctx, binary, "-test.cpu=1", "-stray-maps="+strconv.Itoa(run))
		output, err := cmd.CombinedOutput()
		if err != nil || !strings.HasPrefix(string(output), "order ") || !strings.Contains(string(output), overlay) {
			t.Fatalf("%v:\n%s", err, output)
		}
		outputs[string(output)]++
	}

	if len(outputs) != 1 {
		t.Errorf("the runs differ: %v", outputs)
	}
}

// Callers that share an empty cache all get the same path, and each can read the whole overlay as soon as it has that.
func TestWriteOverlay_Concurrent(t *testing.T) {
	root := installedRoot(t)
	cache := t.TempDir()

	paths := make([]string, 8)
	var callers sync.WaitGroup
	for i := range paths {
		callers.Go(func() {
			var err error
			paths[i], err = writeOverlay(root, cache)
			sources, readErr := readOverlay(paths[i])
			if err != nil || readErr != nil {
				t.Errorf("write: %v; read: %v", err, readErr)
			}
			for file, source := range sources {
				if !strings.HasSuffix(source, "\n") {
					t.Errorf("%s is incomplete, with %d bytes", file, len(source))
				}
			}
		})
	}
	callers.Wait()

	if distinct := slices.Compact(paths); len(distinct) != 1 {
		t.Errorf("got several paths: %q", distinct)
	}
}

// A second call restores the files that have been deleted or damaged, and leaves the others alone.
func TestWriteOverlay_RepairsCache(t *testing.T) {
	root := installedRoot(t)
	cache := t.TempDir()
	path := must.Get(writeOverlay(root, cache))(t)
	want := must.Get(readOverlay(path))(t)
	before := must.Get(os.Stat(path))(t)

	must.Do(t, os.RemoveAll(filepath.Join(filepath.Dir(path), "math")))
	must.Do(t, os.Truncate(filepath.Join(filepath.Dir(path), "runtime", "proc.go"), 100))

	if got := must.Get(readOverlay(must.Get(writeOverlay(root, cache))(t)))(t); !maps.Equal(got, want) {
		t.Error("the overlay has not been restored")
	}
	if !os.SameFile(before, must.Get(os.Stat(path))(t)) {
		t.Errorf("%s has been replaced, although it was intact", path)
	}
}

// A toolchain that is upgraded in place gets another overlay, so that a build which is reading the old one is not affected.
func TestWriteOverlay_ToolchainUpgraded(t *testing.T) {
	root := t.TempDir()
	cache := t.TempDir()

	var paths []string
	for _, release := range []string{"// old\n", "// new\n"} {
		copyToolchain(t, root, func(source string) string { return source + release })
		paths = append(paths, must.Get(writeOverlay(root, cache))(t))
	}

	if paths[0] == paths[1] {
		t.Errorf("both releases have the overlay %s", paths[0])
	}
}

func TestWriteOverlay_RejectsChangedSource(t *testing.T) {
	const patched = "bubble.now = next"
	for name, replacement := range map[string]string{"missing": "bubble.advance()", "ambiguous": patched + "; " + patched} {
		root := t.TempDir()
		copyToolchain(t, root, strings.NewReplacer(patched, replacement).Replace)

		if _, err := writeOverlay(root, t.TempDir()); !errors.Is(err, errUnsupportedToolchain) {
			t.Errorf("%s: got %v, want %v", name, err, errUnsupportedToolchain)
		}
	}
}
