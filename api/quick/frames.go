package quick

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/wire"
)

// framedConn is a connection that has been upgraded from HTTP to Henge's multiplexing protocol (wire.Frame). Its
// requests run concurrently, and each response is sent as soon as it is ready:
//
//	received:  PUT a, GET b, GET c
//	handler    ├─ a ───────────┤
//	           ├─ b ─┤
//	           ├─ c ────┤
//	sent:            b  c      a
type framedConn struct {
	*conn // conn.out buffers encoded responses until a goroutine writes them

	mu       sync.Mutex // guards the fields below, conn.out and conn.writeDeadline
	cond     sync.Cond  // broadcast when a request ends, a write completes or the connection fails
	inFlight int
	spare    []byte // takes the place of conn.out while that is being written
	writing  bool   // a goroutine is flushing conn.out
	closing  bool   // "Connection: close" was sent, so close when no request is in flight
	err      error  // why the connection failed
}

const (
	// maxInFlight limits the concurrent requests per connection. It is far more than a node can serve efficiently.
	maxInFlight = 256
	// maxBufferSize limits the bytes of one socket read, and of the responses that a connection buffers for writing.
	maxBufferSize = 64 << 10
	// maxInFlightBytes limits the memory of multiplexed requests in flight across all connections. Above it, each
	// connection runs one request at a time.
	maxInFlightBytes = 512 << 20
	// requestOverhead estimates the memory of a request in flight beyond its own bytes: a goroutine stack and the
	// response.
	requestOverhead = 32 << 10
)

// errConnEnded ends a multiplexed connection that must not serve further requests.
var errConnEnded = errors.New("connection closed after an earlier response")

// serveFrames accepts the client's upgrade to Henge's multiplexing protocol (wire.Frame), and serves requests until the
// connection ends and all of them have finished.
func (c *conn) serveFrames() {
	f := &framedConn{conn: c}
	f.cond.L = &f.mu
	c.in = c.in[:copy(c.in, c.in[len(wire.Upgrade):])]
	c.renewWriteDeadline()
	_, err := c.Write([]byte(wire.Upgraded))
	if !c.markIdle() {
		err = errConnEnded
	}
	for err == nil {
		if err = f.dispatchFrames(); err == nil {
			err = f.readFrames()
		}
	}
	f.fail(err)
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.inFlight > 0 {
		f.cond.Wait()
	}
}

// readFrames reads from the socket once, appending to the input buffer.
func (f *framedConn) readFrames() error {
	limit := f.fastPath.Server.IdleTimeout
	if len(f.in) > 0 {
		limit = f.fastPath.Server.ReadHeaderTimeout
	}
	if left := time.Until(f.readDeadline); left < limit || left > 2*limit {
		f.readDeadline = time.Now().Add(limit + limit/2)
		_ = f.SetReadDeadline(f.readDeadline) // if the connection is closed, the read reports it
	}
	f.shortenDeadlineOnShutdown()
	n, err := f.Read(f.in[len(f.in):cap(f.in)])
	f.in = f.in[:len(f.in)+n]
	return err
}

// dispatchFrames starts a handler for each complete wire.Frame in the input buffer. It then doubles the buffer if the
// last socket read filled it, or shrinks it if the space is no longer needed.
func (f *framedConn) dispatchFrames() error {
	used := 0
	for {
		frame, size, err := wire.ReadFrame(f.in[used:])
		if err == nil && size > 0 {
			err = f.beginRequest(size)
		}
		if err != nil {
			return err
		}
		if size == 0 {
			break
		}
		used += size

		r, length, v := parseRequest(frame.Data, f.template, f.fastPath.Takes)
		if v != parseComplete || length != len(frame.Data) {
			r = nil
		}

		// With wire.Frame.Flag, the client promises to send nothing more until it has the response, so the goroutine
		// that reads the socket can serve the request itself.
		if frame.Flag {
			f.serveFrame(frame.ID, r, size)
			continue
		}
		if r != nil {
			if body, ok := r.Body.(*requestBody); ok { // copy it, because the next socket read overwrites the input buffer
				body.Reset(bytes.Clone(frame.Data[length-body.Len():]))
			}
		}
		f.fastPath.workers.Go(func() { f.serveFrame(frame.ID, r, size) })
	}

	if f.idleSince.Load() == stateBusy {
		runtime.Gosched() // yield to the handlers, while more requests accumulate in the socket
	}

	// Resize the input buffer, and keep the start of the next frame.
	capacity := cap(f.in)
	remaining := f.in[used:]
	switch {
	case len(f.in) == capacity && (capacity < maxBufferSize || used == 0):
		capacity *= 2
	case len(remaining) == 0 && (capacity > maxBufferSize || f.idleSince.Load() != stateBusy):
		capacity = initialBufferSize
	}
	if capacity != cap(f.in) {
		f.in = make([]byte, 0, capacity)
	}
	f.in = append(f.in[:0], remaining...)
	return nil
}

