package client_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The client hedges to another node after 500 ms, however long the timeout is.
func TestHedge_UnresponsiveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		hung := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })
		b := dialInBubble(t, hung, openNode(t).Handler()).Bucket("b")
		for i := range 4 {
			started := time.Now()
			if _, err := b.Put(t.Context(), fmt.Sprint(i), []byte("v"), henge.WriteOptions{Timeout: 6 * time.Second}); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(started); took > 600*time.Millisecond {
				t.Errorf("waited %v of 6 s, want about 500 ms", took)
			}
		}
	})
}

// A call succeeds on the third node if the first two are unresponsive.
func TestHedge_TwoUnresponsiveNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		hung := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })
		b := dialInBubble(t, hung, hung, openNode(t).Handler()).Bucket("b")
		for i := range 4 {
			if _, err := b.Put(t.Context(), fmt.Sprint(i), []byte("v"), henge.WriteOptions{}); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Minute) // let the backoffs expire
		}
	})
}

// stallingNode pauses halfway through each response, and counts requests by host.
type stallingNode struct {
	mu       sync.Mutex
	pauses   []time.Duration // applied in order, followed by no pause
	requests map[string]int
}

func (h *stallingNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var pause time.Duration
	h.mu.Lock()
	h.requests[r.Host]++
	if len(h.pauses) > 0 {
		pause, h.pauses = h.pauses[0], h.pauses[1:]
	}
	h.mu.Unlock()
	half := strings.Repeat("x", 1<<20)
	w.Header().Set("Henge-Siblings", "1")
	w.Header().Set("Content-Length", "2097152")
	_, _ = io.WriteString(w, half)
	_ = http.NewResponseController(w).Flush()
	select {
	case <-time.After(pause):
		_, _ = io.WriteString(w, half)
	case <-r.Context().Done():
	}
}

// requestsByHost takes the lock, because a call does not wait for the handlers of its abandoned attempts.
func (h *stallingNode) requestsByHost() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.requests)
}

// A response that is still arriving does not trigger a hedge, which would compete for the same bandwidth, and does not
// mark its node as failed.
func TestHedge_NotDuringSlowResponse(t *testing.T) {
	inBubble(func(t *testing.T) {
		const pause = 600 * time.Millisecond // the hedge delay is 500ms
		h := &stallingNode{requests: make(map[string]int), pauses: []time.Duration{pause, pause, pause, pause}}
		b := dialInBubble(t, h, h).Bucket("b")
		var calls sync.WaitGroup
		for i := range 4 {
			calls.Go(func() {
				time.Sleep(time.Duration(i/2) * 510 * time.Millisecond)
				if _, err := b.Get(t.Context(), "k", henge.ReadOptions{}); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if requests := h.requestsByHost(); requests["n0"] != 2 || requests["n1"] != 2 {
			t.Errorf("four calls made the requests %v, want two to each node", requests)
		}
	})(t)
}

// A response that stalls halfway triggers a hedge.
func TestHedge_StalledResponse(t *testing.T) {
	inBubble(func(t *testing.T) {
		h := &stallingNode{requests: make(map[string]int), pauses: []time.Duration{time.Hour}}
		started := time.Now()
		if _, err := dialInBubble(t, h, h).Bucket("b").Get(t.Context(), "k", henge.ReadOptions{Timeout: time.Second}); err != nil {
			t.Error(err)
		}
		requests := h.requestsByHost()
		if took := time.Since(started).Round(time.Millisecond); took != 750*time.Millisecond || len(requests) != 2 {
			t.Errorf("took %v with requests %v; want three quarters of the timeout and both nodes", took, requests)
		}
	})(t)
}

// The short hedge delay for a recently failed node still allows for uploading a large body.
func TestHedge_LargePutToSuspectNode(t *testing.T) {
	inBubble(func(t *testing.T) {
		s, fails := &fakeNode{}, true
		node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if fails {
				fails = false
				panic(http.ErrAbortHandler)
			}
			if r.ContentLength == 0 { // the request for the cluster time
				return
			}
			time.Sleep(time.Second) // 4 MiB over a slow link
			s.ServeHTTP(w, r)
		})
		if _, err := dialInBubble(t, node).Bucket("b").Put(t.Context(), "k", make([]byte, 4<<20), henge.WriteOptions{}); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute) // let abandoned attempts finish
		if s.requests != 1 {
			t.Errorf("the node received the value %d times, want once", s.requests)
		}
	})(t)
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (e roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return e(r) }

// A put is hedged because the first node reads its body slowly. After Put returns, the abandoned attempt must not send
// bytes from the caller's reused buffer.
func TestPut_BodyNotReadAfterReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Pointer[http.Request]
		c := openClient(t, client.Options{URLs: []string{"http://a", "http://b"}, Pinned: true, HTTP: &http.Client{
			Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
				if slow.CompareAndSwap(nil, r) {
					if _, err := io.ReadFull(r.Body, make([]byte, 2)); err != nil {
						t.Error(err)
					}
					<-r.Context().Done()
					return nil, r.Context().Err()
				}
				w := httptest.NewRecorder()
				(&fakeNode{}).ServeHTTP(w, r)
				return w.Result(), nil
			}),
		}})
		value := []byte("value")
		must.Get(c.Bucket("b").Put(t.Context(), "k", value, henge.WriteOptions{}))(t)
		copy(value, "other")
		if rest, err := io.ReadAll(slow.Load().Body); err == nil || len(rest) > 0 {
			t.Errorf("the abandoned attempt read %q, %v; want an error", rest, err)
		}
		again := must.Get(slow.Load().GetBody())(t)
		if all, err := io.ReadAll(again); err == nil || len(all) > 0 {
			t.Errorf("GetBody returned %q, %v; want an error", all, err)
		}
	})
}

// slowFirstTransport delays its first response until the caller has moved on. All later responses report siblings.
type slowFirstTransport struct{ requests atomic.Int64 }

func (l *slowFirstTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &http.Response{StatusCode: http.StatusMultipleChoices, Request: r, Body: http.NoBody, Header: http.Header{"Henge-Siblings": {"2"}}}
	if l.requests.Add(1) == 1 {
		time.Sleep(time.Minute)
		w.StatusCode = http.StatusServiceUnavailable
	}
	if r.Method == http.MethodGet {
		w.ContentLength, w.Body = -1, io.NopCloser(strings.NewReader(`{"siblings":[{"id":"a","base64":"eA=="},{"id":"b","base64":"eQ=="}]}`))
	}
	return w, nil
}

// A NoValue read that finds siblings is repeated as a GET while an attempt of the HEAD may still be in flight. The race
// detector checks that the two share no state.
func TestGet_NoValueSiblingsUseNewOperation(t *testing.T) {
	inBubble(func(t *testing.T) {
		c := openClient(t, client.Options{URLs: []string{"http://n0", "http://n1"}, Pinned: true, HTTP: &http.Client{Transport: &slowFirstTransport{}}})
		v, err := c.Bucket("b").Get(t.Context(), "k", henge.ReadOptions{NoValue: true})
		if err != nil || len(v.Siblings) != 2 || v.Siblings[0].Data != nil {
			t.Errorf("%+v, %v", v, err)
		}
	})(t)
}
