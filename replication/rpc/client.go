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
func (l *peerClient) startCall(s *Sent) {
	l.mu.Lock()
	err := l.startLocked(s)
	l.mu.Unlock()
	if err != nil {
		s.finish(nil, err)
	}
}

func (l *peerClient) startLocked(s *Sent) error {
	switch {
	case l.closed:
		return ErrClosed
	case l.conn != nil:
		if err := l.sendLocked(s); err == nil || l.conn.closeReason() == nil {
			return err
		}
		// The connection has just closed, so the call waits for onDisconnect to redial.
	case !l.dialing && l.dialErr != nil && l.e.opts.Clock.Now().Before(l.redialAt):
		return l.dialErr
	}

	// There is no usable connection, so queue the call behind a dial.
	if len(l.waiting) >= maxPending {
		return fmt.Errorf("%w: %d calls waiting for a connection to %s", ErrBusy, len(l.waiting), l.to.Addr)
	}
	l.waiting = append(l.waiting, s)
	if l.conn == nil && !l.dialLocked() {
		l.waiting = nil
		return ErrClosed
	}
	return nil
}

// dialLocked starts a dial unless one is in progress. It returns false if the endpoint is closed.
func (l *peerClient) dialLocked() bool {
	l.dialing = l.dialing || l.e.goTask(l.dialAndRead)
	return l.dialing
}

// sendLocked queues a call on the connection.
func (l *peerClient) sendLocked(s *Sent) error {
	if len(l.calls) >= maxPending {
		return fmt.Errorf("%w: %d calls in flight to %s", ErrBusy, len(l.calls), l.to.Addr)
	}
	l.nextID++
	s.id = l.nextID
	f := frame{
		kind: kindCall, id: s.id, method: s.call.Method, timeout: l.remainingTimeout(s),
		stateVersion: cmp.Or(s.call.Document, l.e.opts.Document()), trace: s.call.Trace[:min(len(s.call.Trace), maxTrace)], body: s.call.Body,
	}
	switch err := l.conn.send(&f); {
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrBusy):
		return err
	case err != nil:
		return unreachableError(l.to.Addr, err)
	}
	l.calls[s.id] = s
	return nil
}

// remainingTimeout returns the call's timeout minus the time that it has waited, for example for a dial.
func (l *peerClient) remainingTimeout(s *Sent) time.Duration {
	if s.call.Within <= 0 {
		return 0
	}
	return max(s.call.Within-l.e.opts.Clock.Now().Sub(s.started), time.Microsecond)
}

// cancelCall removes a call whose caller has given up.
func (l *peerClient) cancelCall(s *Sent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calls[s.id] == s {
		delete(l.calls, s.id)
		l.checkStalledLocked()
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(other *Sent) bool { return other == s })
}

// checkStalledLocked closes the connection if calls keep being cancelled while no frame has arrived for stallTimeout.
// After a long network partition, a new connection works immediately, whereas TCP retransmissions on the old connection
// may be minutes apart.
func (l *peerClient) checkStalledLocked() {
	now := l.e.opts.Clock.Now()
	if frames := l.conn.frames.Load(); frames != l.frames || l.quietSince.IsZero() {
		l.frames = frames
		l.quietSince = now
		return
	}
	if now.Sub(l.quietSince) >= stallTimeout {
		l.conn.closeWithError(errStalled)
	}
}

// dialAndRead dials and then reads responses until the connection closes. It is the client's only goroutine apart from
// the connection's writeLoop.
func (l *peerClient) dialAndRead() {
	ctx, cancel := clock.WithTimeout(l.e.ctx, l.e.opts.Clock, l.e.setupTimeout())
	w, _, err := l.e.dial(ctx, l.to)
	cancel()
	if err != nil {
		l.onDialError(err)
		return
	}
	if !l.onConnect(w) {
		w.closeWithError(ErrClosed)
		return
	}
	if !l.e.goTask(w.writeLoop) {
		w.closeWithError(ErrClosed)
	}
	l.onDisconnect(w, l.readResponses(w))
}

// onDialError fails the calls that were waiting for the dial.
func (l *peerClient) onDialError(err error) {
	l.e.dialsFailed.Add(1)
	l.mu.Lock()
	waiting := l.waiting
	l.waiting = nil
	l.dialing = false
	l.dialErr = err
	l.redialAt = l.e.opts.Clock.Now().Add(redialDelay)
	if l.closed || l.e.ctx.Err() != nil { // Endpoint.Close cancels dials before it closes this client
		err = ErrClosed
	}
	l.mu.Unlock()

	l.failCalls(waiting, err)
}

