package loadgen

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Result holds the measurements of a run, excluding the warm-up.
type Result struct {
	Elapsed time.Duration
	Ops     []OpResult // one per operation that occurred, in the order of Ops
	Unsent  int64      // open-loop requests that were due but never sent, for lack of a free client
	Samples []Sample
	Use     []Usage // one per entry of Load.Processes
}

// OpResult holds the measurements of one kind of operation.
type OpResult struct {
	Op        Op
	Latencies *hdrhistogram.Histogram // latency of successful requests, in nanoseconds
	Failed    *hdrhistogram.Histogram // latency of failed requests, in nanoseconds
	Errors    map[string]int64        // failure counts by error kind
}

// Count returns the number of successful requests.
func (r Result) Count() (n int64) {
	for _, op := range r.Ops {
		n += op.Latencies.TotalCount()
	}
	return n
}

// Failed returns the number of failed requests.
func (r Result) Failed() (n int64) {
	for _, op := range r.Ops {
		for _, count := range op.Errors {
			n += count
		}
	}
	return n
}

// Rate returns the successful requests per second.
func (r Result) Rate() float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(r.Count()) / r.Elapsed.Seconds()
}

// Latencies returns the merged latency histogram of all operations.
func (r Result) Latencies() *hdrhistogram.Histogram {
	all := hdrhistogram.New(minLatency, maxLatency, resultDigits)
	for _, op := range r.Ops {
		all.Merge(op.Latencies)
	}
	return all
}

// Latency histograms cover 1 µs to 2 minutes, which exceeds the longest request timeout, with three significant digits.
// Those for samples and failures use two digits to save memory.
const (
	minLatency   = int64(time.Microsecond)
	maxLatency   = int64(2 * time.Minute)
	resultDigits = 3
	sampleDigits = 2
)

func newResult(op Op) *OpResult {
	return &OpResult{
		Op: op, Latencies: hdrhistogram.New(minLatency, maxLatency, resultDigits), Failed: hdrhistogram.New(minLatency, maxLatency, sampleDigits), Errors: make(map[string]int64),
	}
}

func (r *OpResult) merge(other *OpResult) {
	r.Latencies.Merge(other.Latencies)
	r.Failed.Merge(other.Failed)
	for kind, n := range other.Errors {
		r.Errors[kind] += n
	}
}

// recordLatency records elapsed, clamped to the histogram's range.
func recordLatency(into *hdrhistogram.Histogram, elapsed time.Duration) {
	if err := into.RecordValue(min(max(int64(elapsed), minLatency), maxLatency)); err != nil {
		panic("loadgen: histogram rejected a value within its range: " + err.Error())
	}
}

// clientStats holds the measurements of a group of clients. There is one group per processor rather than per client,
// because allocating and merging hundreds of histograms stalls the load generator for long enough to raise the p99.
type clientStats struct {
	mu      sync.Mutex
	results [numOps]*OpResult
	sample  *hdrhistogram.Histogram // latencies in the current sampling interval
	failed  int64                   // failures in the current sampling interval
}

func newClientStats() *clientStats {
	return &clientStats{sample: hdrhistogram.New(minLatency, maxLatency, sampleDigits)}
}

// recordResponse adds a response to the current sampling interval and, if the argument measured is true, to the final
// results. Failures go into a separate histogram, so that they do not distort the latency of successful requests.
func (c *clientStats) recordResponse(op Op, elapsed time.Duration, err error, measured bool, kind func(error) string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.failed++
	} else {
		recordLatency(c.sample, elapsed)
	}

	if !measured {
		return
	}
	r := c.results[op]
	if r == nil {
		r = newResult(op)
		c.results[op] = r
	}
	if err != nil {
		r.Errors[kind(err)]++
		recordLatency(r.Failed, elapsed)
		return
	}
	recordLatency(r.Latencies, elapsed)
}

// drainSample merges the current sample into a histogram, resets it, and returns its number of failures.
func (c *clientStats) drainSample(into *hdrhistogram.Histogram) (failed int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	into.Merge(c.sample)
	c.sample.Reset()
	failed, c.failed = c.failed, 0
	return failed
}

// Sample holds the measurements of one sampling interval. Latencies are in microseconds and cover successful requests
// only.
type Sample struct {
	WarmUp bool    `json:"-"`
	At     float64 `json:"at_s"` // end of the interval, in seconds since the end of the warm-up
	Rate   float64 `json:"per_second"`
	P50    float64 `json:"p50_us"`
	P99    float64 `json:"p99_us"`
	Max    float64 `json:"max_us"`
	Failed int64   `json:"failed,omitempty"`
}

func toMicros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

const sampleInterval = time.Second

// sampleLoop takes periodic samples until done is closed, and snapshots process usage at both ends of the measurement.
func (r *loadRun) sampleLoop(done <-chan struct{}) Result {
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	// The measurement begins with a snapshot, which is taken when the warm-up ends.
	var warm <-chan time.Time
	if r.WarmUp > 0 {
		warm = time.After(time.Until(r.measureStart))
	} else {
		r.usage.takeSnapshot()
	}

	for {
		select {
		case now := <-ticker.C:
			r.takeSample(now)
		case now := <-warm:
			r.takeSample(now)
			r.samples = nil // drop the empty sample that results if a tick fired at the same instant
			r.usage.takeSnapshot()
			ticker.Reset(sampleInterval)
		case <-done:
			// Sample the final partial interval, unless it is too short for a meaningful rate.
			if now := time.Now(); now.Sub(r.lastSample) >= sampleInterval/4 {
				r.takeSample(now)
			}
			r.usage.takeSnapshot()
			return Result{Elapsed: max(0, time.Since(r.measureStart)), Samples: r.samples}
		}
	}
}

// takeSample aggregates the responses since the previous sample. Warm-up samples are passed to Progress but not kept.
func (r *loadRun) takeSample(now time.Time) {
	hist := hdrhistogram.New(minLatency, maxLatency, sampleDigits)
	s := Sample{At: now.Sub(r.measureStart).Seconds(), WarmUp: r.lastSample.Before(r.measureStart)}
	for _, c := range r.stats {
		s.Failed += c.drainSample(hist)
	}

	// Divide by the measured interval, because ticks can be late and the last interval is partial.
	if took := now.Sub(r.lastSample); took > 0 {
		s.Rate = float64(hist.TotalCount()) / took.Seconds()
	}

	at := func(percentile float64) float64 { return toMicros(time.Duration(hist.ValueAtPercentile(percentile))) }
	s.P50 = at(50)
	s.P99 = at(99)
	s.Max = at(100)

	r.lastSample = now
	if !s.WarmUp {
		r.samples = append(r.samples, s)
	}
	if r.Progress != nil {
		r.Progress(s)
	}
}
