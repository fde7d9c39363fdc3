package replication

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// slowLogInterval is the period that one summary of slow requests covers.
const slowLogInterval = time.Minute

// slowLog logs the first slow request at once, and from then on one summary per slowLogInterval until there are no more.
// Slow requests come in bursts, and a line for each would drown the log of a program that embeds the node.
//
// Only the summary of a whole interval is a warning. One slow fsync is normal, and must not make a short program print.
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
		l.log.Info("slow request", describe()...)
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

		level := slog.LevelWarn
		if err != nil {
			level = slog.LevelInfo
		}
		if count > 0 {
			l.log.Log(l.lifecycle.Context(), level, "slow requests in the last minute; showing the slowest", append([]any{slog.Int("count", count)}, attrs...)...)
		}
	}
}

// logSlow logs a request that reached slowRequestThreshold, with the latency of each replica.
func (c *Coordinator) logSlow(op string, key storage.Key, trace string, elapsed time.Duration, results []request.ReplicaResult, err error) {
	if elapsed < slowRequestThreshold {
		return
	}
	c.Counters.Slow.Add(1)
	c.slowLog.record(elapsed, func() []any { return slowAttributes(op, key, trace, elapsed, results, err) })
	c.traceSlow(op, key, trace, elapsed, results, err)
}

func slowAttributes(op string, key storage.Key, trace string, elapsed time.Duration, results []request.ReplicaResult, err error) []any {
	attrs := []any{slog.String("verb", op), datapath.AttrKey(key), slog.Duration("took", elapsed)}
	if trace != "" {
		attrs = append(attrs, slog.String("traceparent", trace))
	}
	if err != nil {
		attrs = append(attrs, datapath.AttrErr(err))
	}
	for _, r := range results {
		attrs = append(attrs, slog.Group(r.Name, slog.String("result", string(r.Result)), slog.Duration("took", r.Elapsed)))
	}
	return attrs
}

// traceSlow reconstructs a trace for a slow request that was not sampled. The per-replica results do not record when
// each RPC started, so traceSlow assumes that all RPCs started together and that the request ended with the slowest
// one.
func (c *Coordinator) traceSlow(op string, key storage.Key, traceparent string, elapsed time.Duration, results []request.ReplicaResult, err error) {
	tracer := c.dispatcher.Tracer
	if tracer == nil || tracer.Wants(traceparent) {
		return
	}

	if quorumErr, is := errors.AsType[*request.QuorumError](err); is {
		results = quorumErr.Replicas
	}
	var longest time.Duration
	for i := range results {
		longest = max(longest, results[i].Elapsed)
	}

	spanID := trace.Sampled(traceparent)
	ended := c.clock.Now()
	tracer.Record("", spanID, datapath.RequestSpan(op, key, ended.Add(-elapsed), ended, err))
	for i := range results {
		tracer.Record(spanID, "", fanout.ReplicaSpan(&results[i], ended.Add(-longest)))
	}
}
