package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Row labels of the growth tables.
const (
	putRate         = "puts per second"
	readRate        = "95 % reads, requests per second"
	mixedRate       = "50/50, requests per second"
	cpuPut          = "CPU per put, µs"
	cpuRead         = "CPU per request at 95 % reads, µs"
	cpuLowRate      = "CPU per put at 600 puts per second, µs"
	memoryOfNode    = "memory per node, MiB"
	startReady      = "restart of all nodes: ready, s"
	startSettled    = "restart of all nodes: Merkle trees and index built, s"
	listOne         = "listing another bucket of 1 key, ms"
	listThousand    = "listing another bucket of 1,000 keys, ms"
	failoverSlowest = "failover: slowest request, ms"
	failoverErrors  = "failover: failed requests"
	failoverListing = "failover: slowest listing of 1,000 keys, ms"
	replaceTime     = "replacing the dead node, s"
)

// growthFigures lists the row labels in table order.
var growthFigures = []string{
	putRate, readRate, mixedRate, cpuPut, cpuRead, cpuLowRate, memoryOfNode, startReady, startSettled,
	listOne, listThousand, failoverSlowest, failoverErrors, failoverListing, replaceTime,
}

// pointFigures returns the growth figures that p provides, by row label.
func pointFigures(p measurement) map[string]float64 {
	of := make(map[string]float64)
	switch p.Load {
	case puts.Name:
		of[putRate] = p.Rate
		of[cpuPut] = p.CPUNodes
	case reads.Name:
		of[readRate] = p.Rate
		of[cpuRead] = p.CPUNodes
	case mixed.Name:
		of[mixedRate] = p.Rate
	}
	return of
}

// formatThousands formats n as in 1,000,000.
func formatThousands(n int) string {
	digits := strconv.Itoa(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// formatFigure rounds value to three significant digits, or to an integer if it is 100 or more.
func formatFigure(value float64) string {
	if value >= 100 {
		return formatThousands(int(value + 0.5))
	}
	return strconv.FormatFloat(value, 'g', 3, 64)
}

// formatSI abbreviates round numbers, as in 10k and 10M.
func formatSI(n int) string {
	switch {
	case n >= 1e6 && n%1e6 == 0:
		return fmt.Sprintf("%dM", n/1e6)
	case n >= 1e3 && n%1e3 == 0:
		return fmt.Sprintf("%dk", n/1e3)
	}
	return strconv.Itoa(n)
}

// growthTables returns a Markdown table per system, with a column per dataset size.
func (b *benchmark) growthTables() string {
	var text strings.Builder
	fmt.Fprintf(&text, "Three nodes and the load generator on one machine with %s, %d clients, %g s per workload. CPU covers the nodes only.\n",
		describeMachine(), b.maxClients(), b.seconds)

	var notes []string
	for _, name := range b.growthSystems() {
		headings := []string{name}
		var columns []growthResult
		for _, g := range b.growthResults {
			if g.System != name {
				continue
			}
			columns = append(columns, g)
			headings = append(headings, g.String())
			if g.Note != "" {
				notes = append(notes, fmt.Sprintf("- %s, %s: %s\n", name, g.datasetSize, strings.ReplaceAll(g.Note, "\n", ": ")))
			}
		}

		fmt.Fprintf(&text, "\n| %s |\n|%s\n", strings.Join(headings, " | "), strings.Repeat(" --- |", len(headings)))
		for _, figure := range growthFigures {
			if line, some := figureLine(figure, columns); some {
				text.WriteString(line)
			}
		}
	}

	if len(b.idleResults) > 0 {
		text.WriteString("\nCPU use per node when nearly idle:\n\n")
	}
	for _, i := range b.idleResults {
		fmt.Fprintf(&text, "- %s: %s %% of a core\n", i.Name, formatFigure(i.Percent))
	}
	if len(notes) > 0 {
		fmt.Fprintf(&text, "\nSkipped or failed measurements:\n\n%s", strings.Join(notes, ""))
	}
	return text.String()
}

// figureLine formats the table row for one measured figure. The second result is false if no column has a value for
// that figure.
func figureLine(figure string, columns []growthResult) (line string, some bool) {
	line = "| " + figure + " |"
	for _, g := range columns {
		cell := ""
		if value, ok := g.Figures[figure]; ok {
			cell = " " + formatFigure(value)
			some = true
		}
		line += cell + " |"
	}
	return line + "\n", some
}

// growthSystems returns the distinct names of the measured systems.
func (b *benchmark) growthSystems() (names []string) {
	for _, g := range b.growthResults {
		if !slices.Contains(names, g.System) {
			names = append(names, g.System)
		}
	}
	return names
}

// growthChart plots throughput and memory by number of keys.
func (b *benchmark) growthChart() ([]byte, error) {
	var p barChart
	for _, figure := range []string{putRate, readRate, memoryOfNode} {
		var group []bar
		for _, name := range b.growthSystems() {
			for _, g := range b.growthResults {
				if value, ok := g.Figures[figure]; ok && g.System == name {
					group = append(group, bar{name: name + ", " + formatSI(g.Keys), value: value, henge: strings.HasPrefix(name, "Henge")})
				}
			}
		}
		p.addGroup(figure, group)
	}
	return p.renderSVG(fmt.Sprintf("Three nodes and the load generator on one machine, by number of keys, %d clients", b.maxClients()))
}

func (b *benchmark) writeGrowthResults() error {
	if len(b.growthResults) == 0 {
		return errors.New("nothing was measured")
	}
	raw, err := json.MarshalIndent(map[string]any{"growth": b.growthResults, "idle": b.idleResults}, "", "  ")
	if err != nil {
		return err
	}
	picture, err := b.growthChart()
	if err != nil {
		return err
	}
	return b.writeFiles(b.growthTables(), map[string][]byte{"growth.json": raw, "growth.svg": picture}, "growth.md")
}

// writeFiles prints the results table and saves it in the output directory under the given name, along with the other
// files.
func (b *benchmark) writeFiles(table string, files map[string][]byte, name string) error {
	if err := os.MkdirAll(b.out, 0o750); err != nil {
		return err
	}
	files[name] = []byte(table)
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(b.out, name), content, 0o600); err != nil {
			return err
		}
	}
	_, err := fmt.Printf("%s\nFull results are in %s\n", table, b.out)
	return err
}
