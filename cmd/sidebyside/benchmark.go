package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// The closed-loop workloads, named as in the results.
var (
	puts  = loadgen.Mix("puts", 0)
	mixed = loadgen.Mix("50/50", 50)
	reads = loadgen.Mix("95 % reads", 95)
)

// spareClients multiplies the number of clients in an open loop, so that one is normally free when a request is due.
const spareClients = 4

// measurement is the result of one load on one system in one round. Latencies are in microseconds. They cover only the
// dominant operation if there is one (see dominantShare), and all operations otherwise.
type measurement struct {
	System     string  `json:"system"`
	Load       string  `json:"load"`
	Clients    int     `json:"clients"`
	Round      int     `json:"round"`
	Rate       float64 `json:"per_second"`
	P50        float64 `json:"p50_us"`
	P99        float64 `json:"p99_us"`
	Slowest    float64 `json:"slowest_us,omitempty"` // of all requests, including failed ones
	CPUNodes   float64 `json:"nodes_cpu_us_per_request"`
	CPULoad    float64 `json:"load_cpu_us_per_request"`
	PeakMemory int64   `json:"peak_memory_bytes,omitempty"`  // of the largest node, since it started
	Offered    float64 `json:"offered_per_second,omitempty"` // only in the cases of goodput
	Failed     int64   `json:"failed"`
	Failure    string  `json:"commonest_failure,omitempty"`
	Unmeasured string  `json:"unmeasured,omitempty"` // why CPU and memory are missing
}

// benchmark holds the options and results of one invocation.
type benchmark struct {
	options
	log    io.Writer
	points []measurement
}

// fillClients is the concurrency of the initial fill.
const fillClients = 64

// findTurns returns the results of one system under one load, in the order of the rounds.
func (b *benchmark) findTurns(system, load string) []measurement {
	return slices.DeleteFunc(slices.Clone(b.points), func(p measurement) bool { return p.System != system || p.Load != load })
}

// newLoad returns the load settings, which are the same for every system.
func (b *benchmark) newLoad(w loadgen.Workload, clients int) loadgen.Load {
	return loadgen.Load{
		Workload: w, Keys: b.keys, Size: b.size, Clients: clients, Seed: b.seed, Kind: error.Error, PreciseTimers: true,
		WarmUp: toDuration(b.warmUp), Duration: toDuration(b.seconds),
	}
}

// toOpenLoop returns l as an open loop with enough clients to send every request when it is due, even if all of them last
// until their deadline.
func toOpenLoop(l loadgen.Load, rate float64, duration, deadline time.Duration) loadgen.Load {
	l.Clients = int(rate*deadline.Seconds()) + 1
	l.Rate = rate
	l.WarmUp = 0
	l.Duration = duration
	l.PreciseTimers = false // each takes a file descriptor
	return l
}

func toDuration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func (b *benchmark) logf(format string, args ...any) {
	fmt.Fprintf(b.log, time.Now().Format(time.TimeOnly)+" "+format+"\n", args...) //nolint:errcheck // progress output is best effort
}

// If one kind of operation exceeds dominantShare of a workload's requests, the reported latencies cover only that
// operation.
const dominantShare = 0.9

const unsentFailure = "not sent, because all clients were waiting for responses"

func newMeasurement(r loadgen.Result) measurement {
	times := r.Latencies()
	p := measurement{Rate: r.Rate(), Failed: r.Failed() + r.Unsent}

	// Report the most frequent failure. If one operation dominates the mix, report its latency alone.
	maxCount := r.Unsent
	if r.Unsent > 0 {
		p.Failure = unsentFailure
	}
	for _, op := range r.Ops {
		p.Slowest = max(p.Slowest, float64(op.Latencies.Max())/1e3, float64(op.Failed.Max())/1e3)
		for text, n := range op.Errors {
			if n > maxCount {
				p.Failure = text
				maxCount = n
			}
		}
		if float64(op.Latencies.TotalCount()) > dominantShare*float64(r.Count()) {
			times = op.Latencies
		}
	}

	at := func(percentile float64) float64 { return float64(times.ValueAtPercentile(percentile)) / 1e3 }
	p.P50 = at(50)
	p.P99 = at(99)
	for _, u := range r.Use {
		switch {
		case u.Error != "":
			p.Unmeasured = u.Error
		case u.Name == loadName:
			p.CPULoad += u.CPU
		default:
			p.CPUNodes += u.CPU
			p.PeakMemory = max(p.PeakMemory, u.Peak)
		}
	}
	return p
}
