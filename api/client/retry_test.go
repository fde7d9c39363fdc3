package client_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// fakeNode returns scripted responses and records the requests.
type fakeNode struct {
	mu       sync.Mutex
	ops      []string // operation IDs
	requests int
	errs     []error // returned in order, followed by successes
	raw      func(http.ResponseWriter)
}

func (s *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/livez" || r.URL.Path == wire.NodeLive || r.URL.Path == wire.Layout { // a frame upgrade or a health check
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ops = append(s.ops, r.Header.Get(wire.Operation))
	s.requests++
	if s.raw != nil {
		s.raw(w)
		return
	}
	if len(s.errs) > 0 {
		err := s.errs[0]
		s.errs = s.errs[1:]
		problem.Write(w, problem.Of(err))
		return
	}
	h := w.Header()
	h.Set("Henge-Acks", "1/1; primary=1; durable=1; hinted=0")
	h.Set("Henge-Need", "1")
	h.Set("Henge-Siblings", "1")
	h.Set("Henge-Answers", "1/1; primary=1")
	if client.MethodOf(r) == http.MethodPut {
		w.WriteHeader(http.StatusNoContent)
	}
}

func lostQuorum(outcome request.Outcome) error {
	return &request.QuorumError{Outcome: outcome, Need: 2, Got: 1, Replicas: []request.ReplicaResult{{Node: 1, Name: "n1", Role: request.Primary, Result: request.ResultDown, Detail: "why"}}}
}

func TestRetry_OutcomesAndOperationID(t *testing.T) {
	for name, tc := range map[string]struct {
		errs     []error
		requests int
		is       error
		outcome  request.Outcome
	}{
		"a success":                      {nil, 1, nil, request.Done},
		"brief overload":                 {[]error{request.ErrOverload}, 2, nil, request.Done},
		"sustained overload":             {slices.Repeat([]error{request.ErrOverload}, 9), 10, nil, request.Done},
		"a lost quorum, then a success":  {[]error{lostQuorum(request.Unknown)}, 2, nil, request.Done},
		"a full disk, then a success":    {[]error{request.ErrFull}, 2, nil, request.Done},
		"a failed precondition is final": {[]error{request.ErrPrecondition}, 1, request.ErrPrecondition, request.None},
		"a bad context is final":         {[]error{request.ErrBadContext}, 1, request.ErrBadContext, request.None},
		"repeated lost quorums":          {slices.Repeat([]error{lostQuorum(request.None)}, 9), 4, request.ErrQuorum, request.None},
		"lost quorums, one ambiguous":    {append([]error{lostQuorum(request.Unknown)}, slices.Repeat([]error{lostQuorum(request.None)}, 9)...), 4, request.ErrQuorum, request.Unknown},
		"a failed precondition after an ambiguous attempt": {
			[]error{lostQuorum(request.Unknown), request.ErrPrecondition}, 2, request.ErrWriteConflict, request.Unknown,
		},
		"a rejection after an ambiguous attempt": {
			[]error{lostQuorum(request.Unknown), request.ErrSiblingLimit}, 2, request.ErrSiblingLimit, request.Unknown,
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			s := &fakeNode{errs: tc.errs}
			_, err := dialInBubble(t, s).Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{})
			if !errors.Is(err, tc.is) || henge.OutcomeOf(err) != tc.outcome {
				t.Errorf("%v, outcome %s; want %v, %s", err, henge.OutcomeOf(err), tc.is, tc.outcome)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if ids := slices.Compact(slices.Clone(s.ops)); s.requests != tc.requests || len(ids) != 1 || ids[0] == "" {
				t.Errorf("%d requests with operation IDs %q; want %d with one ID", s.requests, s.ops, tc.requests)
			}
		}))
	}
}

