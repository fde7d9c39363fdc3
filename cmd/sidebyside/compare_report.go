package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// metric is the figure by which a load compares the systems.
type metric struct {
	name   string
	value  func(measurement) float64  // of one turn, for the ratios; always positive
	format func([]measurement) string // of all turns, for the summary
}

var (
	rateMetric = metric{
		name:   "requests/s",
		value:  func(p measurement) float64 { return max(p.Rate, 1) }, // an overload can leave no goodput at all
		format: func(turns []measurement) string { return formatFigure(newMedianRow(turns).Rate) },
	}

	latencyMetric = metric{
		name: "p99",
		value: func(p measurement) float64 {
			if p.Failed > 0 {
				return failedMicros // the p99 of the other requests would flatter a system that sheds load
			}
			return p.P99
		},
		format: func(turns []measurement) string {
			r := newMedianRow(turns)
			return fmt.Sprintf("%s, %s ms", formatMillis(r.P50), formatMillis(r.P99))
		},
	}

	// slowestMetric shows the range of the rounds, because a median would hide the worst one.
	slowestMetric = metric{
		name:  "slowest",
		value: func(p measurement) float64 { return p.Slowest },
		format: func(turns []measurement) string {
			seconds := mapSlices(turns, func(p measurement) float64 { return p.Slowest / 1e6 })
			ends := []string{fmt.Sprintf("%.2f", slices.Min(seconds)), fmt.Sprintf("%.2f", slices.Max(seconds))}
			return strings.Join(slices.Compact(ends), " to ") + " s"
		},
	}
)

// ratioRow compares two systems under one load.
type ratioRow struct {
	Load   string   `json:"load"`
	Figure string   `json:"figure"`
	Pair   string   `json:"pair"`
	Ratio  estimate `json:"median_ratio"`
	Rounds int      `json:"rounds"`

	isControl bool
}

var ratioHeading = []string{"load", "figure", "systems", "median ratio", "95% interval", "rounds"}

func (r ratioRow) cells() []string {
	return []string{r.Load, r.Figure, r.Pair, fmt.Sprintf("%.2f", r.Ratio.Value), fmt.Sprintf("%.2f to %.2f", r.Ratio.Low, r.Ratio.High), fmt.Sprint(r.Rounds)}
}

// ratioSide is the numerator or the denominator of a ratio: the geometric mean of the clusters with these labels. The
// first one names it.
type ratioSide []string

type ratioPair struct {
	numerator, denominator ratioSide
	isControl              bool
}

// ratioPairs returns what to compare for each system of Henge: its two versions, the two clusters of one binary, whose ratio
// is the noise, and each version with every other store.
func (b *benchmark) ratioPairs(chosen []system) (pairs []ratioPair) {
	for _, sys := range chosen {
		if sys.role != controlRole {
			continue
		}

		versions := []ratioSide{{sys.title}}
		twin := sys.title // the other cluster of the control's binary
		if b.before != "" {
			twin += string(beforeRole)
			versions = append(versions, ratioSide{twin, sys.label()})
			pairs = append(pairs, ratioPair{numerator: versions[0], denominator: versions[1]})
		}
		pairs = append(pairs, ratioPair{ratioSide{sys.label()}, ratioSide{twin}, true})

		for _, peer := range slices.DeleteFunc(slices.Clone(chosen), system.isHenge) {
			for _, version := range versions {
				pairs = append(pairs, ratioPair{numerator: version, denominator: ratioSide{peer.label()}})
			}
		}
	}
	return pairs
}

// ratioRows returns the ratios under one load. A ratio is taken within each round, because the speed of a shared machine
// changes more between rounds than the systems differ.
func (b *benchmark) ratioRows(chosen []system, l load) (rows []ratioRow) {
	for _, pair := range b.ratioPairs(chosen) {
		var ratios []float64
		for round := 1; round <= max(b.rounds, b.faultRounds); round++ {
			numerator := b.figureOf(pair.numerator, l, round)
			denominator := b.figureOf(pair.denominator, l, round)
			if numerator > 0 && denominator > 0 {
				ratios = append(ratios, numerator/denominator)
			}
		}

		if len(ratios) > 0 {
			name := pair.numerator[0] + " ÷ " + pair.denominator[0]
			rows = append(rows, ratioRow{l.title, l.metric.name, name, resample(ratios, median), len(ratios), pair.isControl})
		}
	}
	return rows
}

