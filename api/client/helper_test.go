package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/internal/testutil/must"
)

// inBubble wraps a test so that it runs in a synctest bubble.
func inBubble(f func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { synctest.Test(t, f) }
}

// openNode opens a ready in-memory node.
func openNode(t *testing.T) *henge.Node {
	t.Helper()
	node := must.Get(henge.Open(t.Context(), "node", henge.Options{Partitions: 8, Seams: henge.Seams{FS: vfs.NewMem()}}))(t)
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	must.Do(t, node.Ready(t.Context()))
	return node
}

// dial serves each handler on a real socket and returns a pinned client for them.
func dial(t *testing.T, h ...http.Handler) *client.Client {
	t.Helper()
	o := client.Options{Pinned: true}
	for _, h := range h {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		o.URLs = append(o.URLs, server.URL)
	}
	return openClient(t, o)
}

// dialInBubble is like dial but uses an in-memory network. Use it in tests that count attempts or advance time, because
// over real sockets a busy machine can trigger a hedge.
func dialInBubble(t *testing.T, h ...http.Handler) *client.Client {
	t.Helper()
	o := serveInMemory(t, h...)
	o.Pinned = true
	return openClient(t, o)
}

// serveInMemory serves the handlers at http://n0, http://n1 and so on, and returns client options for reaching them.
func serveInMemory(t *testing.T, h ...http.Handler) client.Options {
	t.Helper()
	hosts, lanes := make(map[string]pipeListener), make(map[string]*quick.Lane)
	o := client.Options{HTTP: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if network != framesNetwork || lanes[addr] == nil {
				return hosts[addr].dial(ctx)
			}
			ours, theirs := net.Pipe()
			lanes[addr].Take(theirs)
			return ours, nil
		},
		ExpectContinueTimeout: time.Second, // as in the default transport, so that oversized values are not sent
	}}}
	for i, h := range h {
		host, l := fmt.Sprintf("n%d", i), newPipeListener()
		hosts[host+":80"] = l
		server := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute, WriteTimeout: time.Hour, IdleTimeout: time.Hour, ErrorLog: log.New(io.Discard, "", 0)}
		lane := &quick.Lane{
			Server: server, Calls: client.WithCalls(h), Takes: func(string) bool { return true }, HungUp: func(context.Context) bool { return false }, Ended: func() {},
		}
		if _, isOther := h.(otherService); !isOther {
			lanes[host+":80"] = lane
		}
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Serve(l) }) // returns when closed
		t.Cleanup(func() {
			if err := errors.Join(server.Close(), lane.Close()); err != nil {
				t.Error(err)
			}
			serving.Wait()

			// A connection whose request body was not read outlives Close by 500 ms, and a bubble must not end before it.
			time.Sleep(time.Second)
		})
		o.URLs = append(o.URLs, "http://"+host)
	}
	return o
}

// framesNetwork is the pseudo-network used to dial framed connections, which package quick serves as on a real node.
const framesNetwork = "frames"

// pipeListener is an in-memory listener whose connections support deadlines, as net/http requires.
type pipeListener struct {
	dialed chan net.Conn
	closed chan struct{}
}

var _ net.Listener = pipeListener{}

func newPipeListener() pipeListener { return pipeListener{make(chan net.Conn), make(chan struct{})} }

func (p pipeListener) dial(ctx context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case p.dialed <- theirs:
		return ours, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (p pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.dialed:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipeListener) Close() error   { close(p.closed); return nil }
func (p pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "memory", Net: "unix"} }

// openClient returns a client that is closed when the test ends. It uses frames on an in-memory network too.
func openClient(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	c := newClient(t, o)
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// newClient is like openClient, but leaves closing to the test.
func newClient(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	c := must.Get(client.New(o))(t)
	if o.HTTP != nil {
		if network, ok := o.HTTP.Transport.(*http.Transport); ok && o.HTTP.Jar == nil {
			c.DialFrames(func(ctx context.Context, _, addr string) (net.Conn, error) {
				return network.DialContext(ctx, framesNetwork, addr)
			})
		}
	}
	return c
}
