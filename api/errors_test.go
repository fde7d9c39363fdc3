package api_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Each error from the store maps to the same status and code on every route.
func TestErrors_StatusAndCode(t *testing.T) {
	const (
		reads  = 1 << iota // GET and HEAD of a key
		others             // listings and explanations
		puts
		deletes
		merges
	)
	for name, tc := range map[string]struct {
		err    error
		of     int
		status int
		code   string
		after  string
	}{
		"key not found":             {request.ErrNotFound, reads, 404, "not_found", ""},
		"bucket not found":          {request.ErrNoBucket, reads | others | puts | deletes | merges, 404, "no_bucket", ""},
		"too many siblings":         {request.ErrSiblingLimit, puts, 409, "sibling_limit", ""},
		"quota exceeded":            {request.ErrQuotaExceeded, puts | merges, 409, "quota_exceeded", ""},
		"write conflict":            {request.ErrWriteConflict, puts | deletes | merges, 409, "write_conflict", ""},
		"document full":             {request.ErrDocumentFull, puts | merges, 409, "document_full", ""},
		"counter overflow":          {request.ErrOverflow, merges, 409, "counter_overflow", ""},
		"not a document":            {request.ErrNotDocument, puts | merges, 422, "not_a_document", ""},
		"invalid update":            {request.ErrBadUpdate, merges, 422, "bad_update", ""},
		"bucket not mergeable":      {request.ErrNotMergeable, merges, 405, "not_mergeable", ""},
		"context required":          {request.ErrContextRequired, puts, 428, "context_required", ""},
		"the node is overloaded":    {request.ErrOverload, reads | others | puts | deletes | merges, 503, "overload", "1"},
		"the node is not ready":     {request.ErrNotReady, reads | others | puts | deletes | merges, 503, "not_ready", "1"},
		"the node is closing":       {request.ErrClosed, reads | others | puts | deletes | merges, 503, "closed", "1"},
		"the disk failed":           {request.ErrStoreFailed, reads | others | puts | deletes | merges, 503, "store_failed", ""},
		"corrupt replica":           {request.ErrCorrupt, reads | others | puts | deletes | merges, 503, "corrupt", ""},
		"the disk is full":          {request.ErrFull, puts | deletes | merges, 507, "disk_full", ""},
		"no quorum":                 {quorumError(), reads | others | puts | deletes | merges, 503, "quorum", ""},
		"no quorum due to overload": {quorumError(request.ErrOverload), reads | puts | deletes | merges, 503, "quorum", "1"},
		"no quorum due to timeout":  {quorumError(request.ErrTimeout), reads | others | puts | deletes | merges, 504, "quorum", ""},
		"request timed out":         {request.ErrTimeout, reads | others | puts | deletes | merges, 504, "timeout", ""},
		"unknown error":             {errors.New("surprise"), reads | others | puts | deletes | merges, 500, "internal", ""},
		"wrapped error":             {fmt.Errorf("layer: %w", request.ErrOverload), reads | puts, 503, "overload", "1"},
		"value too large":           {request.ErrTooLarge, puts | merges, 413, "too_large", ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newServer(t, &fakeNode{err: tc.err})
			for _, r := range []struct {
				of      int
				request *http.Request
			}{
				{reads, newRequest("GET", key, "")},
				{reads, newRequest("HEAD", key, "")},
				{others, newRequest("GET", "/v1/buckets/default/keys", "")},
				{others, newRequest("GET", "/v1/buckets/default/explain/k", "")},
				{others, newRequest("HEAD", "/v1/buckets/default/keys", "")},
				{others, newRequest("HEAD", "/v1/buckets/default/explain/k", "")},
				{puts, newRequest("PUT", key, "v")},
				{deletes, newRequest("DELETE", key, "")},
				{merges, newRequest("PATCH", key, "{}", "Content-Type", wire.Update)},
			} {
				if r.of&tc.of == 0 {
					continue
				}
				resp := requireStatus(t, doRequest(t, h, r.request), tc.status)
				p := decodeProblem(t, resp)
				if p.Code != tc.code || resp.Header.Get("Retry-After") != tc.after {
					t.Errorf("%s: code %q, Retry-After %q; want %q, %q", r.request.Method, p.Code, resp.Header.Get("Retry-After"), tc.code, tc.after)
				}
				want := request.OutcomeOf(tc.err) // what an embedded caller would learn
				if r.of&(reads|others) != 0 {
					want = request.None
				}
				if p.Outcome != want {
					t.Errorf("%s: outcome %q, want %q", r.request.Method, p.Outcome, want)
				}
			}
		})
	}
}

