package problem_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/request"
)

// roundTrip writes err as a response and decodes it as a client would.
func roundTrip(t *testing.T, err error) (*httptest.ResponseRecorder, *problem.Error) {
	t.Helper()
	w := httptest.NewRecorder()
	problem.Write(w, problem.Of(err))
	return w, problem.Decode(w.Code, w.Header().Get("Content-Type"), w.Body.Bytes())
}

// Every sentinel can be recovered from the response body, and from the header alone.
func TestTable_RoundTrip(t *testing.T) {
	codes := make(map[string]bool)
	for _, row := range problem.Table() {
		t.Run(row.Code, func(t *testing.T) {
			if codes[row.Code] {
				t.Errorf("duplicate code %q", row.Code)
			}
			codes[row.Code] = true
			err := fmt.Errorf("layer: %w", row.Err)
			w, got := roundTrip(t, err)
			if w.Code != row.Status || got.Status != row.Status || got.Code != row.Code || got.Title != row.Title || got.Field != row.Field {
				t.Errorf("got %+v, want row %+v", got.Problem, row)
			}
			if !errors.Is(got, row.Err) || got.Error() != err.Error() {
				t.Errorf("decoded as %v", got)
			}
			if want := request.Retryable(err); got.Retryable != want {
				t.Errorf("retryable %v, want %v", got.Retryable, want)
			}
			after := ""
			if row.After > 0 {
				after = strconv.Itoa(int(row.After / time.Second))
			}
			if got := w.Header().Get("Retry-After"); got != after {
				t.Errorf("Retry-After %q, want %q", got, after)
			}
			bare := problem.Bare(w.Code, w.Header().Get(problem.Header))
			if !errors.Is(bare, row.Err) || bare.Status != row.Status || bare.Outcome != request.None {
				t.Errorf("decoded from the header alone as %+v", bare)
			}
			for _, other := range problem.Table() {
				if errors.Is(got, other.Err) != errors.Is(row.Err, other.Err) {
					t.Errorf("errors.Is(decoded, %v) = %v, unlike the original", other.Err, errors.Is(got, other.Err))
				}
			}
		})
	}
}

// ambiguousError rejects a write that another coordinator may already have applied.
type ambiguousError struct{ error }

func (u ambiguousError) Unwrap() error               { return u.error }
func (ambiguousError) WriteOutcome() request.Outcome { return request.Unknown }

// A 4xx has outcome None, unless it is a write conflict or the error states that the write may have been stored.
func TestOf_KeepsExplicitOutcome(t *testing.T) {
	for _, row := range problem.Table() {
		if _, got := roundTrip(t, ambiguousError{row.Err}); got.Status != row.Status || got.WriteOutcome() != request.Unknown {
			t.Errorf("%s with unknown outcome decoded as %+v", row.Code, got.Problem)
		}
		want := request.None
		if errors.Is(row.Err, request.ErrWriteConflict) {
			want = request.Unknown
		}
		if _, got := roundTrip(t, row.Err); row.Status < 499 && got.WriteOutcome() != want {
			t.Errorf("%s decoded with outcome %s, want %s", row.Code, got.WriteOutcome(), want)
		}
	}
}

func TestTable_CoversRequestErrors(t *testing.T) {
	for _, f := range request.Faults() {
		if p := problem.Of(f.Err); p.Code != f.Code || p.Status != f.Status {
			t.Errorf("%v: got code %q and status %d, want %q and %d", f.Err, p.Code, p.Status, f.Code, f.Status)
		}
	}
}

func TestDecode_QuorumError(t *testing.T) {
	quorumErr := &request.QuorumError{
		Outcome: request.Unknown, Need: 2, Got: 1, Causes: []error{request.ErrTimeout, request.ErrFull},
		Replicas: []request.ReplicaResult{
			{Node: 0xa1, Name: "n1", Role: request.Primary, Result: request.ResultOK, Elapsed: 1500 * time.Microsecond},
			{Node: 0xa2, Name: "n2", Role: request.Fallback, Result: request.ResultRefused, Detail: "disk full"},
		},
	}
	w, got := roundTrip(t, fmt.Errorf("put: %w", quorumErr))
	var back *request.QuorumError
	if !errors.As(got, &back) || w.Code != http.StatusGatewayTimeout {
		t.Fatalf("status %d: %v", w.Code, got)
	}
	if diff := cmp.Diff(*quorumErr, *back, cmpopts.EquateErrors()); diff != "" {
		t.Errorf("(-sent +decoded):\n%s", diff)
	}
	if !errors.Is(got, request.ErrQuorum) || !errors.Is(got, request.ErrTimeout) || !errors.Is(got, request.ErrFull) || request.OutcomeOf(got) != request.Unknown {
		t.Errorf("decoded error lost a sentinel or its outcome: %v", got)
	}
}

