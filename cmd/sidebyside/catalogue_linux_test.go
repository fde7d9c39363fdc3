package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/hengedb/henge/internal/must"
)

// A small catalogue yields the figures of every phase.
func TestCatalogue_ReportsEveryPhase(t *testing.T) {
	must.SkipUnlessLong(t)
	out := t.TempDir()
	must.Do(t, run(t.Context(), []string{"-catalogue", "-keys", "200", "-seconds", "0.5", "-clients", "2", "-dir", t.TempDir(), "-out", out}))

	var results struct{ Figures []figure }
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(out, "catalogue.json")))(t), &results))
	figures := make(map[string]float64)
	for _, f := range results.Figures {
		figures[f.Name] = f.Value
	}

	// The bytes written are not checked, because the kernel does not count them on tmpfs.
	for name, least := range map[string]float64{
		"new keys: requests per second":                   0,
		"overwrites: requests per second":                 0,
		"bytes on disk per byte stored, on each node":     1,
		"95% reads, open loop: get, p99 ms":               0,
		"95% reads, open loop: fsync of the disk, p99 ms": 0,
		"peak resident MiB of a node, in all phases":      10,
	} {
		if figures[name] <= least {
			t.Errorf("%s is %g, want more than %g", name, figures[name], least)
		}
	}
}
