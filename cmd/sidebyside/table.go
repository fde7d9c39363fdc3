package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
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
		Slowest:  medianOf(func(p measurement) float64 { return p.Slowest }),
		Offered:  medianOf(func(p measurement) float64 { return p.Offered }),
		CPUNodes: medianOf(func(p measurement) float64 { return p.CPUNodes }),
		CPULoad:  medianOf(func(p measurement) float64 { return p.CPULoad }),
	}

	for _, p := range of {
		r.Failed += p.Failed
		r.Failure = cmp.Or(r.Failure, p.Failure)
		r.Unmeasured = cmp.Or(r.Unmeasured, p.Unmeasured)
	}
	return r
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

func mapSlices[S, T any](all []S, field func(S) T) []T {
	fields := make([]T, len(all))
	for i, s := range all {
		fields[i] = field(s)
	}
	return fields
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
