//go:build unix

package drill

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/request"
)

const (
	// maxTimelyLatency is the latency up to which a cluster counts as recovered.
	maxTimelyLatency = time.Second
	// stablePeriod is how long all calls must be timely for a recovery to count.
	stablePeriod = 2 * time.Second
	// maxPendingCalls bounds the memory of an open loop. Calls beyond it fail without being sent.
	maxPendingCalls = 50_000
)

// loadGenerator makes calls and counts their outcomes. Unlike with "henge bench", the rate can change while the clients
// and their backlog remain, which a test of recovery needs.
type loadGenerator struct {
	call func(ctx context.Context, i int) error // makes the call with the given sequence number
	wg   sync.WaitGroup

	started, succeeded, failed atomic.Int64
	unknown                    atomic.Int64 // the failures with an unknown outcome

	mu       sync.Mutex // guards the fields below
	lastLate time.Time  // the latest time at which a call was due that failed or was not timely
	firstErr error
}

// runClosedLoop makes calls from a fixed number of goroutines, and returns the successes per second.
func (g *loadGenerator) runClosedLoop(ctx context.Context, callers int, length time.Duration) float64 {
	began := time.Now()
	before := g.succeeded.Load()
	for range callers {
		g.wg.Go(func() {
			for time.Since(began) < length && ctx.Err() == nil {
				g.makeCall(ctx, time.Now())
			}
		})
	}

	g.wg.Wait()
	return float64(g.succeeded.Load()-before) / time.Since(began).Seconds()
}

// runOpenLoop starts calls at a fixed rate, however many are pending, and returns the successes per second during that
// time. It does not wait for the pending calls.
func (g *loadGenerator) runOpenLoop(ctx context.Context, rate float64, length time.Duration) float64 {
	began := time.Now()
	before := g.succeeded.Load()
	interval := time.Duration(float64(time.Second) / rate)
	for offset := time.Duration(0); offset < length && ctx.Err() == nil; offset += interval {
		due := began.Add(offset)
		g.wg.Go(func() { g.makeCall(ctx, due) })
		if wait := time.Until(due.Add(interval)); wait > 0 {
			sleep(ctx, wait)
		}
	}
	return float64(g.succeeded.Load()-before) / time.Since(began).Seconds()
}

// measureRecovery runs an open loop, and returns the time after which all new calls were timely. It gives up once that
// time exceeds the limit.
func (g *loadGenerator) measureRecovery(ctx context.Context, rate float64, limit time.Duration) time.Duration {
	began := time.Now()
	for {
		g.runOpenLoop(ctx, rate, time.Second)

		g.mu.Lock()
		recovery := max(g.lastLate.Sub(began), 0)
		g.mu.Unlock()

		// The most recent calls may still turn out to be late.
		isStable := time.Since(began) >= recovery+stablePeriod+maxTimelyLatency
		if isStable || recovery > limit || ctx.Err() != nil {
			return recovery
		}
	}
}

// makeCall makes one call. Its latency counts from when it was due, which avoids coordinated omission.
func (g *loadGenerator) makeCall(ctx context.Context, due time.Time) {
	i := g.started.Add(1)
	if i-g.succeeded.Load()-g.failed.Load() > maxPendingCalls {
		g.failed.Add(1)
		g.recordLate(due, errors.New("too many calls are pending in the load generator"))
		return
	}

	timer := time.AfterFunc(maxTimelyLatency-time.Since(due), func() { g.recordLate(due, nil) })
	err := g.call(ctx, int(i))
	timer.Stop()
	if err == nil {
		g.succeeded.Add(1)
		return
	}

	g.failed.Add(1)
	if request.OutcomeOf(err) == request.Unknown {
		g.unknown.Add(1)
	}
	g.recordLate(due, err)
}

// recordLate records a call that has failed or, if err is nil, has exceeded maxTimelyLatency.
func (g *loadGenerator) recordLate(due time.Time, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if due.After(g.lastLate) {
		g.lastLate = due
	}
	if g.firstErr == nil {
		g.firstErr = err
	}
}

// wait waits for the pending calls, and returns the error of the first call that failed, if any.
func (g *loadGenerator) wait() error {
	g.wg.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.firstErr
}
