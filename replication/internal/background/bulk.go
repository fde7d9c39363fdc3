package background

import (
	"math"
	"time"
)

// Bulk requests, such as those of an import or a backup, are limited to a rate in bytes of work per second. It is
// separate from the budget of the workers, because bulk work is unlimited on an otherwise idle cluster, but it follows
// the same latency measurements.
const (
	// minBulkRate allows about 70 puts of 1 KiB per second through each node, however slow other requests are.
	minBulkRate = 1 << 20
	// UnlimitedBulkRate is the rate from which bulk requests are no longer delayed.
	UnlimitedBulkRate = 1 << 30
	// bulkRateGrowth is the factor by which the rate grows for each minWindow of normal latency. It is
	// multiplicative because the rate that a cluster tolerates varies by orders of magnitude; the rate doubles in 1.5 s.
	bulkRateGrowth = 1.125
	// clientIdleTimeout is how long after the last client request bulk requests become unlimited.
	clientIdleTimeout = time.Second
)

// bulkLimiter is the Governor's state for bulk requests.
type bulkLimiter struct {
	rate     float64   // bytes of work per second that this node's clients tolerate
	lastUsed time.Time // when bulk work last ran on this node or on a peer
	next     time.Time // when the next bulk request may start
	delayed  time.Duration
	// baselines start as the workers' baselines when bulk work begins. They are kept apart, because those rise with the
	// latency that bulk work causes.
	baselines [numOps]latencyBaseline
	// The start of the Governor's measurement window and its request counts, as of the last adjustment.
	windowStart time.Duration
	requests    [numOps]int64
}

// adjustBulkRate updates the rate if a latency measurement window has ended since the last call. g.mu must be held.
func (g *Governor) adjustBulkRate() {
	b := &g.bulk
	slowdown := 0.0
	windows := max(1, (g.aimd.windowStart-b.windowStart)/minWindow) // few clients make for long measurement windows
	for op := range b.baselines {
		if g.requestCounts[op]-b.requests[op] < minSamples {
			continue
		}
		p99 := g.aimd.baselines[op].recent
		for range windows {
			b.baselines[op].update(p99, false, b.rate <= minBulkRate)
		}
		slowdown = max(slowdown, float64(p99)/float64(b.baselines[op].baseline))
	}

	b.windowStart = g.aimd.windowStart
	b.requests = g.requestCounts
	switch {
	case slowdown > decreaseThreshold:
		b.rate = max(b.rate/2, minBulkRate)
	case slowdown > 0 && slowdown <= increaseThreshold:
		b.rate = min(b.rate*math.Pow(bulkRateGrowth, float64(windows)), UnlimitedBulkRate)
	}
}

// BulkRate returns the rate of bulk work, in bytes per second, that this node's other clients tolerate. The call also
// tells the Governor that bulk work is running, here or on a peer, so that the latency that it causes does not become
// the baseline. Bulk work that meets other requests starts at the minimum rate.
func (g *Governor) BulkRate() float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.opts.Clock.Now()
	b := &g.bulk
	g.maybeCloseWindow(now)

	if !b.lastUsed.After(now.Add(-maxWindow)) { // bulk work begins
		b.rate = minBulkRate
		b.baselines = g.aimd.baselines
		b.windowStart = g.aimd.windowStart
		b.requests = g.requestCounts
	}

	b.lastUsed = now
	g.adjustBulkRate()

	// Without other clients there is no limit, but the first of them to return finds bulk work at the minimum rate.
	if !g.aimd.hasTraffic || now.Sub(g.created)-time.Duration(g.lastRequest.Load()) > clientIdleTimeout {
		b.rate = minBulkRate
		return UnlimitedBulkRate
	}
	return b.rate
}

// ReserveBulk returns how long a bulk operation of n bytes must wait in order to keep to the given rate. Operations
// start evenly spaced and in order of arrival, because a burst would delay other requests however low the average rate.
// No operation waits longer than maxDelay, so that throttling cannot make it time out.
func (g *Governor) ReserveBulk(n int, rate float64, maxDelay time.Duration) time.Duration {
	if rate >= UnlimitedBulkRate {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.opts.Clock.Now()
	b := &g.bulk
	delay := min(max(b.next.Sub(now), 0), maxDelay)
	b.next = now.Add(delay + time.Duration(float64(n)/rate*float64(time.Second)))
	b.delayed += delay
	return delay
}
