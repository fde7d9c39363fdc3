package redis

import (
	"bytes"
	"sync"
	"time"

	"github.com/hengedb/henge/api/redis/internal/resp"
)

// readAheadDelay is how long a write must block before the connection reads ahead.
const readAheadDelay = 10 * time.Millisecond

// socket is a connection's byte stream. Many clients write a whole pipeline before they read any reply, and would
// deadlock with a server that stops reading while its replies go unread. While a write is blocked, socket therefore
// buffers the client's input, within the memory budget. Redis buffers the replies instead, but those can be far larger
// than anything that the client has sent.
type socket struct {
	conn  *conn
	timer *time.Timer // runs readAhead if a write blocks

	mu        sync.Mutex // guards the fields below
	changed   *sync.Cond
	writing   bool
	reading   bool // a goroutine has exclusive use of the connection's input
	reserving bool // readAhead has exclusive use of mem and reserved
	full      bool // no more may be buffered until chunks is empty
	chunks    [][]byte
	mem       *reservation // covers all that was buffered since chunks was last empty
	reserved  int64
}

func newSocket(c *conn) *socket {
	s := &socket{conn: c}
	s.changed = sync.NewCond(&s.mu)
	s.timer = time.AfterFunc(readAheadDelay, s.readAhead)
	s.timer.Stop()
	return s
}

// Write writes to the client, and reads ahead if that blocks.
func (s *socket) Write(p []byte) (int, error) {
	s.update(func() { s.writing = true })
	defer s.update(func() { s.writing = false })
	s.timer.Reset(readAheadDelay)
	defer s.timer.Stop()
	n, err := s.conn.Write(p)
	if err != nil {
		s.conn.End() // otherwise the buffered commands would all run for a client that is gone
	}
	return n, err
}

// Read returns the input that was read ahead, and otherwise reads from the client.
func (s *socket) Read(p []byte) (int, error) {
	s.conn.startUnits() // the client may wait for their replies before it sends more

	s.mu.Lock()
	for len(s.chunks) == 0 {
		if !s.reading {
			s.reading, s.full = true, false
			s.mu.Unlock()
			defer s.update(func() { s.reading = false })
			return s.conn.Read(p)
		}
		s.changed.Wait()
	}
	defer s.mu.Unlock()
	n := copy(p, s.chunks[0])
	s.chunks[0] = s.chunks[0][n:]
	if len(s.chunks[0]) == 0 {
		s.chunks[0], s.chunks = nil, s.chunks[1:]
	}
	if len(s.chunks) == 0 && !s.reserving {
		s.mem.Leave()
		s.mem, s.reserved = nil, 0
	}
	return n, nil
}

func (s *socket) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

// readAhead buffers input for as long as a write is blocked. It drops read errors, because Read meets them again once
// it has returned the buffered input.
func (s *socket) readAhead() {
	buffer := make([]byte, resp.BufferSize)
	for s.beginReadAhead() {
		n, err := s.conn.Read(buffer)
		if n > 0 {
			s.update(func() { s.reserving = true })
			err = s.reserve(int64(n) + commandOverhead)
		}
		s.update(func() {
			s.reading, s.reserving, s.full = false, false, err != nil
			if n > 0 {
				s.chunks = append(s.chunks, bytes.Clone(buffer[:n]))
			}
		})
	}
}

// beginReadAhead acquires the connection's input. It returns false if there is no need or no memory to read ahead.
func (s *socket) beginReadAhead() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.reading && s.writing {
		s.changed.Wait()
	}
	begin := s.writing && !s.full
	s.reading = s.reading || begin
	return begin
}

// reserve charges n more bytes to the memory budget, if the client has logged in. The bytes have already been read,
// so that a connection holds no reservation while it waits for input.
func (s *socket) reserve(n int64) error {
	c := s.conn
	if s.mem == nil {
		if err := (*c.checkLogin.Load())(); err != nil {
			return err
		}
		s.mem = c.newReservation()
	}
	s.reserved += n
	if s.reserved > c.budget.memory.Capacity()/2 {
		return errorf("too much unread input")
	}
	return s.mem.grow(c.Context, s.reserved)
}

// close closes the connection, waits for readAhead to stop and releases the buffered input. No write may be in progress.
func (s *socket) close() {
	s.conn.End()
	_ = s.conn.Close() // the client may have closed it already
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.reading {
		s.changed.Wait()
	}
	s.mem.Leave()
}
