package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Host is the network endpoint of one process. A killed Host stays dead; a restarted process gets a new Host with the
// same name.
type Host struct {
	net   *Network
	name  string
	stall stallPeriod
	cpu   atomic.Pointer[resource] // nil if work is free

	// The fields below are guarded by Network.mu.
	listeners  map[string]*simListener // by port
	conns      map[*simConn]bool
	dead       bool
	poweredOff bool // the machine is off, so packets get no response, not even a reset
}

// errHostDead is returned by all network calls of a killed process.
var errHostDead = errors.New("process was killed")

// Host creates the endpoint for a new process. Any earlier Host with that name must be dead.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	h := &Host{net: n, name: name, listeners: make(map[string]*simListener), conns: make(map[*simConn]bool)}
	off := n.hosts[name] != nil && n.hosts[name].isOffLocked()
	n.hosts[name] = h
	if off {
		n.resumeHostLocked(name)
	}
	n.mu.Unlock()
	n.notifyChange()
	return h
}

// Kill simulates a process crash: connections are reset and listeners are closed. The machine stays up and refuses new
// connections.
func (h *Host) Kill() { h.terminate(false) }

// PowerOff simulates a machine failure: peers receive no reset, and their packets get no response.
func (h *Host) PowerOff() { h.terminate(true) }

func (h *Host) terminate(powerOff bool) {
	h.net.mu.Lock()
	h.dead, h.poweredOff = true, powerOff
	for _, c := range h.sortedConns() {
		c.brokenErr = errHostDead
		if !powerOff && !c.closed {
			c.out.sendLocked(streamSegment{reset: true}) // delivered after data that is already in flight
		}
		c.cond.Broadcast()
	}
	for _, port := range h.listeners {
		port.closeLocked()
	}
	h.net.mu.Unlock()
	h.net.notifyChange()
}

// isOffLocked reports whether the host's machine is powered off and has not been restarted.
func (h *Host) isOffLocked() bool { return h.dead && h.poweredOff && h.net.hosts[h.name] == h }

// resumeHostLocked resumes the streams and dials that stalled while the named machine was off.
func (n *Network) resumeHostLocked(name string) {
	for _, l := range slices.SortedFunc(maps.Keys(n.links), compareLinks) {
		if l.to != name {
			continue
		}
		for _, s := range n.links[l].sortedStreams() {
			s.resumeLocked(maxRetransmitDelay)
		}
	}
	n.redialLocked(maxRetransmitDelay)
}

func (h *Host) sortedConns() []*simConn {
	return slices.SortedFunc(maps.Keys(h.conns), func(a, b *simConn) int { return cmp.Compare(a.out.id, b.out.id) })
}

// Listen opens a port. The host part of address must be the name of h.
func (h *Host) Listen(address string) (net.Listener, error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("listen %s: %w", address, err)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	switch {
	case h.dead:
		return nil, errHostDead
	case name != h.name:
		return nil, fmt.Errorf("listen %s: address does not belong to host %s", address, h.name)
	case h.listeners[port] != nil:
		return nil, fmt.Errorf("listen %s: %w", address, syscall.EADDRINUSE)
	}
	l := &simListener{host: h, port: port, addr: simAddr(address), cond: sync.NewCond(&h.net.mu)}
	h.listeners[port] = l
	return l, nil
}

// pendingDial is a connection attempt in progress.
type pendingDial struct {
	host      *Host
	to        string // name of the host being dialed
	port      string
	id        uint64
	attempts  uint64
	done      chan struct{} // closed when conn or err is set
	conn      *simConn
	err       error
	abandoned bool // the context passed to Dial is done
	finished  bool // the done channel has been closed

	wrapAccepted func(*simConn) net.Conn
}

// Dial connects to host:port, which takes one round trip. It blocks while either direction of the link is cut or the
// target machine is off, until ctx is done.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := h.dial(ctx, address, func(c *simConn) net.Conn { return c })
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// dial is like Dial, but the listener returns the result of wrapAccepted.
func (h *Host) dial(ctx context.Context, address string, wrapAccepted func(*simConn) net.Conn) (*simConn, error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	n := h.net
	n.mu.Lock()
	if h.dead {
		n.mu.Unlock()
		return nil, errHostDead
	}
	d := &pendingDial{host: h, to: name, port: port, wrapAccepted: wrapAccepted, done: make(chan struct{})}
	d.id = hashParts(n.seed, hashString(h.name), hashString(name), hashString(port), nowNanos())
	d.sendSYNLocked(baseLatency)
	n.mu.Unlock()
	select {
	case <-d.done:
	case <-ctx.Done():
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case d.err != nil:
		return nil, fmt.Errorf("dial %s: %w", address, d.err)
	case d.conn != nil && !h.dead:
		return d.conn, nil
	case h.dead:
		return nil, errHostDead
	}
	d.abandoned = true
	n.parkedDials = slices.DeleteFunc(n.parkedDials, func(w *pendingDial) bool { return w == d })
	return nil, fmt.Errorf("dial %s: %w", address, context.Cause(ctx))
}

// sendSYNLocked schedules the arrival of the connection request at the target.
func (d *pendingDial) sendSYNLocked(after time.Duration) {
	d.attempts++
	state := d.host.net.linkLocked(d.host.name, d.to)
	time.AfterFunc(after+state.distance+state.delay+durationBelow(hashParts(d.id, d.attempts), latencyJitter), d.receiveSYN)
}

