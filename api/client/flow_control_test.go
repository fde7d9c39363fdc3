package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// limitedNode serves one put at a time, and rejects those that do not fit in its queue.
type limitedNode struct {
	fakeNode
	serviceTime time.Duration
	queue, turn chan struct{}
	rejected    atomic.Int64
}

func newLimitedNode(serviceTime time.Duration, queueLength int) *limitedNode {
	return &limitedNode{serviceTime: serviceTime, queue: make(chan struct{}, queueLength), turn: make(chan struct{}, 1)}
}

func (n *limitedNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	select {
	case n.queue <- struct{}{}:
		defer func() { <-n.queue }()
	default:
		n.rejected.Add(1)
		problem.Write(w, problem.Of(request.ErrOverload))
		return
	}

	n.turn <- struct{}{}
	time.Sleep(n.serviceTime)
	<-n.turn
	n.fakeNode.ServeHTTP(w, r)
}

// putAtOnce starts the given number of puts together, and counts their outcomes.
func putAtOnce(t *testing.T, b *client.Bucket, calls int) map[request.Outcome]int {
	var mu sync.Mutex
	outcomes := make(map[request.Outcome]int)
	var wg sync.WaitGroup
	for i := range calls {
		wg.Go(func() {
			_, err := b.Put(t.Context(), fmt.Sprint(i), nil, request.WriteOptions{})
			if request.OutcomeOf(err) == request.None && !errors.Is(err, request.ErrOverload) {
				t.Errorf("a put that stored nothing failed with %v, want an overload", err)
			}
			mu.Lock()
			defer mu.Unlock()
			outcomes[request.OutcomeOf(err)]++
		})
	}
	wg.Wait()
	return outcomes
}

// A burst that fits its timeout succeeds, and the window shrinks to what the node accepts.
func TestWindow_AdaptsToNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 600
		node := newLimitedNode(10*time.Millisecond, 16)
		outcomes := putAtOnce(t, dialInBubble(t, node).Bucket("b"), calls)
		if outcomes[request.Done] != calls || node.requests != calls || node.rejected.Load() > calls/10 {
			t.Errorf("outcomes %v after %d executions and %d rejections", outcomes, node.requests, node.rejected.Load())
		}
	})
}

// dialWithTimeout is like dialInBubble, but sets the default timeout explicitly.
func dialWithTimeout(t *testing.T, node http.Handler) *client.Client {
	o := serveInMemory(t, node)
	o.Pinned = true
	o.Timeout = client.DefaultTimeout
	return openClient(t, o)
}

// A burst without deadlines succeeds although it takes three times the default timeout, and lets a call with a timeout pass.
func TestWindow_UntimedBurstSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 1500
		b := dialInBubble(t, newLimitedNode(3*client.DefaultTimeout/calls, 16)).Bucket("b")
		time.AfterFunc(5*time.Second, func() {
			if _, err := b.Put(t.Context(), "k", nil, request.WriteOptions{Timeout: 2 * time.Second}); err != nil {
				t.Errorf("the put with a timeout: %v", err)
			}
		})
		if outcomes := putAtOnce(t, b, calls); outcomes[request.Done] != calls {
			t.Errorf("outcomes %v", outcomes)
		}
	})
}

