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
// describes. It batches writes, splits large messages into chunks, and reassembles them on arrival.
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
func (fc *framedConn) send(f *frame) error {
	size := int64(len(f.body))
	if size > fc.limits.message {
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, size, fc.limits.message)
	}

	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.err != nil {
		return fc.err
	}
	if fc.queued+size > fc.limits.queue || fc.memUsed.Load()+size > fc.limits.memory {
		return fmt.Errorf("%w: %d bytes already queued", ErrBusy, fc.queued)
	}

	if size > chunkSize {
		fc.large = append(fc.large, &chunkedMessage{final: *f, rest: f.body})
		fc.addQueuedLocked(size)
	} else {
		before := len(fc.small)
		fc.small = appendFrame(fc.small, f)
		fc.addQueuedLocked(int64(len(fc.small) - before))
	}

	// Wake writeLoop, unless a wakeup is already pending.
	select {
	case fc.wake <- struct{}{}:
	default:
	}
	return nil
}

func (fc *framedConn) addQueuedLocked(n int64) {
	fc.queued += n
	fc.memUsed.Add(n)
}

// writeLoop sends queued frames until the connection closes. Each write contains all queued small frames and at most
// one chunk of a large message. Before writing, the loop yields the CPU so that other goroutines can add their frames
// to the batch, because a system call costs more than most messages.
func (fc *framedConn) writeLoop() {
	var buffer []byte
	for {
		select {
		case <-fc.wake:
			runtime.Gosched()
		case <-fc.done:
			return
		}

		// Write until the queue is empty.
		for {
			buffer = fc.nextBatch(buffer[:0])
			if len(buffer) == 0 {
				break
			}
			if _, err := fc.conn.Write(buffer); err != nil {
				fc.closeWithError(err)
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
func (fc *framedConn) nextBatch(buffer []byte) []byte {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	// Common case, no chunked messages: swap buffers instead of copying.
	if len(fc.large) == 0 {
		batch := fc.small
		fc.small = buffer
		fc.addQueuedLocked(-int64(len(batch)))
		return batch
	}

	// Small messages go first, followed by one chunk of the large message whose turn it is.
	buffer = append(buffer, fc.small...)
	fc.addQueuedLocked(-int64(len(fc.small)))
	fc.small = fc.small[:0]
	m := fc.large[0]
	fc.large[0] = nil // otherwise the array keeps the last message alive after it has been sent
	fc.large = fc.large[1:]
	if len(m.rest) > chunkSize {
		buffer = appendFrame(buffer, &frame{kind: kindChunk, id: m.final.id, body: m.rest[:chunkSize]})
		m.rest = m.rest[chunkSize:]
		fc.addQueuedLocked(-chunkSize)
		fc.large = append(fc.large, m)
		return buffer
	}

	// The last chunk is sent with the message's own header, which tells the receiver that the message is complete.
	fc.addQueuedLocked(-int64(len(m.rest)))
	m.final.body = m.rest
	return appendFrame(buffer, &m.final)
}

// readMessage returns the next complete message, reassembling it from chunks if necessary. When the caller is done with
// the message, it must subtract frame.reserved from the memory counter memUsed. A frame of any kind other than the
// given ones is a protocol error. After any error, the caller must close the connection and call releaseChunks.
func (fc *framedConn) readMessage(allowed ...frameKind) (frame, error) {
	for {
		f, err := readFrame(fc.in)
		if err != nil {
			return frame{}, err
		}
		fc.frames.Add(1)

		chunks := fc.chunks[f.id]
		size := totalLen(chunks) + int64(len(f.body))
		switch {
		case chunks != nil && size > fc.limits.message:
			return frame{}, fmt.Errorf("%w: chunked message exceeds %d bytes", errFrame, fc.limits.message)
		case f.kind != kindChunk && !slices.Contains(allowed, f.kind):
			return frame{}, fmt.Errorf("%w: unexpected frame kind %d", errFrame, f.kind)
		case f.kind != kindChunk:
			if chunks != nil {
				delete(fc.chunks, f.id)
				// Concatenate the chunks once, because growing a buffer would allocate several times the message size.
				f.body = slices.Concat(append(chunks, f.body)...)
				f.reserved = totalLen(chunks)
				fc.partial -= f.reserved
			}
			return f, nil
		case fc.partial+chunkSize > fc.limits.memory/2, fc.memUsed.Load()+chunkSize > fc.limits.memory:
			// The endpoint is at its memory limit, or this connection's partial messages would use over half of it.
			return frame{}, errMemory
		}

		// Keep the chunk until the message's final frame arrives.
		fc.chunks[f.id] = append(chunks, f.body)
		fc.partial += chunkSize
		fc.memUsed.Add(chunkSize)
		if fc.onChunk != nil {
			fc.onChunk(f.id)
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
func (fc *framedConn) closeWithError(err error) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.err != nil {
		return
	}
	fc.err = err
	close(fc.done)
	_ = fc.conn.Close() // the connection is unusable either way
	fc.addQueuedLocked(-fc.queued)
	fc.small = nil
	fc.large = nil
}

// releaseChunks frees incomplete messages. It is called after the read loop has exited.
func (fc *framedConn) releaseChunks() {
	fc.memUsed.Add(-fc.partial)
	fc.chunks = nil
	fc.partial = 0
}

// closeReason returns the error that closed the connection, or nil if it is open.
func (fc *framedConn) closeReason() error {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	return fc.err
}
