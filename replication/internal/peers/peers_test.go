package peers

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hengedb/henge/ring"
)

// Even if every read is slow, hedging stays within its rate and burst limits.
func TestHedging_Budget(t *testing.T) {
	var h Hedging
	granted := 0
	const reads = 10_000
	for range reads {
		h.StartRead()
		if h.TryAcquire() {
			granted++
		}
	}
	if limit := reads*hedgePercent/100 + hedgeBurst; granted > limit || granted < limit-2*hedgeBurst {
		t.Errorf("%d of %d reads were hedged, want %d %% of them", granted, reads, hedgePercent)
	}
	for range reads {
		h.StartRead()
	}
	burst := 0
	for burst <= hedgeBurst && h.TryAcquire() {
		burst++
	}
	if burst != hedgeBurst {
		t.Errorf("burst of %d hedges, want %d", burst, hedgeBurst)
	}
}

// Only reads that may be hedged earn hedges. A node with a slow disk queries the delay for each of its other reads.
func TestHedging_DelayDoesNotRefillBudget(t *testing.T) {
	var h Hedging
	for range 1000 {
		h.Delay()
	}
	if h.TryAcquire() {
		t.Error("a hedge was granted although no read has started")
	}
}

// The delay converges on the 95th percentile of the latency, and follows it when it changes.
func TestHedging_DelayTracksQuantile(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2)) // arbitrary seed
	var h Hedging
	if got := h.Delay(); got != maxHedgeDelay {
		t.Errorf("initial delay %v, want %v", got, maxHedgeDelay)
	}
	for _, mean := range []time.Duration{2 * time.Millisecond, 4 * time.Millisecond, 500 * time.Microsecond, time.Millisecond} {
		slower, seen := 0, 0
		for i := range 20_000 {
			latency := time.Duration(random.ExpFloat64() * float64(mean))
			if i > 10_000 {
				seen++
				if latency > h.Delay() {
					slower++
				}
			}
			h.Observe(latency)
		}
		part := float64(slower) / float64(seen)
		if p95 := 3 * mean; part > 0.07 || (part < 0.03 && p95 > minHedgeDelay*2) {
			t.Errorf("mean latency %v: %.3f of the samples exceed the delay, want about 0.05", mean, part)
		}
	}
}

func TestSlowNodes_ExponentialPenalty(t *testing.T) {
	var l SlowNodes
	now := time.Unix(0, 0)
	first := func() ring.NodeID {
		ids := []ring.NodeID{1, 2}
		l.Sort(ids, func() time.Time { return now })
		return ids[0]
	}
	for want := minPenalty; want <= 2*maxPenalty; want *= 2 {
		l.Penalize(1, now)
		l.Penalize(1, now.Add(time.Millisecond)) // ignored: the node is already penalized
		penalty := min(want, maxPenalty)
		if now = now.Add(penalty - 1); first() != 2 {
			t.Errorf("the penalty has ended after only %v", penalty-1)
		}
		if now = now.Add(1); first() != 1 {
			t.Errorf("the penalty has not ended after %v", penalty)
		}
	}
	now = now.Add(2 * maxPenalty)
	l.Penalize(1, now)
	if now = now.Add(minPenalty); first() != 1 {
		t.Error("the penalty was not reset after a long healthy period")
	}
}
