package otlp

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/trace"
)

const (
	queueSize           = 4096             // in spans
	maxBatchSpans       = 512              // per export request
	batchDelay          = time.Second      // how long a batch waits for more spans
	sendTimeout         = 10 * time.Second // per export request, unless the environment sets another
	minRetryDelay       = time.Second      // after a retryable failure; doubles with each further one
	maxRetryDelay       = 30 * time.Second // a collector's Retry-After may exceed it
	maxRetryAfter       = time.Hour        // so that one wrong Retry-After cannot stop the export for good
	logInterval         = 10 * time.Minute // minimum time between warnings
	maxResponseBytes    = 64 << 10         // limits the header and the body of a collector's response, each
	maxLoggedErrorBytes = 256              // longer errors are truncated in the log
)

// Exporter sends a node's spans to a collector in batches.
type Exporter struct {
	url        string
	headers    map[string]string
	compress   bool
	attributes map[string]string // resource attributes from the environment, which override the node's
	resource   []slog.Attr
	log        *slog.Logger // identifies the collector by host, because its URL may contain a password
	client     http.Client
	queue      chan trace.Span
	dropped    atomic.Int64
	lastLogged time.Time // time of the last warning

	closing chan struct{}
	done    chan struct{}
	ctx     context.Context
	cancel  context.CancelFunc
}

// Parse parses a collector URL and appends /v1/traces if it is missing.
func Parse(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" {
		// Do not echo the URL: it may contain a password.
		return nil, errors.New("want the URL of a collector, such as http://127.0.0.1:4318")
	}
	if !strings.HasSuffix(u.Path, "/v1/traces") {
		u = u.JoinPath("v1/traces")
	}
	return u, nil
}

// New returns an exporter that is configured by the standard OTEL_* variables in environ. The collector's URL, if it is
// not nil, overrides the variables that select an exporter. Spans are queued until Start is called. New returns nil if
// tracing is off.
func New(collector *url.URL, environ []string, logger *slog.Logger) (*Exporter, error) {
	to, err := environment(environ).collector(collector)
	if to == nil {
		return nil, err
	}
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12}
	e := &Exporter{
		url: to.String(), log: logger.With(slog.String("collector", to.Host)), queue: make(chan trace.Span, queueSize),
		client: http.Client{
			Timeout:       sendTimeout,
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, MaxResponseHeaderBytes: maxResponseBytes, TLSClientConfig: tlsConfig},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		closing: make(chan struct{}), done: make(chan struct{}),
	}
	if err := environment(environ).configure(e, tlsConfig); err != nil {
		return nil, err
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e, nil
}

// Start starts sending spans in the background. The argument holds the OpenTelemetry resource attributes that identify
// this node.
func (e *Exporter) Start(node []slog.Attr) {
	e.resource = slices.DeleteFunc(node, func(a slog.Attr) bool { _, set := e.attributes[a.Key]; return set })
	for name, value := range e.attributes {
		e.resource = append(e.resource, slog.String(name, value))
	}
	go e.run()
}

// Add queues a span. It never blocks: if the queue is full, the span is dropped.
func (e *Exporter) Add(s trace.Span) {
	select {
	case e.queue <- s:
	default:
		e.dropped.Add(1)
	}
}

// Dropped returns the number of spans that were dropped or could not be delivered.
func (e *Exporter) Dropped() int64 { return e.dropped.Load() }

// Close flushes the queued spans, giving up when ctx is done. It must be called after Start.
func (e *Exporter) Close(ctx context.Context) {
	close(e.closing)
	defer context.AfterFunc(ctx, e.cancel)()
	<-e.done
	e.cancel()
	e.client.CloseIdleConnections()
}

func (e *Exporter) run() {
	defer close(e.done)
	for spans := e.nextBatch(); len(spans) > 0; spans = e.nextBatch() {
		e.dropped.Add(e.export(spans))
	}
}

