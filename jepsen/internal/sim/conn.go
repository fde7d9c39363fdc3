package sim

import (
	"cmp"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// simConn is one end of a simulated TCP connection. Its fields are guarded by Network.mu.
type simConn struct {
	net           *Network
	local, remote simAddr
	host          *Host
	cond          *sync.Cond // broadcast after any state change
	in, out       *connStream
	isUpgraded    atomic.Bool // this end sends binary calls; see clientConn

	unread        []byte
	eof           bool  // a FIN was received
	closed        bool  // Close was called on this end
	brokenErr     error // set by a reset or by the death of the local process
	readDeadline  connDeadline
	writeDeadline connDeadline
	resetSent     bool
	delayedFrames int // see sendFrameLocked
}

var _ net.Conn = (*simConn)(nil)

// simAddr is an address of the form host:port.
type simAddr string

// Network implements net.Addr.
func (simAddr) Network() string { return "lab" }

// String implements net.Addr.
func (a simAddr) String() string { return string(a) }

// connDeadline is a read or write deadline, with a timer that wakes blocked calls when it expires.
type connDeadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *connDeadline) isExpired() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// Read implements net.Conn.
func (c *simConn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.readDeadline.isExpired():
			return 0, os.ErrDeadlineExceeded
		case len(p) == 0:
			return 0, nil
		case len(c.unread) > 0:
			n := copy(p, c.unread)
			c.unread = c.unread[n:]
			c.in.inFlight -= n
			c.in.from.cond.Broadcast()
			return n, nil
		case c.brokenErr != nil:
			return 0, c.brokenErr
		case c.eof:
			return 0, io.EOF
		}
		c.cond.Wait()
	}
}

// Write implements net.Conn. It blocks while the send window is full.
func (c *simConn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	sent := 0
	frames := c.countFrames(p)
	for {
		switch {
		case c.closed:
			return sent, net.ErrClosed
		case c.brokenErr != nil:
			return sent, c.brokenErr
		case c.writeDeadline.isExpired():
			return sent, os.ErrDeadlineExceeded
		case sent == len(p):
			return sent, nil
		case sent == 0 && c.reordersLocked(p):
			c.sendFramesLocked(p)
			return len(p), nil
		case c.out.inFlight < sendWindow:
			n := min(len(p)-sent, sendWindow-c.out.inFlight)
			c.out.sendLocked(streamSegment{data: append([]byte(nil), p[sent:sent+n]...), frames: frames})
			frames = 0
			sent += n
			continue
		}
		c.cond.Wait()
	}
}

// Close implements net.Conn. Data that has already been written is still delivered.
func (c *simConn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	delete(c.host.conns, c)
	c.readDeadline.stop()
	c.writeDeadline.stop()
	if c.brokenErr == nil {
		c.out.sendLocked(streamSegment{fin: true})
	}
	c.cond.Broadcast()
	return nil
}

// receiveLocked handles a segment that has arrived from the peer.
func (c *simConn) receiveLocked(seg *streamSegment) {
	switch {
	case c.closed || c.host.dead:
		if len(seg.data) > 0 && !seg.reset && !c.resetSent {
			c.resetSent = true // like TCP, respond to data for a closed socket with a reset
			c.out.state.streams[c.out] = true
			c.out.sendLocked(streamSegment{reset: true})
		}
	default:
		c.unread = append(c.unread, seg.data...)
		c.eof = c.eof || seg.fin
	}
	if seg.fin {
		delete(c.in.state.streams, c.in)
	}
	if seg.reset {
		c.resetLocked()
	}
	c.cond.Broadcast()
}

// resetLocked fails this end of the connection with errReset and discards the segments in flight.
func (c *simConn) resetLocked() {
	if c.brokenErr == nil {
		c.brokenErr = errReset
	}
	c.out.dropLocked()
	c.in.dropLocked()
	delete(c.host.conns, c)
	c.cond.Broadcast()
}

// LocalAddr implements net.Conn.
func (c *simConn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *simConn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *simConn) SetDeadline(t time.Time) error {
	c.setDeadlines(t, &c.readDeadline, &c.writeDeadline)
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *simConn) SetReadDeadline(t time.Time) error {
	c.setDeadlines(t, &c.readDeadline)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *simConn) SetWriteDeadline(t time.Time) error {
	c.setDeadlines(t, &c.writeDeadline)
	return nil
}

func (c *simConn) setDeadlines(t time.Time, deadlines ...*connDeadline) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for _, d := range deadlines {
		d.stop()
		d.at = t
		if !t.IsZero() && !c.closed {
			d.timer = time.AfterFunc(max(time.Until(t), 0), c.wakeWaiters)
		}
	}
	c.cond.Broadcast()
}

func (d *connDeadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

func (c *simConn) wakeWaiters() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.cond.Broadcast()
}

// errReset is returned by a connection that has been reset.
const errReset = syscall.ECONNRESET

// connStream is one direction of a connection. Its fields are guarded by Network.mu.
type connStream struct {
	net        *Network
	link       directedLink
	state      *linkState
	portState  *linkState // of the connections from the dialing host to the port; only its cut applies
	id         uint64     // seeds the simulated latency; a hash of the run's seed, the link, the dial time and the first write
	idAssigned bool       // the connection's first write has been hashed into id
	from, to   *simConn

	queue    []*streamSegment // segments in flight, in order of arrival
	stalled  bool             // the first queued segment is blocked by a cut link or a powered-off machine
	inFlight int              // bytes in flight or unread
}

