package bench

import (
	"runtime"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// Report is the result of a run.
type Report struct {
	Target     string               `json:"target,omitempty"`
	Clients    int                  `json:"clients"`
	Size       int                  `json:"value_bytes"`
	Keys       int                  `json:"keys"`
	Mix        string               `json:"mix,omitempty"`
	Workload   string               `json:"workload,omitempty"`
	Choice     loadgen.Distribution `json:"key_choice"`
	Loop       string               `json:"loop"` // "closed" or "open" (fixed-rate) loop
	Offered    float64              `json:"offered_per_second,omitempty"`
	WarmUp     time.Duration        `json:"warm_up_ns"`
	Elapsed    time.Duration        `json:"elapsed_ns"`
	Rate       float64              `json:"per_second"` // successful requests per second
	Unsent     int64                `json:"unsent,omitempty"`
	Verbs      []OpStats            `json:"verbs"`
	CPU        float64              `json:"cpu_us_per_request,omitempty"` // summed over all processes; 0 if unknown
	Uses       []loadgen.Usage      `json:"processes"`
	Comparison *Comparison          `json:"catalogue,omitempty"`
	Samples    []loadgen.Sample     `json:"samples"`
}

// OpStats summarizes one kind of operation. Latencies are in microseconds and cover successful requests only.
type OpStats struct {
	Verb   string           `json:"verb"`
	Count  int64            `json:"count"`
	Rate   float64          `json:"per_second"`
	Mean   float64          `json:"mean_us"`
	P50    float64          `json:"p50_us"`
	P90    float64          `json:"p90_us"`
	P99    float64          `json:"p99_us"`
	P999   float64          `json:"p999_us"`
	Max    float64          `json:"max_us"`
	Errors map[string]int64 `json:"errors,omitempty"`        // counts by error kind
	Failed float64          `json:"failed_p99_us,omitempty"` // p99 latency of failed requests

	// Steps is the cumulative latency distribution, in ascending order.
	Steps []Step `json:"distribution,omitempty"`
}

// Step is one point of a latency distribution: Percentile percent of the requests took at most Micros.
type Step struct {
	Percentile float64 `json:"percentile"`
	Micros     float64 `json:"us"`
}

// Comparison relates the throughput of the catalogue workload to the figure reported for Dynamo.
type Comparison struct {
	Cores           int     `json:"cores"`                         // cores of this machine
	RatePerTwoCores float64 `json:"per_second_per_2_cores"`        // 0 if unknown
	Expected        float64 `json:"dynamo_per_second_per_2_cores"` // CatalogueRate
	Unknown         string  `json:"unknown,omitempty"`             // why RatePerTwoCores is unknown
}

func newReport(o Options, m loadgen.Result) Report {
	r := Report{
		Target: o.Target, Clients: o.Clients, Size: o.Size, Keys: o.Keys, Choice: o.Workload.Choice,
		Loop: "closed", WarmUp: o.WarmUp, Elapsed: m.Elapsed, Rate: m.Rate(), Unsent: m.Unsent,
		Verbs: []OpStats{}, Uses: append([]loadgen.Usage{}, m.Use...), Samples: append([]loadgen.Sample{}, m.Samples...),
	}
	if slices.Contains(loadgen.Mixes.Names(), o.Workload.Name) {
		r.Mix = o.Workload.Name
	} else {
		r.Workload = o.Workload.Name
	}
	if o.Rate > 0 {
		r.Loop = "open"
		r.Offered = o.Rate
	}

	for _, op := range m.Ops {
		r.Verbs = append(r.Verbs, newOpStats(op, m.Elapsed))
	}

	// A total that lacked one of the processes would be misleading.
	if !slices.ContainsFunc(m.Use, func(u loadgen.Usage) bool { return u.Error != "" }) {
		for _, u := range m.Use {
			r.CPU += u.CPU
		}
	}
	if r.Workload == loadgen.Catalogue {
		r.Comparison = compareToDynamo(o, r.Rate, runtime.NumCPU())
	}
	return r
}

func newOpStats(op loadgen.OpResult, elapsed time.Duration) OpStats {
	at := func(percentile float64) float64 { return float64(op.Latencies.ValueAtPercentile(percentile)) / 1e3 }
	return OpStats{
		Verb: op.Op.String(), Count: op.Latencies.TotalCount(), Rate: float64(op.Latencies.TotalCount()) / elapsed.Seconds(),
		Mean: op.Latencies.Mean() / 1e3, P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: at(100),
		Errors: op.Errors, Failed: float64(op.Failed.ValueAtPercentile(99)) / 1e3, Steps: percentileSteps(op.Latencies),
	}
}

// ticksPerHalfDistance is the resolution of the latency distribution: the number of points between the 0th and 50th
// percentiles, the 50th and 75th, and so on.
const ticksPerHalfDistance = 4

func percentileSteps(times *hdrhistogram.Histogram) (steps []Step) {
	if times.TotalCount() == 0 {
		return nil
	}
	for _, b := range times.CumulativeDistributionWithTicks(ticksPerHalfDistance) {
		steps = append(steps, Step{Percentile: b.Quantile, Micros: float64(b.ValueAt) / 1e3})
	}
	return steps
}

// compareToDynamo scales the measured throughput to two cores, for comparison with CatalogueRate. It does so only if
// all nodes ran on this machine, because the core counts of other machines are unknown.
func compareToDynamo(o Options, rate float64, cores int) *Comparison {
	a := &Comparison{Cores: cores, Expected: CatalogueRate}
	if !o.Local {
		a.Unknown = "some nodes are not on this machine"
		return a
	}
	a.RatePerTwoCores = rate / float64(cores) * 2
	return a
}

// Failed returns the number of requests that failed.
func (r Report) Failed() (n int64) {
	for _, v := range r.Verbs {
		for _, count := range v.Errors {
			n += count
		}
	}
	return n
}
