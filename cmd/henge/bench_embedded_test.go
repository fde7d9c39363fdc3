//go:build unix

package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hengedb/henge/jepsen/cluster"
)

func TestBench_Embedded(t *testing.T) {
	t.Parallel()
	executable := hengeBinary(t)
	dir := filepath.Join(t.TempDir(), "kept")
	cmd := exec.CommandContext(t.Context(), executable, "bench", "--embedded", "--dir", dir, "--output", "json",
		"--duration", "500ms", "--keys", "100", "--timeout", "10s")
	cmd.Env = append(os.Environ(), "HENGE_URL=http://127.0.0.1:1") // --embedded must ignore this
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v\n%s", err, errs.String())
	}
	var report struct {
		Verbs     []struct{ Count int }
		Processes []struct {
			Name string
			PID  int
		}
	}
	if err := json.Unmarshal(out.Bytes(), &report); err != nil || len(report.Verbs) != 2 || report.Verbs[0].Count == 0 {
		t.Fatalf("got report %s, %v; want gets and puts", out.Bytes(), err)
	}
	if len(report.Processes) != 3 {
		t.Errorf("processes %+v, want three", report.Processes)
	}
	for _, p := range report.Processes {
		if cluster.Alive(p.PID) {
			t.Errorf("%s (pid %d) is still running", p.Name, p.PID)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "n2.log")); err != nil {
		t.Errorf("node log was not kept: %v", err)
	}
}
