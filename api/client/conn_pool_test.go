package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// tlsOnly is an api.PlaintextPolicy that rejects all plaintext.
type tlsOnly struct{}

func (tlsOnly) AcceptsPlaintextClients() bool { return false }
func (tlsOnly) PlaintextHint() string         { return "" }

// serveFront serves h through the node's real HTTP front end, and returns client options for it.
func serveFront(t *testing.T, secure bool, h http.Handler) Options {
	t.Helper()
	l := must.Get((&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	server, o := api.NewServer(WithCalls(h), slog.New(slog.DiscardHandler)), Options{URLs: []string{"http://" + l.Addr().String()}, Cluster: "c"}
	if secure {
		certified := httptest.NewTLSServer(nil) // only for its certificate
		t.Cleanup(certified.Close)
		server.Secure(certified.TLS, tlsOnly{})
		o.URLs[0], o.Roots = "https://"+l.Addr().String(), x509.NewCertPool()
		o.Roots.AddCert(certified.Certificate())
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // returns when closed
	t.Cleanup(func() {
		_ = server.Close() // the test may have closed it already
		serving.Wait()
		server.Wait()
	})
	return o
}

// newDiscoveredClient returns a client that treats its only node as learned from a layout, which enables multiplexing.
func newDiscoveredClient(t *testing.T, o Options) *Client {
	t.Helper()
	if !framesSupported {
		t.Skip("the client does not multiplex requests on this platform")
	}

	c := must.Get(New(o))(t)
	known := *c.seeds[0]
	known.id = ring.NodeID(1)
	c.topo.Store(&topology{nodes: []*node{&known}})
	c.lastRefresh.Store(int64(refreshTimeout)) // suppress topology refreshes
	t.Cleanup(func() { _ = c.Close() })        // the test may have closed it already
	return c
}

// echoKey is a stateless handler. For a key of the form N-SIZE, a get returns SIZE bytes that repeat the key.
func echoKey(w http.ResponseWriter, r *http.Request) {
	key := path.Base(r.URL.Path)
	var n, size int
	_, _ = fmt.Sscanf(key, "%d-%d", &n, &size) // other keys get size 0
	w.Header().Set("Henge-Cluster", "c")
	w.Header().Set("Henge-Siblings", "1")
	if MethodOf(r) == http.MethodPut {
		body, err := io.ReadAll(r.Body)
		if err != nil || !bytes.HasPrefix(body, []byte(key)) {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		w.Header().Set("Henge-Acks", "1/1; primary=1; durable=1; hinted=0")
		w.Header().Set("Henge-Need", "1")
		w.Header().Set("Henge-Operation", r.Header.Get("Henge-Operation"))
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if size == 0 {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = fmt.Fprintf(w, `{"status":404,"code":"not_found","detail":%q}`, key)
		return
	}
	w.Header().Set("Henge-Answers", "1/1; primary=1")
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Content-Length", fmt.Sprint(size))
	_, _ = w.Write(bytes.Repeat([]byte(key+"."), size/len(key)+1)[:size])
}

// Concurrent requests share a connection, and each gets its own response, whether an error or a value of any size.
func TestConnPool_Multiplexing(t *testing.T) {
	for name, secure := range map[string]bool{"plain": false, "with TLS": true} {
		t.Run(name, func(t *testing.T) { testMultiplexing(t, secure) })
	}
}

func testMultiplexing(t *testing.T, secure bool) {
	t.Helper()
	const callers = 32
	each := seeds.Count(t, 60)

	// The server holds each caller's first put until all have arrived, so that they are in flight together.
	var mu sync.Mutex
	byConn, arrived, begun := make(map[string]int), 0, make(chan struct{}) // counts each caller's first put by connection
	c := newDiscoveredClient(t, serveFront(t, secure, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var n int
		if _, err := fmt.Sscanf(path.Base(r.URL.Path), "%d-", &n); err == nil && MethodOf(r) == http.MethodPut && n%each == 0 {
			mu.Lock()
			byConn[r.RemoteAddr]++
			if arrived++; arrived == callers {
				close(begun)
			}
			mu.Unlock()
			<-begun
		}
		echoKey(w, r)
	})))
	startLoad(t, c)() // establish the shared connection
	b := c.Bucket("b")

	// Each caller mixes puts, gets of several sizes and missing keys, and must receive its own responses.
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			for k := range each {
				size := []int{100, 1000, 0, 5000, maxFramedBody + 10, 300 << 10}[(i+k)%6]
				key := fmt.Sprintf("%d-%d", i*each+k, size)
				if k%2 == 0 {
					if _, err := b.Put(t.Context(), key, []byte(key+" is put"), request.WriteOptions{Timeout: time.Minute}); err != nil {
						t.Errorf("put %s: %v", key, err)
					}
				}
				v, err := b.Get(t.Context(), key, request.ReadOptions{Timeout: time.Minute}) // allow for a busy machine
				switch {
				case size == 0:
					if !errors.Is(err, request.ErrNotFound) || !strings.Contains(err.Error(), key) {
						t.Errorf("missing key %s: %v", key, err)
					}
				case err != nil || len(v.Siblings) != 1 || len(v.Siblings[0].Data) != size || !bytes.HasPrefix(v.Siblings[0].Data, []byte(key+".")):
					t.Errorf("%s: %.100v, %v", key, v, err)
				}
			}
		})
	}
	all.Wait()

	if most := slices.Max(slices.Collect(maps.Values(byConn))); most < callers-maxDedicatedConns {
		t.Errorf("at most %d of %d concurrent requests shared a connection; %d connections were used", most, callers, len(byConn))
	}
}

