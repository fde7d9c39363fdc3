package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// drainTimeout is how long after the deadline an open loop keeps sending overdue requests. Any that remain are counted
// as unsent.
const drainTimeout = 5 * time.Second

var errNoModify = errors.New("the target does not support read-modify-write")

// loadRun is the state of one call of Run.
type loadRun struct {
	Load
	target    Target
	modifier  Modifier
	ctx       context.Context // the struct lives only as long as the call
	allocator *keyAllocator
	zipf      zipfGenerator
	values    valueSource
	stats     []*clientStats

	begin        time.Time    // start of the warm-up
	measureStart time.Time    // end of the warm-up
	deadline     time.Time    // no request starts or is scheduled from then on; zero if unlimited
	nextRequest  atomic.Int64 // index of the next open-loop request
	unsent       atomic.Int64
	lastSample   time.Time
	samples      []Sample
	usage        usageTracker
}

// Run generates load until its duration has elapsed or ctx is done. Requests in flight at that point complete and are
// counted, because dropping the slowest ones would bias the percentiles.
func Run(ctx context.Context, target Target, l Load) (Result, error) {
	if err := l.Validate(); err != nil {
		return Result{}, err
	}
	r := newRun(ctx, target, l)
	if l.Workload.Shares[Modify] > 0 && r.modifier == nil {
		return Result{}, fmt.Errorf("workload %s: %w", l.Workload.Name, errNoModify)
	}

	var clients sync.WaitGroup
	for i := range l.Clients {
		clients.Go(func() { r.runClient(i, r.stats[i%len(r.stats)]) })
	}

	// Sampling continues until the last response has arrived.
	done := make(chan struct{})
	watched := make(chan Result, 1)
	go func() { watched <- r.sampleLoop(done) }()
	clients.Wait()
	close(done)
	result := <-watched
	r.mergeResults(&result)
	return result, nil
}

func newRun(ctx context.Context, target Target, l Load) *loadRun {
	r := &loadRun{Load: l, target: target, ctx: ctx, values: newValueSource(l.Seed, l.Size), usage: usageTracker{processes: slices.Clone(l.Processes)}}
	r.modifier, _ = target.(Modifier)
	r.allocator = newKeyAllocator(l.Keys, 0)
	if l.Workload.Fills() {
		r.allocator = newKeyAllocator(0, l.Keys)
	} else if l.Workload.Choice != Uniform {
		r.zipf = newZipf(l.Keys)
	}

	// Clients share one set of statistics per CPU, which bounds both lock contention and the histograms' memory.
	for range min(l.Clients, runtime.GOMAXPROCS(0)) {
		r.stats = append(r.stats, newClientStats())
	}

	r.begin = time.Now()
	r.lastSample = r.begin
	r.measureStart = r.begin.Add(l.WarmUp)
	if l.Duration > 0 {
		r.deadline = r.measureStart.Add(l.Duration)
	}
	return r
}

func (r *loadRun) isPastDeadline(at time.Time) bool {
	return !r.deadline.IsZero() && !at.Before(r.deadline)
}

func (r *loadRun) runClient(i int, c *clientStats) {
	w := worker{loadRun: r, stats: c, rng: r.newRNG(i, 1), ctx: context.WithoutCancel(r.ctx)}
	w.keys = keyChooser{choice: r.Workload.Choice, keys: r.Keys, zipf: r.zipf, allocator: r.allocator}
	if r.Rate > 0 {
		w.runOpenLoop()
	} else {
		w.runClosedLoop()
	}
}

// mergeResults adds the measurements of all clients and the resource usage to the given result.
func (r *loadRun) mergeResults(into *Result) {
	for _, op := range Ops() {
		all := newResult(op)
		for _, c := range r.stats {
			if c.results[op] != nil {
				all.merge(c.results[op])
			}
		}
		if all.Latencies.TotalCount() > 0 || len(all.Errors) > 0 {
			into.Ops = append(into.Ops, *all)
		}
	}
	into.Unsent = r.unsent.Load()
	into.Use = r.usage.summarize(into.Elapsed, into.Count())
}

// worker is the goroutine-local state of one client.
type worker struct {
	*loadRun
	stats *clientStats
	rng   *rand.Rand
	ctx   context.Context // for requests, which must complete even if the run is canceled
	keys  keyChooser
}

// runClosedLoop sends each request as soon as the previous one completes.
func (w *worker) runClosedLoop() {
	for w.loadRun.ctx.Err() == nil {
		begun := time.Now()
		if w.isPastDeadline(begun) || !w.sendOne(begun) {
			return
		}
	}
}

// runOpenLoop claims scheduled requests and sends each at its due time, or immediately if it is overdue.
func (w *worker) runOpenLoop() {
	newTimer := newRuntimeTimer
	if w.PreciseTimers {
		newTimer = newPreciseTimer
	}
	timer := newTimer(w.loadRun.ctx)
	defer timer.close()

	for {
		due := w.begin.Add(time.Duration(float64(w.nextRequest.Add(1)-1) / w.Rate * float64(time.Second)))
		if w.isPastDeadline(due) {
			return
		}
		if wait := time.Until(due); wait > 0 {
			if !timer.sleep(wait) {
				return
			}
		} else if w.loadRun.ctx.Err() != nil {
			return
		} else if now := due.Add(-wait); w.isPastDeadline(now.Add(-drainTimeout)) {
			// The backlog was not sent within drainTimeout of the end, so the rest of it is only counted.
			w.unsent.Add(1)
			continue
		}
		if !w.sendOne(due) {
			return
		}
	}
}

// sendOne sends one request and measures its latency from the given start time. It returns false if there are no more
// keys to insert.
func (w *worker) sendOne(begun time.Time) (more bool) {
	op := w.Workload.pickOp(w.rng)
	var err error
	switch op {
	case Get:
		err = w.target.Get(w.ctx, Key(w.keys.next(w.rng)))
	case Put:
		err = w.target.Put(w.ctx, Key(w.keys.next(w.rng)), w.values.randomSlice(w.rng, w.Size))
	case Modify:
		err = w.modifier.Modify(w.ctx, Key(w.keys.next(w.rng)), w.values.randomSlice(w.rng, w.Size))
	case Insert:
		i, ok := w.allocator.allocate()
		if !ok {
			return false
		}
		err = w.target.Put(w.ctx, Key(i), w.values.randomSlice(w.rng, w.Size))
		w.allocator.complete(i, err)
	}

	// A request belongs to the warm-up if it began there, even if it ends later.
	latency := time.Since(begun)
	due := begun.Sub(w.measureStart)
	w.stats.recordResponse(op, latency, err, due >= 0, w.errorKind)
	if w.Observe != nil && due >= 0 {
		w.Observe(op, due, latency, err)
	}
	return true
}

// Fill writes every key once, so that reads do not miss. It stops at the first failure and names the key in the error.
func Fill(ctx context.Context, target Target, l Load) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// The clients draw from one allocator, so that each key is written exactly once.
	names := newKeyAllocator(0, l.Keys)
	values := newValueSource(l.Seed, l.Size)

	var clients sync.WaitGroup
	for i := range l.Clients {
		clients.Go(func() {
			rng := l.newRNG(i, 0)
			for ctx.Err() == nil {
				n, ok := names.allocate()
				if !ok {
					return
				}
				if err := target.Put(ctx, Key(n), values.randomSlice(rng, l.Size)); err != nil {
					cancel(fmt.Errorf("fill %s: %w", Key(n), err))
				}
			}
		})
	}
	clients.Wait()
	return context.Cause(ctx)
}
