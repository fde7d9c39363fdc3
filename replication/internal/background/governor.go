package background

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// GovernorOptions configure a Governor. Both fields are required.
type GovernorOptions struct {
	Clock clock.Clock
	// Budget returns the unthrottled rate of background work in bytes per second, unless SetBudget overrides it. It
	// must not block, and must return a positive value.
	Budget func() float64
}

// Governor throttles a node's background work to protect the latency of client requests. It is safe for concurrent use
// and does not need to be closed.
type Governor struct {
	opts      GovernorOptions
	created   time.Time
	latencies [numOps]latencyHistogram
	windowEnd atomic.Int64 // earliest end of the current latency measurement window, in nanoseconds since created
	// lastRequest is when the last client request completed, in nanoseconds since created.
	lastRequest atomic.Int64

	mu             sync.Mutex // guards the fields below
	aimd           aimdController
	requestCounts  [numOps]int64 // client requests since startup, excluding the current measurement window
	budgetOverride float64       // bytes per second, from SetBudget; 0 means that opts.Budget applies
	buckets        [numClasses]tokenBucket
	lastRefill     time.Time
	lastIndexBuild time.Time
	bulk           bulkLimiter
}

// NewGovernor returns a Governor that allows the full budget and has no latency baseline yet.
func NewGovernor(opts GovernorOptions) *Governor {
	g := &Governor{opts: opts, created: opts.Clock.Now()}
	g.lastRefill = g.created
	g.aimd.factor = 1
	g.windowEnd.Store(int64(minWindow))
	return g
}

// Observe records the latency of a client request that completed at now. Callers should omit failed requests, because a
// dead replica is no reason to throttle background work. Observe takes tens of nanoseconds and never allocates or
// blocks.
func (g *Governor) Observe(op Op, now time.Time, latency time.Duration) {
	g.latencies[op].add(latency)
	g.lastRequest.Store(int64(now.Sub(g.created)))
	// Never block a client request on the lock. If the lock is contended, a later request ends the latency measurement
	// window and adjusts the throttle.
	if int64(now.Sub(g.created)) >= g.windowEnd.Load() && g.mu.TryLock() {
		g.closeWindow(now)
		g.mu.Unlock()
	}
}

// maxPollInterval is the longest that Wait sleeps before it checks the budget again.
const maxPollInterval = 100 * time.Millisecond

// ClassBudget is the share of the Governor's bandwidth budget for one class of background work, such as hinted handoff.
// It implements Budget.
type ClassBudget struct {
	g *Governor
	c Class
}

// For returns the share of the bandwidth budget for one class of background work.
func (g *Governor) For(c Class) ClassBudget { return ClassBudget{g, c} }

// Wait blocks until this class of background work may start another operation, and charges its token bucket the average
// cost of an operation in advance. It fails only if ctx is done, and then returns the cause.
func (cb ClassBudget) Wait(ctx context.Context) error {
	g := cb.g
	for first := true; ; first = false {
		pause := g.tryAcquire(cb.c, first)
		if pause <= 0 {
			return context.Cause(ctx)
		}
		if err := clock.Sleep(ctx, g.opts.Clock, pause); err != nil {
			return err
		}
	}
}

// tryAcquire tries to admit one background operation of class c. It either charges the class's token bucket the average
// cost of an operation and returns 0, or returns how long to sleep before trying again.
func (g *Governor) tryAcquire(c Class, first bool) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.opts.Clock.Now()
	b := &g.buckets[c]

	// Work that begins after an idle period starts with a small fraction of the budget.
	if !g.activeSince(now.Add(-idleTimeout)) && !b.paused {
		g.closeWindow(now)
		g.aimd.slowStart()
	}
	if !b.paused {
		b.lastUsed = now
	}

	share := g.refill(now)
	if !b.paused && b.tokens >= 0 {
		b.tokens -= b.avgCost
		b.prepaid += b.avgCost
		return 0
	}

	if first {
		b.waits++
	}
	if b.paused {
		return maxPollInterval
	}
	// Sleep until the token bucket's deficit is refilled, but for at least 1 ms, because a tiny deficit could round to
	// a sleep that refills nothing and would repeat forever.
	return min(max(time.Duration(-b.tokens/share*float64(time.Second)), time.Millisecond), maxPollInterval)
}

