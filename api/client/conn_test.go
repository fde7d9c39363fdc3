package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// lateNode delays its response for the key "late", and responds immediately otherwise.
type lateNode struct {
	fakeNode
	late time.Duration
}

func (l *lateNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/v1/buckets/b/keys/late" {
		_, _ = io.Copy(io.Discard, r.Body) // the server detects a disconnect only after reading the body
		select {
		case <-time.After(l.late):
		case <-r.Context().Done():
		}
	}
	l.fakeNode.ServeHTTP(w, r)
}

// warmUpFrames sends puts until the client has a framed connection.
func warmUpFrames(t *testing.T, c *client.Client) {
	t.Helper()
	for c.FrameConns() == 0 {
		if _, err := c.Bucket("b").Put(t.Context(), "k", nil, henge.WriteOptions{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	}
}

// A framed put ends on a response, a cancellation, Close or a timeout, both on the inline path and after it has moved
// to a background goroutine.
func TestFrames_SlowResponse(t *testing.T) {
	errInjected := errors.New("planted")
	const soon = 100 * time.Millisecond // the hedge delay is 500ms
	for name, tc := range map[string]struct {
		late    time.Duration
		end     func(*client.Client, context.CancelCauseFunc)
		is      error
		outcome request.Outcome
		took    time.Duration
	}{
		"soon":                  {soon, nil, nil, request.Done, soon},
		"after the hedge delay": {7 * soon, nil, nil, request.Done, 7 * soon},
		"caller cancels":        {time.Hour, func(_ *client.Client, cancel context.CancelCauseFunc) { cancel(errInjected) }, errInjected, request.Unknown, soon},
		"client is closed":      {time.Hour, func(c *client.Client, _ context.CancelCauseFunc) { _ = c.Close() }, request.ErrClosed, request.Unknown, soon},
		"call times out":        {time.Hour, nil, request.ErrTimeout, request.Unknown, 10 * time.Second},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			o := serveInMemory(t, &lateNode{late: tc.late})
			o.Pinned, o.Attempts = true, 1
			c := newClient(t, o)
			defer func() { _ = c.Close() }() // the test may have closed it already
			warmUpFrames(t, c)
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			if tc.end != nil {
				time.AfterFunc(soon, func() { tc.end(c, cancel) })
			}
			started := time.Now()
			_, err := c.Bucket("b").Put(ctx, "late", []byte("v"), henge.WriteOptions{})
			if !errors.Is(err, tc.is) || henge.OutcomeOf(err) != tc.outcome || time.Since(started) != tc.took {
				t.Errorf("%v, outcome %s after %v; want %v, %s after %v", err, henge.OutcomeOf(err), time.Since(started), tc.is, tc.outcome, tc.took)
			}
		}))
	}
}

// Connections are reused, and closed after the idle timeout.
func TestConnPool_ReuseAndIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialInBubble(t, &fakeNode{})
		for range 5 {
			warmUpFrames(t, c)
			if _, err := c.Bucket("b").Put(t.Context(), "k", nil, henge.WriteOptions{}); err != nil {
				t.Fatal(err)
			}
			if n := c.FrameConns(); n != 1 {
				t.Errorf("%d connections, want 1 for sequential requests", n)
			}
		}
		time.Sleep(5 * time.Minute)
		if n := c.FrameConns(); n != 0 {
			t.Errorf("%d connections after five minutes, want none", n)
		}
	})
}

// A put is resent if its connection breaks. If the node rejects the second copy, the first may still have been stored.
func TestFrames_OutcomeAfterBrokenConnection(t *testing.T) {
	for name, tc := range map[string]struct {
		errs    []error
		is      error
		outcome request.Outcome
	}{
		"retry succeeds":    {nil, nil, request.Done},
		"retry is rejected": {[]error{request.ErrPrecondition}, request.ErrPrecondition, request.Unknown},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			node, broke := &fakeNode{}, false
			c := dialInBubble(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/buckets/b/keys/breaks" && !broke {
					broke = true
					panic(http.ErrAbortHandler)
				}
				node.ServeHTTP(w, r)
			}))
			warmUpFrames(t, c)
			node.errs = tc.errs
			_, err := c.Bucket("b").Put(t.Context(), "breaks", []byte("v"), henge.WriteOptions{})
			if !errors.Is(err, tc.is) || henge.OutcomeOf(err) != tc.outcome || !broke {
				t.Errorf("%v, outcome %s; want %v, %s", err, henge.OutcomeOf(err), tc.is, tc.outcome)
			}
		}))
	}
}

// A client keeps working while its node lacks the client's encoding. It repeats the upgrade rarely, but multiplexes
// again once the node has been replaced.
func TestFrames_ResumeAfterNodeUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := serveInMemory(t, &fakeNode{})
		transport, ok := o.HTTP.Transport.(*http.Transport)
		if !ok {
			t.Fatal("unexpected transport type")
		}

		var isUpgraded atomic.Bool
		var upgrades atomic.Int64
		dial := transport.DialContext
		transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if network == framesNetwork && !isUpgraded.Load() {
				upgrades.Add(1)
				network = "tcp" // net/http serves the upgrade as an ordinary request
			}
			return dial(ctx, network, addr)
		}
		o.Pinned = true
		c := openClient(t, o)
		putFor := func(d time.Duration) {
			for range d / time.Second {
				must.Get(c.Bucket("b").Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)
				time.Sleep(time.Second)
			}
		}

		putFor(80 * time.Second)
		if upgrades.Load() != 3 || c.FrameConns() != 0 {
			t.Errorf("%d upgrade attempts and %d framed connections, want 3 and 0", upgrades.Load(), c.FrameConns())
		}
		isUpgraded.Store(true)
		putFor(32 * time.Second)
		if c.FrameConns() != 1 {
			t.Errorf("%d framed connections to the upgraded node, want 1", c.FrameConns())
		}
	})
}

// tornConn fails halfway through the next write once tears is set.
type tornConn struct {
	net.Conn
	tears *bool
}

func (c tornConn) Write(p []byte) (int, error) {
	if !*c.tears {
		return c.Conn.Write(p)
	}
	*c.tears = false
	n, err := c.Conn.Write(p[:len(p)/2])
	return n, errors.Join(err, os.ErrDeadlineExceeded)
}

// A node never executes a partial frame, so the put is resent through net/http immediately and that response alone
// determines the outcome.
func TestFrames_PartialWrite(t *testing.T) {
	inBubble(func(t *testing.T) {
		node, tears := &fakeNode{}, false
		o := serveInMemory(t, node)
		network, ok := o.HTTP.Transport.(*http.Transport)
		if !ok {
			t.Fatal("unexpected transport type")
		}
		dial := network.DialContext
		network.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			return tornConn{conn, &tears}, err
		}
		o.Pinned, o.Attempts = true, 1
		c := openClient(t, o)
		warmUpFrames(t, c)
		node.errs, tears = []error{request.ErrPrecondition}, true
		began := time.Now()
		_, err := c.Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{})
		if !errors.Is(err, request.ErrPrecondition) || henge.OutcomeOf(err) != request.None || time.Since(began) != 0 || tears {
			t.Errorf("%v, outcome %s after %v; want %v, %s at once", err, henge.OutcomeOf(err), time.Since(began), request.ErrPrecondition, request.None)
		}
	})(t)
}
