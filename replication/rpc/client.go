package rpc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// peerClient manages the connection to one peer for one traffic class, and the calls in flight on it. It dials on
// demand.
type peerClient struct {
	e  *Endpoint
	to Target

	mu       sync.Mutex  // guards the fields below
	conn     *framedConn // nil while disconnected
	dialing  bool
	waiting  []*Sent // calls waiting for the connection to be established
	calls    map[uint64]*Sent
	nextID   uint64
	dialErr  error // error of the last dial, with which calls fail until the next dial is allowed
	redialAt time.Time
	closed   bool

	frames     int64     // number of frames read from conn when a call was last cancelled, to detect a stalled connection
	quietSince time.Time // when checkStalledLocked last found that new data had arrived on conn
}

// Sent is a handle for a call started by Send.
type Sent struct {
	e       *Endpoint
	client  *peerClient // nil if the call failed before it was queued
	tag     int
	deliver func(Reply)
	call    Call
	started time.Time
	queued  time.Time // when the call was queued on a connection, which is after any dial
	once    sync.Once
	id      uint64
}

// finish delivers the reply, unless one was already delivered.
func (s *Sent) finish(body []byte, err error) {
	s.once.Do(func() {
		s.deliver(Reply{Tag: s.tag, Body: body, Err: err, Elapsed: s.e.opts.Clock.Now().Sub(s.started)})
	})
}

// GiveUp cancels the call locally. If no reply has been delivered yet, the callback receives err.
func (s *Sent) GiveUp(err error) {
	if s.client != nil {
		s.client.cancelCall(s)
	}
	s.finish(nil, err)
}

// startCall queues a call on the connection. If there is no connection yet, the call waits for a dial.
func (c *peerClient) startCall(s *Sent) {
	c.mu.Lock()
	err := c.startLocked(s)
	c.mu.Unlock()
	if err != nil {
		s.finish(nil, err)
	}
}

func (c *peerClient) startLocked(s *Sent) error {
	switch {
	case c.closed:
		return ErrClosed
	case c.conn != nil:
		if err := c.sendLocked(s); err == nil || c.conn.closeReason() == nil {
			return err
		}
		// The connection has just closed, so the call waits for onDisconnect to redial.
	case !c.dialing && c.dialErr != nil && c.e.opts.Clock.Now().Before(c.redialAt):
		return c.dialErr
	}

	// There is no usable connection, so queue the call behind a dial.
	if len(c.waiting) >= maxPending {
		return fmt.Errorf("%w: %d calls waiting for a connection to %s", ErrBusy, len(c.waiting), c.to.Addr)
	}
	c.waiting = append(c.waiting, s)
	if c.conn == nil && !c.dialLocked() {
		c.waiting = nil
		return ErrClosed
	}
	return nil
}

// dialLocked starts a dial unless one is in progress. It returns false if the endpoint is closed.
func (c *peerClient) dialLocked() bool {
	c.dialing = c.dialing || c.e.goTask(c.dialAndRead)
	return c.dialing
}

// sendLocked queues a call on the connection.
func (c *peerClient) sendLocked(s *Sent) error {
	if len(c.calls) >= maxPending {
		return fmt.Errorf("%w: %d calls in flight to %s", ErrBusy, len(c.calls), c.to.Addr)
	}
	c.nextID++
	s.id = c.nextID
	f := frame{
		kind: kindCall, id: s.id, method: s.call.Method, timeout: c.remainingTimeout(s),
		stateVersion: cmp.Or(s.call.Document, c.e.opts.Document()), trace: s.call.Trace[:min(len(s.call.Trace), maxTrace)], body: s.call.Body,
	}
	switch err := c.conn.send(&f); {
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrBusy):
		return err
	case err != nil:
		return unreachableError(c.to.Addr, err)
	}
	c.calls[s.id] = s
	return nil
}

// remainingTimeout returns the call's timeout minus the time that it has waited, for example for a dial.
func (c *peerClient) remainingTimeout(s *Sent) time.Duration {
	if s.call.Within <= 0 {
		return 0
	}
	return max(s.call.Within-c.e.opts.Clock.Now().Sub(s.started), time.Microsecond)
}

// cancelCall removes a call whose caller has given up.
func (c *peerClient) cancelCall(s *Sent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[s.id] == s {
		delete(c.calls, s.id)
		c.checkStalledLocked()
	}
	c.waiting = slices.DeleteFunc(c.waiting, func(other *Sent) bool { return other == s })
}

// checkStalledLocked closes the connection if calls keep being cancelled while no frame has arrived for stallTimeout.
// After a long network partition, a new connection works immediately, whereas TCP retransmissions on the old connection
// may be minutes apart.
func (c *peerClient) checkStalledLocked() {
	now := c.e.opts.Clock.Now()
	if frames := c.conn.frames.Load(); frames != c.frames || c.quietSince.IsZero() {
		c.frames = frames
		c.quietSince = now
		return
	}
	if now.Sub(c.quietSince) >= stallTimeout {
		c.conn.closeWithError(errStalled)
	}
}

