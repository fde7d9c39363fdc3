package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A ratio is taken within each complete round, against the geometric mean of the other version's two clusters.
func TestComparison_RatiosPairTurnsOfOneRound(t *testing.T) {
	b := benchmark{options: must.Get(parseFlags(strings.Fields("-before old -rounds 4 -cases plain,latency -rates put:500")))(t)}
	add := func(load, system string, round int, p measurement) {
		p.Load = load
		p.System = system
		p.Round = round
		b.points = append(b.points, p)
	}
	for i, speed := range []float64{1, 10, 0.1} { // of the machine
		for system, rate := range map[string]float64{hengeTitle: 600, beforeTitle: 100, controlTitle: 400, "NATS KV": 300} {
			add("plain: puts", system, i+1, measurement{Rate: rate * speed, P99: 1})
		}
	}
	add("plain: puts", hengeTitle, 4, measurement{Rate: 1e6}) // the run was interrupted after this turn
	for system, p99 := range map[string]float64{hengeTitle: 1000, beforeTitle: 2000, controlTitle: 2000} {
		add("latency: 500 puts/s", system, 1, measurement{Rate: 500, P99: p99})
	}

	got := mapSlices(b.ratioRows([]system{natsSystem(false)}), func(r ratioRow) string { return strings.Join(r.cells(), "; ") })
	want := []string{
		"plain: puts; requests/s; Henge ÷ Henge before; 3.00; 3.00 to 3.00; 3",
		"plain: puts; requests/s; control ÷ Henge before; 4.00; 4.00 to 4.00; 3",
		"plain: puts; requests/s; Henge ÷ NATS KV; 2.00; 2.00 to 2.00; 3",
		"plain: puts; requests/s; Henge before ÷ NATS KV; 0.67; 0.67 to 0.67; 3",
		"latency: 500 puts/s; p99; Henge ÷ Henge before; 0.50; 0.50 to 0.50; 1",
		"latency: 500 puts/s; p99; control ÷ Henge before; 1.00; 1.00 to 1.00; 1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("rows:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Every case runs on all three clusters, with flags and a report that "henge bench" still has.
func TestComparison_RunsEveryCase(t *testing.T) {
	must.SkipUnlessLong(t)
	binary := hengeBinary(t)
	out := t.TempDir()
	must.Do(t, run(t.Context(), []string{
		"-henge", binary, "-before", binary, "-systems", "henge,nats", "-cases", "plain,small,large,one-client,512-clients,linearizable,http,embedded,latency",
		"-rounds", "1", "-keys", "100", "-clients", "2", "-seconds", "0.1", "-warm-up", "0", "-rates", "put:100:0.1,get:100:0.1", "-dir", t.TempDir(), "-out", out,
	}))

	var results struct{ Turns []measurement }
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(out, "comparison.json")))(t), &results))
	const hengeLoads, peerLoads = 3 + 7*2 + 2, 3
	if len(results.Turns) != 3*hengeLoads+peerLoads {
		t.Errorf("%d turns, want %d for each cluster of Henge and %d for NATS", len(results.Turns), hengeLoads, peerLoads)
	}
	for _, p := range results.Turns {
		if p.P99 <= 0 || p.Unmeasured != "" && runtime.GOOS == "linux" {
			t.Errorf("%+v: want a latency and the CPU", p)
		}
	}
}
