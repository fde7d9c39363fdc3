package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/syserr"
	"github.com/hengedb/henge/internal/workerpool"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Method identifies a remote procedure. Users of the package assign the numbers.
type Method uint8

// Class selects which connection to a peer a call uses.
type Class uint8

// The traffic classes.
const (
	Small Class = iota // latency-sensitive calls on behalf of a client request
	Bulk               // hinted handoff, rebalancing and large values
)

// Target is a node and its last known address.
type Target struct {
	ID   ring.NodeID
	Addr string // host:port
}

// Call describes an outgoing call.
type Call struct {
	Method Method
	Class  Class
	Body   []byte        // must not be modified until the reply is delivered
	Within time.Duration // the handler's timeout, measured from Send; 0 means none
	Trace  string        // trace context for the peer's logs; truncated to 256 bytes
	// Document is the version of the cluster state that was used to choose the peer, so that the peer can reject a call
	// that was routed by an outdated layout (rule R3). If it is 0, the version that is current when the call is queued
	// on the connection is sent.
	Document uint64
	// Pieces, if not nil, is incremented for a keep-alive and for each chunk of a large response, so that the caller can
	// tell a slow call from an unresponsive peer.
	Pieces *atomic.Int32
	// Immediate declares that the handler responds without blocking, which makes the call a sample for RoundTrip.
	Immediate bool
}

// Reply is the outcome of a call. The receiver owns Body.
type Reply struct {
	Tag     int
	Body    []byte
	Err     error // nil, *RemoteError, ErrUnreachable, ErrBusy, ErrTooLarge, ErrBroken, ErrRefused, ErrClosed, or the context's cause
	Elapsed time.Duration
}

// Options configure an Endpoint. Self is required.
type Options struct {
	Self     func() Hello      // returns this node's current Hello; called for each connection
	Check    func(Hello) error // vets each peer; a rejected dialer receives the error text; nil accepts all
	Expelled func(by Hello)    // called when a peer reports that this node was expelled; may be nil
	Document func() uint64     // returns the cluster state version to send with calls; nil sends 0
	Network  Network           // nil uses TCP
	Guard    Guard             // nil if the cluster has no secret
	Clock    clock.Clock       // nil uses the system clock
	Logger   *slog.Logger      // nil discards logs

	MaxQueue int64 // limit on the bytes queued per connection; 0 means 256 MiB
}

// Connection timing and limits.
const (
	dialTimeout  = time.Second           // a peer that takes longer to connect and handshake is unreachable
	redialDelay  = 50 * time.Millisecond // after a failed dial, calls fail immediately for this long
	stallTimeout = 3 * time.Second       // a connection is replaced if calls time out and nothing arrives for this long
	logInterval  = 10 * time.Second      // minimum time between warnings about connections
	maxPending   = 1 << 16               // calls in flight per connection
)

// idleHandlers is the number of idle goroutines that an endpoint keeps for running handlers in Spawn mode.
const idleHandlers = 128

