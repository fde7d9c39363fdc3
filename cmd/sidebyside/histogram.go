package main

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// histogram counts requests by their latency in microseconds, rounded up to two significant digits so that the
// histogram of every interval can be published.
type histogram map[int64]int64

// failedMicros is the latency of a request that failed or was never sent. Leaving those out would lower the percentiles
// of a system that sheds load.
const failedMicros = 1_000_000_000

// newHistograms returns a histogram for each operation that occurred. The operation of an unsent request is unknown, so it
// counts in all of them.
func newHistograms(r loadgen.Result) map[string]histogram {
	all := make(map[string]histogram)
	for _, op := range r.Ops {
		all[op.Op.String()] = newHistogram(loadgen.Result{Ops: []loadgen.OpResult{op}, Unsent: r.Unsent})
	}
	return all
}

func newHistogram(r loadgen.Result) histogram {
	h := histogram{}
	for _, bar := range r.Latencies().Distribution() {
		if bar.Count > 0 {
			h[roundUp((bar.To+999)/1000)] += bar.Count
		}
	}
	if failed := r.Failed() + r.Unsent; failed > 0 {
		h[failedMicros] = failed
	}
	return h
}

// roundUp rounds n up to two significant digits.
func roundUp(n int64) int64 {
	unit := int64(1)
	for n/unit >= 100 {
		unit *= 10
	}
	return (n + unit - 1) / unit * unit
}

// pool returns the histogram of all requests in the given ones.
func pool(all []histogram) histogram {
	pooled := histogram{}
	for _, h := range all {
		for micros, count := range h {
			pooled[micros] += count
		}
	}
	return pooled
}

func (h histogram) countWithin(limit int64) (count int64) {
	for micros, n := range h {
		if micros <= limit {
			count += n
		}
	}
	return count
}

// percentile returns the lowest latency that the given percentage of the requests did not exceed, or 0 without requests.
func (h histogram) percentile(percent float64) float64 {
	remaining := int64(math.Ceil(percent * float64(h.countWithin(failedMicros)) / 100))
	for _, micros := range slices.Sorted(maps.Keys(h)) {
		remaining -= h[micros]
		if remaining <= 0 {
			return float64(micros)
		}
	}
	return 0
}

// estimate is a statistic with its 95% confidence interval.
type estimate struct {
	Value float64 `json:"value"`
	Low   float64 `json:"low"`
	High  float64 `json:"high"`
}

const bootstrapSamples = 1000

// resample returns a statistic of all, with its bootstrap interval. statistic may reorder its argument.
func resample[T any](all []T, statistic func([]T) float64) estimate {
	random := rand.New(rand.NewPCG(1, 1))
	values := make([]float64, bootstrapSamples)
	sample := make([]T, len(all))
	for i := range values {
		for j := range sample {
			sample[j] = all[random.IntN(len(all))]
		}
		values[i] = statistic(sample)
	}

	slices.Sort(values)
	const tail = bootstrapSamples / 40 // 2.5% on each side
	return estimate{Value: statistic(all), Low: values[tail], High: values[bootstrapSamples-1-tail]}
}
