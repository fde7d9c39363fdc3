package client_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// asksForTime reports whether r is a client's first attempt, which a node rejects with the cluster time.
func asksForTime(r *http.Request) bool { return r.Header.Get(wire.AttemptDeadline) == "0" }

// writeProxy records the attempts of writes, and passes them to fault, which is given their number from 0.
type writeProxy struct {
	node  http.Handler
	fault func(n int, w http.ResponseWriter, r *http.Request)

	mu       sync.Mutex
	attempts []*http.Request
}

func (p *writeProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet || asksForTime(r) {
		p.node.ServeHTTP(w, r)
		return
	}

	// Like a real proxy, hide the client's disconnect.
	body, _ := io.ReadAll(r.Body) // the node rejects a short body
	r = r.Clone(context.Background())
	r.Body = io.NopCloser(bytes.NewReader(body))

	p.mu.Lock()
	n := len(p.attempts)
	p.attempts = append(p.attempts, r)
	p.mu.Unlock()
	p.fault(n, w, r)
}

// retries reports, for each attempt, whether it was marked as a retry.
func (p *writeProxy) retries() (marks []bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.attempts {
		marks = append(marks, r.Header.Get(wire.RetryAge) != "")
	}
	return marks
}

// However the client loses an attempt, that has expired when the call returns, and a marked retry has succeeded.
func TestDeadline_AbandonedAttemptHasExpired(t *testing.T) {
	for name, lose := range map[string]func(http.ResponseWriter){
		"silence":     func(http.ResponseWriter) { time.Sleep(time.Second) },
		"proxy error": func(w http.ResponseWriter) { w.WriteHeader(http.StatusBadGateway) },
		"reset":       func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
	} {
		for lost := range 3 { // the first write uses net/http, and later ones use frames
			t.Run(name, inBubble(func(t *testing.T) {
				p := &writeProxy{node: openNode(t).Handler()}
				p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
					if n == lost {
						lose(w)
						return
					}
					p.node.ServeHTTP(w, r)
				}
				b := dialInBubble(t, p).Bucket("default")
				for range lost + 1 {
					synctest.Wait()
					must.Get(b.Put(t.Context(), "k", []byte("x"), request.WriteOptions{}))(t)
				}

				marks := p.retries()
				late := httptest.NewRecorder()
				p.node.ServeHTTP(late, p.attempts[lost])
				if late.Code != http.StatusRequestTimeout || slices.Index(marks, true) != len(marks)-1 {
					t.Errorf("the late attempt got status %d, and the retry marks are %v", late.Code, marks)
				}
				time.Sleep(time.Second)
			}))
		}
	}
}

// A first attempt that succeeds while its hedge is in flight counts only once a retry has pinned it. The call does not
// wait for the hedge, which may be cut off, but sends another retry.
func TestDeadline_LateSuccessAwaitsRetry(t *testing.T) {
	const first, never = 700 * time.Millisecond, time.Minute
	for name, tc := range map[string]struct {
		delays   []time.Duration // of the response to each attempt
		wantAcks int             // identifies the response; 0 for an error
	}{
		"hedge succeeds":    {[]time.Duration{first, 400 * time.Millisecond, never}, 2},
		"hedge is cut off":  {[]time.Duration{first, never, 10 * time.Millisecond}, 3},
		"retry is quicker":  {[]time.Duration{first, 400 * time.Millisecond, 10 * time.Millisecond}, 3},
		"no retry succeeds": {[]time.Duration{first, never, never}, 0},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			p := &writeProxy{node: openNode(t).Handler(), fault: func(n int, w http.ResponseWriter, _ *http.Request) {
				acks := min(n+1, len(tc.delays))
				time.Sleep(tc.delays[acks-1])
				w.Header().Set(wire.Acks, wire.FormatReceipt(request.Receipt{Acks: acks, Replicas: 3}))
				w.Header().Set(wire.Need, "1")
				w.Header().Set(wire.Siblings, "1")
				w.WriteHeader(http.StatusNoContent)
			}}

			receipt, err := dialInBubble(t, p).Bucket("b").Put(t.Context(), "k", nil, request.WriteOptions{})
			if receipt.Acks != tc.wantAcks || tc.wantAcks == 0 && (err == nil || request.OutcomeOf(err) != request.Unknown) {
				t.Errorf("the put returned response %d and %v, want response %d", receipt.Acks, err, tc.wantAcks)
			}
			time.Sleep(never)
		}))
	}
}