func TestDecode_UndecidedError(t *testing.T) {
	for _, outcome := range []request.Outcome{request.None, request.Unknown} {
		undecided := request.UndecidedError{Voters: 5, Answered: 2, Needed: 3, Outcome: outcome}
		w, got := roundTrip(t, fmt.Errorf("create bucket: %w", &undecided))
		back, ok := errors.AsType[*request.UndecidedError](got)
		if !ok || *back != undecided || !errors.Is(got, request.ErrNotReady) || w.Code != http.StatusServiceUnavailable {
			t.Errorf("%+v decoded as %+v with status %d: %v", undecided, back, w.Code, got)
		}
		if request.OutcomeOf(got) != outcome || !got.Retryable {
			t.Errorf("outcome %s and retryable %v, want %s and true", request.OutcomeOf(got), got.Retryable, outcome)
		}
	}
	if _, plain := roundTrip(t, request.ErrNotReady); plain.Voters != nil {
		t.Errorf("plain ErrNotReady has voters: %+v", plain.Voters)
	}
}

// A 404 for a miss that only fallbacks reported is decoded like the 503 of other reads, because the key may exist.
func TestDecode_NotFoundOnFallbacks(t *testing.T) {
	miss := fmt.Errorf("%w: %w", request.ErrNotFound, request.ErrNoReplica)
	if p := problem.Of(miss); p.Code != "not_found" || p.Status != http.StatusNotFound || !p.NoReplica {
		t.Errorf("encoded as %+v", p)
	}
	got := problem.As(problem.Of(miss))
	if got.Status != http.StatusServiceUnavailable || errors.Is(got, request.ErrNotFound) || !errors.Is(got, request.ErrNoReplica) {
		t.Errorf("decoded as %+v", got.Problem)
	}
	if _, plain := roundTrip(t, request.ErrNotFound); plain.NoReplica || errors.Is(plain, request.ErrNoReplica) {
		t.Errorf("plain ErrNotFound decoded as %+v", plain.Problem)
	}
}

func TestOf_ErrorsWithoutRow(t *testing.T) {
	for name, tc := range map[string]struct {
		err    error
		status int
		code   string
	}{
		"unknown error":     {errors.New("surprise"), 500, "internal"},
		"deadline exceeded": {context.DeadlineExceeded, 504, "timeout"},
		"client canceled":   {context.Canceled, 499, "canceled"},
		"canceled quorum":   {&request.QuorumError{Causes: []error{context.Canceled}}, 499, "quorum"},
		"field error":       {problem.Field("r", request.ErrBadParam), 400, "bad_knob"},
	} {
		if p := problem.Of(tc.err); p.Status != tc.status || p.Code != tc.code {
			t.Errorf("%s: %d %s, want %d %s", name, p.Status, p.Code, tc.status, tc.code)
		}
	}
	if !problem.Of(context.DeadlineExceeded).Retryable {
		t.Error("an exceeded deadline is not retryable")
	}
	if problem.Of(errors.New("surprise")).Outcome != request.Unknown {
		t.Error("the outcome of an unknown error is not Unknown")
	}
	if problem.Field("r", nil) != nil {
		t.Error("Field wrapped a nil error")
	}
}

func TestDecode_ForeignResponse(t *testing.T) {
	for name, tc := range map[string]struct{ contentType, body string }{
		"proxy error page":     {"text/html", "<html>"},
		"other JSON":           {"application/json", `{"code":"timeout"}`},
		"problem without code": {problem.ContentType, `{"title":"no code"}`},
		"truncated problem":    {problem.ContentType, `{"code":"not_f`},
		"no content type":      {"", ""},
	} {
		got := problem.Decode(502, tc.contentType, []byte(tc.body))
		if got.Status != 502 || got.Code != "" || request.OutcomeOf(got) != request.Unknown || !got.Retryable || got.Error() == "" {
			t.Errorf("%s: %+v", name, got)
		}
	}
	plain := problem.Decode(400, "text/plain; charset=utf-8", []byte("use https\nor else"))
	if got := plain.Error(); got != "HTTP status 400 Bad Request: use https" {
		t.Errorf("plain-text response decoded as %q", got)
	}
	newer := problem.Decode(503, problem.ContentType, []byte(`{"code":"of_a_newer_version","detail":"d","outcome":"none","retryable":true}`))
	if newer.Unwrap() != nil || !newer.Retryable || newer.Error() != "d" || request.OutcomeOf(newer) != request.None {
		t.Errorf("code of a newer release decoded as %+v", newer)
	}
}

// FuzzDecode checks that any response, from a node or a proxy, decodes to a well-formed Error.
func FuzzDecode(f *testing.F) {
	for _, row := range problem.Table() {
		body, err := json.Marshal(problem.Of(row.Err))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(row.Status, problem.ContentType, body)
	}
	f.Add(503, problem.ContentType, []byte(`{"code":"quorum","causes":["quorum","timeout"],"replicas":[{"ms":1e308},{"ms":-1}],"acks":-5}`))
	f.Fuzz(func(t *testing.T, status int, contentType string, body []byte) {
		e := problem.Decode(status, contentType, body)
		if e.Error() == "" || e.Status != status {
			t.Errorf("%+v", e)
		}
		if o := request.OutcomeOf(e); o != request.None && o != request.Unknown {
			t.Errorf("outcome %q", o)
		}
		if quorumErr, ok := errors.AsType[*request.QuorumError](e); ok {
			for _, r := range quorumErr.Replicas {
				if r.Elapsed < 0 || r.Elapsed > time.Hour {
					t.Errorf("elapsed %v", r.Elapsed)
				}
			}
		}
	})
}