// A call retries overload errors until it times out, and honors Retry-After.
func TestRetry_OverloadUntilTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := &fakeNode{errs: slices.Repeat([]error{request.ErrOverload}, 999)}, time.Now()
		_, err := dialInBubble(t, s).Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{Timeout: 30 * time.Second})
		if !errors.Is(err, request.ErrOverload) || henge.OutcomeOf(err) != henge.None || len(err.Error()) > 300 {
			t.Errorf("%v, outcome %s", err, henge.OutcomeOf(err))
		}
		if took := time.Since(began); took < 30*time.Second || took > 31*time.Second || s.requests < 30 || s.requests > 62 {
			t.Errorf("%d requests in %v", s.requests, took)
		}
	})
}

// A pooled connection breaks during a put and the node is gone. The outcome must be unknown, even if net/http resends
// the request by itself and reports only the failed dial.
func TestRetry_BrokenPooledConnection(t *testing.T) {
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- respondOnceThenExit(l) }()
	c := openClient(t, client.Options{URLs: []string{"http://" + l.Addr().String()}, Pinned: true, Attempts: 1})
	if _, err := c.Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	_, err = c.Bucket("b").Put(t.Context(), "k", []byte("w"), henge.WriteOptions{})
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	if henge.OutcomeOf(err) != henge.Unknown {
		t.Errorf("%v, outcome %s; want unknown, because the node received the whole request", err, henge.OutcomeOf(err))
	}
}

// respondOnceThenExit responds to one put, reads a second and closes the connection.
func respondOnceThenExit(l net.Listener) error {
	c, err := l.Accept()
	if err != nil {
		return err
	}
	if err := l.Close(); err != nil {
		return err
	}
	from := bufio.NewReader(c)
	for i := range 2 {
		r, err := http.ReadRequest(from)
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return err
		}
		if i == 0 {
			_, err := io.WriteString(c, "HTTP/1.1 204 No Content\r\nHenge-Acks: 1/1; primary=1; durable=1; hinted=0\r\nHenge-Need: 1\r\nHenge-Siblings: 1\r\n\r\n")
			if err != nil {
				return err
			}
		}
	}
	return c.Close()
}

func TestRetry_SingleAttempt(t *testing.T) {
	s := &fakeNode{errs: []error{lostQuorum(request.Unknown), request.ErrOverload}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	c := openClient(t, client.Options{URLs: []string{server.URL}, Pinned: true, Attempts: 1})
	for i, want := range []error{request.ErrQuorum, request.ErrOverload, nil} {
		_, err := c.Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{})
		if !errors.Is(err, want) || s.requests != i+1 {
			t.Errorf("put %d: %v after %d requests in all; want %v after %d", i+1, err, s.requests, want, i+1)
		}
	}
}

// A QuorumError keeps its per-replica results over HTTP.
func TestRetry_PreservesQuorumError(t *testing.T) {
	s := &fakeNode{errs: slices.Repeat([]error{lostQuorum(request.None)}, 9)}
	_, err := dial(t, s).Bucket("b").Get(t.Context(), "k", henge.ReadOptions{})
	var lost *henge.QuorumError
	if !errors.As(err, &lost) || lost.Need != 2 || lost.Got != 1 || len(lost.Replicas) != 1 || lost.Replicas[0].Detail != "why" {
		t.Fatalf("%v", err)
	}
}

// The client fails over from a dead node, and reports every attempt if all nodes are dead.
func TestRetry_FailsOverFromDeadNode(t *testing.T) {
	node := openNode(t)
	live := dial(t, node.Handler(), http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	for i := range 20 {
		mustPut(t, live.Bucket("b"), fmt.Sprint(i), "v", henge.WriteOptions{})
	}
	c, err := client.New(client.Options{URLs: []string{"http://127.0.0.1:1", "http://127.0.0.1:2"}, Pinned: true})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{})
	var call *client.Error
	if !errors.As(err, &call) || henge.OutcomeOf(err) != henge.None || len(call.Tries) < 2 || !strings.Contains(err.Error(), "127.0.0.1:2") {
		t.Errorf("all nodes down: %v, outcome %s; want none, because nothing was sent", err, henge.OutcomeOf(err))
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if _, err := c.Bucket("b").Get(t.Context(), "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if err := c.Close(); !errors.Is(err, henge.ErrClosed) {
		t.Errorf("second Close: %v", err)
	}
}

// A canceled put returns the context's cause and an unknown outcome.
func TestPut_Canceled(t *testing.T) {
	reached := make(chan struct{})
	c := dial(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		close(reached)
		<-r.Context().Done()
	}))
	errInjected := errors.New("planted")
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() { <-reached; cancel(errInjected) }()
	_, err := c.Bucket("b").Put(ctx, "k", []byte("v"), henge.WriteOptions{Timeout: time.Minute})
	if !errors.Is(err, errInjected) || henge.OutcomeOf(err) != henge.Unknown {
		t.Errorf("%v, outcome %s", err, henge.OutcomeOf(err))
	}
}