// nextBatch waits for a span and returns it with those that arrive within batchDelay. After Close it no longer waits,
// and an empty result means that the queue is drained.
func (e *Exporter) nextBatch() (spans []trace.Span) {
	select {
	case s := <-e.queue:
		spans = append(spans, s)
	case <-e.closing:
	}

	// The delay counts from the first span, so that an idle exporter has no timer running.
	for over := time.After(batchDelay); len(spans) < maxBatchSpans; {
		select {
		case s := <-e.queue:
			spans = append(spans, s)
		case <-over:
			return spans
		case <-e.closing:
			if len(e.queue) == 0 {
				return spans
			}
		}
	}
	return spans
}

// export sends spans, retrying transient failures until the exporter is closed. It returns the number of spans that the
// collector did not accept.
func (e *Exporter) export(spans []trace.Span) (dropped int64) {
	message := encodeRequest(e.resource, spans)
	if e.compress {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write(message) // writes to a bytes.Buffer cannot fail
		_ = w.Close()
		message = compressed.Bytes()
	}

	for backoff := minRetryDelay; ; backoff = min(2*backoff, maxRetryDelay) {
		response, retryAfter, err := e.send(message)
		if err == nil { // a partial success must not be retried
			rejected, reason := decodePartialSuccess(response)
			if rejected > 0 || reason != "" {
				e.warn(fmt.Sprintf("the collector rejected %d of %d spans: %s", rejected, len(spans), reason))
			}
			return int64(min(rejected, uint64(len(spans))))
		}

		e.warn(err.Error())
		if retryAfter == noRetry {
			return int64(len(spans))
		}
		select {
		case <-time.After(retryAfter + backoff/2 + rand.N(backoff/2)): // with jitter, so that the nodes do not retry together
		case <-e.closing:
			return int64(len(spans))
		}
	}
}

func (e *Exporter) warn(reason string) {
	if now := time.Now(); now.Sub(e.lastLogged) >= logInterval {
		e.lastLogged = now
		e.log.Warn("cannot export spans; spans are dropped if rejected or once the queue is full", slog.String("error", reason[:min(len(reason), maxLoggedErrorBytes)]))
	}
}

// noRetry is the retry delay of a permanent failure.
const noRetry time.Duration = -1

// send makes one export request. After a failure, retryAfter is the minimum delay before the next attempt, or noRetry.
func (e *Exporter) send(message []byte) (body []byte, retryAfter time.Duration, err error) {
	r, err := http.NewRequestWithContext(e.ctx, http.MethodPost, e.url, bytes.NewReader(message))
	if err != nil {
		return nil, noRetry, err
	}
	for name, value := range e.headers {
		r.Header.Set(name, value)
	}
	r.Header.Set("Content-Type", "application/x-protobuf")
	if e.compress {
		r.Header.Set("Content-Encoding", "gzip")
	}

	response, err := e.client.Do(r)
	if failed, is := errors.AsType[*url.Error](err); is {
		err = failed.Err // strip the URL, which may contain credentials
	}
	if err != nil {
		return nil, 0, err
	}
	defer response.Body.Close() //nolint:errcheck // read-only
	if body, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes)); err != nil {
		return nil, 0, fmt.Errorf("read response: %w", err)
	}

	// OTLP allows a retry only after these four statuses.
	switch code := response.StatusCode; code {
	case http.StatusOK, http.StatusAccepted, http.StatusNoContent:
		return body, 0, nil
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return nil, min(parseRetryAfter(response.Header.Get("Retry-After")), maxRetryAfter), fmt.Errorf("status %d", code)
	default:
		return nil, noRetry, fmt.Errorf("status %d", code)
	}
}

// parseRetryAfter parses a number of seconds or an HTTP date (RFC 9110, 10.2.3). It returns 0 for anything else.
func parseRetryAfter(header string) time.Duration {
	if at, err := http.ParseTime(header); err == nil {
		return max(time.Until(at), 0)
	}
	seconds, _ := strconv.ParseUint(header, 10, 31) // 0 for invalid syntax, and the maximum on overflow
	return time.Duration(seconds) * time.Second
}
