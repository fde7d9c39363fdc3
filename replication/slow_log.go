package replication

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/storage/clock"
)

// slowLogInterval is the period that one summary of slow requests covers.
const slowLogInterval = time.Minute

// slowLog logs the first slow request at once, and from then on one summary per slowLogInterval until there are no more.
// Slow requests come in bursts, and a line for each would drown the log of a program that embeds the node.
type slowLog struct {
	clock     clock.Clock
	lifecycle *background.Lifecycle
	log       *slog.Logger

	mu          sync.Mutex // guards the fields below
	summarizing bool
	count       int // the requests that have not been logged
	longest     time.Duration
	attrs       []any // describe the request that took longest
}

// record logs or counts a slow request. It calls describe at most once, before it returns.
func (l *slowLog) record(elapsed time.Duration, describe func() []any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.summarizing {
		l.summarizing = true
		l.log.Warn("slow request", describe()...)
		l.lifecycle.Go(l.summarize)
		return
	}

	l.count++
	if elapsed > l.longest {
		l.longest = elapsed
		l.attrs = describe()
	}
}

// summarize logs summaries until an interval has had no slow request, or the node shuts down.
func (l *slowLog) summarize() {
	for more := true; more; {
		err := clock.Sleep(l.lifecycle.Context(), l.clock, slowLogInterval)

		l.mu.Lock()
		count, attrs := l.count, l.attrs
		l.count = 0
		l.longest = 0
		l.attrs = nil
		more = count > 0 && err == nil
		l.summarizing = more
		l.mu.Unlock()

		if count > 0 {
			l.log.Warn("slow requests in the last minute; showing the slowest", append([]any{slog.Int("count", count)}, attrs...)...)
		}
	}
}
