package metrics

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hengedb/henge/replication/request"
)

// Calls measures an embedding program's calls of Bucket methods, which bypass the HTTP server and its metrics.
type Calls struct {
	seconds  *prometheus.HistogramVec
	failures *prometheus.CounterVec

	Get, Put, Delete, Merge, Renew, Batch, Scan Verb
}

// Verb holds the series of one method. They appear with its first call, so that a server exports none.
type Verb struct {
	seconds  func() prometheus.Observer
	failures *prometheus.CounterVec // by error code
}

// NewCalls returns metrics that have no series yet.
func NewCalls() *Calls {
	c := &Calls{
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

	for verb, v := range map[string]*Verb{
		"get": &c.Get, "put": &c.Put, "delete": &c.Delete, "merge": &c.Merge, "renew": &c.Renew, "batch": &c.Batch, "scan": &c.Scan,
	} {
		v.seconds = sync.OnceValue(func() prometheus.Observer { return c.seconds.WithLabelValues(verb) })
		v.failures = c.failures.MustCurryWith(prometheus.Labels{"verb": verb})
	}
	return c
}

// MeasureScan records the time to a scan's first result, because the program paces the rest, and the scan's failure.
func (c *Calls) MeasureScan(scan iter.Seq2[request.Entry, error]) iter.Seq2[request.Entry, error] {
	return func(yield func(request.Entry, error) bool) {
		began := time.Now()
		latency := sync.OnceValue(func() time.Duration { return time.Since(began) })
		code := ""
		for entry, err := range scan {
			latency()
			code = FailureCode(err)
			if !yield(entry, err) {
				break
			}
		}
		c.Scan.Observe(latency(), code)
	}
}

// Finish records a call, and returns its error, which also matches ctx.Err() once ctx is done.
func (v Verb) Finish(ctx context.Context, began time.Time, err error) error {
	err = request.WithContextErr(ctx, err)
	v.Observe(time.Since(began), FailureCode(err))
	return err
}

// Observe records a call. code is its FailureCode.
func (v Verb) Observe(elapsed time.Duration, code string) {
	v.seconds().Observe(elapsed.Seconds())
	if code != "" {
		v.failures.WithLabelValues(code).Inc()
	}
}

// FailureCode returns the code of an error that the cluster is responsible for. It returns "" for others, such as a
// missing key, a failed condition or a canceled call.
func FailureCode(err error) string {
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return ""
	case errors.Is(err, request.ErrNoReplica): // after the read of an update, it also matches ErrNotFound
		return request.CodeOf(request.ErrNoReplica)
	case request.Retryable(err):
		return request.CodeOf(err)
	case errors.Is(err, context.DeadlineExceeded):
		return request.CodeOf(request.ErrTimeout)
	}
	return ""
}