// Once the client has adapted, each put is one request that is not marked as a retry.
func TestDeadline_AdaptsToNode(t *testing.T) {
	for name, tc := range map[string]struct{ there, back, clockError, idle time.Duration }{
		"near":                {},
		"idle":                {idle: 9 * time.Minute},
		"distant":             {there: 150 * time.Millisecond, back: 150 * time.Millisecond},
		"slow upload":         {there: 2 * time.Second},
		"slow response":       {back: 800 * time.Millisecond},
		"client clock ahead":  {clockError: time.Hour},
		"client clock behind": {clockError: -time.Hour},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			node := openNode(t).Handler()
			shift := func(h http.Header, name string, by time.Duration) {
				if millis, err := strconv.ParseInt(h.Get(name), 10, 64); err == nil && millis != 0 {
					h.Set(name, strconv.FormatInt(millis+by.Milliseconds(), 10))
				}
			}
			p := &writeProxy{node: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(tc.there)
				shift(r.Header, wire.AttemptDeadline, tc.clockError)
				response := httptest.NewRecorder()
				node.ServeHTTP(response, r)
				shift(response.Header(), wire.Time, -tc.clockError)
				time.Sleep(tc.back)

				maps.Copy(w.Header(), response.Header())
				w.WriteHeader(response.Code)
				_, _ = response.Body.WriteTo(w) // the client may have left
			})}
			p.fault = func(_ int, w http.ResponseWriter, r *http.Request) { p.node.ServeHTTP(w, r) }
			b := dialInBubble(t, p).Bucket("default")
			must.Get(b.Put(t.Context(), "k", nil, client.WriteOptions{}))(t)

			before := len(p.retries())
			for range 5 {
				time.Sleep(tc.idle)
				must.Get(b.Put(t.Context(), "k", nil, client.WriteOptions{}))(t)
			}
			if got := p.retries()[before:]; !slices.Equal(got, make([]bool, 5)) {
				t.Errorf("the attempts of five puts have the retry marks %v", got)
			}
		}))
	}
}

// On a link that is slower than the hedge delay, each attempt of a batch is reported as expired only after the next has
// been sent. Their lifetime grows all the same.
func TestDeadline_BatchAdaptsToSlowLink(t *testing.T) {
	for _, delay := range []time.Duration{700 * time.Millisecond, 900 * time.Millisecond} {
		t.Run(delay.String(), inBubble(func(t *testing.T) {
			p := &writeProxy{node: openNode(t).Handler()}
			p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
				if n > 0 {
					time.Sleep(delay + time.Duration(n)*time.Millisecond) // no response coincides with the hedge timer
				}
				p.node.ServeHTTP(w, r)
			}

			// The client learns the time while the link is still fast.
			b := dialInBubble(t, p, p, p).Bucket("default")
			must.Get(b.Put(t.Context(), "k", nil, client.WriteOptions{}))(t)

			for _, r := range b.Batch(t.Context(), []request.Item{{Put: "a"}, {Put: "b"}}, request.BatchOptions{}) {
				if r.Err != nil {
					t.Errorf("the batch has failed: %v", r.Err)
				}
			}
			if attempts := len(p.retries()) - 1; attempts != 3 {
				t.Errorf("the batch took %d attempts, want the first, its hedge, and one that has enough time", attempts)
			}
			time.Sleep(2 * delay)
		}))
	}
}

// slowWriter delays each part of a response, which holds up the later items of a batch.
type slowWriter struct{ http.ResponseWriter }

func (w slowWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(700 * time.Millisecond)
	return w.ResponseWriter.Write(p)
}

// A batch outlasts its deadline. The client resends only the rest, and each get still sees the put before it.
func TestDeadline_BatchResumesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &writeProxy{node: openNode(t).Handler()}
		p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
			if n == 0 {
				w = slowWriter{w}
			}
			p.node.ServeHTTP(w, r)
		}

		padding := strings.Repeat(" ", 64<<10) // so that each result fills the node's buffer, and is written at once
		var items []request.Item
		for i := range 10 {
			items = append(items, request.Item{Put: "k", Value: []byte(strconv.Itoa(i) + padding)}, request.Item{Get: "k"})
		}

		for i, r := range dialInBubble(t, p).Bucket("default").Batch(t.Context(), items, request.BatchOptions{}) {
			if r.Err != nil || i%2 == 1 && string(r.Value.Latest()) != strconv.Itoa(i/2)+padding {
				t.Errorf("item %d returned %.10q and %v", i, r.Value.Latest(), r.Err)
			}
		}
		if marks := p.retries(); !slices.Equal(marks, []bool{false, false}) || p.attempts[1].ContentLength >= p.attempts[0].ContentLength {
			t.Errorf("the requests have the retry marks %v; want the batch, and then its rest", marks)
		}
	})
}

// An item with an unknown outcome is resent only after its request's deadline, also if that allowed for a slow upload.
func TestDeadline_BatchResendAwaitsExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items := []request.Item{{Put: "k", Value: bytes.Repeat([]byte("v"), 256<<10)}}
		var deadline int64
		p := &writeProxy{node: openNode(t).Handler()}
		p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
			if n == 0 {
				deadline = must.Get(strconv.ParseInt(r.Header.Get(wire.AttemptDeadline), 10, 64))(t)
				must.Do(t, json.NewEncoder(w).Encode(wire.ResultOf(0, &items[0], request.BatchResult{Err: lostQuorum(request.Unknown)})))
				return
			}

			if early := deadline - time.Now().UnixMilli(); early > 0 {
				t.Errorf("the item was resent %d ms before the deadline", early)
			}
			p.node.ServeHTTP(w, r)
		}
		must.Do(t, dialInBubble(t, p).Bucket("default").Batch(t.Context(), items, request.BatchOptions{})[0].Err)
	})
}
