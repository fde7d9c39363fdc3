package background

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// Event is a bit set of reasons to wake a worker.
type Event uint8

// The events that can wake a worker.
const (
	Kick         Event = 1 << iota // Worker.Kick was called
	NodeUp                         // a node that was down is reachable again
	StateChanged                   // a new cluster state has been installed
	DataLost                       // local data was found to be corrupt or rolled back
	DataRepaired                   // corrupt or rolled-back local data has been repaired
)

// UntilEvent is the delay that makes a worker sleep until the next event, without a timer.
const UntilEvent = time.Duration(math.MaxInt64)

// The bounds of the exponential backoff after a failure.
const (
	minBackoff = time.Second
	maxBackoff = 16 * time.Second
)

// WorkerOptions configure a Worker. WakeOn, WakeChan and ShareLifetimeWith are optional.
type WorkerOptions struct {
	Name   string
	Clock  clock.Clock
	Logger *slog.Logger
	// Work performs one iteration and returns the delay before the next. Its argument holds the events received since
	// the previous iteration. After an error, the delay is at most maxBackoff.
	Work     func(woken Event) (pause time.Duration, err error)
	WakeOn   Event           // the events that wake the worker, in addition to Kick
	WakeChan <-chan struct{} // an additional wake-up channel
	// ShareLifetimeWith is another worker whose lifetime this one shares. Closing either stops both.
	ShareLifetimeWith *Worker
}

// Worker runs one background task in a loop. It must be started at most once, and must be closed.
type Worker struct {
	opts  WorkerOptions
	wake  chan struct{}
	group *workerGroup

	mu          sync.Mutex // guards the fields below
	events      Event      // wake-up events received since the last iteration began
	state       request.Work
	failures    int             // consecutive failures
	logged      map[string]bool // errors logged in the current logInterval
	loggedSince time.Time       // start of the current logInterval
}

// workerGroup holds the context and goroutines of workers that share a lifetime.
type workerGroup struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// NewWorker returns a Worker that does nothing until Start is called.
func NewWorker(opts WorkerOptions) *Worker {
	w := &Worker{opts: opts, wake: make(chan struct{}, 1), state: request.Work{Name: opts.Name}}
	if opts.ShareLifetimeWith != nil {
		w.group = opts.ShareLifetimeWith.group
		return w
	}
	w.group = &workerGroup{}
	w.group.ctx, w.group.cancel = context.WithCancel(context.Background())
	return w
}

// Start starts the worker's goroutine.
func (w *Worker) Start() { w.Go(w.run) }

// Go runs f in a goroutine that Close waits for. f must return promptly once the worker's context is canceled.
func (w *Worker) Go(f func()) { w.group.wg.Go(f) }

// Kick wakes the worker. If an iteration is running, another follows immediately.
func (w *Worker) Kick() { w.notify(Kick) }

// Close cancels the worker's context and waits for all of its goroutines.
func (w *Worker) Close() {
	w.group.cancel()
	w.group.wg.Wait()
}

// Context returns the worker's context, which Close cancels.
func (w *Worker) Context() context.Context { return w.group.ctx }

// IsClosed reports whether Close has been called.
func (w *Worker) IsClosed() bool { return w.group.ctx.Err() != nil }

// notify wakes the worker if it subscribes to e. It never blocks.
func (w *Worker) notify(e Event) {
	e &= w.opts.WakeOn | Kick
	if e == 0 {
		return
	}
	w.mu.Lock()
	w.events |= e
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *Worker) run() {
	for !w.IsClosed() {
		w.mu.Lock()
		events := w.events
		w.events = 0
		w.state.Busy = true
		w.mu.Unlock()
		pause, err := w.opts.Work(events)
		w.sleep(w.recordResult(pause, err))
	}
}

// recordResult updates the worker's status after an iteration, and returns the delay before the next, including any
// backoff.
func (w *Worker) recordResult(pause time.Duration, err error) time.Duration {
	if w.IsClosed() || errors.Is(err, storage.ErrClosed) {
		err = nil
	}

	w.mu.Lock()
	w.state.Busy = false
	w.state.Error = ""
	if err == nil {
		w.failures = 0
		w.state.Since = time.Time{}
		w.mu.Unlock()
		return pause
	}

	w.state.Error = err.Error()
	if w.failures == 0 {
		w.state.Since = w.opts.Clock.Now()
	}
	backoff := min(minBackoff<<min(w.failures, 10), maxBackoff)
	w.failures++
	shouldLog := w.shouldLogLocked(err.Error())
	w.mu.Unlock()

	if shouldLog {
		w.opts.Logger.Warn("background task failed; will retry", slog.String("work", w.opts.Name), slog.String("error", err.Error()))
	}

	// Work may ask for an earlier retry than the backoff, but not for a later one.
	if pause <= 0 {
		return backoff
	}
	return min(pause, backoff)
}

// Errors are logged at a limited rate, because a failing task may be retried four times per second.
const (
	logInterval     = time.Minute
	maxLoggedErrors = 8 // distinct errors logged per logInterval; capped because messages that name a port or partition may all differ
)

// shouldLogLocked reports whether to log an error. Each distinct message is logged at most once per logInterval.
func (w *Worker) shouldLogLocked(reason string) bool {
	if now := w.opts.Clock.Now(); w.logged == nil || now.Sub(w.loggedSince) >= logInterval {
		w.loggedSince = now
		w.logged = map[string]bool{}
	}
	if w.logged[reason] || len(w.logged) == maxLoggedErrors {
		return false
	}
	w.logged[reason] = true
	return true
}

// sleep returns after the delay, on an event, or when the worker is closed.
func (w *Worker) sleep(pause time.Duration) {
	if pause <= 0 {
		return
	}

	// With UntilEvent, expired stays nil and never becomes ready.
	var expired chan struct{}
	if pause != UntilEvent {
		expired = make(chan struct{})
		timer := w.opts.Clock.AfterFunc(pause, func() { close(expired) })
		defer timer.Stop()
	}

	select {
	case <-w.wake:
	case <-w.opts.WakeChan:
	case <-expired:
	case <-w.group.ctx.Done():
	}
}

// Workers is the set of a node's workers.
type Workers []*Worker

// Start starts all workers.
func (all Workers) Start() {
	for _, w := range all {
		w.Start()
	}
}

// Wake delivers an event to the workers that subscribe to it.
func (all Workers) Wake(e Event) {
	for _, w := range all {
		w.notify(e)
	}
}

// States returns the status of each worker.
func (all Workers) States() []request.Work {
	states := make([]request.Work, len(all))
	for i, w := range all {
		w.mu.Lock()
		states[i] = w.state
		w.mu.Unlock()
	}
	return states
}

// Close cancels all workers and then waits for them.
func (all Workers) Close() {
	for _, w := range all {
		w.group.cancel()
	}
	for _, w := range all {
		w.Close()
	}
}

// Counters guards a worker's statistics struct S with a mutex. Fields of S that have metric and help tags are exported
// as metrics.
type Counters[S any] struct {
	mu    sync.Mutex
	stats S
}

// Update calls add with the lock held, so add must not block.
func (c *Counters[S]) Update(add func(*S)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	add(&c.stats)
}

// Stats returns a copy of the statistics.
func (c *Counters[S]) Stats() S {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// RunParallel calls fn for each item, with at most limit calls running concurrently. It waits for all of them and
// returns their errors in the order of items.
func RunParallel[T any](limit int, items []T, fn func(T) error) []error {
	slots := make(chan struct{}, limit)
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			errs[i] = fn(item)
		})
	}
	wg.Wait()
	return errs
}