// dialAndRead dials and then reads responses until the connection closes. It is the client's only goroutine apart from
// the connection's writeLoop.
func (c *peerClient) dialAndRead() {
	ctx, cancel := clock.WithTimeout(c.e.ctx, c.e.opts.Clock, c.e.setupTimeout())
	fc, _, err := c.e.dial(ctx, c.to)
	cancel()
	if err != nil {
		c.onDialError(err)
		return
	}
	if !c.onConnect(fc) {
		fc.closeWithError(ErrClosed)
		return
	}
	if !c.e.goTask(fc.writeLoop) {
		fc.closeWithError(ErrClosed)
	}
	c.onDisconnect(fc, c.readResponses(fc))
}

// onDialError fails the calls that were waiting for the dial.
func (c *peerClient) onDialError(err error) {
	c.e.dialsFailed.Add(1)
	c.mu.Lock()
	waiting := c.waiting
	c.waiting = nil
	c.dialing = false
	c.dialErr = err
	c.redialAt = c.e.opts.Clock.Now().Add(redialDelay)
	if c.closed || c.e.ctx.Err() != nil { // Endpoint.Close cancels dials before it closes this client
		err = ErrClosed
	}
	c.mu.Unlock()

	c.failCalls(waiting, err)
}

// onConnect installs a new connection and sends the waiting calls. It returns false if the client was closed in the
// meantime.
func (c *peerClient) onConnect(fc *framedConn) bool {
	c.mu.Lock()
	if c.closed {
		waiting := c.waiting
		c.waiting = nil
		c.mu.Unlock()
		c.failCalls(waiting, ErrClosed)
		return false
	}

	c.conn = fc
	c.dialing = false
	c.dialErr = nil
	c.calls = make(map[uint64]*Sent)
	c.frames = 0
	c.quietSince = time.Time{}

	// Send the calls that waited for the dial. Failures are delivered after unlocking, because they run the callers'
	// callbacks.
	waiting := c.waiting
	c.waiting = nil
	var unsent []*Sent
	var last error
	for _, s := range waiting {
		s.queued = c.e.opts.Clock.Now()
		if err := c.sendLocked(s); err != nil {
			unsent = append(unsent, s)
			last = err
		}
	}
	c.mu.Unlock()

	c.failCalls(unsent, last)
	return true
}

// readResponses delivers responses to their calls until the connection closes.
func (c *peerClient) readResponses(fc *framedConn) error {
	defer fc.releaseChunks()
	fc.onChunk = c.countChunk

	for {
		f, err := fc.readMessage(kindResponse, kindError, kindKeepAlive)
		if err != nil {
			return err
		}

		c.mu.Lock()
		s := c.calls[f.id]
		if f.kind != kindKeepAlive {
			delete(c.calls, f.id)
		}
		c.mu.Unlock()
		c.e.memUsed.Add(-f.reserved)
		if s == nil {
			continue // the call was cancelled
		}

		// A large call spends most of its time in transfer, so its keep-alive does not measure the round trip.
		now := c.e.opts.Clock.Now()
		if s.call.Immediate || f.kind == kindKeepAlive && len(s.call.Body) <= chunkSize {
			c.e.roundTrips.observe(c.to.ID, now.Sub(s.queued)-f.timeout, now)
		} else {
			c.e.roundTrips.observeUpperBound(c.to.ID, now.Sub(s.queued), now)
		}

		if f.kind == kindKeepAlive {
			c.countChunk(f.id)
			continue
		}
		if f.kind == kindError {
			s.finish(nil, newRemoteError(f))
			continue
		}
		s.finish(f.body, nil)
	}
}

// countChunk increments the caller's progress counter (Call.Pieces) when a keep-alive or a chunk of a large response
// arrives, so that the caller can tell a slow call from an unresponsive peer.
func (c *peerClient) countChunk(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.calls[id]; s != nil && s.call.Pieces != nil {
		s.call.Pieces.Add(1)
	}
}

func newRemoteError(f frame) error {
	return &RemoteError{Code: f.code, Message: string(f.body)}
}

// onDisconnect fails the calls that were in flight on a closed connection, and redials if others are waiting.
func (c *peerClient) onDisconnect(fc *framedConn, err error) {
	c.e.countMalformed(err, "responses", c.to.Addr)
	fc.closeWithError(err)

	c.mu.Lock()
	broken := make([]*Sent, 0, len(c.calls))
	for _, s := range c.calls {
		broken = append(broken, s)
	}
	c.conn = nil
	c.calls = nil
	closed := c.closed
	var orphans []*Sent
	if len(c.waiting) > 0 && (closed || !c.dialLocked()) {
		orphans = c.waiting
		c.waiting = nil
	}
	c.mu.Unlock()

	// Fail the calls in the order in which they were sent, so that simulations are deterministic.
	c.failCalls(orphans, ErrClosed)
	slices.SortFunc(broken, func(a, b *Sent) int { return int(a.id) - int(b.id) })
	if closed {
		c.failCalls(broken, ErrClosed)
		return
	}
	c.failCalls(broken, fmt.Errorf("%w: %s: %w", ErrBroken, c.to.Addr, fc.closeReason()))
}

func (c *peerClient) failCalls(calls []*Sent, err error) {
	for _, s := range calls {
		s.finish(nil, err)
	}
}

// close closes the connection. The client's goroutine then fails the remaining calls.
func (c *peerClient) close() {
	c.mu.Lock()
	c.closed = true
	fc := c.conn
	c.mu.Unlock()
	if fc != nil {
		fc.closeWithError(ErrClosed)
	}
}
