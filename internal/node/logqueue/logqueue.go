// Package logqueue provides an asynchronous slog.Handler, so that a stalled log destination, such as a full pipe, a
// paused terminal or a slow disk, never blocks requests.
//
//	request ──┐
//	request ──┼──► queue of 1,024 records ──► one goroutine ──► the program's slog.Handler
//	callback ─┘         │
//	                    └ full: the record is dropped and counted
package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// maxQueued is the capacity of the queue. A busy node logs bursts of a few dozen records, and a full queue of typical
// records takes less than 1 MiB.
const maxQueued = 1024

// Handler is a slog.Handler that queues records for another handler and never blocks on it. Attribute values are read
// later on another goroutine, so callers must not modify them after logging.
type Handler struct {
	inner slog.Handler
	queue *recordQueue // shared with derived handlers
}

var _ slog.Handler = (*Handler)(nil)

// New returns a Handler that queues records for h. If h is already a Handler, New returns it, so that there is only one
// queue and one drop count.
func New(h slog.Handler) *Handler {
	if queued, ok := h.(*Handler); ok {
		return queued
	}
	return &Handler{inner: h, queue: &recordQueue{inner: h}}
}

// Enabled delegates to the wrapped handler.
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.inner.Enabled(ctx, level)
}

// Handle queues r, or drops it if the queue is full. It always returns nil.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	h.queue.enqueue(queuedRecord{ctx: context.WithoutCancel(ctx), inner: h.inner, record: r.Clone()})
	return nil
}

// WithAttrs returns a derived handler that shares the queue.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{inner: h.inner.WithAttrs(attrs), queue: h.queue}
}

// WithGroup returns a derived handler that shares the queue.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{inner: h.inner.WithGroup(name), queue: h.queue}
}

// Dropped returns the number of records that were lost because the queue was full or the wrapped handler failed.
func (h *Handler) Dropped() uint64 {
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	return h.queue.dropped
}

// Wait blocks until the queue is drained or ctx is done.
func (h *Handler) Wait(ctx context.Context) {
	h.queue.mu.Lock()
	idle := h.queue.idle
	h.queue.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

type queuedRecord struct {
	ctx    context.Context // slog passes a context with each record
	inner  slog.Handler
	record slog.Record
}

// recordQueue is a bounded queue whose writer goroutine runs only while it is not empty.
type recordQueue struct {
	inner slog.Handler // receives the warning about dropped records

	mu         sync.Mutex
	records    []queuedRecord
	idle       chan struct{} // closed when the writer exits; nil if none is running
	dropped    uint64
	unreported uint64 // dropped records for which no warning has been queued yet
}

func (q *recordQueue) enqueue(l queuedRecord) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.records) >= maxQueued {
		q.dropped++
		q.unreported++
		return
	}
	q.records = append(q.records, l)
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.writeLoop()
	}
}

// writeLoop writes records until the queue is empty.
func (q *recordQueue) writeLoop() {
	for {
		l, ok := q.dequeue()
		if !ok {
			return
		}
		if err := l.inner.Handle(l.ctx, l.record); err != nil {
			q.mu.Lock()
			q.dropped++ // only counted, because logging a warning would fail too
			q.mu.Unlock()
		}
	}
}

// dequeue removes the oldest record. If records were dropped, it uses the freed slot to queue a warning at the position
// of the gap.
func (q *recordQueue) dequeue() (queuedRecord, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.records) == 0 {
		// The queue is drained: wake the callers of Wait, and free the array.
		close(q.idle)
		q.records = nil
		q.idle = nil
		return queuedRecord{}, false
	}

	l := q.records[0]
	q.records[0] = queuedRecord{} // or the slice's array would keep the record alive
	q.records = q.records[1:]

	if ctx := context.Background(); q.unreported > 0 && q.inner.Enabled(ctx, slog.LevelWarn) {
		r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines dropped: the log destination is too slow", 0)
		r.AddAttrs(slog.Uint64("lines", q.unreported))
		q.records = append(q.records, queuedRecord{ctx: ctx, inner: q.inner, record: r})
		q.unreported = 0
	}
	return l, true
}
