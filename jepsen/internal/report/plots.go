package report

import (
	"html/template"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/chart"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

type plot struct {
	Name, Caption string
	SVG           template.HTML
}

// renderPlots renders the latency, throughput and pending-hint plots, omitting any that has no data.
func renderPlots(run evidence.Run) (list []plot) {
	ops := newCompletedOps(run)
	hints, unit := stepSeries(run.Series)
	for _, p := range []struct {
		name, caption, label string
		scale                chart.Scale
		series               []chart.Series
	}{
		{"latency", "Operation latency. Each point is one operation.", "latency", chart.Duration, ops.latencySeries()},
		{"rate", "Throughput, by function and completion type.", "operations per second", chart.Amount, ops.throughputSeries()},
		{"convergence", "Pending hints per node. They must drain to zero after the faults are healed.", unit, chart.Amount, hints},
	} {
		svg := chart.Chart{
			Title: p.name, YLabel: p.label, Y: p.scale, From: ops.from.Seconds(), To: ops.to.Seconds(), Bands: faultBands(run.Faults), Series: p.series,
		}.SVG()
		if svg != "" {
			list = append(list, plot{p.name, p.caption, svg})
		}
	}
	return list
}

// faultBands returns one shaded band per fault, in the same order, coloured by kind.
func faultBands(faults []evidence.Fault) []chart.Band {
	list := make([]chart.Band, len(faults))
	colours := make(map[string]string)
	for i, f := range faults {
		if colours[f.Kind] == "" {
			colours[f.Kind] = chart.Colour(len(colours) + 3) // skip the palette's first three colours, which the plotted series use
		}
		list[i] = chart.Band{Name: f.Kind, Colour: colours[f.Kind], From: f.From.Seconds(), To: f.To.Seconds()}
	}
	return list
}

// stepSeries converts time series to step plots and returns their unit.
func stepSeries(all []evidence.Series) (list []chart.Series, unit string) {
	for _, s := range all {
		line := chart.Series{Name: s.Name}
		for i := range min(len(s.Times), len(s.Values)) {
			at := s.Times[i].Seconds() // draw a step: the previous sample's value holds until this sample's time
			line.Points = append(line.Points, chart.Point{X: at, Y: s.Values[max(i-1, 0)]}, chart.Point{X: at, Y: s.Values[i]})
		}
		list = append(list, line)
		unit = s.Unit
	}
	return list, unit
}

// completedOps holds the operations of a run that have a completion.
type completedOps struct {
	all      []history.Pair
	from, to time.Duration // first invocation and last completion
}

func newCompletedOps(run evidence.Run) completedOps {
	neverEnded := func(p history.Pair) bool { return p.End.Index == p.Invoke.Index }
	o := completedOps{all: slices.DeleteFunc(run.History.Pairs(), neverEnded)}
	for i, p := range o.all {
		if i == 0 {
			o.from = p.Invoke.T
		}
		o.from, o.to = min(o.from, p.Invoke.T), max(o.to, p.End.T)
	}
	return o
}

func latencyOf(p history.Pair) time.Duration { return p.End.T - p.Invoke.T }

func functionOf(p history.Pair) string { return string(p.Invoke.F) }

func functionAndType(p history.Pair) string { return functionOf(p) + " " + string(p.End.Type) }

func groupBy(all []history.Pair, keyOf func(history.Pair) string) map[string][]history.Pair {
	groups := make(map[string][]history.Pair)
	for _, p := range all {
		groups[keyOf(p)] = append(groups[keyOf(p)], p)
	}
	return groups
}

// maxPoints limits the points per scatter series. More would overlap and make the page slow to load.
const maxPoints = 1500

// latencySeries returns a scatter series for each function and completion type, evenly downsampled to maxPoints. The
// marker shows the function and the colour shows the completion type.
func (o completedOps) latencySeries() (list []chart.Series) {
	named := groupBy(o.all, functionAndType)
	kinds := sortedKeys(groupBy(o.all, functionOf))
	for _, outcome := range []struct {
		end    history.Type
		colour string
	}{{history.OK, "#0072b2"}, {history.Info, "#e08e00"}, {history.Fail, "#d01c1c"}} { // failures are drawn last, on top
		for i, kind := range kinds {
			s := chart.Series{Name: kind + " " + string(outcome.end), Colour: outcome.colour, Mark: i + 1}
			ops := named[s.Name]
			shown := min(len(ops), maxPoints)
			for n := range shown {
				p := ops[n*len(ops)/shown]
				s.Points = append(s.Points, chart.Point{X: p.Invoke.T.Seconds(), Y: latencyOf(p).Seconds()})
			}
			list = append(list, s)
		}
	}
	return list
}

// maxWindows limits the number of time windows in the throughput plot. It is large enough to resolve a fault of a few
// seconds, and small enough that each window contains several operations.
const maxWindows = 120

// throughputSeries returns the completions per second in each time window, as one series per function and completion
// type.
func (o completedOps) throughputSeries() (list []chart.Series) {
	count := min(max((o.to-o.from)/time.Millisecond, 1), maxWindows)
	window := (o.to-o.from)/count + 1 // +1 keeps the last completion inside the last window
	named := groupBy(o.all, functionAndType)
	for _, name := range sortedKeys(named) {
		s := chart.Series{Name: name, Points: make([]chart.Point, count)}
		for i := range s.Points {
			s.Points[i].X = (o.from + time.Duration(i)*window + window/2).Seconds()
		}
		for _, p := range named[name] {
			s.Points[(p.End.T-o.from)/window].Y += 1 / window.Seconds()
		}
		list = append(list, s)
	}
	return list
}