// opOverheadBytes is charged for every background operation in addition to its size, because many small operations are
// not cheap. At the lowest throttled rate, it allows a few hundred operations per second.
const opOverheadBytes = 4 << 10

// Pay charges an operation of n bytes, less what Wait charged in advance. It may be called more than once per Wait.
func (cb ClassBudget) Pay(n int) {
	g := cb.g
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.opts.Clock.Now()
	g.refill(now)
	b := &g.buckets[cb.c]
	cost := float64(n + opOverheadBytes)
	refund := min(b.avgCost, b.prepaid)
	b.prepaid -= refund
	b.tokens -= cost - refund
	b.avgCost += (cost - b.avgCost) / 8
	b.lastUsed = now
	b.bytes += int64(n)
	g.aimd.windowCost += cost
}

// NoteIndexBuild records that an index build has just made progress. See longTransfer.
func (g *Governor) NoteIndexBuild() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lastIndexBuild = g.opts.Clock.Now()
}

// Pause blocks further work in the given classes until Resume.
func (g *Governor) Pause(cs ...Class) { g.setPaused(true, cs) }

// Resume undoes Pause for the given classes.
func (g *Governor) Resume(cs ...Class) { g.setPaused(false, cs) }

func (g *Governor) setPaused(paused bool, cs []Class) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range cs {
		g.buckets[c].paused = paused
	}
}

// SetBudget overrides this node's budget for background work, in bytes per second. Zero restores
// GovernorOptions.Budget.
func (g *Governor) SetBudget(bytes float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refill(g.opts.Clock.Now()) // credit the token buckets for the elapsed time before their refill rate changes
	g.budgetOverride = max(bytes, 0)
}

func (g *Governor) fullRate() float64 {
	if g.budgetOverride > 0 {
		return g.budgetOverride
	}
	return g.opts.Budget()
}

// Class is a category of background work with its own share of the budget.
type Class uint8

// The classes of background work, in the order of request.WorkClasses.
const (
	Hints             Class = iota // hinted handoff
	AntiEntropy                    // replica comparisons and the objects that they transfer
	Transfers                      // rebalancing and refills of rolled-back partitions, both sending and receiving
	Rebuilds                       // Merkle tree builds, key index builds and table repair
	GarbageCollection              // GC scans, rounds and compactions
	numClasses
)

// String returns the class's name in metrics, the API and the CLI.
func (c Class) String() string { return request.WorkClasses()[c] }

// ErrUnknownClass is returned by ParseClass for an invalid name.
var ErrUnknownClass = errors.New("unknown background work class")

// ParseClass returns the class with the given name, or an error wrapping ErrUnknownClass.
func ParseClass(name string) (Class, error) {
	names := request.WorkClasses()
	if at := slices.Index(names, name); at >= 0 {
		return Class(at), nil
	}
	return 0, fmt.Errorf("%w %q; valid classes are %v", ErrUnknownClass, name, names)
}

// Op is a type of client request. Each type has its own latency baseline, so that a shift from reads to writes is not
// mistaken for a slowdown.
type Op uint8

// The request types.
const (
	Read Op = iota
	Write
	numOps
)

// String returns the request type's name in metrics.
func (op Op) String() string { return [numOps]string{"read", "write"}[op] }

