package memnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"
)

var (
	errRefused = syscall.ECONNREFUSED
	errReset   = errors.New("connection reset")
)

// Network is a set of connected hosts. Create one with New.
type Network struct {
	mu        sync.Mutex // guards the network and all its listeners and connections
	changed   *sync.Cond
	listeners map[string]*listener
	conns     map[*conn]struct{}
	cuts      map[[2]string]bool
}

// New returns an empty network.
func New() *Network {
	n := &Network{listeners: make(map[string]*listener), conns: make(map[*conn]struct{}), cuts: make(map[[2]string]bool)}
	n.changed = sync.NewCond(&n.mu)
	return n
}

// Host returns the named host's view of the network. Its addresses have the form name:port.
func (n *Network) Host(name string) *Host { return &Host{net: n, name: name} }

// Host dials and listens as one machine. It implements rpc.Network.
type Host struct {
	net  *Network
	name string
}

// Cut partitions two hosts from each other. Data and new connections are blocked until Mend.
func (n *Network) Cut(a, b string) { n.setCut(a, b, true) }

// Mend heals a partition, and delivers the data that it delayed.
func (n *Network) Mend(a, b string) { n.setCut(a, b, false) }

func (n *Network) setCut(a, b string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]string{a, b}] = cut
	n.cuts[[2]string{b, a}] = cut
	n.changed.Broadcast()
}

// Kill simulates a process crash: it resets all of a host's connections and closes its listeners.
func (n *Network) Kill(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr, l := range n.listeners {
		if hostOf(addr) == name {
			l.closed = true
			delete(n.listeners, addr)
		}
	}
	for c := range n.conns {
		if c.from == name {
			c.resetLocked()
			c.peer.resetLocked()
		}
	}
	n.changed.Broadcast()
}

// Listen listens on addr. The port may be any string.
func (h *Host) Listen(addr string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.net.listeners[addr] != nil || hostOf(addr) != h.name {
		return nil, fmt.Errorf("listen on %s at %s: address in use or not local", addr, h.name)
	}
	l := &listener{net: h.net, addr: memAddr(addr)}
	h.net.listeners[addr] = l
	return l, nil
}

// Dial connects to addr. It fails immediately if nothing listens there, but during a partition it blocks until the
// partition heals or ctx is done.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n := h.net
	// A sync.Cond cannot wait for a context, so wake the loop below when ctx is done.
	stop := context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.changed.Broadcast()
	})
	defer stop()

	n.mu.Lock()
	defer n.mu.Unlock()
	for n.cuts[[2]string{h.name, hostOf(addr)}] && ctx.Err() == nil {
		n.changed.Wait()
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	l := n.listeners[addr]
	if l == nil {
		return nil, fmt.Errorf("dial %s: %w", addr, errRefused)
	}

	local := &conn{net: n, from: h.name, to: hostOf(addr)}
	remote := &conn{net: n, from: local.to, to: h.name, peer: local}
	local.peer = remote
	n.conns[local] = struct{}{}
	n.conns[remote] = struct{}{}
	l.backlog = append(l.backlog, remote)
	n.changed.Broadcast()
	return local, nil
}

func hostOf(addr string) string {
	host, _, _ := strings.Cut(addr, ":")
	return host
}

type listener struct {
	net     *Network
	addr    memAddr
	backlog []*conn
	closed  bool
}

var _ net.Listener = (*listener)(nil)

// Accept waits for the next connection.
func (l *listener) Accept() (net.Conn, error) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	for {
		switch {
		case l.closed:
			return nil, net.ErrClosed
		case len(l.backlog) > 0:
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.net.changed.Wait()
	}
}

// Close frees the address and resets the connections in the backlog.
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.closed = true
	delete(l.net.listeners, string(l.addr))
	for _, c := range l.backlog {
		c.peer.resetLocked()
	}
	l.net.changed.Broadcast()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

type memAddr string

// Network implements net.Addr.
func (memAddr) Network() string { return "memory" }

// String implements net.Addr.
func (a memAddr) String() string { return string(a) }

// windowSize is the number of unread bytes at which Write blocks, like a TCP receive window.
const windowSize = 256 << 10

// conn is one end of a connection.
type conn struct {
	net      *Network
	from, to string
	peer     *conn
	unread   []byte // written by the peer and not yet read
	eof      bool   // the peer has closed its end
	closed   bool   // this end is closed
	reset    bool
}

var _ net.Conn = (*conn)(nil)

// Read blocks until data is available and the hosts are not partitioned.
func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	for {
		cut := c.net.cuts[[2]string{c.from, c.to}]
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.reset && !cut:
			return 0, errReset
		case len(c.unread) > 0 && !cut:
			n := copy(p, c.unread)
			c.unread = c.unread[n:]
			c.net.changed.Broadcast()
			return n, nil
		case c.eof && !cut:
			return 0, io.EOF
		}
		c.net.changed.Wait()
	}
}

// Write blocks while the peer's window is full.
func (c *conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	sent := 0
	for {
		switch {
		case c.closed:
			return sent, net.ErrClosed
		case c.reset || c.peer.closed:
			return sent, errReset
		case sent == len(p):
			return sent, nil
		}

		if free := windowSize - len(c.peer.unread); free > 0 {
			n := min(free, len(p)-sent)
			c.peer.unread = append(c.peer.unread, p[sent:sent+n]...)
			sent += n
			c.net.changed.Broadcast()
			continue
		}
		c.net.changed.Wait()
	}
}

// Close closes both directions. The peer can still read what was already written.
func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	c.peer.eof = true
	delete(c.net.conns, c)
	c.net.changed.Broadcast()
	return nil
}

func (c *conn) resetLocked() {
	c.reset = true
	c.unread = nil
	delete(c.net.conns, c)
	c.net.changed.Broadcast()
}

// LocalAddr returns the name of the local host.
func (c *conn) LocalAddr() net.Addr { return memAddr(c.from) }

// RemoteAddr returns the name of the remote host.
func (c *conn) RemoteAddr() net.Addr { return memAddr(c.to) }

// SetDeadline is not supported. Package rpc interrupts I/O by closing the connection.
func (c *conn) SetDeadline(time.Time) error { return errors.ErrUnsupported }

// SetReadDeadline is not supported.
func (c *conn) SetReadDeadline(time.Time) error { return errors.ErrUnsupported }

// SetWriteDeadline is not supported.
func (c *conn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
