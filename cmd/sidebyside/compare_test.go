package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
)

// newTestBenchmark returns a benchmark whose binary of Henge is the test's, and the systems that it would start.
func newTestBenchmark(t *testing.T, flags ...string) (*benchmark, []system) {
	t.Helper()
	o := must.Get(parseFlags(append(flags, "-henge", must.Get(os.Executable())(t), "-out", t.TempDir())))(t)
	b := &benchmark{options: o, log: io.Discard}
	return b, must.Get(b.selectSystems(t.Context()))(t)
}

// writeProgram returns the path of an executable file that is never run.
func writeProgram(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "old.exe")
	must.Do(t, os.WriteFile(path, nil, 0o700))
	return path
}

func (b *benchmark) addTurn(l load, system string, round int, p measurement) {
	p.Load = l.title
	p.System = system
	p.Round = round
	b.points = append(b.points, p)
}

func expectLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestParseFlags_Validation(t *testing.T) {
	for line, want := range map[string]string{
		"-systems henge,riak": "riak", "-systems etcd": "needs henge", "-cases huge": "huge", "now": "now",
		"-clients many": "-clients", "-clients 0": "0 clients", "-seconds 0": "duration",
		"-rounds 0": "-rounds", "-fault-rounds 0": "-fault-rounds", "-overload 0.1": "-overload",
		"-rates scan:5": "scan", "-rates put": "RATE", "-rates put:0": "positive", "-rates get:5:NaN": "positive",
		"-embedded -catalogue": "combined", "-before old -embedded": "combined", "-before old -catalogue": "combined",
		"-catalogue -multiple 0": "0 keys",
	} {
		if _, err := parseFlags(strings.Fields(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error that names %s", line, err, want)
		}
	}
}

// Results are matched by the labels of systems and the titles of loads, so those are distinct under any flags.
func TestCases_DistinctNames(t *testing.T) {
	for _, clients := range []string{"1", "64", "512"} {
		b, chosen := newTestBenchmark(t, "-clients", clients, "-before", writeProgram(t),
			"-systems", "henge,linearizable,etcd,nats,nats-sync,floor", "-cases", strings.Join(new(benchmark).caseNames(), ","))
		names := slices.Concat(b.caseNames(), mapSlices(chosen, system.label), mapSlices(b.chosenLoads(), func(l load) string { return l.title }))
		if distinct := slices.Compact(slices.Sorted(slices.Values(names))); len(distinct) != len(names) {
			t.Errorf("a name occurs twice in %q", names)
		}
	}
}

// The control runs the other version if there is one, and otherwise the measured binary, with the same kind of bucket.
func TestSystems_ControlFollowsBefore(t *testing.T) {
	old := writeProgram(t)
	describe := func(flags ...string) []string {
		_, chosen := newTestBenchmark(t, append(flags, "-systems", "linearizable,etcd")...)
		return mapSlices(chosen, func(s system) string { return fmt.Sprint(s.name, s.role, " ", s.path == old) })
	}

	expectLines(t, describe(), "linearizable false", "linearizable, control false", "etcd false")
	expectLines(t, describe("-before", old), "linearizable false", "linearizable, before true", "linearizable, control true", "etcd false")
}

// Each round has one turn of every cluster that a load accepts, in varying order, and the disruptive loads come last.
func TestRounds_ShuffleTurns(t *testing.T) {
	b := benchmark{rounds: 20, faultRounds: 2, log: io.Discard}
	clusters := []*cluster{{sys: system{title: "a"}}, {sys: system{title: "b"}}, {sys: system{title: "c"}}}
	plain := b.newPlainLoad("plain", puts)
	plain.run = func(context.Context, *cluster, load) (measurement, error) { return measurement{Rate: 1}, nil }
	disruptive := plain
	disruptive.title = "disruptive"
	disruptive.isDisruptive = true
	disruptive.accepts = func(s system) bool { return s.title == "b" }

	synctest.Test(t, func(t *testing.T) { must.Do(t, b.runRounds(t.Context(), clusters, []load{disruptive, plain})) })

	turns := mapSlices(b.points, func(p measurement) string { return fmt.Sprint(p.Load, p.Round, p.System) })
	orders := map[string]bool{}
	for i := range b.rounds {
		orders[b.points[3*i].System+b.points[3*i+1].System] = true
		prefix := fmt.Sprint("plain", i+1)
		expectLines(t, slices.Sorted(slices.Values(turns[3*i:][:3])), prefix+"a", prefix+"b", prefix+"c")
	}
	expectLines(t, turns[3*b.rounds:], "disruptive1b", "disruptive2b")
	if len(orders) < 4 {
		t.Errorf("orders %v, want at least 4", orders)
	}
}

// A ratio is taken within each complete round, against the geometric mean of the other version's two clusters.
func TestComparison_RatiosPairTurnsOfOneRound(t *testing.T) {
	b, chosen := newTestBenchmark(t, "-before", writeProgram(t), "-systems", "henge,nats-sync", "-rounds", "4", "-cases", "latency,mixed", "-rates", "put:500")
	openLoop, closedLoop := b.chosenLoads()[0], b.chosenLoads()[1]
	for i, speed := range []float64{1, 10, 0.1} { // of the machine
		for system, rate := range map[string]float64{"Henge": 600, "Henge, before": 100, "Henge, control": 400, "NATS KV": 300} {
			b.addTurn(closedLoop, system, i+1, measurement{Rate: rate * speed, P99: 1})
		}
	}
	b.addTurn(closedLoop, "Henge", 4, measurement{Rate: 1e6}) // the run was interrupted after this turn
	for system, p99 := range map[string]float64{"Henge": 1000, "Henge, before": 2000, "Henge, control": 2000} {
		b.addTurn(openLoop, system, 1, measurement{Rate: 500, P99: p99})
	}
	b.addTurn(openLoop, "NATS KV", 1, measurement{Rate: 499, P99: 1, Failed: 1})

	rows := slices.Concat(b.ratioRows(chosen, closedLoop), b.ratioRows(chosen, openLoop))
	expectLines(t, mapSlices(rows, func(r ratioRow) string { return strings.Join(r.cells()[1:], "; ") }),
		"requests/s; Henge ÷ Henge, before; 3.00; 3.00 to 3.00; 3",
		"requests/s; Henge, control ÷ Henge, before; 4.00; 4.00 to 4.00; 3",
		"requests/s; Henge ÷ NATS KV; 2.00; 2.00 to 2.00; 3",
		"requests/s; Henge, before ÷ NATS KV; 0.67; 0.67 to 0.67; 3",
		"p99; Henge ÷ Henge, before; 0.50; 0.50 to 0.50; 1",
		"p99; Henge, control ÷ Henge, before; 1.00; 1.00 to 1.00; 1",
		"p99; Henge ÷ NATS KV; 0.00; 0.00 to 0.00; 1",
		"p99; Henge, before ÷ NATS KV; 0.00; 0.00 to 0.00; 1",
	)
}

// The summary has medians, all failures, the worst failover and the control's ratio. The notes have the guarantees of
// the chosen systems.
func TestComparison_Summary(t *testing.T) {
	b, chosen := newTestBenchmark(t, "-systems", "henge,nats", "-cases", "latency,mixed,kill", "-rates", "get:1500")
	loads := b.chosenLoads()
	b.addTurn(loads[0], "Henge", 1, measurement{P50: 230, P99: 620})
	for i, rate := range []float64{2000, 10, 2020} {
		b.addTurn(loads[1], "Henge", i+1, measurement{Rate: rate, Failed: int64(i), Failure: "a timeout"})
		b.addTurn(loads[1], "Henge, control", i+1, measurement{Rate: 0.9 * rate})
	}
	for i, rate := range []float64{300, 500} {
		b.addTurn(loads[1], "NATS KV, unsynced", i+1, measurement{Rate: rate})
	}
	for i, slowest := range []float64{20e3, 9000e3, 30e3} {
		b.addTurn(loads[2], "Henge", i+1, measurement{Slowest: slowest})
	}

	must.Do(t, b.writeComparison(chosen))
	sections := strings.Split(string(must.Get(os.ReadFile(filepath.Join(b.out, "comparison.md")))(t)), "\n\n")
	expectLines(t, strings.Split(sections[1], "\n"),
		"| Workload | Henge | NATS KV, unsynced | Control's ratio |",
		"| --- | --- | --- | --- |",
		"| Get at 1,500 per second: median, p99 | 0.23, 0.62 ms | - | - |",
		"| Requests per second at 50% reads, 64 clients | 2,000 (3 failed) | 400 | 0.90 |",
		"| Slowest request when a node is killed (the leader, if there is one) | 0.02 to 9.00 s | - | - |",
	)

	notes := sections[len(sections)-1]
	for text, want := range map[string]bool{"on disk on two": true, "in the page cache": true, "most often with: a timeout": true, "linearizable": false} {
		if strings.Contains(notes, text) != want {
			t.Errorf("the notes contain %q: want %v\n%s", text, want, notes)
		}
	}
}

// runComparison runs one short round against real clusters, and returns its turns.
func runComparison(t *testing.T, flags ...string) []measurement {
	t.Helper()
	out := t.TempDir()
	must.Do(t, run(t.Context(), append([]string{
		"-rounds", "1", "-fault-rounds", "1", "-keys", "100", "-clients", "2", "-seconds", "0.1", "-warm-up", "0", "-overload", "1",
		"-rates", "put:100:0.1,get:100:0.1", "-dir", t.TempDir(), "-out", out,
	}, flags...)))

	var results struct{ Turns []measurement }
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(out, "comparison.json")))(t), &results))
	return results.Turns
}