// streamSegment is the data written to a stream at one instant.
type streamSegment struct {
	writtenAt time.Time
	arrivesAt time.Time
	data      []byte
	fin       bool // the sender has closed the connection
	reset     bool // the sender has reset the connection

	frames     int  // the number of RPC frames in data
	isReserved bool // arrivesAt includes the wait for the link and the CPU; see reserveLocked
}

// sendLocked queues seg for delivery. Writes at the same instant are coalesced, so that timing does not depend on how
// the data was divided into writes.
func (s *connStream) sendLocked(seg streamSegment) {
	now := time.Now()
	s.assignIDLocked(seg.data)
	seg.writtenAt = now
	s.inFlight += len(seg.data)
	if n := len(s.queue); n > 0 && s.queue[n-1].writtenAt.Equal(now) && !s.queue[n-1].fin {
		last := s.queue[n-1]
		last.data = append(last.data, seg.data...)
		last.frames += seg.frames
		last.fin, last.reset = seg.fin, seg.reset
		return
	}
	seg.arrivesAt = now.Add(s.transitTimeLocked())
	if n := len(s.queue); n > 0 && !seg.arrivesAt.After(s.queue[n-1].arrivesAt) {
		seg.arrivesAt = s.queue[n-1].arrivesAt.Add(1)
	}
	s.queue = append(s.queue, &seg)
	if len(s.queue) == 1 {
		s.scheduleLocked(&seg)
	}
}

// assignIDLocked hashes the first data written to a connection into the IDs of both its streams, which determine their
// simulated latency. Connections that were dialed at the same instant for different purposes thus get different delays.
func (s *connStream) assignIDLocked(firstWrite []byte) {
	reverse := s.to.out
	if s.idAssigned || reverse.idAssigned {
		return
	}
	s.idAssigned, reverse.idAssigned = true, true

	// Of an HTTP request only the method and the path count, because the rest can have values that no seed controls, such
	// as an operation ID or the holder of a lock.
	purpose, _, _ := strings.Cut(string(firstWrite), " HTTP/1.1\r\n")
	hash := hashString(purpose)
	s.id, reverse.id = hashParts(s.id, hash), hashParts(reverse.id, hash)
}

// transitTimeLocked returns the delay for a segment sent now, including retransmissions.
func (s *connStream) transitTimeLocked() time.Duration {
	now := nowNanos()
	d := baseLatency + s.state.distance + s.state.delay + durationBelow(hashParts(s.id, now), latencyJitter)
	if s.state.loss > 0 {
		draw := hashParts(s.id, now, 1)
		for backoff := retransmitTimeout; float64(draw%1000) < 1000*s.state.loss; backoff *= 2 {
			d += backoff
			draw = mix64(draw)
		}
	}
	return d
}

// scheduleLocked starts the delivery timer for seg, which must be at the head of the queue.
func (s *connStream) scheduleLocked(seg *streamSegment) {
	time.AfterFunc(max(time.Until(seg.arrivesAt), 1), func() {
		s.net.mu.Lock()
		defer s.net.mu.Unlock()
		s.deliverLocked(seg)
	})
}

// deliverLocked passes seg to the receiver, or stalls the stream if the link is cut or the receiving machine is off.
func (s *connStream) deliverLocked(seg *streamSegment) {
	if len(s.queue) == 0 || s.queue[0] != seg {
		return // a connection reset has discarded this segment since its delivery was scheduled
	}
	if s.state.cut || s.portState.cut || s.to.host.isOffLocked() {
		s.stalled = true
		return
	}
	// A stalled process reads nothing, and what it seems to have written since the stall began has not left it yet.
	if left := max(s.to.host.stall.remaining(), s.from.host.stall.remaining()); left > 0 {
		seg.arrivesAt = time.Now().Add(left + s.transitTimeLocked())
		s.scheduleLocked(seg)
		return
	}
	if s.isLimitedLocked() && !seg.isReserved && len(seg.data) > 0 {
		s.reserveLocked()
		return
	}

	s.queue = s.queue[1:]
	s.to.receiveLocked(seg)
	if len(s.queue) > 0 {
		next := s.queue[0]
		if !next.arrivesAt.After(time.Now()) && !seg.isReserved {
			// A backlog is in flight all at once, so its segments do not each wait for the link's delay.
			next.arrivesAt = time.Now().Add(baseLatency + durationBelow(hashParts(s.id, nowNanos()), latencyJitter))
		}
		s.scheduleLocked(next)
	}
}

// resumeLocked restarts a stalled stream after an outage of the given length.
func (s *connStream) resumeLocked(outage time.Duration) {
	if !s.stalled || len(s.queue) == 0 {
		return
	}
	s.stalled = false
	first := s.queue[0]
	first.arrivesAt = time.Now().Add(baseLatency + durationBelow(hashParts(s.id, nowNanos(), 2), max(min(outage, maxRetransmitDelay), latencyJitter)))
	s.scheduleLocked(first)
}

// dropLocked discards all segments in flight and detaches the stream from its link.
func (s *connStream) dropLocked() {
	s.queue, s.stalled = nil, false
	delete(s.state.streams, s)
}

func (l *linkState) sortedStreams() []*connStream {
	return slices.SortedFunc(maps.Keys(l.streams), func(a, b *connStream) int { return cmp.Compare(a.id, b.id) })
}

func compareLinks(a, b directedLink) int {
	return cmp.Or(strings.Compare(a.from, b.from), strings.Compare(a.to, b.to))
}