// startLoad runs concurrent gets in the background, and returns once they share a connection.
func startLoad(t *testing.T, c *Client) (end func()) {
	t.Helper()
	stop, wg := make(chan struct{}), sync.WaitGroup{}
	for i := range 8 {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				if _, err := c.Bucket("b").Get(t.Context(), fmt.Sprintf("%d%d-100", i+1, n), request.ReadOptions{}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for !isMultiplexing(c) {
		time.Sleep(time.Millisecond)
	}
	return func() {
		close(stop)
		wg.Wait()
	}
}

// reserveDedicatedConns keeps c's dedicated connections busy for the rest of the test, so that every request that may
// be multiplexed uses the shared connection.
func reserveDedicatedConns(t *testing.T, c *Client) {
	t.Helper()
	startLoad(t, c)() // opens the dedicated connections and the shared one
	for range maxDedicatedConns {
		fc, dedicated := c.pool.acquire(c, endpointOf(c.seeds[0].base), true, true)
		if !dedicated {
			t.Fatal("no dedicated connection is idle")
		}
		t.Cleanup(func() { c.pool.release(fc) })
	}
}

// isMultiplexing reports whether c has requests in flight on a shared connection.
func isMultiplexing(c *Client) bool {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	for _, d := range c.pool.nodes {
		if d.shared != nil && d.shared.hasPending() {
			return true
		}
	}
	return false
}

// A stuck put does not block other requests on its connection. Canceling it closes the connection, which the node
// notices, and the other requests continue on another.
func TestConnPool_NoHeadOfLineBlocking(t *testing.T) {
	at, gone := make(chan string, 1), make(chan struct{})
	var others atomic.Int64 // other requests on the stuck put's connection
	var stuck atomic.Pointer[string]
	c := newDiscoveredClient(t, serveFront(t, false, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "stuck" {
			stuck.Store(&r.RemoteAddr)
			at <- r.RemoteAddr
			<-r.Context().Done()
			close(gone)
			return
		}
		if s := stuck.Load(); s != nil && *s == r.RemoteAddr {
			others.Add(1)
		}
		echoKey(w, r)
	})))
	reserveDedicatedConns(t, c)
	end := startLoad(t, c)
	defer end()
	errInjected := errors.New("planted")
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		<-at
		for others.Load() < 100 {
			time.Sleep(time.Millisecond)
		}
		cancel(errInjected)
	}()
	_, err := c.Bucket("b").Put(ctx, "stuck", []byte("stuck"), request.WriteOptions{Timeout: time.Minute})
	if !errors.Is(err, errInjected) || request.OutcomeOf(err) != request.Unknown {
		t.Errorf("canceled put: %v, outcome %s", err, request.OutcomeOf(err))
	}
	<-gone
}

// Canceling a put closes its shared connection. A conditional write must not be on that connection, because it would
// fail its precondition when resent.
func TestConnPool_ConditionalWriteSentOnce(t *testing.T) {
	var sent atomic.Int64
	at, gone := make(chan struct{}, 9), make(chan struct{})
	c := newDiscoveredClient(t, serveFront(t, false, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "stuck":
			at <- struct{}{}
			<-r.Context().Done()
			close(gone)
			return
		case "guarded":
			sent.Add(1)
			at <- struct{}{}
			<-gone
		}
		echoKey(w, r)
	})))
	end := startLoad(t, c)
	defer end()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = c.Bucket("b").Put(ctx, "stuck", []byte("stuck"), request.WriteOptions{Timeout: time.Minute}) // canceled below
	})
	<-at
	wg.Go(func() {
		<-at
		cancel()
	})
	if _, err := c.Bucket("b").Put(t.Context(), "guarded", []byte("guarded"), request.WriteOptions{IfNoneMatch: "*", Timeout: time.Minute}); err != nil || sent.Load() != 1 {
		t.Errorf("the conditional write was sent %d times: %v", sent.Load(), err)
	}
	wg.Wait()
}