// receiveSYN handles a connection request at the target host. It accepts or refuses the connection or, if the target is
// unreachable, queues the dial in Network.parkedDials to be retried.
func (d *pendingDial) receiveSYN() {
	n := d.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if d.abandoned || d.finished {
		return
	}
	if d.host.dead {
		d.finishLocked(nil, errHostDead)
		return
	}
	to := n.hosts[d.to]
	isCut := n.linkLocked(d.host.name, d.to).cut || n.linkLocked(d.to, d.host.name).cut
	if (to != nil && to.isOffLocked()) || isCut || n.linkLocked(d.host.name, net.JoinHostPort(d.to, d.port)).cut {
		n.parkedDials = append(n.parkedDials, d)
		return
	}
	var l *simListener
	if to != nil && !to.dead {
		l = to.listeners[d.port]
	}
	if l == nil {
		d.sendReplyLocked(nil, syscall.ECONNREFUSED)
		return
	}
	dialer, accepted := newConnPair(d.host, to, d.port, d.id)
	l.backlog = append(l.backlog, backlogEntry{accepted, d.wrapAccepted(accepted)})
	l.cond.Broadcast()
	d.sendReplyLocked(dialer, nil)
}

// sendReplyLocked completes a dial with the given connection or error, after the simulated latency of the reply. If the
// caller has given up by then, the connection is reset.
func (d *pendingDial) sendReplyLocked(c *simConn, err error) {
	n := d.host.net
	time.AfterFunc(baseLatency+durationBelow(hashParts(d.id, d.attempts, 3), latencyJitter), func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if d.abandoned && c != nil {
			c.closed = true
			delete(c.host.conns, c)
			c.out.sendLocked(streamSegment{reset: true})
			return
		}
		d.finishLocked(c, err)
	})
}

func (d *pendingDial) finishLocked(c *simConn, err error) {
	if d.finished {
		return
	}
	d.conn, d.err, d.finished = c, err, true
	close(d.done)
}

// redialLocked retries all dials that a cut link or a powered-off machine has blocked, after an outage of the given
// length.
func (n *Network) redialLocked(outage time.Duration) {
	dials := n.parkedDials
	n.parkedDials = nil
	slices.SortFunc(dials, func(a, b *pendingDial) int {
		return cmp.Or(strings.Compare(a.to, b.to), cmp.Compare(a.id, b.id))
	})
	for _, d := range dials {
		d.sendSYNLocked(baseLatency + durationBelow(hashParts(d.id, d.attempts, 4), max(min(outage, maxRetransmitDelay), latencyJitter)))
	}
}

// newConnPair creates both ends of a connection.
func newConnPair(from, to *Host, port string, id uint64) (dialer, accepted *simConn) {
	n := from.net
	newEnd := func(h *Host, local, remote string) *simConn {
		c := &simConn{net: n, host: h, local: simAddr(local), remote: simAddr(remote), cond: sync.NewCond(&n.mu)}
		h.conns[c] = true
		return c
	}
	serverAddr, clientAddr := net.JoinHostPort(to.name, port), net.JoinHostPort(from.name, fmt.Sprint(30000+id%30000))
	dialer, accepted = newEnd(from, clientAddr, serverAddr), newEnd(to, serverAddr, clientAddr)
	addStream := func(a, b *simConn, id uint64) {
		s := &connStream{net: n, link: directedLink{a.host.name, b.host.name}, id: id, from: a, to: b}
		s.state = n.linkLocked(a.host.name, b.host.name)
		s.portState = n.linkLocked(from.name, serverAddr)
		s.state.streams[s] = true
		a.out, b.in = s, s
	}
	addStream(dialer, accepted, hashParts(id, 5))
	addStream(accepted, dialer, hashParts(id, 6))
	return dialer, accepted
}

// simListener is a listening port. Its fields are guarded by Network.mu.
type simListener struct {
	host        *Host
	port        string
	addr        simAddr
	cond        *sync.Cond
	backlog     []backlogEntry
	closed      bool // the listener was closed, by Close or because its process died
	closeCalled bool
}

var _ net.Listener = (*simListener)(nil)

// backlogEntry is a connection that has not been accepted yet.
type backlogEntry struct {
	*simConn
	wrapped net.Conn // what Accept returns
}

// Accept implements net.Listener.
func (l *simListener) Accept() (net.Conn, error) {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	for len(l.backlog) == 0 && !l.closed {
		l.cond.Wait()
	}
	if l.closed {
		return nil, net.ErrClosed
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c.wrapped, nil
}

// Close implements net.Listener. It resets connections that have not been accepted yet.
func (l *simListener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.closeCalled {
		return net.ErrClosed
	}
	l.closeCalled = true
	delete(l.host.listeners, l.port)
	l.closeLocked()
	return nil
}

func (l *simListener) closeLocked() {
	l.closed = true
	for _, c := range l.backlog {
		if !c.closed && c.brokenErr == nil {
			c.closed = true
			delete(c.host.conns, c.simConn)
			c.out.sendLocked(streamSegment{reset: true})
		}
	}
	l.backlog = nil
	l.cond.Broadcast()
}

// Addr implements net.Listener.
func (l *simListener) Addr() net.Addr { return l.addr }