func countTurns(turns []measurement) map[string]int {
	counts := map[string]int{}
	for _, p := range turns {
		counts[p.System]++
	}
	return counts
}

// Every case that is not disruptive runs on each cluster that it accepts, with flags and a report that "henge bench"
// still has.
func TestComparison_RunsEveryCase(t *testing.T) {
	must.SkipUnlessLong(t)
	var cases []string
	for _, c := range new(benchmark).allCases() {
		if !slices.ContainsFunc(c.loads, func(l load) bool { return l.isDisruptive }) {
			cases = append(cases, c.name)
		}
	}
	turns := runComparison(t, "-henge", hengeBinary(t), "-systems", "henge,linearizable,etcd,nats-sync,floor", "-cases", strings.Join(cases, ","))

	const open, everyStore, conditional, onlyHenge, embedded = 2, 7, 4, 6, 2
	const linearizable = open + everyStore + conditional + onlyHenge
	want := map[string]int{
		"Henge": linearizable + embedded, "Henge, control": linearizable + embedded,
		"Henge, linearizable bucket": linearizable, "Henge, linearizable bucket, control": linearizable,
		"etcd": open + everyStore + conditional, "NATS KV": open + everyStore, "Floor": open,
	}
	if got := countTurns(turns); !maps.Equal(got, want) {
		t.Errorf("turns %v, want %v", got, want)
	}

	for _, p := range turns {
		if p.P50 <= 0 || p.P99 < p.P50 || p.Unmeasured != "" && runtime.GOOS == "linux" {
			t.Errorf("%+v: want latencies and the CPU", p)
		}
		if p.Failed > 0 && p.Clients < 512 { // so many clients can overload a busy machine
			t.Errorf("%+v: want no failures", p)
		}
	}
}

// Both clients offer each multiple of their capacity to all three clusters of a comparison with another version.
func TestComparison_RunsGoodput(t *testing.T) {
	must.SkipUnlessLong(t)
	binary := hengeBinary(t)
	turns := runComparison(t, "-henge", binary, "-before", binary, "-systems", "henge,etcd", "-cases", "goodput,goodput-http", "-clients", "1")

	want := map[string]int{"Henge": 4, "Henge, before": 4, "Henge, control": 4, "etcd": 2}
	if got := countTurns(turns); !maps.Equal(got, want) {
		t.Errorf("turns %v, want %v", got, want)
	}
	for _, p := range turns {
		if p.Offered <= 0 || p.P99 <= 0 {
			t.Errorf("%+v: want an offered load, and successful puts", p)
		}
	}
}