// In an outage, calls without deadlines fail within the default timeout, even if responses keep arriving.
func TestWindow_OutageFailsUntimedCalls(t *testing.T) {
	for name, tc := range map[string]struct {
		isBatch bool
		respond http.HandlerFunc
	}{
		"silence":   {respond: func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
		"no quorum": {respond: func(w http.ResponseWriter, _ *http.Request) { problem.Write(w, problem.Of(request.ErrQuorum)) }},
		"proxy":     {respond: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }},
		"failed items": {isBatch: true, respond: func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"n":0,"status":503,"problem":{"code":"not_ready","status":503,"retryable":true}}`) // the client may have left
		}},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			b := dialInBubble(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(300 * time.Millisecond)
				tc.respond(w, r)
			})).Bucket("b")

			began := time.Now()
			var callers sync.WaitGroup
			for i := range 150 {
				callers.Go(func() {
					var err error
					if tc.isBatch {
						err = b.Batch(t.Context(), []request.Item{{Put: fmt.Sprint(i)}}, request.BatchOptions{})[0].Err
					} else {
						_, err = b.Put(t.Context(), fmt.Sprint(i), nil, request.WriteOptions{})
					}
					if err == nil {
						t.Error("a call succeeded")
					}
				})
			}
			callers.Wait()

			if took := time.Since(began); took > client.DefaultTimeout {
				t.Errorf("the calls failed after %v", took)
			}
			time.Sleep(time.Second)
		}))
	}
}

// The calls for which there is no time fail without having been sent, and do not delay another bucket.
func TestWindow_ExcessIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newLimitedNode(10*time.Millisecond, 40)
		c := dialWithTimeout(t, node)
		time.AfterFunc(time.Second, func() {
			if _, err := c.Bucket("quiet").Put(t.Context(), "k", nil, request.WriteOptions{Timeout: 2 * time.Second}); err != nil {
				t.Errorf("the other bucket: %v", err)
			}
		})

		outcomes := putAtOnce(t, c.Bucket("b"), 2000)
		if outcomes[request.Unknown] > 0 || outcomes[request.Done] < 850 || node.requests != outcomes[request.Done]+1 {
			t.Errorf("outcomes %v after %d executions; the node has time for 1,000", outcomes, node.requests)
		}
	})
}

// At twice a node's capacity, once that has been detected, puts succeed within a second or fail early and unsent.
// Those with a later deadline succeed.
func TestWindow_ShedsSustainedOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, seconds = 100, 10
		const detectionSeconds = 4
		node := newLimitedNode(time.Second/capacity, 16)
		b := dialInBubble(t, node).Bucket("b")

		var succeeded, timely atomic.Int64
		var wg sync.WaitGroup
		time.AfterFunc(detectionSeconds*time.Second, func() { timely.Store(0) })
		for i := range 2 * capacity * (detectionSeconds + seconds) {
			timeout := 3 * time.Second
			if i%10 == 0 {
				timeout = 10 * time.Second
			}

			time.Sleep(time.Second / (2 * capacity))
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				_, err := b.Put(ctx, fmt.Sprint(i), nil, request.WriteOptions{})

				isUnsent := errors.Is(err, request.ErrOverload) && request.OutcomeOf(err) == request.None
				switch {
				case err == nil:
					succeeded.Add(1)
					if time.Since(began) < time.Second {
						timely.Add(1)
					}
				case !isUnsent, timeout > 3*time.Second, time.Since(began) >= 2*time.Second:
					t.Errorf("put %d failed after %v of %v: %v", i, time.Since(began), timeout, err)
				}
			})
		}
		wg.Wait()

		if timely.Load() < capacity*seconds*8/10 || int64(node.requests) != succeeded.Load() {
			t.Errorf("%d executions, %d successes, %d within a second", node.requests, succeeded.Load(), timely.Load())
		}
	})
}

// The window grows to fill a long link.
func TestWindow_GrowsWithoutQueueing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 2000 // twice what the initial window passes within the timeout
		node := &fakeNode{}
		c := dialWithTimeout(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(300 * time.Millisecond)
			node.ServeHTTP(w, r)
		}))
		if outcomes := putAtOnce(t, c.Bucket("b"), calls); outcomes[request.Done] != calls {
			t.Errorf("outcomes %v", outcomes)
		}
	})
}

// Hedges are rationed while they are in vain, but not while they succeed.
func TestRetryBudget_LimitsHedges(t *testing.T) {
	const calls, stall = 32, 3 * time.Second
	for name, tc := range map[string]struct {
		stalledNodes int
		maxRequests  int64
		maxElapsed   time.Duration
	}{
		"all nodes stall": {3, calls + 20, stall + time.Second},
		"one node stalls": {1, calls + 11, 700 * time.Millisecond},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			began := time.Now()
			var requests atomic.Int64
			nodes := make([]http.Handler, 3)
			for i := range nodes {
				nodes[i] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if client.MethodOf(r) == http.MethodPut {
						requests.Add(1)
					}
					if i < tc.stalledNodes {
						time.Sleep(stall - time.Since(began))
					}
					(&fakeNode{}).ServeHTTP(w, r)
				})
			}

			outcomes := putAtOnce(t, dialInBubble(t, nodes...).Bucket("b"), calls)
			if outcomes[request.Done] != calls || requests.Load() > tc.maxRequests || time.Since(began) > tc.maxElapsed {
				t.Errorf("outcomes %v after %d requests and %v", outcomes, requests.Load(), time.Since(began))
			}
			time.Sleep(stall)
		}))
	}
}

// A node that stops reading a large value is left long before the deadline that allowed for a slow link, and never
// receives the whole value.
func TestUpload_StalledNodeIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall = 3 * time.Second
		node := openNode(t).Handler()
		var uploads atomic.Int32
		b := dialInBubble(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if asksForTime(r) && r.ContentLength > 0 {
				t.Error("the request for the cluster time has a body")
			}
			if client.MethodOf(r) != http.MethodPut || uploads.Add(1) > 1 {
				node.ServeHTTP(w, r)
				return
			}
			time.Sleep(stall)
			if _, err := io.Copy(io.Discard, r.Body); err == nil {
				t.Error("the abandoned upload was completed")
			}
		})).Bucket("default")

		began := time.Now()
		must.Get(b.Put(t.Context(), "k", bytes.Repeat([]byte("x"), 2<<20), request.WriteOptions{}))(t)
		if took := time.Since(began); took >= stall || uploads.Load() != 2 {
			t.Errorf("the put took %v and %d uploads", took, uploads.Load())
		}
		time.Sleep(stall)
	})
}