// A quorum error lists each replica's result, and reports that the write may have been stored.
func TestErrors_QuorumListsReplicas(t *testing.T) {
	h := newServer(t, &fakeNode{err: quorumError(request.ErrTimeout)})
	p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v", "Traceparent", testTraceparent)), 504))
	if p.Acks == nil || *p.Acks != 1 || p.Required == nil || *p.Required != 2 || p.Outcome != request.Unknown || !p.Retryable {
		t.Errorf("problem %+v", p)
	}
	want := []problem.Replica{
		{Node: 1, Name: "n1", Role: "primary", Result: "ok", Millis: 1.5},
		{Node: 2, Name: "n2", Role: "fallback", Result: "timeout", Detail: "silent"},
	}
	if len(p.Replicas) != 2 || p.Replicas[0] != want[0] || p.Replicas[1] != want[1] {
		t.Errorf("replicas %+v, want %+v", p.Replicas, want)
	}
	if p.Instance != "4bf92f3577b34da6a3ce929d0e0e4736" {
		t.Errorf("instance %q is not the trace id", p.Instance)
	}
}

// ambiguousError rejects a write that another coordinator may already have applied.
type ambiguousError struct{ error }

func (u ambiguousError) Unwrap() error               { return u.error }
func (ambiguousError) WriteOutcome() request.Outcome { return request.Unknown }

func TestErrors_AmbiguousOutcome(t *testing.T) {
	for status, err := range map[int]error{
		400: request.ErrBadContext, 404: request.ErrNoBucket, 409: request.ErrSiblingLimit, 412: request.ErrPrecondition,
		413: request.ErrTooLarge, 428: request.ErrContextRequired,
	} {
		h := newServer(t, &fakeNode{err: ambiguousError{err}})
		p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v", "If-None-Match", "*")), status))
		if p.Outcome != request.Unknown {
			t.Errorf("%v: outcome %q", err, p.Outcome)
		}
	}
}

const testTraceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func TestTrace_PropagatedOrStarted(t *testing.T) {
	for name, tc := range map[string]struct {
		sent []string
		kept bool
	}{
		"valid traceparent":             {[]string{testTraceparent}, true},
		"future version":                {[]string{"01" + testTraceparent[2:] + "-more"}, true},
		"none":                          {nil, false},
		"two":                           {[]string{testTraceparent, testTraceparent}, false},
		"uppercase hex":                 {[]string{"00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01"}, false},
		"zero trace ID":                 {[]string{"00-00000000000000000000000000000000-00f067aa0ba902b7-01"}, false},
		"zero parent ID":                {[]string{"00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01"}, false},
		"forbidden version ff":          {[]string{"ff" + testTraceparent[2:]}, false},
		"truncated traceparent":         {[]string{testTraceparent[:54]}, false},
		"version 00 with extra fields":  {[]string{testTraceparent + "-more"}, false},
		"future version without a dash": {[]string{"01" + testTraceparent[2:] + "more"}, false},
		"future version with a control character": {[]string{"01" + testTraceparent[2:] + "-\x01"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			keys := &fakeNode{value: oneValue()}
			r := newRequest("GET", key, "")
			for _, sent := range tc.sent {
				r.Header.Add("Traceparent", sent)
			}
			doRequest(t, newServer(t, keys), r)
			got := keys.read.Trace
			if kept := len(tc.sent) == 1 && got == tc.sent[0]; kept != tc.kept {
				t.Errorf("sent %q, propagated %q", tc.sent, got)
			}
			if len(got) < len(testTraceparent) {
				t.Errorf("propagated %q: want a valid traceparent", got)
			}
		})
	}
}

