package api

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/internal/workerpool"
	"github.com/hengedb/henge/replication/admission"
)

// ProtocolConn is a client connection that uses a protocol other than HTTP, such as Redis. It gives the protocol's
// server access to the authorization, audit log, metrics and memory budgets that HTTP requests use.
type ProtocolConn struct {
	net.Conn
	Context context.Context // canceled when the connection closes; the parent of all requests
	End     func()          // cancels Context

	handler *protocolHandler
	sender  atomic.Pointer[inbound.Request] // has the address and the token that was last accepted, for sampleClient
}

// NewProtocolServer returns a server for a protocol other than HTTP, with half the connection limit of NewServer. serve
// is called once per connection, and the connection is closed when it returns. tlsRequiredReply is sent to plaintext
// clients if the port requires TLS.
func (s *Server) NewProtocolServer(protocol string, serve func(*ProtocolConn), tlsRequiredReply string, log *slog.Logger) *Front {
	f := NewServer(http.NotFoundHandler(), log)
	f.slots = make(chan struct{}, max(1, cap(f.slots)/2))
	h := &protocolHandler{server: s, protocol: protocol, serve: serve, setConnState: f.trackConnState, guests: make(map[*ProtocolConn]struct{}), workers: workerpool.Pool{MaxIdle: 128}}
	shutdown, cancel := context.WithCancel(context.Background())
	h.shutdown = shutdown
	h.beginShutdown = sync.OnceFunc(func() { cancel(); h.workers.Stop() })
	f.handler = h
	f.nonHTTP = true
	f.tlsRequiredReply = tlsRequiredReply
	return f
}

// Judge returns a function that authorizes requests made with token, which is empty for an anonymous client. Each call
// checks the token's current rights on the bucket, so a revocation also affects open connections.
func (g *ProtocolConn) Judge(token string) func(request, bucket string, rights ...access.Right) error {
	// Authorization and the audit log read the request, so all checks on this connection share one.
	r := &inbound.Request{Context: context.Background(), Method: g.handler.protocol, RemoteAddr: g.RemoteAddr().String()}
	if token != "" {
		r.Header.Add("Authorization", "Bearer "+token)
	}
	g.sender.CompareAndSwap(nil, r)

	return func(request, bucket string, rights ...access.Right) error {
		err := (&call{server: g.handler.server, r: r, operation: &operation{path: request}, route: route{bucket: bucket}}).requireRights(rights...)
		if err == nil && g.sender.Load() != r {
			g.sender.Store(r)
		}
		return err
	}
}

// Use selects one of the server's memory budgets for values.
type Use int

// The memory budgets.
const (
	Coming  Use = iota // values being received from the client
	Storing            // values being written to the store
	Going              // values being sent to the client
)

// Room returns an empty reservation in the memory budget u.
func (g *ProtocolConn) Room(u Use) *admission.Reservation {
	s := g.handler.server
	return s.newReservation([]*admission.MemoryBudget{s.receiveBudget, s.storeBudget, s.sendBudget}[u])
}

// Go calls run on a pooled goroutine.
func (g *ProtocolConn) Go(run func()) { g.handler.workers.Go(run) }

// Answered counts a completed request in the metrics. result is "ok" or an error code.
func (g *ProtocolConn) Answered(request, result string) {
	g.handler.server.metrics.commands.WithLabelValues(request, result).Inc()
	if sender := g.sender.Load(); sender != nil {
		g.handler.server.sampleClient(sender, 1)
	}
}

const (
	// guestReadTimeout is the time allowed for receiving one request. It is enough for 16 MiB at minTransferRate.
	guestReadTimeout = 120 * time.Second
	// guestWriteTimeout is the time in which a client must accept each chunk of at most guestWriteChunk bytes, so that
	// a stalled client cannot hold memory indefinitely. guestShutdownTimeout replaces it during shutdown.
	guestWriteTimeout, guestShutdownTimeout = 20 * time.Second, time.Second
	guestWriteChunk                         = 64 << 10
)