func (o *Options) ensureDefaults() error {
	if o.Self == nil {
		return errors.New("rpc.Options: Self is not set")
	}

	if o.Check == nil {
		o.Check = func(Hello) error { return nil }
	}
	if o.Document == nil {
		o.Document = func() uint64 { return 0 }
	}
	if o.Network == nil {
		o.Network = TCP{}
	}
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

// Counters holds an endpoint's metrics. All except Held are cumulative.
type Counters struct {
	Calls       int64 `metric:"rpc_calls_total" help:"Calls to other nodes, of all kinds."`
	Dials       int64 `metric:"rpc_dials_total" help:"Attempts to connect to other nodes."`
	DialsFailed int64 `metric:"rpc_dials_failed_total" help:"Attempts to connect to other nodes that failed."`
	Accepted    int64 `metric:"rpc_accepted_total" help:"Connections accepted from other nodes."`
	Malformed   int64 `metric:"rpc_malformed_total" help:"Connections closed because the other side sent an invalid message."`
	Refused     int64 `metric:"rpc_refused_total" help:"Connections between nodes rejected by either side, for example because of a different cluster or an unsupported version."`
	Overloads   int64 `metric:"rpc_overloads_total" help:"Calls from other nodes rejected because too many were in flight."`
	Held        int64 `metric:"rpc_held_bytes" help:"Memory used by messages between nodes that are queued or being processed, in bytes."`
}

// Endpoint is a node's RPC client and server. It is safe for concurrent use.
type Endpoint struct {
	opts         Options
	limits       connLimits
	memUsed      atomic.Int64
	handlerBytes atomic.Int64 // the part of memUsed that spawned handlers hold
	openConns    atomic.Int64 // incoming connections

	calls, dials, dialsFailed, accepted, malformed, rejected, overloads atomic.Int64
	lastLog                                                             atomic.Int64

	roundTrips roundTrips

	handlers [256]methodHandler
	workers  workerpool.Pool // runs Spawn handlers

	mu        sync.Mutex // guards the fields below
	clients   map[clientKey]*peerClient
	served    map[*framedConn]ring.NodeID
	listeners []net.Listener
	closed    bool

	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

type clientKey struct {
	target Target
	class  Class
}

// New returns an Endpoint. It accepts no connections until Serve is called.
func New(o Options) (*Endpoint, error) {
	if err := o.ensureDefaults(); err != nil {
		return nil, err
	}
	e := &Endpoint{
		opts: o, limits: connLimits{message: 256 << 20, queue: cmp.Or(o.MaxQueue, 256<<20), memory: 1 << 30, inFlight: 4096},
		clients: make(map[clientKey]*peerClient), served: make(map[*framedConn]ring.NodeID),
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.workers.MaxIdle = idleHandlers
	return e, nil
}

// Counters returns a snapshot of the endpoint's metrics.
func (e *Endpoint) Counters() Counters {
	return Counters{
		Calls: e.calls.Load(), Dials: e.dials.Load(), DialsFailed: e.dialsFailed.Load(), Accepted: e.accepted.Load(),
		Malformed: e.malformed.Load(), Refused: e.rejected.Load(), Overloads: e.overloads.Load(), Held: e.memUsed.Load(),
	}
}

// Call sends a call and waits for its reply, or until ctx is done.
func (e *Endpoint) Call(ctx context.Context, to Target, c Call) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	replies := make(chan Reply, 1)
	sent := e.Send(to, c, 0, func(r Reply) { replies <- r })
	select {
	case reply := <-replies:
		return reply.Body, reply.Err
	case <-ctx.Done():
		sent.GiveUp(context.Cause(ctx))
		reply := <-replies
		return reply.Body, reply.Err
	}
}

// Send starts a call without blocking. The callback deliver is called exactly once, possibly before Send returns, with
// the peer's response or an error, and must not block. The given tag is returned in Reply.Tag. A call has no local
// timeout, so the caller must call GiveUp when it no longer needs the reply.
func (e *Endpoint) Send(to Target, c Call, tag int, deliver func(Reply)) *Sent {
	e.calls.Add(1)
	s := &Sent{e: e, tag: tag, deliver: deliver, call: c, started: e.opts.Clock.Now()}
	s.queued = s.started
	client, err := e.clientFor(to, c.Class)
	if err != nil {
		s.finish(nil, err)
		return s
	}
	s.client = client
	client.startCall(s)
	return s
}

// clientFor returns the peerClient for a target and class, creating it on first use.
func (e *Endpoint) clientFor(to Target, class Class) (*peerClient, error) {
	if to.Addr == "" {
		return nil, unreachableError(to.ID.String(), errors.New("address unknown"))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return nil, ErrClosed
	}
	k := clientKey{to, class}
	client := e.clients[k]
	if client == nil {
		client = &peerClient{e: e, to: to}
		e.clients[k] = client
	}
	return client, nil
}

// Probe connects to addr and returns the Hello of whichever node listens there. ErrRefused means that a process is
// alive at addr, but one side rejected the handshake.
func (e *Endpoint) Probe(ctx context.Context, addr string) (Hello, error) {
	fc, peer, err := e.dial(ctx, Target{Addr: addr})
	if err != nil {
		return peer, err
	}
	fc.closeWithError(ErrClosed)
	return peer, nil
}

// Disconnect closes the open connections to and from the nodes that match. Options.Check decides about new ones.
func (e *Endpoint) Disconnect(matches func(ring.NodeID) bool) {
	e.mu.Lock()
	conns := maps.Clone(e.served)
	clients := slices.Collect(maps.Values(e.clients))
	e.mu.Unlock()

	for _, client := range clients {
		client.mu.Lock()
		if client.conn != nil {
			conns[client.conn] = client.to.ID
		}
		client.mu.Unlock()
	}
	for fc, id := range conns {
		if matches(id) {
			fc.closeWithError(errDisconnected)
		}
	}
}

var errDisconnected = errors.New("the node is no longer accepted")

// Close closes all connections and waits for all goroutines. Calls in flight fail with ErrClosed. A second Close
// returns ErrClosed.
func (e *Endpoint) Close() error {
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return ErrClosed
	}
	e.closed = true

	// Copy what has to be closed, so that mu is not held while closing it.
	listeners := e.listeners
	conns := make([]*framedConn, 0, len(e.served))
	for fc := range e.served {
		conns = append(conns, fc)
	}
	clients := make([]*peerClient, 0, len(e.clients))
	for _, client := range e.clients {
		clients = append(clients, client)
	}
	e.mu.Unlock()

	// Close the connections before canceling their handlers, or a caller could get a handler's cancellation as its response.
	for _, fc := range conns {
		fc.closeWithError(ErrClosed)
	}
	e.cancel()

	var errs []error
	for _, l := range listeners {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, fmt.Errorf("close listener: %w", err))
		}
	}
	slices.SortFunc(clients, func(a, b *peerClient) int { return cmp.Compare(a.to.ID, b.to.ID) })
	for _, client := range clients {
		client.close()
	}

	e.tasks.Wait()
	e.workers.Close()
	return errors.Join(errs...)
}

