package simulate

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// A program whose output depends on select, maps, timers, preemption and the garbage collector prints the same in every
// run, and a goroutine that waits for a mutex does not stop virtual time.
func TestRuntimeOverlay_FixesGoroutineOrder(t *testing.T) {
	dir := t.TempDir()
	if _, err := findPatchableRoot(t.Context(), "."); errors.Is(err, errUnsupportedToolchain) {
		t.Skipf("skipped: %v", err)
	}

	overlay := must.Get(writeRuntimeOverlay(t.Context(), ".", dir))(t)
	must.SkipUnlessLong(t) // the patches apply, but compiling the runtime takes a minute

	binary := filepath.Join(dir, "scheduler.test")
	must.Do(t, compileTest(t.Context(), ".", "./testdata/scheduler", binary, "-overlay="+overlay))

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	outputs := make(map[string]int)
	for range 5 {
		cmd := exec.CommandContext(ctx, binary)
		cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
		output, err := cmd.CombinedOutput()
		if err != nil || !strings.HasPrefix(string(output), "order ") {
			t.Fatalf("%v:\n%s", err, output)
		}
		outputs[string(output)]++
	}

	if len(outputs) != 1 {
		t.Errorf("the runs differ: %v", outputs)
	}
}

func TestRuntimePatch_RejectsChangedSource(t *testing.T) {
	for name, source := range map[string]string{"missing": "b := 2", "ambiguous": "a := 1; a := 1"} {
		path := filepath.Join(t.TempDir(), "proc.go")
		must.Do(t, os.WriteFile(path, []byte(source), 0o600))

		err := runtimePatch{file: "proc.go", old: "a := 1", new: "$; a++"}.apply(path, path)
		if !errors.Is(err, errUnsupportedToolchain) {
			t.Errorf("%s: got %v, want %v", name, err, errUnsupportedToolchain)
		}
	}
}
