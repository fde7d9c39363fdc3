package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/chart"
)

const (
	targetMicros = 10_000 // Henge's latency target
	// maxMachineShare is the share of the machine's cores above which a latency is mostly the wait for a core.
	maxMachineShare = 0.6
)

// latencyRow summarizes one load on one system. Latencies are pooled, and the other figures are medians of the slices.
type latencyRow struct {
	medianRow
	Op            string   `json:"operation"`
	PooledP50     float64  `json:"pooled_p50_us"`
	PooledP99     estimate `json:"pooled_p99_us"`
	FloorP99      float64  `json:"floor_p99_us"` // under the same load in the same blocks; 0 if it was not measured
	WithinTarget  estimate `json:"percent_within_10_ms"`
	P99WithVoid   float64  `json:"pooled_p99_us_with_void_blocks"`
	Cores         float64  `json:"cores"`
	DiskReadBytes float64  `json:"disk_bytes_read_per_request"`
}

// latencyRows returns a row for each load and system that has a slice in a valid block.
func (b *benchmark) latencyRows() (rows []latencyRow) {
	for _, loop := range b.openLoops {
		floor, _ := b.findSlices(floorName, loop.String())
		for _, path := range allAccessPaths() {
			valid, all := b.findSlices(path.name, loop.String())
			if len(valid) > 0 {
				rows = append(rows, newLatencyRow(loop.workload.Name, valid, all, floor))
			}
		}
	}
	return rows
}

// findSlices returns the slices of one load on one system: those of the valid blocks, and those of all blocks.
func (b *benchmark) findSlices(system, load string) (valid, all []slice) {
	for _, measured := range b.blocks {
		for _, s := range measured.Slices {
			if s.System != system || s.Load != load {
				continue
			}
			all = append(all, s)
			if !measured.Void {
				valid = append(valid, s)
			}
		}
	}
	return valid, all
}

func newLatencyRow(op string, valid, all, floor []slice) latencyRow {
	latenciesOf := func(s slice) histogram { return s.Latencies[op] }
	latencies := mapSlices(valid, latenciesOf)
	return latencyRow{
		medianRow:     newMedianRow(mapSlices(valid, func(s slice) measurement { return s.measurement })),
		Op:            op,
		PooledP50:     pool(latencies).percentile(50),
		PooledP99:     bootstrap(latencies, func(h histogram) float64 { return h.percentile(99) }),
		FloorP99:      pool(mapSlices(floor, latenciesOf)).percentile(99),
		WithinTarget:  bootstrap(latencies, func(h histogram) float64 { return h.percentWithin(targetMicros) }),
		P99WithVoid:   pool(mapSlices(all, latenciesOf)).percentile(99),
		Cores:         median(mapSlices(valid, func(s slice) float64 { return s.Cores })),
		DiskReadBytes: median(mapSlices(valid, func(s slice) float64 { return s.DiskBytes })),
	}
}

func mapSlices[S, T any](all []S, field func(S) T) []T {
	fields := make([]T, len(all))
	for i, s := range all {
		fields[i] = field(s)
	}
	return fields
}

var latencyHeading = []string{
	"system", "load", "operation", "p50 ms", "p99 ms", "floor's p99 ms", "% within 10 ms", "p99 ms with void blocks", "CPU µs of nodes", "cores", "disk bytes read", "failed",
}

func (r latencyRow) cells() []string {
	p99, within := r.PooledP99, r.WithinTarget
	cores := fmt.Sprintf("%.2f", r.Cores)
	if r.Cores > maxMachineShare*float64(runtime.NumCPU()) {
		cores += " (too busy for a latency)"
	}

	floor := "not measured"
	if r.FloorP99 > 0 {
		floor = fmt.Sprintf("%s (ratio %.1f)", formatMillis(r.FloorP99), p99.Value/r.FloorP99)
	}
	return []string{
		r.System, r.Load, r.Op, formatMillis(r.PooledP50),
		fmt.Sprintf("%s (%s to %s)", formatMillis(p99.Value), formatMillis(p99.Low), formatMillis(p99.High)), floor,
		fmt.Sprintf("%.2f (%.2f to %.2f)", within.Value, within.Low, within.High),
		formatMillis(r.P99WithVoid), fmt.Sprintf("%.0f", r.CPUNodes), cores, fmt.Sprintf("%.0f", r.DiskReadBytes), fmt.Sprint(r.Failed),
	}
}

// describeLatencySetup returns the caption of the latency table.
func (b *benchmark) describeLatencySetup() string {
	var durations []string
	for _, l := range b.openLoops {
		durations = append(durations, fmt.Sprintf("%s for %g s", l, l.seconds))
	}
	valid := len(slices.DeleteFunc(slices.Clone(b.blocks), func(measured block) bool { return measured.Void }))

	setup := fmt.Sprintf("Three nodes and the load generator on one machine with %s, %d uniformly chosen keys, values of %d bytes, "+
		"open loop: %s, each after %g s of warm-up. Latency counts from the time that a request was due, and is pooled over %d valid blocks of %d, "+
		"with 95%% intervals. CPU and disk reads are per request.",
		describeMachine(), b.keys, b.size, strings.Join(durations, ", "), b.warmUp, valid, len(b.blocks))
	if valid < b.rounds {
		setup += " The run is incomplete, so do not publish its percentiles."
	}
	return setup
}

func (b *benchmark) writeLatencyResults() error {
	if len(b.blocks) == 0 {
		return errors.New("nothing was measured")
	}
	rows := b.latencyRows()
	setup := b.describeLatencySetup()

	raw, err := json.Marshal(map[string]any{"conditions": setup, "summary": rows, "blocks": b.blocks})
	if err != nil {
		return err
	}
	files := map[string][]byte{"latency.json": raw}
	for _, l := range b.openLoops {
		files["latency-"+l.workload.Name+".svg"] = []byte(b.latencyChart(rows, l.workload.Name).SVG())
	}

	var medians []medianRow
	for _, r := range rows {
		medians = append(medians, r.medianRow)
	}
	text := setup + "\n\n" + formatTable(latencyHeading, rows, latencyRow.cells) + formatNotes(medians)
	return b.writeFiles(text, files, "latency.md")
}

// latencyChart plots each system's p99 latency of one operation against the offered load.
func (b *benchmark) latencyChart(all []latencyRow, op string) chart.Chart {
	c := chart.Chart{Title: "p99 latency of " + op + "s", XLabel: "offered load, " + op + "s per second", X: chart.Amount, Y: chart.Duration}
	loops := slices.SortedFunc(slices.Values(b.openLoops), func(a, b openLoop) int { return cmp.Compare(a.rate, b.rate) })
	for _, d := range allAccessPaths() {
		s := chart.Series{Name: d.name}
		for _, l := range loops {
			if i := slices.IndexFunc(all, func(r latencyRow) bool { return r.System == d.name && r.Load == l.String() }); i >= 0 && l.workload.Name == op {
				s.Points = append(s.Points, chart.Point{X: l.rate, Y: all[i].PooledP99.Value / 1e6})
			}
		}

		if len(s.Points) == 1 { // a line needs two points
			s.Mark = len(c.Series) + 1
		}
		if len(s.Points) > 0 {
			c.Series = append(c.Series, s)
		}
	}
	return c
}
