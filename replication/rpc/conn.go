package rpc

import (
	"bufio"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// framedConn sends and receives RPC messages on one connection, as the length-prefixed frames that the package comment
// describes. It batches writes, splits large messages into chunks, and reassembles them on receipt.
type framedConn struct {
	conn    net.Conn
	in      *bufio.Reader
	memUsed *atomic.Int64 // bytes queued or partly received, over all of the endpoint's connections
	limits  connLimits

	mu     sync.Mutex        // guards the fields below
	small  []byte            // encoded single-frame messages waiting to be written to the socket
	large  []*chunkedMessage // large messages being sent; their chunks are interleaved round-robin
	queued int64
	err    error // set once, when the connection closes
	wake   chan struct{}
	done   chan struct{}

	chunks  map[uint64][][]byte // incomplete messages by ID; used only by the read loop
	partial int64               // total bytes of the partly received messages
	frames  atomic.Int64        // number of RPC frames read from the socket, to detect a stalled connection
	onChunk func(id uint64)     // if set, called for each chunk received of a large message; set it before the first read
}

// connLimits bounds the memory and concurrency of connections.
type connLimits struct {
	message  int64 // bytes per message; large, because a key may have siblings from every side of a network partition
	queue    int64 // bytes queued per connection
	memory   int64 // bytes queued, partly received or being handled, over all connections
	inFlight int   // handlers running concurrently per connection
}

// chunkedMessage is an outgoing RPC message whose body exceeds chunkSize, and is therefore sent in several chunks.
type chunkedMessage struct {
	final frame // the message's call or response header; sent after all chunks, with the last bytes of the body
	rest  []byte
}

func newFramedConn(conn net.Conn, in *bufio.Reader, memUsed *atomic.Int64, l connLimits) *framedConn {
	return &framedConn{
		conn: conn, in: in, memUsed: memUsed, limits: l,
		wake: make(chan struct{}, 1), done: make(chan struct{}), chunks: make(map[uint64][][]byte),
	}
}

// send queues an RPC message for writeLoop, without blocking. If it returns an error, no part of the message will be
// written.
func (w *framedConn) send(f *frame) error {
	size := int64(len(f.body))
	if size > w.limits.message {
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, size, w.limits.message)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return w.err
	}
	if w.queued+size > w.limits.queue || w.memUsed.Load()+size > w.limits.memory {
		return fmt.Errorf("%w: %d bytes already queued", ErrBusy, w.queued)
	}

	if size > chunkSize {
		w.large = append(w.large, &chunkedMessage{final: *f, rest: f.body})
		w.addQueuedLocked(size)
	} else {
		before := len(w.small)
		w.small = appendFrame(w.small, f)
		w.addQueuedLocked(int64(len(w.small) - before))
	}

	// Wake writeLoop, unless a wakeup is already pending.
	select {
	case w.wake <- struct{}{}:
	default:
	}
	return nil
}

func (w *framedConn) addQueuedLocked(n int64) {
	w.queued += n
	w.memUsed.Add(n)
}

// writeLoop sends queued frames until the connection closes. Each write contains all queued small frames and at most
// one chunk of a large message. Before writing, the loop yields the CPU so that other goroutines can add their frames
// to the batch, because a system call costs more than most messages.
func (w *framedConn) writeLoop() {
	var buffer []byte
	for {
		select {
		case <-w.wake:
			runtime.Gosched()
		case <-w.done:
			return
		}

		// Write until the queue is empty.
		for {
			buffer = w.nextBatch(buffer[:0])
			if len(buffer) == 0 {
				break
			}
			if _, err := w.conn.Write(buffer); err != nil {
				w.closeWithError(err)
				return
			}
		}

		if cap(buffer) > 4*chunkSize {
			buffer = nil // free a buffer that a burst has made large, instead of reusing it
		}
	}
}

// nextBatch dequeues the bytes for the next write to the socket. It takes ownership of the given buffer, which must be
// empty.
func (w *framedConn) nextBatch(buffer []byte) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	// Common case, no chunked messages: swap buffers instead of copying.
	if len(w.large) == 0 { // common case, no chunked messages: swap buffers instead of copying
		batch := w.small
		w.small = buffer
		w.addQueuedLocked(-int64(len(batch)))
		return batch
	}

	// Small messages go first, followed by one chunk of the large message whose turn it is.
	buffer = append(buffer, w.small...)
	w.addQueuedLocked(-int64(len(w.small)))
	w.small = w.small[:0]
	m := w.large[0]
	w.large = w.large[1:]
	if len(m.rest) > chunkSize {
		buffer = appendFrame(buffer, &frame{kind: kindChunk, id: m.final.id, body: m.rest[:chunkSize]})
		m.rest = m.rest[chunkSize:]
		w.addQueuedLocked(-chunkSize)
		w.large = append(w.large, m)
		return buffer
	}

	// The last chunk is sent with the message's own header, which tells the receiver that the message is complete.
	w.addQueuedLocked(-int64(len(m.rest)))
	m.final.body = m.rest
	return appendFrame(buffer, &m.final)
}

// readMessage returns the next complete message, reassembling it from chunks if necessary. When the caller is done with
// the message, it must subtract frame.reserved from the memory counter memUsed. A frame of any kind other than the
// given ones is a protocol error. After any error, the caller must close the connection and call releaseChunks.
func (w *framedConn) readMessage(allowed ...frameKind) (frame, error) {
	for {
		b, err := readFrame(w.in)
		if err != nil {
			return frame{}, err
		}
		f, err := decodeFrame(b)
		if err != nil {
			return frame{}, err
		}
		w.frames.Add(1)

		chunks := w.chunks[f.id]
		size := totalLen(chunks) + int64(len(f.body))
		switch {
		case chunks != nil && size > w.limits.message:
			return frame{}, fmt.Errorf("%w: chunked message exceeds %d bytes", errFrame, w.limits.message)
		case f.kind != kindChunk && !slices.Contains(allowed, f.kind):
			return frame{}, fmt.Errorf("%w: unexpected frame kind %d", errFrame, f.kind)
		case f.kind != kindChunk:
			if chunks != nil {
				delete(w.chunks, f.id)
				// Concatenate the chunks once, because growing a buffer would allocate several times the message size.
				f.body = slices.Concat(append(chunks, f.body)...)
				f.reserved = totalLen(chunks)
				w.partial -= f.reserved
			}
			return f, nil
		case w.partial+chunkSize > w.limits.memory/2, w.memUsed.Load()+chunkSize > w.limits.memory:
			// The endpoint is at its memory limit, or this connection's partial messages would use over half of it.
			return frame{}, errMemory
		}

		// Keep the chunk until the message's final frame arrives.
		w.chunks[f.id] = append(chunks, f.body)
		w.partial += chunkSize
		w.memUsed.Add(chunkSize)
		if w.onChunk != nil {
			w.onChunk(f.id)
		}
	}
}

func totalLen(chunks [][]byte) (n int64) {
	for _, p := range chunks {
		n += int64(len(p))
	}
	return n
}

// closeWithError closes the connection and discards queued frames. Only the first error is kept.
func (w *framedConn) closeWithError(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return
	}
	w.err = err
	close(w.done)
	_ = w.conn.Close() // the connection is unusable either way
	w.addQueuedLocked(-w.queued)
	w.small = nil
	w.large = nil
}

// releaseChunks frees incomplete messages. It is called after the read loop has exited.
func (w *framedConn) releaseChunks() {
	w.memUsed.Add(-w.partial)
	w.chunks = nil
	w.partial = 0
}

// closeReason returns the error that closed the connection, or nil if it is open.
func (w *framedConn) closeReason() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}