// beginRequest registers a request as in flight. It blocks while maxInFlight or maxInFlightBytes is reached.
func (f *framedConn) beginRequest(size int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.inFlight > 0 && (f.inFlight == maxInFlight || f.fastPath.inFlightBytes.Load() > maxInFlightBytes) {
		f.cond.Wait()
	}
	if f.inFlight == 0 && !f.markBusy() {
		return errConnEnded
	}
	f.inFlight++
	f.fastPath.inFlightBytes.Add(int64(size + requestOverhead))
	f.fastPath.scheduleHangupCheck()
	return nil
}

// serveFrame serves the request in one wire.Frame. r is nil if the payload was not exactly one request that this
// package can parse.
func (f *framedConn) serveFrame(id uint32, r *inbound.Request, size int) {
	w := f.newResponseWriter()
	defer w.release()
	w.framed = f
	w.id = id

	var keepAlive bool
	if r != nil {
		keepAlive = f.runHandler(w, r)
	} else {
		w.SetHeader("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, wire.NotPlain) // a write error is reported by w.finish
		keepAlive = w.finish() == nil
	}

	f.used.Store(true)
	if !f.endRequest(size) || !keepAlive {
		f.fail(errConnEnded)
	}
}

// endRequest undoes beginRequest, and reports whether the connection stays open.
func (f *framedConn) endRequest(size int) bool {
	f.fastPath.inFlightBytes.Add(-int64(size + requestOverhead))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cond.Broadcast()
	if f.inFlight--; f.inFlight > 0 {
		return true
	}
	if cap(f.out)+cap(f.spare) > 2*maxBufferedBody && !f.writing {
		f.out, f.spare = nil, nil
	}
	return f.markIdle() && !f.closing
}

// fail closes the connection and cancels its requests.
func (f *framedConn) fail(err error) {
	f.mu.Lock()
	if f.err == nil {
		f.err = err
		f.cond.Broadcast()
	}
	f.mu.Unlock()
	f.cancel()
	_ = f.Close() // fails the blocked socket read, which ends serveFrames
}

// sendFrame buffers one wire.Frame of a response, whose payload add appends. As in group commit, a goroutine that finds
// no socket write in progress flushes the buffer for everyone, and the others return immediately.
func (f *framedConn) sendFrame(id uint32, more bool, add func([]byte) []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.writing && len(f.out) > maxBufferSize && f.err == nil {
		f.cond.Wait()
	}
	if f.err != nil {
		return f.err
	}
	f.out = wire.AppendFrame(f.out, id, more, add)
	if f.writing {
		return nil
	}
	f.writing = true
	if f.inFlight > 1 {
		f.mu.Unlock()
		runtime.Gosched() // yield so that almost finished responses can share this socket write
		f.mu.Lock()
	}
	for len(f.out) > 0 && f.err == nil {
		out := f.out
		f.out = f.spare[:0]
		f.renewWriteDeadline()
		f.mu.Unlock()
		if _, err := f.Write(out); err != nil {
			f.fail(err)
		}
		f.mu.Lock()
		f.spare = out
		f.cond.Broadcast()
	}
	f.writing = false
	return f.err
}