// Oversized and malformed responses are errors, and are read with bounded memory.
func TestResponse_MalformedOrOversized(t *testing.T) {
	must.SkipUnlessLong(t)
	endless := func(w http.ResponseWriter) {
		w.Header().Set("Henge-Siblings", "1")
		piece := bytes.Repeat([]byte("x"), 1<<20)
		for range 97 {
			if _, err := w.Write(piece); err != nil {
				return
			}
		}
	}

	// The error of a get says what is wrong with the response.
	for name, tc := range map[string]struct {
		raw  func(http.ResponseWriter)
		want string
	}{
		"huge Content-Length":          {func(w http.ResponseWriter) { w.Header().Set("Content-Length", "99999999999") }, "limit"},
		"unbounded body":               {endless, "more than"},
		"siblings are not JSON":        {func(w http.ResponseWriter) { _, _ = w.Write([]byte("<html>")) }, "malformed"},
		"invalid Henge-Answers header": {func(w http.ResponseWriter) { w.Header().Set("Henge-Answers", "many") }, "malformed"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := dial(t, &fakeNode{raw: tc.raw}).Bucket("b").Get(t.Context(), "k", henge.ReadOptions{Timeout: 30 * time.Second})
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%v", err)
			}
		})
	}

	// A redirect is an error, and is not followed.
	elsewhere := &fakeNode{raw: func(w http.ResponseWriter) {
		w.Header().Set("Location", "/login")
		w.Header().Set("Henge-Siblings", "1")
		w.WriteHeader(http.StatusFound)
	}}
	c := dial(t, elsewhere)
	if _, err := c.Bucket("b").Get(t.Context(), "k", henge.ReadOptions{}); err == nil || !strings.Contains(err.Error(), "302") {
		t.Errorf("redirected get: %v", err)
	}
	if err := c.DropBucket(t.Context(), "b"); err == nil || henge.OutcomeOf(err) != henge.Unknown {
		t.Errorf("redirected DropBucket: %v", err)
	}

	// A success without a receipt does not show that the put was stored.
	noReceipt := &fakeNode{raw: func(w http.ResponseWriter) { w.WriteHeader(http.StatusNoContent) }}
	if _, err := dial(t, noReceipt).Bucket("b").Put(t.Context(), "k", nil, henge.WriteOptions{}); err == nil || henge.OutcomeOf(err) != henge.Unknown {
		t.Errorf("a put without a receipt: %v", err)
	}
}

// A custom HTTP client may have a cookie jar, which modifies the request's header.
func TestRetry_HeaderCopiedPerAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cookies [][]string
		o := serveInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			cookies = append(cookies, r.Header.Values("Cookie"))
			problem.Write(w, problem.Of(request.ErrOverload))
		}))
		jar, err := cookiejar.New(nil)
		if err != nil {
			t.Fatal(err)
		}
		jar.SetCookies(&url.URL{Scheme: "http", Host: "n0"}, []*http.Cookie{{Name: "a", Value: "b"}})
		o.HTTP.Jar, o.Pinned = jar, true
		if _, err := openClient(t, o).Bucket("b").Put(t.Context(), "k", nil, henge.WriteOptions{}); err == nil {
			t.Fatal("a rejected put succeeded")
		}
		if len(cookies) < 2 || slices.ContainsFunc(cookies, func(c []string) bool { return !slices.Equal(c, []string{"a=b"}) }) {
			t.Errorf("the attempts sent cookies %q, want only a=b in each", cookies)
		}
	})
}