// figureOf returns the figure that is compared under a load, or 0 if a cluster has had no turn in that round.
func (b *benchmark) figureOf(side ratioSide, l load, round int) float64 {
	product := 1.0
	for _, label := range side {
		i := slices.IndexFunc(b.points, func(p measurement) bool { return p.Round == round && p.System == label && p.Load == l.title })
		if i < 0 {
			return 0
		}
		product *= l.metric.value(b.points[i])
	}
	return math.Pow(product, 1/float64(len(side)))
}

// formatSummary returns a table with a row for each load and a column for each system. The controls share the last
// column, which has their ratios.
func (b *benchmark) formatSummary(chosen []system) string {
	columns := slices.DeleteFunc(slices.Clone(chosen), func(s system) bool { return s.role == controlRole })
	heading := slices.Concat([]string{"Workload"}, mapSlices(columns, system.label), []string{"Control's ratio"})

	return formatTable(heading, b.chosenLoads(), func(l load) []string {
		cells := []string{l.title}
		for _, sys := range columns {
			cells = append(cells, formatCell(l, b.findTurns(sys.label(), l.title)))
		}

		var controls []string
		for _, r := range b.ratioRows(chosen, l) {
			if r.isControl {
				controls = append(controls, fmt.Sprintf("%.2f", r.Ratio.Value))
			}
		}
		return append(cells, cmp.Or(strings.Join(controls, "; "), "-"))
	})
}

func formatCell(l load, turns []measurement) string {
	if len(turns) == 0 {
		return "-"
	}

	cell := l.metric.format(turns)
	if failed := newMedianRow(turns).Failed; failed > 0 {
		cell += fmt.Sprintf(" (%s failed)", formatThousands(int(failed)))
	}
	return cell
}

var turnHeading = []string{"load", "system", "requests/s", "p50 ms", "p99 ms", "CPU µs of nodes", "CPU µs of load", "failed"}

func (r medianRow) turnCells() []string {
	rate := formatFigure(r.Rate)
	if r.Offered > 0 {
		rate += " of " + formatFigure(r.Offered)
	}

	cpu := []string{fmt.Sprintf("%.0f", r.CPUNodes), fmt.Sprintf("%.0f", r.CPULoad)}
	if r.Unmeasured != "" {
		cpu = []string{"-", "-"}
	}
	return slices.Concat([]string{r.Load, r.System, rate, formatMillis(r.P50), formatMillis(r.P99)}, cpu, []string{fmt.Sprint(r.Failed)})
}

// formatNotes lists the guarantees of the chosen systems, and the failures.
func formatNotes(chosen []system, medians []medianRow) string {
	var text strings.Builder
	text.WriteString("Guarantees and failures:\n\n")
	for _, sys := range chosen {
		if sys.role == measuredRole {
			fmt.Fprintf(&text, "- %s: %s.\n", sys.title, sys.guarantee)
		}
	}

	for _, r := range medians {
		if r.Failed > 0 {
			fmt.Fprintf(&text, "- %s, %s: %d requests failed, most often with: %s\n", r.System, r.Load, r.Failed, r.Failure)
		}
	}
	return text.String()
}

func (b *benchmark) writeComparison(chosen []system) error {
	var medians []medianRow
	var ratios []ratioRow
	for _, l := range b.chosenLoads() {
		ratios = append(ratios, b.ratioRows(chosen, l)...)
		for _, sys := range chosen {
			if turns := b.findTurns(sys.label(), l.title); len(turns) > 0 {
				medians = append(medians, newMedianRow(turns))
			}
		}
	}
	if len(medians) == 0 {
		return errors.New("nothing was measured")
	}

	setup := fmt.Sprintf("Clusters of three nodes and the load generator on one machine with %s. Unless a case changes them: %d uniformly chosen keys, "+
		"values of %d bytes, %d clients, and turns of %g s after %g s of warm-up. %d rounds were planned, and %d for goodput and failover. "+
		"The first and third tables have the medians of the turns, with the CPU per request. A control's ratio compares two clusters of one binary.",
		describeMachine(), b.keys, b.size, b.clients, b.seconds, b.warmUp, b.rounds, b.faultRounds)
	raw, err := json.Marshal(map[string]any{"conditions": setup, "ratios": ratios, "medians": medians, "turns": b.points})
	if err != nil {
		return err
	}

	sections := []string{
		setup + "\n", b.formatSummary(chosen), formatTable(ratioHeading, ratios, ratioRow.cells),
		formatTable(turnHeading, medians, medianRow.turnCells), formatNotes(chosen, medians),
	}
	return b.writeFiles(strings.Join(sections, "\n"), map[string][]byte{"comparison.json": raw}, "comparison.md")
}
