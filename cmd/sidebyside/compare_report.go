package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
)

// ratioRow compares two systems under one load.
type ratioRow struct {
	Load   string   `json:"load"`
	Figure string   `json:"figure"`
	Pair   string   `json:"pair"`
	Ratio  estimate `json:"median_ratio"`
	Rounds int      `json:"rounds"`
}

var ratioHeading = []string{"load", "figure", "systems", "median ratio", "95% interval", "rounds"}

func (r ratioRow) cells() []string {
	return []string{r.Load, r.Figure, r.Pair, fmt.Sprintf("%.2f", r.Ratio.Value), fmt.Sprintf("%.2f to %.2f", r.Ratio.Low, r.Ratio.High), fmt.Sprint(r.Rounds)}
}

// ratioSide is the numerator or the denominator of a ratio: the geometric mean of one or more clusters.
type ratioSide struct {
	name     string
	clusters []string // the names of their access paths
}

// ratioPairs returns the systems to compare: the two versions, the two clusters of the other version, whose ratio is the
// noise, and both versions with every other system.
func ratioPairs(chosen []system) [][2]ratioSide {
	single := func(name string) ratioSide { return ratioSide{name, []string{name}} }
	current := single(hengeTitle)
	before := ratioSide{beforeTitle, []string{beforeTitle, controlTitle}}

	pairs := [][2]ratioSide{{current, before}, {{"control", []string{controlTitle}}, single(beforeTitle)}}
	for _, sys := range chosen {
		if !sys.isVersion() {
			peer := single(sys.accessPaths[0].name)
			pairs = append(pairs, [2]ratioSide{current, peer}, [2]ratioSide{before, peer})
		}
	}
	return pairs
}

// ratioRows compares the rates of closed loops, and the p99 of open loops. A ratio is taken within each round, because the
// speed of a shared machine changes more between rounds than the systems differ.
func (b *benchmark) ratioRows(chosen []system) (rows []ratioRow) {
	for _, l := range b.chosenLoads() {
		figure := "requests/s"
		if l.Rate > 0 {
			figure = "p99"
		}

		for _, pair := range ratioPairs(chosen) {
			var ratios []float64
			for round := 1; round <= b.rounds; round++ {
				numerator := b.figureOf(pair[0], l, round)
				denominator := b.figureOf(pair[1], l, round)
				if numerator > 0 && denominator > 0 {
					ratios = append(ratios, numerator/denominator)
				}
			}
			if len(ratios) > 0 {
				rows = append(rows, ratioRow{l.String(), figure, pair[0].name + " ÷ " + pair[1].name, resample(ratios, median), len(ratios)})
			}
		}
	}
	return rows
}

// figureOf returns the figure that is compared under a load, or 0 if a cluster has had no turn in that round.
func (b *benchmark) figureOf(side ratioSide, l comparedLoad, round int) float64 {
	name := l.String()
	product := 1.0
	for _, cluster := range side.clusters {
		i := slices.IndexFunc(b.points, func(p measurement) bool { return p.Round == round && p.System == cluster && p.Load == name })
		switch {
		case i < 0:
			return 0
		case l.Rate == 0:
			product *= b.points[i].Rate
		case b.points[i].Failed > 0:
			product *= failedMicros // the p99 of the other requests would flatter a system that sheds load
		default:
			product *= b.points[i].P99
		}
	}
	return math.Pow(product, 1/float64(len(side.clusters)))
}

var turnHeading = []string{"load", "system", "requests/s", "p99 ms", "CPU µs of nodes", "CPU µs of load", "failed"}

func (r medianRow) turnCells() []string {
	cpu := []string{fmt.Sprintf("%.0f", r.CPUNodes), fmt.Sprintf("%.0f", r.CPULoad)}
	if r.Unmeasured != "" {
		cpu = []string{"-", "-"}
	}
	return slices.Concat([]string{r.Load, r.System, formatFigure(r.Rate), formatMillis(r.P99)}, cpu, []string{fmt.Sprint(r.Failed)})
}

func (b *benchmark) writeComparison(chosen []system) error {
	var medians []medianRow
	for _, l := range b.chosenLoads() {
		medians = append(medians, medianRows(b.points, []string{l.String()}, []int{l.Clients})...)
	}
	if len(medians) == 0 {
		return errors.New("nothing was measured")
	}
	ratios := b.ratioRows(chosen)

	setup := fmt.Sprintf("Clusters of three nodes and the load generator on one machine with %s. Unless a case changes them: %d uniformly chosen keys, "+
		"values of %d bytes, %d clients, and turns of %g s after %g s of warm-up. Each version of Henge is driven by its own client. "+
		"%d rounds were planned. The second table has the medians of the turns, with the CPU per request.",
		describeMachine(), b.keys, b.size, b.maxClients(), b.seconds, b.warmUp, b.rounds)
	raw, err := json.Marshal(map[string]any{"conditions": setup, "ratios": ratios, "medians": medians, "turns": b.points})
	if err != nil {
		return err
	}

	text := setup + "\n\n" + formatTable(ratioHeading, ratios, ratioRow.cells) + "\n" + formatTable(turnHeading, medians, medianRow.turnCells) + formatNotes(medians)
	return b.writeFiles(text, map[string][]byte{"comparison.json": raw}, "comparison.md")
}
