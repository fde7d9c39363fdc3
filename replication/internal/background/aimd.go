package background

import (
	"math"
	"time"
)

// Parameters of the AIMD (additive increase, multiplicative decrease) controller that throttles background work when
// client latency rises.
const (
	// minWindow is the shortest period over which the p99 of client latency is computed, and hence the throttle's
	// reaction time. A shorter window would contain too few requests.
	minWindow = 250 * time.Millisecond
	// maxWindow is the longest period over which client latency is measured; a window ends then even if it has fewer
	// than minSamples requests. At four client requests per second a window still reaches minSamples, so even such
	// light traffic is protected from background work.
	maxWindow = 5 * time.Second
	// minSamples is the number of client requests that a measurement window needs before its p99 latency is computed.
	// With so few requests the p99 is simply their maximum. That is acceptable, because the long-term baseline latency
	// is computed in the same way.
	minSamples = 16

	decreaseThreshold = 2.0 // the background rate is halved if client p99 latency exceeds this multiple of its baseline
	increaseThreshold = 1.5 // the background rate grows while client p99 latency is at most this multiple of its baseline
	factorIncrement   = 1.0 / 64
	slowStartFactor   = 1.0 / 8 // fraction of the budget with which background work starts while clients are active

	// However high client latency is, background work keeps minFactor of its bandwidth budget or minRate bytes per
	// second, whichever is more. At that rate, a rebalance still transfers a 256 KiB page of a partition well within
	// its RPC timeout of 30 s.
	minFactor = 1.0 / 64
	minRate   = 1 << 20

	// Once partition transfers have run for longTransfer, background work keeps minTransferFactor of its budget. The
	// cluster may be short of a replica until they end, and at minFactor the replacement of a large node takes days.
	// An index build counts as a transfer, because its queries fail until it ends.
	longTransfer      = 30 * time.Second
	minTransferFactor = 1.0 / 4
)

// EstimateThrottled estimates how long a transfer that takes the given time at the full rate, in bytes per second, takes
// while clients are active. A transfer usually raises their latency enough to be held at minFactor for longTransfer.
// After that it gets between minTransferFactor and the full rate, and we take the geometric mean.
func EstimateThrottled(unthrottled time.Duration, rate int64) time.Duration {
	floor := min(1, max(minFactor, minRate/float64(rate)))
	remaining := float64(unthrottled) - floor*float64(longTransfer)
	if remaining <= 0 {
		return time.Duration(float64(unthrottled) / floor)
	}
	return longTransfer + time.Duration(remaining/math.Sqrt(max(floor, minTransferFactor)))
}

// HasClients reports whether this node serves enough client requests for them to throttle background work.
func (g *Governor) HasClients() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.opts.Clock.Now()
	g.maybeCloseWindow(now)
	return g.aimd.hasTraffic && now.Sub(g.created)-time.Duration(g.lastRequest.Load()) < maxWindow
}

// aimdController holds the fraction of the background I/O budget that is currently allowed, and the client latency
// measurements that determine it.
type aimdController struct {
	factor      float64
	hasTraffic  bool          // clients are active: the last latency measurement window had at least minSamples requests
	windowStart time.Duration // start of the current measurement window, relative to Governor.created
	windowCost  float64       // bytes charged for background work in the current measurement window
	transferred time.Duration // how long transfers or index builds have run, without a pause of maxWindow
	baselines   [numOps]latencyBaseline
}

// latencyBaseline holds the long-term p99 latency of one request type, and its p99 in the last measurement window.
type latencyBaseline struct{ baseline, recent time.Duration }

func (g *Governor) maybeCloseWindow(now time.Time) {
	if int64(now.Sub(g.created)) >= g.windowEnd.Load() {
		g.closeWindow(now)
	}
}

// closeWindow ends the current latency measurement window, provided that it has minSamples requests or has lasted
// maxWindow. It then updates the baseline latencies and the fraction of the budget that background work may use. g.mu
// must be held.
func (g *Governor) closeWindow(now time.Time) {
	p := &g.aimd
	at := now.Sub(g.created)
	elapsed := at - p.windowStart
	if elapsed < minWindow {
		return
	}
	if elapsed < maxWindow && max(g.latencies[Read].count(), g.latencies[Write].count()) < minSamples {
		g.windowEnd.Store(int64(at + minWindow))
		return
	}

	// Find the lowest fraction to which the budget may be cut. A long partition transfer or index build raises it.
	full := g.fullRate()
	floor := min(1, max(minFactor, minRate/full))
	p.transferred += elapsed
	if min(now.Sub(g.buckets[Transfers].lastUsed), now.Sub(g.lastIndexBuild)) > maxWindow || elapsed > 2*maxWindow {
		p.transferred = 0
	} else if p.transferred > longTransfer {
		floor = max(floor, minTransferFactor)
	}

	// Find the type of request that has slowed down most, relative to its baseline.
	idle := !g.activeSince(now.Add(-elapsed))
	// Background work was at its floor if it cost no more than the floor allows, with a margin for bursts.
	atFloor := p.windowCost <= floor*full*elapsed.Seconds()*1.5+opOverheadBytes
	p.hasTraffic = false
	worst := 0.0
	for op := range g.latencies {
		baseline := &p.baselines[op]
		count, p99 := g.latencies[op].drain()
		g.requestCounts[op] += int64(count)
		if count < minSamples {
			continue
		}
		p.hasTraffic = true
		// Update the baseline latency once for each minWindow that has elapsed, so that it adapts at the same speed
		// however long the measurement window was.
		for range int(elapsed / minWindow) {
			baseline.update(p99, idle, atFloor)
		}
		worst = max(worst, float64(p99)/float64(baseline.baseline))
	}

	p.adjustFactor(worst, floor, idle, int(elapsed/minWindow))
	p.windowCost = 0
	p.windowStart = at
	g.windowEnd.Store(int64(at + minWindow))
}

// update moves the long-term baseline of client latency towards the p99 of the last measurement window. The baseline
// can always fall, but rises only if background work cannot be the cause of the latency: when no background work ran
// (idle), or, more slowly, when it was throttled to near its minimum rate (atFloor).
func (b *latencyBaseline) update(p99 time.Duration, idle, atFloor bool) {
	b.recent = p99
	delta := p99 - b.baseline
	switch {
	case b.baseline == 0:
		b.baseline = p99
	case delta < 0:
		b.baseline += delta / 8
	case idle:
		b.baseline += delta / 16
	case atFloor:
		b.baseline += delta / 64
	}
}

// adjustFactor applies additive increase, multiplicative decrease (AIMD) to the fraction of the I/O budget that
// background work may use, keeping it between floor and 1. windows is the time since the last adjustment, in units of
// minWindow. worst is the ratio of p99 client latency to its long-term baseline, for reads or writes, whichever is
// higher.
func (c *aimdController) adjustFactor(worst, floor float64, idle bool, windows int) {
	switch {
	case !c.hasTraffic:
		for ; windows > 0 && c.factor < 1; windows-- {
			c.factor *= 2
		}
	case worst > decreaseThreshold && !idle:
		c.factor /= 2
	case worst <= increaseThreshold || idle:
		c.factor += factorIncrement * float64(windows)
	}
	c.factor = max(min(c.factor, 1), floor)
}

// slowStart lowers the allowed fraction of the budget when background work starts while clients are active, because the
// controller can otherwise react only after requests have been slow.
func (c *aimdController) slowStart() {
	if c.hasTraffic {
		c.factor = min(c.factor, slowStartFactor)
	}
}
