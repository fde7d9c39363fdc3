package bench

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/output"
)

// Human writes the report as text tables.
func (r Report) Human(w io.Writer) error {
	lines := append([]string{r.summaryLine(), ""}, output.Align(r.opRows())...)
	if len(r.Uses) > 0 {
		lines = append(append(lines, ""), output.Align(r.usageRows())...)
	}
	for _, note := range r.footnotes() {
		lines = append(lines, "", note)
	}
	return output.Lines(w, lines)
}

// opRows returns the per-operation table, including its header row.
func (r Report) opRows() [][]string {
	rows := [][]string{{"VERB", "COUNT", "PER SECOND", "P50", "P90", "P99", "P99.9", "MAX", "ERRORS"}}
	for _, v := range r.Verbs {
		rows = append(rows, []string{
			v.Verb, fmt.Sprint(v.Count), fmt.Sprintf("%.0f", v.Rate),
			formatMillis(v.P50), formatMillis(v.P90), formatMillis(v.P99), formatMillis(v.P999), formatMillis(v.Max), v.formatFailures(),
		})
	}
	return rows
}

// formatFailures returns the error counts by kind and the p99 latency of the failed requests.
func (v OpStats) formatFailures() string {
	if len(v.Errors) == 0 {
		return formatErrorCounts(v.Errors)
	}
	return fmt.Sprintf("%s (p99 %s)", formatErrorCounts(v.Errors), formatMillis(v.Failed))
}

// summaryLine describes the load in one line.
func (r Report) summaryLine() string {
	load := "mix " + r.Mix
	if r.Workload != "" {
		load = "workload " + r.Workload
	}
	loop := "closed loop"
	if r.Loop == "open" {
		loop = fmt.Sprintf("open loop at %.0f requests per second", r.Offered)
	}
	parts := []string{fmt.Sprintf("%d clients", r.Clients), fmt.Sprintf("values of %d bytes", r.Size), fmt.Sprintf("%d keys", r.Keys), load}
	if r.Choice != "" {
		parts = append(parts, string(r.Choice)+" keys")
	}
	if r.Target != "" {
		parts = append(parts, r.Target)
	}
	return strings.Join(append(parts, r.Elapsed.Round(time.Millisecond).String(), loop), ", ")
}

// usageRows returns the table of CPU and memory use per process, including its header row.
func (r Report) usageRows() [][]string {
	rows := [][]string{{"PROCESS", "PID", "CPU PER REQUEST", "CORES", "MEMORY", "PEAK"}}
	for _, u := range r.Uses {
		row := []string{u.Name, fmt.Sprint(u.PID)}
		if u.PID == 0 {
			row[1] = "-"
		}
		if u.Error != "" {
			row = append(row, "-", "-", "-", "-") // not measured; the footnotes say why
		} else {
			row = append(row, fmt.Sprintf("%.1f µs", u.CPU), fmt.Sprintf("%.2f", u.Cores), formatMiB(u.Resident), formatMiB(u.Peak))
		}
		rows = append(rows, row)
	}
	if r.CPU > 0 && len(r.Uses) > 1 {
		rows = append(rows, []string{"all", "", fmt.Sprintf("%.1f µs", r.CPU), fmt.Sprintf("%.2f", r.totalCores())})
	}
	return rows
}

// totalCores returns the average number of cores used by all processes together.
func (r Report) totalCores() (sum float64) {
	for _, u := range r.Uses {
		sum += u.Cores
	}
	return sum
}

// footnotes returns the remarks that are printed below the tables.
func (r Report) footnotes() (notes []string) {
	if r.Unsent > 0 {
		notes = append(notes, fmt.Sprintf("%d requests were not sent because all %d clients were busy: the cluster cannot sustain this rate.", r.Unsent, r.Clients))
	}
	for _, u := range r.Uses {
		if u.Error != "" {
			notes = append(notes, fmt.Sprintf("%s was not measured: %s.", u.Name, u.Error))
		}
	}
	switch a := r.Comparison; {
	case a == nil:
	case a.Unknown != "":
		notes = append(notes, fmt.Sprintf("Dynamo reportedly serves a product catalogue at %.0f requests per second on 2 cores. No comparable figure is available for this cluster: %s.",
			a.Expected, a.Unknown))
	default:
		notes = append(notes, fmt.Sprintf("%.0f requests per second per 2 cores (%d cores, shared with the load generator). Dynamo reportedly reaches %.0f on a product catalogue.",
			a.RatePerTwoCores, a.Cores, a.Expected))
	}
	return notes
}

func formatMillis(micros float64) string { return fmt.Sprintf("%.2f ms", micros/1e3) }

func formatMiB(bytes int64) string { return fmt.Sprintf("%.0f MiB", float64(bytes)/(1<<20)) }

func formatErrorCounts(errors map[string]int64) string {
	if len(errors) == 0 {
		return "0"
	}
	var kinds []string
	for _, word := range slices.Sorted(maps.Keys(errors)) {
		kinds = append(kinds, fmt.Sprintf("%d %s", errors[word], word))
	}
	return strings.Join(kinds, ", ")
}
