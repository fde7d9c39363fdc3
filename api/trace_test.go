package api_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/node/redact"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
)

func TestTrace_SampledSpansOmitTokens(t *testing.T) {
	var spans []trace.Span
	keys := &fakeNode{value: oneValue()}
	h, err := api.New(api.Options{Keys: keys, Admin: keys, Tracer: func(s trace.Span) { spans = append(spans, s) }})
	if err != nil {
		t.Fatal(err)
	}
	for _, sent := range []string{testTraceparent[:54] + "0", ""} {
		doRequest(t, h, newRequest("GET", key, "", "Traceparent", sent))
	}
	if len(spans) > 0 {
		t.Errorf("spans of unsampled requests: %+v", spans)
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", key, "", "Traceparent", testTraceparent)), 200)
	if len(spans) != 1 || spans[0].Name != "get" || fmt.Sprintf("%x", spans[0].Parent) != testTraceparent[36:52] {
		t.Fatalf("spans of a sampled get: %+v", spans)
	}
	if own := fmt.Sprintf("00-%x-%x-01", spans[0].Trace, spans[0].ID); keys.read.Trace != own {
		t.Errorf("propagated %s, want %s", keys.read.Trace, own)
	}
	for _, target := range []string{key + "?token=secret", "/secret", "/v1/tokens/secret"} {
		doRequest(t, h, newRequest("PUT", target, "secret", "Traceparent", testTraceparent, "Authorization", "Bearer secret"))
	}
	if dump := fmt.Sprintf("%+v", spans); len(spans) != 4 || strings.Contains(dump, "secret") {
		t.Errorf("spans: %s", dump)
	}
}

// The log line of an internal error has the key only in the attribute that package redact hashes.
func TestInternalError_LogOmitsKeyFromPath(t *testing.T) {
	var log bytes.Buffer
	keys := &fakeNode{err: errors.New("disk on fire")}
	redactor := redact.Redactor(func() *ring.State { return nil })
	h := must.Get(api.New(api.Options{Keys: keys, Admin: keys, Logger: slog.New(redactor.Handler(slog.NewTextHandler(&log, nil)))}))(t)
	h.ServeHTTP(httptest.NewRecorder(), newRequest("GET", "/v1/buckets/b/keys/session-5f1c", ""))
	if got := log.String(); strings.Contains(got, "session-") || !strings.Contains(got, "path=/v1/buckets/b/keys/{key} key.bucket=b key.hash=") {
		t.Errorf("logged %s", got)
	}
}
