package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
)

func TestCatalogue_KeysFollowMultiple(t *testing.T) {
	for line, want := range map[string]int{
		"-catalogue":                        98_304,
		"-catalogue -multiple 25":           491_520,
		"-catalogue -multiple 1 -size 1024": 196_608,
		"-catalogue -keys 7":                7,
	} {
		if o, err := parseFlags(strings.Fields(line)); err != nil || o.keys != want {
			t.Errorf("%s: %d keys, %v; want %d", line, o.keys, err, want)
		}
	}
}

// A small catalogue yields the figures of every phase for both versions, and a block with its probes. On a busy machine the
// block is void, and is published all the same.
func TestCatalogue_ReportsEveryPhase(t *testing.T) {
	must.SkipUnlessLong(t)
	out := t.TempDir()
	binary := hengeBinary(t)
	runErr := run(t.Context(), []string{
		"-catalogue", "-keys", "200", "-seconds", "0.5", "-rounds", "1", "-clients", "2", "-henge", binary, "-before", binary, "-dir", t.TempDir(), "-out", out,
	})
	if runErr != nil && !errors.Is(runErr, errTooNoisy) {
		t.Fatal(runErr)
	}

	var results struct {
		Figures []figure
		Blocks  []block
	}
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(out, "catalogue.json")))(t), &results))
	figures := make(map[string]float64)
	for _, f := range results.Figures {
		figures[f.System+", "+f.Name] = f.Value
	}

	// The bytes written are not checked, because the kernel does not count them on tmpfs.
	for _, system := range []string{"Henge", "Henge before"} {
		for name, least := range map[string]float64{
			"new keys: requests per second":                           0,
			"95 % reads, closed loop: requests per second":            0,
			"50/50, closed loop: requests per second":                 0,
			"overwrites: bytes on disk per byte stored, on each node": 1,
			"overwrites: peak resident MiB of a node so far":          10,
		} {
			if got := figures[system+", "+name]; got <= least {
				t.Errorf("%s, %s is %g, want more than %g", system, name, got, least)
			}
		}
	}

	if len(results.Blocks) != 1 {
		t.Fatalf("%d blocks, want 1", len(results.Blocks))
	}
	measured := results.Blocks[0]
	if len(measured.Slices) != 4 || len(measured.Probes) != 3 || measured.Void != (runErr != nil) {
		t.Errorf("%+v, %v: want 4 slices and 3 probes, and an error only if the block is void", measured, runErr)
	}
	for _, s := range measured.Slices {
		if s.Failed > 0 || s.Latencies["get"].percentile(99) == 0 {
			t.Errorf("%+v: want gets, and no failures", s)
		}
	}
	for _, p := range measured.Probes {
		if p.ReadP99 == 0 || p.SyncP99 == 0 || max(p.ReadP99, p.SyncP99) == failedMicros {
			t.Errorf("%v: want reads and fsyncs that succeed", p)
		}
	}
}
