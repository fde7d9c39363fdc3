package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// dialWithLimits returns a client of one address that has the default HTTP clients, with their limits.
func dialWithLimits(t *testing.T, h http.Handler, o client.Options) *client.Client {
	t.Helper()
	memory := serveInMemory(t, h)
	o.URLs, o.Pinned = memory.URLs, true
	c := openClient(t, o)

	transport, ok := memory.HTTP.Transport.(*http.Transport)
	if !ok {
		t.Fatalf("the transport is a %T", memory.HTTP.Transport)
	}
	dial := transport.DialContext
	c.DialInMemory(dial, func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, framesNetwork, addr) })
	return c
}

// keepOpen reads the first element of a stream, and no other until the test ends.
func keepOpen[V any](t *testing.T, stream iter.Seq2[V, error]) {
	t.Helper()
	next, stop := iter.Pull2(stream)
	t.Cleanup(stop)
	_, err, _ := next()
	must.Do(t, err)
}

// With more watches, scans and queries open than the client has connections, its other calls do not wait.
func TestLanes_OpenStreamsDelayNothing(t *testing.T) { inBubble(testOpenStreams)(t) }

func testOpenStreams(t *testing.T) {
	const watches, scans, updates = 300, 70, 32
	node := openNode(t)
	must.Get(node.CreateBucket(t.Context(), "b", henge.BucketChange{Policy: new("lww"), Changes: new(true)}))(t)
	c := dialWithLimits(t, node.Handler(), client.Options{})
	b := c.Bucket("b")
	must.Do(t, c.EnsureIndex(t.Context(), "b", "by-status", "status"))

	// A scan is larger than the buffers on its way, so that the node cannot finish it.
	large := fmt.Appendf(nil, `{"status":"open","text":%q}`, strings.Repeat("x", 40_000))
	for i := range 4 {
		must.Get(b.Put(t.Context(), fmt.Sprint("large/", i), large, client.WriteOptions{}))(t)
	}

	lease := must.Get(kv.TryLock(t.Context(), c.Bucket("default"), "lock", kv.LockOptions{TTL: time.Second}))(t)
	counters := kv.JSON[int]{Bucket: b}
	for i := range watches {
		keepOpen(t, counters.Watch(t.Context(), fmt.Sprint("watched/", i)))
	}
	for range scans {
		keepOpen(t, b.Scan(t.Context(), client.ScanOptions{Values: true}))
		keepOpen(t, b.Scan(t.Context(), client.ScanOptions{Query: &client.Query{Index: "by-status"}, Values: true}))
	}
	near := b.Near(client.NearOptions{})
	defer near.Close()

	began := time.Now()
	must.Get(b.Put(t.Context(), "large/new", large, client.WriteOptions{}))(t)
	for _, result := range b.Batch(t.Context(), []client.Item{{Put: "a", Value: []byte("1")}, {Get: "large/new"}}, client.BatchOptions{}) {
		must.Do(t, result.Err)
	}
	var wg sync.WaitGroup
	for i := range updates {
		wg.Go(func() {
			if _, err := counters.Update(t.Context(), strconv.Itoa(i), func(n int) (int, error) { return n + 1, nil }); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if waited := time.Since(began); waited > 100*time.Millisecond {
		t.Errorf("the calls took %v of virtual time", waited)
	}

	time.Sleep(2 * time.Second)
	for range 2 {
		must.Get(near.Get(t.Context(), "a", client.ReadOptions{}))(t)
	}
	if near.Hits() == 0 {
		t.Errorf("the near cache has served nothing: %v", near.Err())
	}
	must.Do(t, lease.Unlock(t.Context()))
}

// stallingHandler never responds to the requests whose URL contains "stalled", and counts them.
type stallingHandler struct {
	http.Handler
	stalled atomic.Int64
}

func (h *stallingHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.Contains(r.URL.String(), "stalled") {
		h.Handler.ServeHTTP(w, r)
		return
	}

	h.stalled.Add(1)
	select {
	case <-r.Context().Done():
	case <-time.After(20 * time.Second): // a framed request has no context that ends with its call
	}
}

// startCalls runs calls in the background, and returns once they are blocked. They end with the test.
func startCalls(t *testing.T, count int, call func()) {
	var wg sync.WaitGroup
	for range count {
		wg.Go(call)
	}
	t.Cleanup(wg.Wait)
	synctest.Wait()
}

// A lock is kept while other calls to its own bucket fill the send windows and all connections.
func TestLanes_RenewalPassesBacklog(t *testing.T) {
	inBubble(func(t *testing.T) {
		b := dialWithLimits(t, &stallingHandler{Handler: openNode(t).Handler()}, client.Options{MaxConns: 8}).Bucket("default")
		lease := must.Get(kv.TryLock(t.Context(), b, "lock", kv.LockOptions{TTL: time.Second}))(t)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		startCalls(t, 100, func() { _, _ = b.Get(ctx, "stalled", client.ReadOptions{}) }) // fails when it is canceled
		time.Sleep(5 * time.Second)
		must.Do(t, context.Cause(lease.Context()))

		cancel()
		must.Do(t, lease.Unlock(t.Context()))
		time.Sleep(20 * time.Second)
	})(t)
}

// A burst of scans waits in the client, so that the node's limit does not reject it. A call that ends while it waits for a
// connection reports the client's limit.
func TestLanes_ErrorNamesLimit(t *testing.T) {
	inBubble(func(t *testing.T) {
		h := &stallingHandler{Handler: openNode(t).Handler()}
		c := dialWithLimits(t, h, client.Options{MaxConns: 8})
		startCalls(t, 10, func() {
			for _, err := range c.Bucket("stalled").Scan(t.Context(), client.ScanOptions{}) {
				if !errors.Is(err, context.Canceled) {
					t.Errorf("a scan has ended before the test: %v", err)
				}
			}
		})
		if got := h.stalled.Load(); got == 0 || got > 8 {
			t.Errorf("the node has received %d of 10 scans", got)
		}

		startCalls(t, 8, func() { _, _ = c.Bucket("stalled").Policy(t.Context()) }) // fails at the end of the test
		ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
		defer cancel()
		_, err := c.Status(ctx)
		if text := fmt.Sprint(err); !strings.Contains(text, "Options.MaxConns") || strings.Contains(text, "no response") {
			t.Errorf("the error does not name the limit: %v", err)
		}
	})(t)
}