// Close aborts requests on a shared connection.
func TestConnPool_CloseAbortsRequests(t *testing.T) {
	at, on := make(chan struct{}, 9), make(chan struct{})
	c := newDiscoveredClient(t, serveFront(t, false, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "stuck" {
			at <- struct{}{}
			<-on
		}
		echoKey(w, r)
	})))
	defer close(on)
	startLoad(t, c)()
	closed := make(chan error, 1)
	go func() {
		_, err := c.Bucket("b").Get(t.Context(), "stuck", request.ReadOptions{Timeout: time.Minute})
		closed <- err
	}()
	<-at
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if err := <-closed; !errors.Is(err, request.ErrClosed) {
		t.Errorf("get during Close: %v", err)
	}
}

// With a server that does not support frames, the client uses plain HTTP and backs off from further upgrade attempts.
func TestConnPool_ServerWithoutFrames(t *testing.T) {
	var upgrades atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			upgrades.Add(1)
			return
		}
		echoKey(w, r)
	}))
	t.Cleanup(server.Close)
	c := newDiscoveredClient(t, Options{URLs: []string{server.URL}, Cluster: "c"})
	for i := range 100 {
		must.Get(c.Bucket("b").Get(t.Context(), fmt.Sprintf("%d-100", i+1), request.ReadOptions{}))(t)
	}
	if n := upgrades.Load(); n != 1 || c.FrameConns() != 0 {
		t.Errorf("%d upgrade attempts and %d framed connections, want 1 and 0", n, c.FrameConns())
	}
}

// MaxConns limits framed and HTTP connections together.
func TestConnPool_MaxConns(t *testing.T) {
	const most = 5
	o := serveFront(t, false, http.HandlerFunc(echoKey))
	o.MaxConns, o.Pinned = most, true
	c := newDiscoveredClient(t, o)
	var all sync.WaitGroup
	var mu sync.Mutex
	highest := 0
	for i := range 8 * most {
		all.Go(func() {
			for k := range 20 {
				if _, err := c.Bucket("b").Get(t.Context(), fmt.Sprintf("%d-100", i*20+k+1), request.ReadOptions{Timeout: time.Minute}); err != nil {
					t.Error(err)
				}
				mu.Lock()
				highest = max(highest, c.FrameConns())
				mu.Unlock()
			}
		})
	}
	all.Wait()
	transport, ok := c.http.Transport.(*http.Transport)
	if !ok || highest == 0 || highest+transport.MaxConnsPerHost > most {
		t.Errorf("up to %d framed and %d HTTP connections; want at most %d in total", highest, transport.MaxConnsPerHost, most)
	}
}

// Frame IDs wrap around on a long-lived connection.
func TestFrames_IDWraparound(t *testing.T) {
	c := newDiscoveredClient(t, Options{URLs: []string{"http://n0"}})
	ours, theirs := net.Pipe()
	defer func() { _ = theirs.Close() }() // cannot fail
	at := endpointOf(c.seeds[0].base)
	l := &frameConn{Conn: ours, pool: c.pool, pending: make(map[uint32]*frameCall), lastID: 1<<31 - 2}
	l.node = &nodePool{endpoint: at, open: map[*frameConn]struct{}{l: {}}, shared: l}
	c.pool.nodes[at] = l.node
	for range 3 {
		x := c.newFrameCall(t.Context(), &operation{call: &wire.Call{Op: wire.OpGet}}, c.seeds[0], attemptParams{left: time.Second}, new(frameCall))
		if x == nil {
			t.Fatal("the request was not framed")
		}
		f, size, err := wire.ReadFrame(l.out)
		if err == nil {
			err = l.dispatch(wire.Frame{ID: f.ID})
		}
		if l.out = l.out[size:]; err != nil || !x.complete {
			t.Errorf("the response to frame %d did not reach its request: %v", f.ID, err)
		}
	}
}

// Applications may test with a client in synctest bubbles, so timers must not be reused across calls.
func TestFrames_WaitInSynctestBubble(t *testing.T) {
	for range 10 {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			(&frameCall{waiter: &waiter{}}).waitShared(t.Context(), began.Add(time.Second))
			if d := time.Since(began); d != time.Second {
				t.Errorf("waited for %v, want 1s", d)
			}
		})
	}
}

func TestEndpointOf_Hosts(t *testing.T) {
	for raw, want := range map[string]string{
		"http://127.0.0.1:7420": "127.0.0.1:7420", "http://[::1]": "[::1]:80", "http://n1": "n1:80",
		"https://n1:443": "n1:443", "https://n1": "n1:443", "http://[fe80::1%25en0]:80": "", "http://bücher:80": "",
	} {
		u := must.Get(url.Parse(raw))(t)
		if got := endpointOf(u).addr; got != want {
			t.Errorf("%s: %q, want %q", raw, got, want)
		}
	}
}
