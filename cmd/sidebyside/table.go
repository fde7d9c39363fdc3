package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// medianRow is the median of a measurement over all rounds.
type medianRow struct {
	measurement
	Rounds int `json:"rounds"`
}

// median returns the median of a slice, which it sorts in place.
func median(all []float64) float64 {
	slices.Sort(all)
	mid := len(all) / 2
	if len(all)%2 == 0 {
		return (all[mid-1] + all[mid]) / 2
	}
	return all[mid]
}

// medianRows returns the median of each measurement over all rounds, ordered by load, number of clients and access
// path (a system's client and protocol).
func medianRows(points []measurement, loadNames []string, clients []int) (all []medianRow) {
	for _, name := range loadNames {
		for _, n := range clients {
			for _, d := range allAccessPaths() {
				of := slices.DeleteFunc(slices.Clone(points), func(p measurement) bool {
					return p.Load != name || p.Clients != n || p.System != d.name
				})
				if len(of) > 0 {
					all = append(all, newMedianRow(of))
				}
			}
		}
	}
	return all
}

// newMedianRow takes the median of each figure independently, so that one slow round affects none of them. Failures are
// summed.
func newMedianRow(of []measurement) medianRow {
	medianOf := func(figure func(measurement) float64) float64 {
		var all []float64
		for _, p := range of {
			all = append(all, figure(p))
		}
		return median(all)
	}

	r := medianRow{
		System: of[0].System, Load: of[0].Load, Clients: of[0].Clients, Rounds: len(of),
		Rate:     medianOf(func(p measurement) float64 { return p.Rate }),
		P50:      medianOf(func(p measurement) float64 { return p.P50 }),
		P99:      medianOf(func(p measurement) float64 { return p.P99 }),
		P999:     medianOf(func(p measurement) float64 { return p.P999 }),
		Offered:  medianOf(func(p measurement) float64 { return p.Offered }),
		CPUNodes: medianOf(func(p measurement) float64 { return p.CPUNodes }),
		CPULoad:  medianOf(func(p measurement) float64 { return p.CPULoad }),
		Memory:   int64(medianOf(func(p measurement) float64 { return float64(p.Memory) })),
	}

	for _, p := range of {
		r.Failed += p.Failed
		r.Failure = cmp.Or(r.Failure, p.Failure)
		r.Unmeasured = cmp.Or(r.Unmeasured, p.Unmeasured)
	}
	return r
}

var heading = []string{
	"system", "load", "clients", "requests/s", "p50 ms", "p99 ms", "p99.9 ms", "CPU µs of nodes", "CPU µs of load", "memory MiB", "failed",
}

func (r medianRow) cells() []string {
	cpu := fmt.Sprintf("%.0f", r.CPUNodes)
	load := fmt.Sprintf("%.0f", r.CPULoad)
	memory := fmt.Sprintf("%.0f", float64(r.Memory)/(1<<20))
	if r.Unmeasured != "" {
		cpu = "-"
		load = "-"
		memory = "-"
	}
	return []string{
		r.System, r.Load, fmt.Sprint(r.Clients), fmt.Sprintf("%.0f", r.Rate), formatMillis(r.P50), formatMillis(r.P99), formatMillis(r.P999),
		cpu, load, memory, fmt.Sprint(r.Failed),
	}
}

func formatMillis(micros float64) string { return fmt.Sprintf("%.2f", micros/1e3) }

// describeMachine returns the number of cores, the platform and, on Linux, the name of the CPU.
func describeMachine() string {
	name := "an unknown CPU"
	if info, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		if match := regexp.MustCompile(`model name\s*: (.+)`).FindSubmatch(info); match != nil {
			name = string(match[1])
		}
	}
	return fmt.Sprintf("%d cores (%s, %s/%s)", runtime.NumCPU(), name, runtime.GOOS, runtime.GOARCH)
}

// describeSetup returns the caption of the table.
func (b *benchmark) describeSetup() string {
	return fmt.Sprintf("Three nodes and the load generator on one machine with %s, %d uniformly chosen keys, values of %d bytes, "+
		"closed loop, %g s per workload after %g s of warm-up, medians of %s. CPU is per request; memory is the total of the three nodes. "+
		"Latencies cover only the reads in a read-heavy workload, and all requests otherwise.",
		describeMachine(), b.keys, b.size, b.seconds, b.warmUp, b.describeRounds())
}

func (b *benchmark) describeRounds() string {
	if b.peerRounds > 0 {
		return fmt.Sprintf("up to %d rounds for Henge and %d for the others", b.rounds, b.peerRounds)
	}
	return fmt.Sprintf("up to %d rounds", b.rounds)
}

// guaranteeLines describes the durability and consistency guarantee of each system and client that was measured.
func guaranteeLines(all []medianRow) (lines []string) {
	for _, d := range allAccessPaths() {
		if slices.ContainsFunc(all, func(r medianRow) bool { return r.System == d.name }) {
			lines = append(lines, fmt.Sprintf("%s: %s.", d.name, d.guarantee))
		}
	}
	return lines
}

// footnotes lists failed requests and missing figures.
func footnotes(all []medianRow) []string {
	var lines []string
	for _, r := range all {
		if r.Failed > 0 {
			lines = append(lines, fmt.Sprintf("%s, %s, %d clients: %d requests failed, most often with: %s", r.System, r.Load, r.Clients, r.Failed, r.Failure))
		}
	}
	for _, r := range all {
		if r.Unmeasured != "" {
			return append(lines, "CPU and memory were not measured: "+r.Unmeasured)
		}
	}
	return lines
}

// formatMarkdown returns the tables with their captions and footnotes.
func (b *benchmark) formatMarkdown(setup string, all []medianRow) string {
	text := setup + "\n\n" + formatTable(heading, all, medianRow.cells)
	if len(b.failovers) > 0 {
		text += formatFailovers(b.failovers)
	}
	if b.goodput {
		text += formatGoodput(b.goodputRows())
	}
	return text + formatNotes(all)
}

func formatTable[Row any](heading []string, rows []Row, cells func(Row) []string) string {
	lines := [][]string{heading, slices.Repeat([]string{"---"}, len(heading))}
	for _, r := range rows {
		lines = append(lines, cells(r))
	}

	var text strings.Builder
	for _, line := range lines {
		fmt.Fprintf(&text, "| %s |\n", strings.Join(line, " | "))
	}
	return text.String()
}

// formatNotes lists the guarantees of the systems that were measured, and the footnotes.
func formatNotes(all []medianRow) string {
	var text strings.Builder
	text.WriteString("\nWhat a successful response guarantees:\n\n")
	for _, note := range append(guaranteeLines(all), footnotes(all)...) {
		fmt.Fprintf(&text, "- %s\n", note)
	}
	return text.String()
}

func (b *benchmark) writeResults() error {
	all := medianRows(b.points, loads.Names(), b.clients)
	if len(all) == 0 {
		return errors.New("nothing was measured")
	}
	raw, err := json.MarshalIndent(map[string]any{
		"conditions": b.describeSetup(), "medians": all, "rounds": b.points, "deaths": b.failovers, "goodput": b.goodputs,
	}, "", "  ")
	if err != nil {
		return err
	}
	picture, err := ratesChart(all)
	if err != nil {
		return err
	}

	files := map[string][]byte{"results.json": raw, "rates.svg": picture}
	if b.goodput {
		files["goodput.svg"] = []byte(b.goodputChart().SVG())
	}
	return b.writeFiles(b.formatMarkdown(b.describeSetup(), all), files, "table.md")
}
