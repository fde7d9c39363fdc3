package quick

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hengedb/henge/api/wire"
)

// CallHandler serves the calls of multiplexed connections.
type CallHandler interface {
	// ServeCall must call x.WriteHead once, and then write the data that it returns. It may retain the strings and the
	// value of x.Call, but not x.
	ServeCall(x *Exchange)
}

// Exchange is one call on a multiplexed connection, and the writer of its reply.
type Exchange struct {
	Call wire.Call
	// CloseAfter makes the connection close once no call is in flight. It must be set before WriteHead.
	CloseAfter bool

	conn      *framedConn
	id        uint32 // wire.Frame.ID of the call
	size      int    // of that frame
	buffer    []byte // the part of the reply that has not been sent
	unwritten int    // the bytes of data that the handler has yet to write; -1 before WriteHead
	serveFunc func() // the method value serve, bound once so that starting a worker does not allocate
}

var exchangePool = sync.Pool{New: func() any { return new(Exchange) }}

// newExchange returns an exchange without a call, which its method serve releases.
func (f *framedConn) newExchange(id uint32, size int) *Exchange {
	x := exchangePool.Get().(*Exchange) //nolint:errcheck // the pool contains only this type
	if x.serveFunc == nil {
		x.serveFunc = x.serve
	}
	x.conn = f
	x.id = id
	x.size = size
	x.unwritten = -1
	return x
}

func (x *Exchange) release() {
	if cap(x.buffer) > 2*maxBufferedBody {
		x.buffer = nil
	}
	*x = Exchange{buffer: x.buffer[:0], serveFunc: x.serveFunc}
	exchangePool.Put(x)
}

// Context returns the context of the connection, which is canceled if the client hangs up.
func (x *Exchange) Context() context.Context { return x.conn.template.Context }

// RemoteAddr returns the client's address.
func (x *Exchange) RemoteAddr() string { return x.conn.template.RemoteAddr }

// WriteHead begins the reply, and returns its data, which the caller must pass to Write.
func (x *Exchange) WriteHead(reply *wire.Reply) (data []byte) {
	reply.Closes = x.CloseAfter || x.conn.fastPath.shuttingDown.Load()
	if reply.Closes {
		x.conn.closeWhenIdle()
	}

	x.buffer, data = reply.AppendHead(x.buffer)
	x.unwritten = len(data)
	return data
}

// Write sends the next part of the reply's data.
func (x *Exchange) Write(p []byte) (int, error) {
	x.unwritten -= len(p)
	if len(x.buffer)+len(p) <= maxBufferedBody {
		x.buffer = append(x.buffer, p...)
		return len(p), nil
	}

	err := x.flush()
	if err == nil {
		err = x.sendChunks(p)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// SetWriteDeadline sets the connection's write deadline.
func (x *Exchange) SetWriteDeadline(t time.Time) error {
	x.conn.mu.Lock()
	defer x.conn.mu.Unlock()
	x.conn.writeDeadline = time.Time{} // makes the next write restore the default deadline
	return x.conn.SetWriteDeadline(t)
}

func (x *Exchange) flush() error {
	buffered := x.buffer
	x.buffer = x.buffer[:0]
	return x.sendChunks(buffered)
}

// sendChunks sends a part of the reply in frames of moderate size, so that other replies can be interleaved with it.
func (x *Exchange) sendChunks(p []byte) error {
	for len(p) > 0 {
		chunk := p[:min(len(p), maxBufferSize/2)]
		if err := x.conn.sendFrame(wire.Frame{ID: x.id, Flag: true, Data: chunk}); err != nil {
			return err
		}
		p = p[len(chunk):]
	}
	return nil
}

// errShortReply closes a connection whose client would otherwise wait for the rest of a reply.
var errShortReply = errors.New("the handler has not completed its reply")

// finish sends the last frame of the reply.
func (x *Exchange) finish() error {
	if x.unwritten != 0 {
		return errShortReply
	}
	if len(x.buffer) > maxBufferedBody { // a head can exceed wire.MaxFrame
		if err := x.flush(); err != nil {
			return err
		}
	}
	return x.conn.sendFrame(wire.Frame{ID: x.id, Data: x.buffer})
}

// serve serves the call, which beginRequest has registered, and releases x.
func (x *Exchange) serve() {
	f := x.conn
	keepAlive := x.runHandler()
	f.used.Store(true)
	if !f.endRequest(x.size) || !keepAlive {
		f.fail(errConnEnded)
	}
	x.release()
}

// runHandler reports whether the connection stays open, which it does not after a panic.
func (x *Exchange) runHandler() (keepAlive bool) {
	defer x.conn.recoverPanic()
	x.conn.fastPath.Calls.ServeCall(x)
	return x.finish() == nil && x.Context().Err() == nil
}
