package otlp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/trace"
)

// fakeCollector is an http.RoundTripper that replaces the collector.
type fakeCollector func(*http.Request) (*http.Response, error)

func (c fakeCollector) RoundTrip(r *http.Request) (*http.Response, error) { return c(r) }

func respondWith(code int) (*http.Response, error) {
	return &http.Response{StatusCode: code, Body: io.NopCloser(strings.NewReader("nonsense"))}, nil
}

// withExporter runs f under synctest with a started exporter that sends to c.
func withExporter(t *testing.T, c fakeCollector, f func(t *testing.T, e *Exporter, log *bytes.Buffer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		to, err := Parse("https://user:password@collector/otlp")
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		e := must.Get(New(to, nil, slog.New(slog.NewTextHandler(&log, nil))))(t)
		e.client.Transport = c
		e.Start([]slog.Attr{slog.String("node", "n1")})
		f(t, e, &log)
	})
}

// checkDropped checks the number of dropped spans, and that exactly one line was logged, without the password.
func checkDropped(t *testing.T, e *Exporter, log *bytes.Buffer, dropped int64) {
	t.Helper()
	synctest.Wait()
	if got := e.Dropped(); got != dropped {
		t.Errorf("%d spans were dropped, want %d", got, dropped)
	}
	if text := log.String(); strings.Count(text, "\n") != 1 || strings.Contains(text, "password") {
		t.Errorf("logged:\n%s", text)
	}
}

func TestExporter_AddNeverBlocks(t *testing.T) {
	down := true
	withExporter(t, func(*http.Request) (*http.Response, error) {
		if down {
			return nil, errors.New("connection refused")
		}
		return respondWith(http.StatusOK)
	}, func(t *testing.T, e *Exporter, log *bytes.Buffer) {
		for range maxBatchSpans {
			e.Add(trace.Span{})
		}
		synctest.Wait() // the first batch has left the queue
		began := time.Now()
		for range queueSize + 7 {
			e.Add(trace.Span{})
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("Add blocked for %v", took)
		}
		time.Sleep(time.Minute)
		checkDropped(t, e, log, 7)
		down = false
		time.Sleep(time.Minute)
		e.Close(t.Context())
		checkDropped(t, e, log, 7)
	})
}

func TestExporter_DropsRejectedSpans(t *testing.T) {
	for _, code := range []int{http.StatusBadRequest, http.StatusTemporaryRedirect, http.StatusUnauthorized} {
		withExporter(t, func(*http.Request) (*http.Response, error) { return respondWith(code) }, func(t *testing.T, e *Exporter, log *bytes.Buffer) {
			for range 3 * maxBatchSpans {
				e.Add(trace.Span{})
			}
			e.Close(t.Context())
			checkDropped(t, e, log, 3*maxBatchSpans)
		})
	}
}

func TestExporter_CloseWithUnresponsiveCollector(t *testing.T) {
	withExporter(t, func(r *http.Request) (*http.Response, error) {
		<-r.Context().Done()
		return nil, context.Cause(r.Context())
	}, func(t *testing.T, e *Exporter, log *bytes.Buffer) {
		e.Add(trace.Span{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		e.Close(ctx)
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v, want at most 1s", took)
		}
		checkDropped(t, e, log, 1)
	})
}

// retryGaps returns the delays between the attempts to export a span to a collector that responds with 429 and the
// given Retry-After header.
func retryGaps(t *testing.T, attempts int, retryAfter func() string) (gaps []time.Duration) {
	t.Helper()
	var last time.Time
	withExporter(t, func(*http.Request) (*http.Response, error) {
		if !last.IsZero() {
			gaps = append(gaps, time.Since(last))
		}
		if last = time.Now(); len(gaps) == attempts-1 {
			return respondWith(http.StatusOK)
		}
		return &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {retryAfter()}}, Body: http.NoBody}, nil
	}, func(t *testing.T, e *Exporter, _ *bytes.Buffer) {
		e.Add(trace.Span{})
		time.Sleep(24 * time.Hour)
		if e.Close(t.Context()); e.Dropped() != 0 || len(gaps) != attempts-1 {
			t.Fatalf("%d spans were dropped after %d retries", e.Dropped(), len(gaps))
		}
	})
	return gaps
}

