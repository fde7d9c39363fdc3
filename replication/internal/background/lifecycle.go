package background

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// Lifecycle ties requests and their asynchronous tasks to the lifetime of the node, so that shutdown can cancel them
// and wait for them. It is safe for concurrent use.
type Lifecycle struct {
	clock      clock.Clock
	asyncSlots chan struct{} // semaphore for tasks that continue after their request has been answered
	overflows  *atomic.Int64 // counts the background tasks that were rejected because asyncSlots was full

	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	tasks   sync.WaitGroup // requests and background tasks in progress
	closeMu sync.RWMutex   // guards closed; read-locked while adding to tasks
	closed  bool
}

// NewLifecycle returns a Lifecycle that allows up to maxAsync tasks to continue after their responses, and counts the
// tasks rejected by that limit in overflows.
func NewLifecycle(c clock.Clock, maxAsync int, overflows *atomic.Int64) *Lifecycle {
	l := &Lifecycle{clock: c, asyncSlots: make(chan struct{}, maxAsync), overflows: overflows}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Context returns a context that is canceled when the node closes.
func (l *Lifecycle) Context() context.Context { return l.ctx }

// Enter registers a task for Wait, and returns false if the node is already closed. If it returns true, the caller must
// call Done.
func (l *Lifecycle) Enter() bool {
	l.closeMu.RLock()
	defer l.closeMu.RUnlock()
	if l.closed {
		return false
	}
	l.tasks.Add(1)
	return true
}

// Done marks a task registered by Enter as finished.
func (l *Lifecycle) Done() { l.tasks.Done() }

// Go runs f in a goroutine that Wait waits for. It does nothing if the node is closed.
func (l *Lifecycle) Go(f func()) {
	l.closeMu.RLock()
	defer l.closeMu.RUnlock()
	if !l.closed {
		l.tasks.Go(f)
	}
}

// WithTimeout returns a request context that is canceled after d or when the node closes.
func (l *Lifecycle) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	// The compiler inlines this, so that the cancel function of most callers is not allocated.
	t := clock.NewTimeout(ctx, l.ctx, l.clock, d)
	return t, t.Cancel
}

// ContextErr returns the error for a request whose context is done: request.ErrTimeout if its deadline has passed,
// request.ErrClosed if the node is closing, and otherwise the cause of the caller's cancellation.
func (l *Lifecycle) ContextErr(ctx context.Context) error {
	cause := context.Cause(ctx)
	switch {
	case errors.Is(cause, context.DeadlineExceeded):
		return request.ErrTimeout
	case l.ctx.Err() != nil:
		return request.ErrClosed
	}
	return cause
}

// ReserveAsync reserves a slot for work that continues after a request has been answered, such as collecting late acks.
// The caller releases the slot by calling end. It returns request.ErrOverload if all slots are in use, as happens when
// a replica stays slow, and request.ErrClosed if the node is closed.
func (l *Lifecycle) ReserveAsync() (end func(), err error) {
	select {
	case l.asyncSlots <- struct{}{}:
	default:
		l.overflows.Add(1)
		return nil, request.ErrOverload
	}
	if !l.Enter() {
		<-l.asyncSlots
		return nil, request.ErrClosed
	}
	return func() { <-l.asyncSlots; l.tasks.Done() }, nil
}

// GoOrElse runs f in the background. If the limit on background tasks is reached, it calls fallback synchronously
// instead, so fallback must not wait for other nodes. If the node is closed, it calls neither.
func (l *Lifecycle) GoOrElse(f, fallback func()) {
	end, err := l.ReserveAsync()
	switch {
	case errors.Is(err, request.ErrOverload):
		fallback()
	case err == nil:
		go func() {
			defer end()
			f()
		}()
	}
}

// Close cancels the context and rejects new tasks, but does not wait for running ones. A second call returns
// request.ErrClosed.
func (l *Lifecycle) Close() error {
	l.closeMu.Lock()
	wasClosed := l.closed
	l.closed = true
	l.closeMu.Unlock()
	if wasClosed {
		return request.ErrClosed
	}
	l.cancel()
	return nil
}

// Wait blocks until all tasks have finished.
func (l *Lifecycle) Wait() { l.tasks.Wait() }