// onConnect installs a new connection and sends the waiting calls. It returns false if the client was closed in the
// meantime.
func (l *peerClient) onConnect(w *framedConn) bool {
	l.mu.Lock()
	if l.closed {
		waiting := l.waiting
		l.waiting = nil
		l.mu.Unlock()
		l.failCalls(waiting, ErrClosed)
		return false
	}

	l.conn = w
	l.dialing = false
	l.dialErr = nil
	l.calls = make(map[uint64]*Sent)
	l.frames = 0
	l.quietSince = time.Time{}

	// Send the calls that waited for the dial. Failures are delivered after unlocking, because they run the callers'
	// callbacks.
	waiting := l.waiting
	l.waiting = nil
	var unsent []*Sent
	var last error
	for _, s := range waiting {
		s.queued = l.e.opts.Clock.Now()
		if err := l.sendLocked(s); err != nil {
			unsent = append(unsent, s)
			last = err
		}
	}
	l.mu.Unlock()

	l.failCalls(unsent, last)
	return true
}

// readResponses delivers responses to their calls until the connection closes.
func (l *peerClient) readResponses(w *framedConn) error {
	defer w.releaseChunks()
	w.onChunk = l.countChunk

	for {
		f, err := w.readMessage(kindResponse, kindError, kindReceipt)
		if err != nil {
			return err
		}

		l.mu.Lock()
		s := l.calls[f.id]
		if f.kind != kindReceipt {
			delete(l.calls, f.id)
		}
		l.mu.Unlock()
		l.e.memUsed.Add(-f.reserved)
		if s == nil {
			continue // the call was cancelled
		}

		// A large call spends most of its time in transfer, so its receipt does not measure the round trip.
		if s.call.Immediate || f.kind == kindReceipt && len(s.call.Body) <= chunkSize {
			now := l.e.opts.Clock.Now()
			l.e.roundTrips.observe(l.to.ID, now.Sub(s.queued)-f.timeout, now)
		}

		if f.kind == kindReceipt {
			l.countChunk(f.id)
			continue
		}
		if f.kind == kindError {
			s.finish(nil, newRemoteError(f))
			continue
		}
		s.finish(f.body, nil)
	}
}

// countChunk increments the caller's progress counter (Call.Pieces) when a receipt or a chunk of a large response
// arrives, so that the caller can tell a slow call from an unresponsive peer.
func (l *peerClient) countChunk(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.calls[id]; s != nil && s.call.Pieces != nil {
		s.call.Pieces.Add(1)
	}
}

func newRemoteError(f frame) error {
	return &RemoteError{Code: f.code, Message: string(f.body)}
}

// onDisconnect fails the calls that were in flight on a closed connection, and redials if others are waiting.
func (l *peerClient) onDisconnect(w *framedConn, err error) {
	l.e.countMalformed(err, "answers", l.to.Addr)
	w.closeWithError(err)

	l.mu.Lock()
	broken := make([]*Sent, 0, len(l.calls))
	for _, s := range l.calls {
		broken = append(broken, s)
	}
	l.conn = nil
	l.calls = nil
	closed := l.closed
	var orphans []*Sent
	if len(l.waiting) > 0 && (closed || !l.dialLocked()) {
		orphans = l.waiting
		l.waiting = nil
	}
	l.mu.Unlock()

	// Fail the calls in the order in which they were sent, so that simulations are deterministic.
	l.failCalls(orphans, ErrClosed)
	slices.SortFunc(broken, func(a, b *Sent) int { return int(a.id) - int(b.id) })
	if closed {
		l.failCalls(broken, ErrClosed)
		return
	}
	l.failCalls(broken, fmt.Errorf("%w: %s: %w", ErrBroken, l.to.Addr, w.closeReason()))
}

func (l *peerClient) failCalls(calls []*Sent, err error) {
	for _, s := range calls {
		s.finish(nil, err)
	}
}

// close closes the connection. The client's goroutine then fails the remaining calls.
func (l *peerClient) close() {
	l.mu.Lock()
	l.closed = true
	w := l.conn
	l.mu.Unlock()
	if w != nil {
		w.closeWithError(ErrClosed)
	}
}
