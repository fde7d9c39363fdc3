package chart

import (
	"fmt"
	"math"
	"strconv"
)

// Scale determines the range of an axis and how values are mapped onto it.
type Scale int

// Axis scales. Duration and Quantile are logarithmic.
const (
	Linear   Scale = iota // from the smallest value to the largest
	Amount                // from 0 to just above the largest value
	Percent               // from 0 to 100
	Duration              // seconds, rounded out to powers of ten
	Quantile              // 0, 0.9, 0.99 and so on are evenly spaced
)

// minDuration is the lower bound of a Duration axis. Operations can take zero time under a simulated clock, and 0 has
// no logarithm.
const minDuration = 1e-6

// transform maps a value to its position on the scale.
func (s Scale) transform(v float64) float64 {
	switch s {
	case Duration:
		return math.Log10(max(v, minDuration))
	case Quantile:
		return -math.Log10(1 - v) // the number of nines; infinite for 1
	}
	return v
}

// axis maps a range of scale positions (low, high) linearly onto a range of chart coordinates (from, to).
type axis struct {
	scale     Scale
	low, high float64
	from, to  float64
}

// fitAxis returns an axis whose range covers values.
func fitAxis(s Scale, values []float64, from, to float64) axis {
	// A logarithmic scale maps some values to infinity, and they cannot be part of the range.
	low, high := math.Inf(1), math.Inf(-1)
	for _, v := range values {
		if p := s.transform(v); !math.IsInf(p, 0) {
			low, high = min(low, p), max(high, p)
		}
	}

	const exact = 1e-9 // tolerance for rounding errors at exact powers of ten
	switch s {
	case Linear:
		high = max(high, low+1e-3)
	case Amount:
		low, high = 0, max(high*1.05, 1)
	case Percent:
		low, high = 0, 103 // leave headroom, so that a line at 100 % is not drawn on the edge
	case Duration:
		low = math.Floor(low + exact)
		high = max(math.Ceil(high-exact), low+1)
	case Quantile:
		low = 0
		high = max(math.Ceil(high-exact), 1)
	}
	return axis{s, low, high, from, to}
}

// project returns the chart coordinate of v, clamped to the axis.
func (a axis) project(v float64) float64 { return a.toCoordinate(a.scale.transform(v)) }

func (a axis) toCoordinate(position float64) float64 {
	position = min(max(position, a.low), a.high)
	return a.from + (position-a.low)/(a.high-a.low)*(a.to-a.from)
}

// tick is a labelled position on an axis.
type tick struct {
	at    float64
	label string
}

// ticks returns the ticks of the axis. maxSteps applies only to linear scales.
func (a axis) ticks(maxSteps float64) (list []tick) {
	add := func(position float64, label string) { list = append(list, tick{a.toCoordinate(position), label}) }
	switch a.scale {
	case Duration:

		// Positions on this scale are powers of ten.
		for n := a.low; n <= a.high; n++ {
			add(n, durationLabel(n))
		}
	case Quantile:
		add(0, "0 %")
		add(Quantile.transform(0.5), "50 %")
		for n := 1.0; n <= a.high; n++ {
			add(n, fmt.Sprintf("%.*f %%", int(max(n-2, 0)), 100-math.Pow(10, 2-n)))
		}
	default:
		step := roundStep((a.high - a.low) / maxSteps)
		for n := math.Ceil(a.low / step); n*step <= a.high; n++ {
			add(n*step, strconv.FormatFloat(n*step, 'g', 10, 64))
		}
	}
	return list
}

// roundStep rounds minStep up to 1, 2 or 5 times a power of ten.
func roundStep(minStep float64) float64 {
	step := math.Pow(10, math.Ceil(math.Log10(minStep)))
	for _, part := range []float64{5, 2} {
		if step/part >= minStep {
			return step / part
		}
	}
	return step
}

// durationLabel formats 10^n seconds in µs, ms or s.
func durationLabel(n float64) string {
	switch {
	case n < -3:
		return fmt.Sprintf("%.0f µs", math.Pow(10, n+6))
	case n < 0:
		return fmt.Sprintf("%.0f ms", math.Pow(10, n+3))
	}
	return fmt.Sprintf("%.0f s", math.Pow(10, n))
}
