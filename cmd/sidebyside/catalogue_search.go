package main

import (
	"fmt"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

const (
	targetMicros = 10_000 // Henge's latency target
	// firstUtilization is the rate of a search's first load, as a fraction of the capacity. An open loop saturates the cores
	// well below the capacity, because evenly spaced requests share fewer fsyncs and socket writes than waiting callers do.
	firstUtilization = 1.0 / 3
	// searchFactor is the step of a search until one load has met the target and one has missed it.
	searchFactor = 1.5
)

// rateSearch is a bisection for the highest open-loop rate of one workload that meets the latency target.
type rateSearch struct {
	Workload string  `json:"workload"`
	Capacity float64 `json:"capacity_per_second"`
	Met      trial   `json:"highest_met,omitzero"`   // zero if every load has missed the target
	Missed   trial   `json:"lowest_missed,omitzero"` // zero if every load has met it
	IsVoid   bool    `json:"void"`                   // one of its loads was void
}

// trial is one load of a search.
type trial struct {
	Rate      float64   `json:"offered_per_second"`
	Latencies latencies `json:"latencies"`
	IdleShare float64   `json:"idle_share"`
}

// nextRate returns the rate to try next. It always lies between Met and Missed.
func (s *rateSearch) nextRate() float64 {
	switch met, missed := s.Met.Rate, s.Missed.Rate; {
	case met == 0 && missed == 0:
		return firstUtilization * s.Capacity
	case missed == 0:
		return met * searchFactor
	case met == 0:
		return missed / searchFactor
	default:
		return (met + missed) / 2
	}
}

// record adds the result of a load at the rate that nextRate has returned.
func (s *rateSearch) record(load sustainedLoad) {
	t := trial{Rate: load.OfferedRate, Latencies: load.Latencies, IdleShare: load.idleShare()}
	if load.Latencies.meetsTarget() {
		s.Met = t
	} else {
		s.Missed = t
	}
	s.IsVoid = s.IsVoid || load.isVoid()
}

// meetsTarget reports whether the p99 of each operation is below the target. They count separately, because the few puts
// of a read-heavy mix would otherwise hide in its slowest 1%.
func (l latencies) meetsTarget() bool {
	for _, h := range l {
		if h.percentile(99) >= targetMicros {
			return false
		}
	}
	return true
}

var searchHeading = []string{"mix", "capacity per second", "load", "requests per second", "p99 of gets ms", "p99 of puts ms", "idle % of the cores"}

// rows returns the loads on both sides of the target.
func (s *rateSearch) rows() [][]string {
	workload := s.Workload
	if s.IsVoid {
		workload += " (void)"
	}

	row := func(name string, t trial) []string {
		cells := []string{workload, formatFigure(s.Capacity), name}
		if t.Rate == 0 {
			return append(cells, "none was found", "-", "-", "-")
		}
		return append(cells, formatFigure(t.Rate), t.Latencies.formatP99(loadgen.Get), t.Latencies.formatP99(loadgen.Put), fmt.Sprintf("%.0f", 100*t.IdleShare))
	}
	return [][]string{row("highest that meets the target", s.Met), row("lowest that misses it", s.Missed)}
}