func TestExporter_HonorsRetryAfter(t *testing.T) {
	for name, tc := range map[string]struct {
		header func() string
		want   time.Duration
	}{
		"seconds":       {func() string { return "60" }, time.Minute},
		"a date":        {func() string { return time.Now().Add(5 * time.Minute).UTC().Format(http.TimeFormat) }, 5 * time.Minute},
		"a past date":   {func() string { return time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat) }, 0},
		"a huge number": {func() string { return strings.Repeat("9", 30) }, maxRetryAfter},
		"negative":      {func() string { return "-1" }, 0},
	} {
		if gap := retryGaps(t, 2, tc.header)[0]; gap <= tc.want || gap > tc.want+minRetryDelay {
			t.Errorf("%s: retried after %v, want just over %v", name, gap, tc.want)
		}
	}
}

func TestExporter_BacksOffExponentially(t *testing.T) {
	for i, gap := range retryGaps(t, 9, func() string { return "" }) {
		if limit := min(minRetryDelay<<i, maxRetryDelay); gap < limit/2 || gap > limit {
			t.Errorf("retry %d came after %v, want %v to %v", i+1, gap, limit/2, limit)
		}
	}
}

// The spans that a collector rejects in a successful response are counted and logged, and not sent again.
func TestExporter_PartialSuccess(t *testing.T) {
	for name, tc := range map[string]struct {
		response string
		dropped  int64
	}{
		"two rejected":           {"\x0a\x0b\x08\x02\x12\x07too old", 2},
		"a warning":              {"\x0a\x09\x12\x07too old", 0},
		"more than were sent":    {"\x0a\x0b\x12\x07too old\x08\x7f", 3},
		"after an unknown field": {"\x10\x05\x0a\x0b\x08\x01\x12\x07too old", 1},
	} {
		requests := 0
		withExporter(t, func(*http.Request) (*http.Response, error) {
			requests++
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(tc.response))}, nil
		}, func(t *testing.T, e *Exporter, log *bytes.Buffer) {
			for range 3 {
				e.Add(trace.Span{})
			}
			time.Sleep(time.Hour)
			e.Close(t.Context())
			if checkDropped(t, e, log, tc.dropped); requests != 1 || !strings.Contains(log.String(), "too old") {
				t.Errorf("%s: %d requests, logged %s", name, requests, log)
			}
		})
	}
}

func FuzzDecodePartialSuccess(f *testing.F) {
	f.Add([]byte("\x0a\x0b\x08\x02\x12\x07too old"))
	f.Add([]byte("\x8a\x00\x02\x08"))
	f.Fuzz(func(t *testing.T, response []byte) {
		if _, reason := decodePartialSuccess(response); !bytes.Contains(response, []byte(reason)) {
			t.Errorf("the reason %q is not in the response", reason)
		}
	})
}

func TestParse_CollectorURLs(t *testing.T) {
	for text, want := range map[string]string{
		"http://127.0.0.1:4318":            "http://127.0.0.1:4318/v1/traces",
		"http://127.0.0.1:4318/":           "http://127.0.0.1:4318/v1/traces",
		"https://cloud.example/otlp":       "https://cloud.example/otlp/v1/traces",
		"http://[::1]:4318/v1/traces":      "http://[::1]:4318/v1/traces",
		"127.0.0.1:4318":                   "",
		"collector:4318":                   "",
		"grpc://collector:4317":            "",
		"http://":                          "",
		"http://user:password@host:number": "",
	} {
		u, err := Parse(text)
		if want != "" && (err != nil || u.String() != want) {
			t.Errorf("%s: %v, %v; want %s", text, u, err, want)
		}
		if want == "" && (err == nil || strings.Contains(err.Error(), "password")) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
