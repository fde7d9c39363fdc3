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
// is called once per connection, and the connection is closed when it returns. tlsRequiredReply returns what is sent
// to plaintext clients if the port requires TLS.
func (s *Server) NewProtocolServer(protocol string, serve func(*ProtocolConn), tlsRequiredReply func(hint string) string, log *slog.Logger) *PortServer {
	f := NewServer(http.NotFoundHandler(), log)
	f.slots = make(chan struct{}, max(1, cap(f.slots)/2))
	h := &protocolHandler{server: s, protocol: protocol, serve: serve, setConnState: f.trackConnState, conns: make(map[*ProtocolConn]struct{}), workers: workerpool.Pool{MaxIdle: 128}}
	shutdown, cancel := context.WithCancel(context.Background())
	h.shutdown = shutdown
	h.beginShutdown = sync.OnceFunc(func() { cancel(); h.workers.Stop() })
	f.handler = h
	f.nonHTTP = true
	f.tlsRequiredReply = tlsRequiredReply
	return f
}

// Authorizer returns a function that authorizes requests made with token, which is empty for an anonymous client. Each call
// checks the token's current rights on the bucket, so a revocation also affects open connections.
func (c *ProtocolConn) Authorizer(token string) func(request, bucket string, rights ...access.Right) error {
	// Authorization and the audit log read the request, so all checks on this connection share one.
	r := &inbound.Request{Context: context.Background(), Method: c.handler.protocol, RemoteAddr: c.RemoteAddr().String()}
	if token != "" {
		r.Header.Add("Authorization", "Bearer "+token)
	}
	c.sender.CompareAndSwap(nil, r)

	return func(request, bucket string, rights ...access.Right) error {
		err := (&call{server: c.handler.server, r: r, operation: &operation{path: request}, route: route{bucket: bucket}}).requireRights(rights...)
		if err == nil && c.sender.Load() != r {
			c.sender.Store(r)
		}
		return err
	}
}

// Use selects one of the server's memory budgets for values.
type Use int

// The memory budgets.
const (
	ReceiveBudget Use = iota // values being received from the client
	StoreBudget              // values being written to the store
	SendBudget               // values being sent to the client
)

// NewReservation returns an empty reservation in the memory budget u.
func (c *ProtocolConn) NewReservation(u Use) *admission.Reservation {
	s := c.handler.server
	return s.newReservation([]*admission.MemoryBudget{s.receiveBudget, s.storeBudget, s.sendBudget}[u])
}

// Go calls run on a pooled goroutine.
func (c *ProtocolConn) Go(run func()) { c.handler.workers.Go(run) }

// RecordRequest counts a completed request in the metrics. result is "ok" or an error code.
func (c *ProtocolConn) RecordRequest(request, result string) {
	c.handler.server.metrics.commands.WithLabelValues(request, result).Inc()
	if sender := c.sender.Load(); sender != nil {
		c.handler.server.sampleClient(sender, 1)
	}
}

const (
	// protocolReadTimeout is the time allowed for receiving one request. It is enough for 16 MiB at minTransferRate.
	protocolReadTimeout = 120 * time.Second
	// protocolWriteTimeout is the time in which a client must accept each chunk of at most protocolWriteChunk bytes, so that
	// a stalled client cannot hold memory indefinitely. protocolShutdownTimeout replaces it during shutdown.
	protocolWriteTimeout, protocolShutdownTimeout = 20 * time.Second, time.Second
	protocolWriteChunk                            = 64 << 10
)

// Await clears the read deadline. Call it before waiting for the next request, which a client may delay indefinitely.
func (c *ProtocolConn) Await() {
	_ = c.SetReadDeadline(time.Time{}) // if the connection is closed, the next read reports it
	c.shortenDeadlinesOnShutdown()
}

// MarkIdle marks the connection as idle, which allows the server to close it when it nears its connection limit. Call it
// when no request is being received or in flight.
func (c *ProtocolConn) MarkIdle() { c.handler.setConnState(c.Conn, http.StateIdle) }

// Receive marks the connection as active and sets the read deadline. Call it when a request starts to arrive.
func (c *ProtocolConn) Receive() {
	c.handler.setConnState(c.Conn, http.StateActive)
	_ = c.SetReadDeadline(time.Now().Add(protocolReadTimeout)) // if the connection is closed, the next read reports it
	c.shortenDeadlinesOnShutdown()
}

// Write sends p in chunks, each with its own write deadline.
func (c *ProtocolConn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		_ = c.SetWriteDeadline(time.Now().Add(protocolWriteTimeout)) // if the connection is closed, the write reports it
		c.shortenDeadlinesOnShutdown()
		var sent int
		sent, err = c.Conn.Write(p[n:min(len(p), n+protocolWriteChunk)])
		n += sent
	}
	return n, err
}

// IsShuttingDown reports whether the server is shutting down. Requests that have already arrived should still be served.
func (c *ProtocolConn) IsShuttingDown() bool { return c.handler.shutdown.Err() != nil }

// shortenDeadlinesOnShutdown interrupts reads and limits writes to protocolShutdownTimeout if the server is shutting down,
// so that the connection closes after its pending responses. Call it after setting any deadline, which may have
// overwritten the shortened deadlines.
func (c *ProtocolConn) shortenDeadlinesOnShutdown() {
	if c.IsShuttingDown() {
		_ = errors.Join(c.SetReadDeadline(time.Now()), c.SetWriteDeadline(time.Now().Add(protocolShutdownTimeout))) // the connection may be closed already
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

	mu    sync.Mutex // guards conns, the set of open connections
	conns map[*ProtocolConn]struct{}
}

// Take implements connHandler.
func (h *protocolHandler) Take(raw net.Conn) {
	c := &ProtocolConn{Conn: raw, handler: h}
	c.Context, c.End = context.WithCancel(ConnContext(context.Background(), raw))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.conns[c] = struct{}{}
	go func() {
		defer h.setConnState(raw, http.StateClosed)
		h.serve(c)
		c.End()
		_ = c.Close() // the connection may be closed already
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.conns, c)
	}()
}

// Longest implements connHandler. It never returns a connection to evict, because this handler's idle connections are
// tracked in PortServer.idle instead.
func (h *protocolHandler) Longest() (end func(), since time.Time) { return nil, time.Time{} }

// Shutdown makes each connection close after responding to the requests that it has received. It does not wait, because
// PortServer.Shutdown does.
func (h *protocolHandler) Shutdown(context.Context) error {
	h.beginShutdown()
	return h.forEachConn(func(c *ProtocolConn) error { c.shortenDeadlinesOnShutdown(); return nil })
}

// Close implements connHandler.
func (h *protocolHandler) Close() error {
	h.beginShutdown()
	return h.forEachConn(func(c *ProtocolConn) error { c.End(); return c.Close() })
}

func (h *protocolHandler) forEachConn(do func(*ProtocolConn) error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var errs []error
	for c := range h.conns {
		if err := do(c); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
