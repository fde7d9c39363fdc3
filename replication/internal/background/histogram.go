package background

import (
	"context"
	"errors"
	"math/bits"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// The histogram is log-linear, with eight buckets per power of two. Its error of at most one eighth is far below the
// latency changes that the Governor reacts to.
const (
	subBits = 3
	// The buckets cover 1 µs to 2^24 µs (17 s), which exceeds the usual request timeouts.
	histogramBuckets = (24 - subBits + 1) << subBits
)

// latencyHistogram is a lock-free histogram of durations. The zero value is ready to use.
type latencyHistogram [histogramBuckets]atomic.Uint32

// add records a duration without locking or allocating.
func (h *latencyHistogram) add(d time.Duration) { h[bucketOf(d)].Add(1) }

func bucketOf(d time.Duration) int {
	us := uint64(max(d.Microseconds(), 0))
	shift := max(bits.Len64(us)-subBits-1, 0)
	return min(shift<<subBits+int(us>>shift), histogramBuckets-1)
}

// bucketLowerBound returns the shortest duration that falls into a bucket.
func bucketLowerBound(bucket int) time.Duration {
	shift := max(bucket>>subBits-1, 0)
	return time.Duration(bucket-shift<<subBits) << shift * time.Microsecond
}

// count returns the number of recorded durations.
func (h *latencyHistogram) count() int {
	n := 0
	for i := range h {
		n += int(h[i].Load())
	}
	return n
}

// drain resets the histogram. It returns the number of samples and their 99th percentile, rounded up to a bucket
// boundary.
func (h *latencyHistogram) drain() (n int, p99 time.Duration) {
	var counts [histogramBuckets]int
	for i := range h {
		counts[i] = int(h[i].Swap(0))
		n += counts[i]
	}
	tail := n / 100
	for i := histogramBuckets - 1; i >= 0; i-- {
		if counts[i] > tail {
			return n, bucketLowerBound(i + 1)
		}
		tail -= counts[i]
	}
	return n, 0
}

// Traffic counts a node's client requests for its history. Unlike the Governor, it includes failed and bulk requests.
// The zero value is ready to use, and is safe for concurrent use.
type Traffic struct {
	latencies    latencyHistogram
	recentErrors atomic.Int64 // since the last Drain
	Errors       atomic.Int64 // since the node started
}

// Observe records a request. Errors that are the client's doing, such as a missing key or a disconnect, do not count.
func (t *Traffic) Observe(latency time.Duration, err error) {
	t.latencies.add(latency)
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	if fault, known := request.FaultOf(err); !known || fault.Status >= http.StatusInternalServerError {
		t.recentErrors.Add(1)
		t.Errors.Add(1)
	}
}

// Drain returns the requests since the previous call, as the sample of the interval that began at start.
func (t *Traffic) Drain(start time.Time) request.Sample {
	n, p99 := t.latencies.drain()
	return request.Sample{At: start.UTC(), Requests: int64(n), Errors: t.recentErrors.Swap(0), P99Millis: float64(p99.Microseconds()) / 1000}
}