// The client's default timeout applies only if neither the query nor the cluster settings specify one.
func TestParams_DefaultTimeoutPrecedence(t *testing.T) {
	const header = "Henge-Default-Timeout"
	for name, tc := range map[string]struct {
		query   string
		cluster int64 // milliseconds
		want    time.Duration
	}{
		"alone":                    {"", 0, 5 * time.Second},
		"with a timeout parameter": {"?timeout=2s", 0, 2 * time.Second},
		"with a cluster setting":   {"", 3000, 0}, // the coordinator applies the setting
		"with both":                {"?timeout=2s", 3000, 2 * time.Second},
	} {
		keys := &fakeNode{value: oneValue(), settings: ring.Settings{TimeoutMillis: tc.cluster}}
		h := newServer(t, keys)
		for _, method := range []string{"GET", "HEAD", "PUT", "DELETE"} {
			keys.read, keys.write = request.ReadOptions{}, request.WriteOptions{}
			doRequest(t, h, newRequest(method, key+tc.query, "", header, "5s"))
			if got := keys.read.Timeout + keys.write.Timeout; got != tc.want {
				t.Errorf("%s: %s has the timeout %v, want %v", name, method, got, tc.want)
			}
			if p := doRequest(t, h, newRequest(method, key, "", header, "2m")); p.StatusCode != 400 || method != "HEAD" && decodeProblem(t, p).Field != header {
				t.Errorf("%s with a default of two minutes: status %d: %s", method, p.StatusCode, p.body)
			}
		}
	}
}

func TestParams_RejectedByCoordinator(t *testing.T) {
	h := newServer(t, &fakeNode{err: request.ErrBadParam})
	for _, tc := range []struct{ method, query, want string }{
		{"GET", "?r=3", "r"},
		{"GET", "?conflicts=true", "conflicts"},
		{"GET", "?conflicts=true&r=3", "r"},
		{"GET", "?strict=false", "strict"},
		{"PUT", "?w=3&sync=false", "w"},
		{"PUT", "?sync=false", "sync"},
		{"DELETE", "?strict=false", "strict"},
	} {
		if p := decodeProblem(t, doRequest(t, h, newRequest(tc.method, key+tc.query, ""))); p.Field != tc.want {
			t.Errorf("%s %s: the field is %q, want %q", tc.method, tc.query, p.Field, tc.want)
		}
	}
}

func TestParams_PassedToCoordinator(t *testing.T) {
	keys := &fakeNode{value: oneValue()}
	h := newServer(t, keys)
	doRequest(t, h, newRequest("HEAD", key+"?r=quorum&strict=true&timeout=2s", ""))
	read := keys.read
	read.Trace = ""
	if want := (request.ReadOptions{R: request.Quorum, Strict: request.On, Timeout: 2e9, NoValue: true}); read != want {
		t.Errorf("head has options %+v, want %+v", read, want)
	}
	doRequest(t, h, newRequest("GET", key, ""))
	if keys.read.NoValue || keys.read.R != request.Default || keys.read.Strict != request.Unset {
		t.Errorf("default get has options %+v", keys.read)
	}
	doRequest(t, h, newRequest("GET", key+"?conflicts=true", ""))
	if !keys.read.Conflicts {
		t.Errorf("get with conflicts has options %+v", keys.read)
	}
	doRequest(t, h, newRequest("PUT", key+"?w=2&strict=false&sync=false&timeout=250", "v", "If-Match", `"t"`))
	w := keys.write
	if w.W != 2 || w.Strict != request.Off || w.Unsynced != request.On || w.Timeout != 250e6 || w.IfMatch != "t" {
		t.Errorf("put has options %+v", w)
	}
	doRequest(t, h, newRequest("GET", "/v1/buckets/b/keys?prefix=a%2F&cursor=YQ&limit=7&values=true&timeout=3s", ""))
	want := request.ScanOptions{Prefix: "a/", Cursor: "YQ", Limit: 7, Values: true, Timeout: 3e9, AnyOrder: true}
	if keys.scan.Page = nil; keys.scan != want || keys.bucket != "b" {
		t.Errorf("listing has options %+v on %q, want %+v", keys.scan, keys.bucket, want)
	}
}