// GovernorStats is a snapshot of a Governor's state.
type GovernorStats struct {
	Factor     float64               `metric:"governor_factor" help:"Fraction of the background budget currently allowed; below 1 while client latency is high."`
	Budget     float64               `metric:"governor_budget_bytes" help:"Unthrottled budget for background work, in bytes per second."`
	BulkDelay  time.Duration         `metric:"bulk_delay_seconds_total" help:"Total time for which bulk requests, such as those of imports and backups, were delayed in favor of other requests."`
	Overridden bool                  // the budget has been overridden by SetBudget
	Throttled  bool                  // background work is being throttled, because client latency is high or the work has just started
	Baseline   [numOps]time.Duration // long-term p99 client latency by Op; 0 until one is learned
	Recent     [numOps]time.Duration // p99 client latency by Op, in the last measurement window that had at least minSamples requests
	Requests   [numOps]int64         // requests by Op since startup
	Classes    []request.GovernedClass
}

// Stats returns a snapshot of the Governor's state.
func (g *Governor) Stats() GovernorStats {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.opts.Clock.Now()
	g.maybeCloseWindow(now)
	s := GovernorStats{
		Factor: g.aimd.factor, Budget: g.fullRate(), BulkDelay: g.bulk.delayed, Overridden: g.budgetOverride > 0,
		Throttled: g.aimd.factor < 1 && g.activeSince(now.Add(-idleTimeout)),
	}
	for op := range g.aimd.baselines {
		s.Baseline[op] = g.aimd.baselines[op].baseline
		s.Recent[op] = g.aimd.baselines[op].recent
		s.Requests[op] = g.requestCounts[op] + int64(g.latencies[op].count())
	}
	for c := range g.buckets {
		b := &g.buckets[c]
		s.Classes = append(s.Classes, request.GovernedClass{Class: Class(c).String(), Bytes: b.bytes, Waits: b.waits, Paused: b.paused})
	}
	return s
}

// tokenBucket rate-limits one class of background work, at one token per byte. An operation's cost is known only
// afterwards, so the balance goes negative if it exceeds the prepaid estimate.
type tokenBucket struct {
	tokens   float64
	avgCost  float64 // moving average of an operation's cost
	prepaid  float64 // tokens charged in advance for operations whose actual cost is not known yet
	lastUsed time.Time
	paused   bool
	bytes    int64
	waits    int64
}

const (
	// idleTimeout is how long after its last Wait or Pay a class of background work counts as active, and so gets a
	// share of the budget. It exceeds the usual duration of an operation.
	idleTimeout = time.Second
	// burstSeconds is a token bucket's capacity, in seconds at the current rate. Background work that is delayed for up
	// to this long can catch up.
	burstSeconds = 0.2
)

// activeSince reports whether any class of background work has been active since the given time.
func (g *Governor) activeSince(since time.Time) bool {
	for i := range g.buckets {
		if g.buckets[i].lastUsed.After(since) {
			return true
		}
	}
	return false
}

// refill divides the tokens accrued since the last refill equally among the active classes of background work, and
// redistributes what overflows a full token bucket. It returns each active class's fair share in tokens per second.
// g.mu must be held.
func (g *Governor) refill(now time.Time) float64 {
	g.maybeCloseWindow(now)
	rate := g.aimd.factor * g.fullRate()
	tokens := rate * max(now.Sub(g.lastRefill).Seconds(), 0)
	g.lastRefill = now

	var all [numClasses]*tokenBucket
	active := all[:0]
	for i := range g.buckets {
		b := &g.buckets[i]
		b.tokens = min(b.tokens, burstSeconds*rate)
		if !b.paused && b.lastUsed.After(now.Add(-idleTimeout)) {
			active = append(active, b)
		}
	}
	share := rate / float64(max(len(active), 1))

	// Each pass divides the remaining tokens among the classes whose buckets are not full yet.
	for len(active) > 0 && tokens > 0 {
		each := tokens / float64(len(active))
		notFull := active[:0]
		tokens = 0
		for _, b := range active {
			capacity := burstSeconds*rate - b.tokens
			b.tokens += min(each, capacity)
			if each < capacity {
				notFull = append(notFull, b)
			} else {
				tokens += each - capacity
			}
		}
		if len(notFull) == len(active) {
			break
		}
		active = notFull
	}
	return share
}
