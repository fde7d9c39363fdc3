package report_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

func sampleRun() evidence.Run {
	var r history.Recorder
	op := history.Op{Process: 1, Type: history.Invoke, F: history.Put, Bucket: "b", Key: "k", Value: "1-1", Node: "n1", T: time.Second}
	r.Add(op)
	op.Type, op.Parts = history.OK, []string{"n1 primary ok", "n2 fallback ok"}
	r.Add(op)
	hints := evidence.Series{Name: "n1", Unit: "hints"}
	hints.Add(time.Second, 3)
	return evidence.Run{
		Name: "TestSwarm, seed 26", Test: "TestSwarm", Seed: 26, Replay: "jepsen replay 26", Nodes: []string{"n1", "n2"}, Need: 2,
		Report:   checker.Report{{Checker: "lost", Valid: checker.Invalid, Anomalies: []checker.Anomaly{{Bucket: "b", Key: "k", Text: "lost", Ops: []int{0, 1}}}, Stats: map[string]int{"acknowledged": 1}}},
		Faults:   []evidence.Fault{{Kind: "kill", Text: "kill n1", Nodes: []string{"n1"}, From: 1, To: 2, Down: true}},
		Events:   map[string]int{"fault kill": 1},
		Counters: map[string]evidence.Counts{"n1": {"henge_reaped_keys_total": 4}},
		Series:   []evidence.Series{hints},
		Dumps:    []checker.Dump{{Bucket: "b", Key: "k", Node: "n1", State: "x"}},
		History:  r.History(), Plan: json.RawMessage(`[{"at":1}]`), Logs: map[string][]byte{"n1": []byte("started\n")},
	}
}

func TestEvidence_SaveLoadRoundTrip(t *testing.T) {
	dir, want := filepath.Join(t.TempDir(), "run"), sampleRun()
	must.Do(t, evidence.Save(dir, want))
	got := must.Get(evidence.Load(dir))(t)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestEvidence_SummaryOmitsHistory(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, evidence.SaveSummary(dir, sampleRun()))
	got, err := evidence.Load(dir)
	if err != nil || len(got.History) != 0 || got.Report.Valid() != checker.Invalid || got.Events["fault kill"] != 1 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestEvidence_RejectsCorruptFiles(t *testing.T) {
	for _, bad := range [][2]string{{evidence.RunFile, `{"name":"x","nonsense":1}`}, {evidence.RunFile, `{"name":"x"} {}`}, {evidence.RunFile, `{"name":`}, {evidence.HistoryFile, `{"index":7}`}} {
		name, content, dir := bad[0], bad[1], t.TempDir()
		must.Do(t, evidence.Save(dir, sampleRun()))
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		if got, err := evidence.Load(dir); err == nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
	if _, err := evidence.Load(t.TempDir()); err == nil {
		t.Error("Load accepted an empty directory")
	}
}

// Any input is either rejected or survives a round trip unchanged.
func FuzzLoadSummary(f *testing.F) {
	dir := f.TempDir()
	must.Do(f, evidence.SaveSummary(dir, sampleRun()))
	raw := must.Get(os.ReadFile(filepath.Join(dir, evidence.RunFile)))(f)
	f.Add(raw)
	f.Add([]byte(`{"name":"x","report":null}`))
	f.Add([]byte(`{"name":"x"} {}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		dir := t.TempDir()
		must.Do(t, os.WriteFile(filepath.Join(dir, evidence.RunFile), raw, 0o600))
		first, err := evidence.LoadSummary(dir)
		if err != nil {
			return
		}
		if err := evidence.SaveSummary(dir, first); err != nil {
			t.Fatalf("cannot save a loaded summary: %v", err)
		}
		again := must.Get(evidence.LoadSummary(dir))(t)
		if diff := cmp.Diff(first, again, cmpopts.EquateEmpty()); diff != "" {
			t.Error(diff)
		}
	})
}