// Await clears the read deadline. Call it before waiting for the next request, which a client may delay indefinitely.
func (g *ProtocolConn) Await() {
	_ = g.SetReadDeadline(time.Time{}) // if the connection is closed, the next read reports it
	g.shortenDeadlinesOnShutdown()
}

// Rest marks the connection as idle, which allows the server to close it when it nears its connection limit. Call it
// when no request is being received or in flight.
func (g *ProtocolConn) Rest() { g.handler.setConnState(g.Conn, http.StateIdle) }

// Receive marks the connection as active and sets the read deadline. Call it when a request starts to arrive.
func (g *ProtocolConn) Receive() {
	g.handler.setConnState(g.Conn, http.StateActive)
	_ = g.SetReadDeadline(time.Now().Add(guestReadTimeout)) // if the connection is closed, the next read reports it
	g.shortenDeadlinesOnShutdown()
}

// Write sends p in chunks, each with its own write deadline.
func (g *ProtocolConn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		_ = g.SetWriteDeadline(time.Now().Add(guestWriteTimeout)) // if the connection is closed, the write reports it
		g.shortenDeadlinesOnShutdown()
		var sent int
		sent, err = g.Conn.Write(p[n:min(len(p), n+guestWriteChunk)])
		n += sent
	}
	return n, err
}

// Leaves reports whether the server is shutting down. Requests that have already arrived should still be served.
func (g *ProtocolConn) Leaves() bool { return g.handler.shutdown.Err() != nil }

// shortenDeadlinesOnShutdown interrupts reads and limits writes to guestShutdownTimeout if the server is shutting down,
// so that the connection closes after its pending responses. Call it after setting any deadline, which may have
// overwritten the shortened deadlines.
func (g *ProtocolConn) shortenDeadlinesOnShutdown() {
	if g.Leaves() {
		_ = errors.Join(g.SetReadDeadline(time.Now()), g.SetWriteDeadline(time.Now().Add(guestShutdownTimeout))) // the connection may be closed already
	}
}

// protocolHandler is the connHandler for a protocol other than HTTP.
type protocolHandler struct {
	server        *Server
	protocol      string
	serve         func(*ProtocolConn)
	setConnState  func(net.Conn, http.ConnState)
	workers       workerpool.Pool
	shutdown      context.Context // canceled when shutdown begins
	beginShutdown func()

	mu     sync.Mutex // guards guests, the set of open connections
	guests map[*ProtocolConn]struct{}
}

// Take implements connHandler.
func (h *protocolHandler) Take(raw net.Conn) {
	g := &ProtocolConn{Conn: raw, handler: h}
	g.Context, g.End = context.WithCancel(ConnContext(context.Background(), raw))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.guests[g] = struct{}{}
	go func() {
		defer h.setConnState(raw, http.StateClosed)
		h.serve(g)
		g.End()
		_ = g.Close() // the connection may be closed already
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.guests, g)
	}()
}

// Longest implements connHandler. It never returns a connection to evict, because this handler's idle connections are
// tracked in Front.idle instead.
func (h *protocolHandler) Longest() (end func(), since time.Time) { return nil, time.Time{} }

// Shutdown makes each connection close after responding to the requests that it has received. It does not wait, because
// Front.Shutdown does.
func (h *protocolHandler) Shutdown(context.Context) error {
	h.beginShutdown()
	return h.forEachGuest(func(g *ProtocolConn) error { g.shortenDeadlinesOnShutdown(); return nil })
}

// Close implements connHandler.
func (h *protocolHandler) Close() error {
	h.beginShutdown()
	return h.forEachGuest(func(g *ProtocolConn) error { g.End(); return g.Close() })
}

func (h *protocolHandler) forEachGuest(do func(*ProtocolConn) error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var errs []error
	for g := range h.guests {
		if err := do(g); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
