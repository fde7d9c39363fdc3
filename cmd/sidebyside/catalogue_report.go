package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// writeReport writes the results of the searches, the figures, and the latencies of every load and of each of its intervals.
func (m *catalogueRun) writeReport() error {
	setup := fmt.Sprintf("Three nodes with --memory-mib %d and GOMAXPROCS=%d, and the load generator, on one machine with %s, %d uniformly chosen keys, "+
		"values of %d bytes. Closed loops have %d clients, and last %.4g s. An open loop begins %g s after a restart and lasts %g s, "+
		"and the nodes' first scan is due in its middle. Its latency counts from the time that a request was due. The target is a p99 below %d ms.",
		catalogueMemoryMiB, catalogueProcs(), describeMachine(), m.keys, m.size, m.clients, capacityShare*m.seconds, m.warmUp, m.seconds, targetMicros/1000)
	raw, err := json.Marshal(map[string]any{"conditions": setup, "searches": m.searches, "figures": m.figures, "loads": m.sustained})

	sections := []string{setup + "\n"}
	if rows := slices.Concat(mapSlices(m.searches, (*rateSearch).rows)...); len(rows) > 0 {
		sections = append(sections, formatTable(searchHeading, rows, func(cells []string) []string { return cells }))
	}
	sections = append(sections,
		formatTable(loadHeading, m.sustained, sustainedLoad.cells),
		formatTable([]string{"figure", "value"}, m.figures, func(f figure) []string { return []string{f.Name, formatFigure(f.Value)} }),
	)
	for _, s := range m.sustained {
		sections = append(sections, s.String()+"\n", formatTable(intervalHeading, s.Intervals, interval.cells))
	}
	return errors.Join(err, m.writeFiles(strings.Join(sections, "\n"), map[string][]byte{"catalogue.json": raw}, "catalogue.md"))
}

var loadHeading = []string{"load", "seconds", "requests per second", "p99 of gets ms", "p99 of puts ms", "idle % of the cores", "compactions of a node"}

func (s sustainedLoad) cells() []string {
	name := s.Load
	if s.isVoid() {
		name += " (void)"
	}
	var compactions float64
	for _, i := range s.Intervals {
		compactions += i.Compactions
	}
	return []string{
		name, fmt.Sprintf("%.4g", s.Seconds), formatFigure(s.Rate), s.Latencies.formatP99(loadgen.Get), s.Latencies.formatP99(loadgen.Put),
		fmt.Sprintf("%.0f", 100*s.idleShare()), fmt.Sprintf("%.0f", compactions),
	}
}

func (s sustainedLoad) String() string {
	text := fmt.Sprintf("%s: p99 %s; cores %.0f%% idle; backlog of %.0f MiB at the start and %.0f at the end.", s.Load,
		s.Latencies, 100*s.idleShare(), s.StartBacklog/(1<<20), s.EndBacklog/(1<<20))
	if s.Floor != nil {
		half := len(s.Intervals) / 2
		text += fmt.Sprintf(" Before the scan: p99 %s. From the scan on: p99 %s. Floor: p99 %s.",
			poolRequests(s.Intervals[:half]), poolRequests(s.Intervals[half:]), s.Floor)
	}
	if s.isVoid() {
		text += " This load is void."
	}
	return text
}

// poolRequests returns the latencies of all requests in the given intervals.
func poolRequests(intervals []interval) latencies {
	pooled := latencies{}
	for _, i := range intervals {
		for op, h := range i.Requests {
			pooled[op] = pool([]histogram{pooled[op], h})
		}
	}
	return pooled
}

// String returns the p99 of each operation.
func (l latencies) String() string {
	return fmt.Sprintf("of gets %s ms and of puts %s ms", l.formatP99(loadgen.Get), l.formatP99(loadgen.Put))
}

func (l latencies) formatP99(op loadgen.Op) string {
	return formatMillis(l[op.String()].percentile(99))
}

var intervalHeading = []string{
	"until s", "p99 of gets ms", "p99 of puts ms", "mean backlog MiB", "garbage collection MiB", "probe's p99 of reads ms", "probe's p99 of fsyncs ms",
	"compactions", "idle %", "stolen cores", "foreign cores",
}

func (i interval) cells() []string {
	return []string{
		fmt.Sprintf("%g", i.EndSeconds), i.Requests.formatP99(loadgen.Get), i.Requests.formatP99(loadgen.Put),
		fmt.Sprintf("%.0f", i.Backlog/(1<<20)), fmt.Sprintf("%.0f", i.CollectorBytes/(1<<20)),
		i.Probe.formatP99(loadgen.Get), i.Probe.formatP99(loadgen.Put),
		fmt.Sprintf("%.0f", i.Compactions), fmt.Sprintf("%.0f", 100*i.IdleShare), fmt.Sprintf("%.3f", i.StolenCores), fmt.Sprintf("%.3f", i.ForeignCores),
	}
}
