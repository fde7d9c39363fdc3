package henge

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hengedb/henge/replication/request"
)

// callMetrics measures the program's calls of Bucket methods, which bypass the HTTP server and its metrics.
type callMetrics struct {
	seconds  *prometheus.HistogramVec
	failures *prometheus.CounterVec

	get, put, delete, merge, renew, batch, scan verbMetrics
}

// verbMetrics are the series of one method. They appear with its first call, so that a server exports none.
type verbMetrics struct {
	seconds  func() prometheus.Observer
	failures *prometheus.CounterVec // by error code
}

func newCallMetrics() *callMetrics {
	m := &callMetrics{
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "henge_embedded_call_seconds",
			Help:    "Duration of an embedding program's calls, by verb. For a scan, the time to its first result.",
			Buckets: []float64{.00001, .00005, .00025, .0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 60},
		}, []string{"verb"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "henge_embedded_failures_total",
			Help: "Calls of an embedding program that the cluster could not serve, by verb and error code.",
		}, []string{"verb", "code"}),
	}

	for verb, v := range map[string]*verbMetrics{
		"get": &m.get, "put": &m.put, "delete": &m.delete, "merge": &m.merge, "renew": &m.renew, "batch": &m.batch, "scan": &m.scan,
	} {
		v.seconds = sync.OnceValue(func() prometheus.Observer { return m.seconds.WithLabelValues(verb) })
		v.failures = m.failures.MustCurryWith(prometheus.Labels{"verb": verb})
	}
	return m
}

// measureScan records the time to a scan's first result, because the program paces the rest, and the scan's failure.
func (m *callMetrics) measureScan(scan iter.Seq2[Entry, error]) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		began := time.Now()
		latency := sync.OnceValue(func() time.Duration { return time.Since(began) })
		code := ""
		for entry, err := range scan {
			latency()
			code = failureCode(err)
			if !yield(entry, err) {
				break
			}
		}
		m.scan.observe(latency(), code)
	}
}

// finish records a call, and returns its error, which also matches ctx.Err() once ctx is done.
func (v verbMetrics) finish(ctx context.Context, began time.Time, err error) error {
	err = request.WithContextErr(ctx, err)
	v.observe(time.Since(began), failureCode(err))
	return err
}

func (v verbMetrics) observe(elapsed time.Duration, code string) {
	v.seconds().Observe(elapsed.Seconds())
	if code != "" {
		v.failures.WithLabelValues(code).Inc()
	}
}

// failureCode returns the code of an error that the cluster is responsible for. It returns "" for others, such as a
// missing key, a failed condition or a canceled call.
func failureCode(err error) string {
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return ""
	case errors.Is(err, ErrNoReplica): // also matches ErrNotFound
		return request.CodeOf(ErrNoReplica)
	case request.Retryable(err):
		return request.CodeOf(err)
	case errors.Is(err, context.DeadlineExceeded):
		return request.CodeOf(ErrTimeout)
	}
	return ""
}
