package peers

import (
	"math"
	"sync/atomic"
	"time"
)

// Hedged reads (Dean and Barroso, The Tail at Scale, 2013): a read that has waited longer than most recent reads also
// contacts the next primary, and uses whichever response arrives first. This hides one node's pause for a compaction, a
// slow fsync or a signal from clients.
const (
	// hedgeQuantile is the quantile of replica latency after which a read is hedged.
	hedgeQuantile = 0.95
	// maxHedgeDelay caps the time that a read waits before it is hedged, and is also the delay until a latency has been
	// measured. minHedgeDelay is the lower bound, because shorter timers cost more than hedging saves.
	maxHedgeDelay = 20 * time.Millisecond
	minHedgeDelay = time.Millisecond
	// At most hedgePercent of the reads are hedged, in bursts of up to hedgeBurst. If all reads are slow because this
	// machine is overloaded, extra requests only make it worse.
	hedgePercent = 5
	hedgeBurst   = 10
	// hedgeGain is the largest relative change that one latency sample makes to the estimate of the latency quantile.
	hedgeGain = 0.05
)

// Hedging estimates the latency of replica reads, and limits hedged reads with a token bucket. The zero value is ready
// to use. It is safe for concurrent use, but may lose one of two simultaneous samples.
type Hedging struct {
	quantile atomic.Uint64 // float64 bits of the estimated latency at hedgeQuantile, in nanoseconds; 0 before the first sample
	credit   atomic.Int64  // the token bucket's balance, in hundredths of a hedged read
}

// StartRead records a read that may be hedged, which refills the token bucket, and returns its Delay.
func (h *Hedging) StartRead() time.Duration {
	if h.credit.Load() < hedgeBurst*100 {
		h.credit.Add(hedgePercent)
	}
	return h.Delay()
}

// Delay returns how long a read should wait before it is hedged.
func (h *Hedging) Delay() time.Duration {
	estimate := time.Duration(math.Float64frombits(h.quantile.Load()))
	if estimate == 0 {
		return maxHedgeDelay
	}
	return min(max(estimate, minHedgeDelay), maxHedgeDelay)
}

// Observe updates the estimated latency quantile with the latency of one replica read. Samples above the estimate raise
// it by a large step and the others lower it by a small one, in a ratio that makes it converge on hedgeQuantile.
func (h *Hedging) Observe(latency time.Duration) {
	estimate := math.Float64frombits(h.quantile.Load())
	switch {
	case estimate == 0:
		estimate = float64(maxHedgeDelay)
	case float64(latency) > estimate:
		estimate *= 1 + hedgeGain*hedgeQuantile
	default:
		estimate *= 1 - hedgeGain*(1-hedgeQuantile)
	}
	estimate = min(max(estimate, float64(minHedgeDelay)/2), 2*float64(maxHedgeDelay))
	h.quantile.Store(math.Float64bits(estimate))
}

// TryAcquire takes the token for one hedged read from the token bucket, or returns false if there is none.
func (h *Hedging) TryAcquire() bool {
	if h.credit.Add(-100) < 0 {
		h.credit.Add(100)
		return false
	}
	return true
}
