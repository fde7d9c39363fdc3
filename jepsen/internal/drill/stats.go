//go:build unix

package drill

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// requestStats summarizes the outcomes and latencies of a set of requests.
type requestStats struct {
	ok, failed    int
	inFlight      int
	median, p99   time.Duration // latency of successful requests
	failedP90     time.Duration // latency of failed requests
	failedP99     time.Duration
	codes         map[string]int
	longest       time.Duration
	longestFailed time.Duration
}

// lostRaceCodes are the error codes of a conditional write that lost a race with another client. Drills do not count
// such a write as failed.
var lostRaceCodes = []string{request.CodeOf(request.ErrPrecondition), request.CodeOf(request.ErrWriteConflict)}

// computeStats summarizes the operations for which keep returns true.
func computeStats(h history.History, keep func(history.Pair) bool) requestStats {
	var good, bad []time.Duration
	f := requestStats{codes: make(map[string]int)}
	for _, p := range h.Pairs() {
		switch took := p.End.T - p.Invoke.T; {
		case !keep(p):
		case p.End.Index == p.Invoke.Index: // an operation without a completion is paired with itself
			f.inFlight++
		case p.End.Type == history.OK || slices.Contains(lostRaceCodes, p.End.Err):
			good = append(good, took)
		default:
			bad = append(bad, took)
			f.codes[p.End.Err]++
		}
	}

	f.ok = len(good)
	f.failed = len(bad)
	f.median = percentile(good, 50)
	f.p99 = percentile(good, 99)
	f.longest = percentile(good, 100)
	f.failedP90 = percentile(bad, 90)
	f.failedP99 = percentile(bad, 99)
	f.longestFailed = percentile(bad, 100)
	return f
}

// percentile sorts times and returns the given percentile by the nearest-rank method, or 0 if times is empty.
func percentile(times []time.Duration, percent int) time.Duration {
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[max(0, (len(times)*percent+99)/100-1)]
}

// String formats the statistics on one line.
func (f requestStats) String() string {
	text := fmt.Sprintf("%5d served", f.ok)
	if f.ok > 0 {
		text += fmt.Sprintf(", median %s, p99 %s", formatDuration(f.median), formatDuration(f.p99))
	}
	if f.failed == 0 {
		return text
	}
	var codes []string
	for code, n := range f.codes {
		codes = append(codes, fmt.Sprintf("%s %d", code, n))
	}
	slices.Sort(codes)
	return text + fmt.Sprintf("; %d failed (%s), p99 %s", f.failed, strings.Join(codes, ", "), formatDuration(f.failedP99))
}

// formatDuration rounds d for display.
func formatDuration(d time.Duration) string {
	if d < 10*time.Millisecond {
		return d.Round(10 * time.Microsecond).String()
	}
	return d.Round(100 * time.Microsecond).String()
}