// goTask runs f on a goroutine that Close waits for. It returns false if the endpoint is closed.
func (e *Endpoint) goTask(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.tasks.Go(f)
	return true
}

// countMalformed counts and logs err if it is a protocol violation.
func (e *Endpoint) countMalformed(err error, what, addr string) {
	if errors.Is(err, errFrame) {
		e.malformed.Add(1)
		e.logConnError(what, addr, err)
	}
}

// logConnError logs a connection error, at most once per logInterval.
func (e *Endpoint) logConnError(what, addr string, err error) {
	now := e.opts.Clock.Now().UnixNano()
	last := e.lastLog.Load()
	if now-last < int64(logInterval) || !e.lastLog.CompareAndSwap(last, now) {
		return
	}
	e.opts.Logger.Warn("RPC connection error", slog.String("what", what), slog.String("peer_addr", addr), slog.String("error", err.Error()))
}

// CanConnect reports whether a connection to addr can be opened. It sends nothing, so that it distinguishes a blocked port from
// a path that drops large packets.
func (e *Endpoint) CanConnect(ctx context.Context, addr string) bool {
	conn, err := e.opts.Network.Dial(ctx, addr)
	if err == nil {
		_ = conn.Close() // nothing was written
	}
	return err == nil
}

// Network abstracts dialing and listening, so that simulations can replace TCP.
type Network interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
	Listen(addr string) (net.Listener, error)
}

// TCP is the Network of the operating system.
type TCP struct{}

var _ Network = TCP{}

// Dial connects to addr, given as host:port.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	return conn, syserr.Normalize(err) // a refused connection shows that a node has stopped
}

// Listen listens on addr, given as host:port.
func (TCP) Listen(addr string) (net.Listener, error) {
	listener, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", addr)
	return listener, syserr.Normalize(err)
}

// Routed is a Network that redirects dials, so that a proxy can be placed between nodes.
type Routed struct {
	Network
	Routes map[string]string
}

// Dial connects to Routes[addr] if that is set, and to addr otherwise.
func (r Routed) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if via, found := r.Routes[addr]; found {
		addr = via
	}
	return r.Network.Dial(ctx, addr)
}

// setupTimeout bounds opening a connection, including its handshake. A TLS handshake gets longer than dialTimeout,
// because on an overloaded machine the handshakes that are abandoned and repeated would keep it overloaded.
func (e *Endpoint) setupTimeout() time.Duration {
	if e.opts.Guard != nil {
		return 4 * dialTimeout
	}
	return dialTimeout
}
