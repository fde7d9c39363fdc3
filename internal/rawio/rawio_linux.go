//go:build !race

package rawio

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxRawBytes bounds the time for which a system call keeps its processor.
const maxRawBytes = 64 << 10

// isSmall reports whether p is suitable for a raw system call.
func isSmall(p []byte) bool { return len(p) > 0 && len(p) <= maxRawBytes }

// Wrap returns a connection that behaves like c, with cheaper Read and Write methods if c is a *net.TCPConn.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}

	w := &conn{
		TCPConn: tcp,
		reader:  transfer{op: "read", trap: unix.SYS_READ, poll: raw.Read},
		writer:  transfer{op: "write", trap: unix.SYS_WRITE, poll: raw.Write},
	}
	w.reader.attemptFunc = w.reader.attempt
	w.writer.attemptFunc = w.writer.attempt
	return w
}

// conn is a TCP connection, whose socket package net has made non-blocking.
type conn struct {
	*net.TCPConn
	reader, writer transfer
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if !isSmall(p) {
		return c.TCPConn.Read(p)
	}

	n, err := c.reader.run(c, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if !isSmall(p) {
		return c.TCPConn.Write(p)
	}
	return c.writer.run(c, p)
}

// transfer is one direction of a connection.
type transfer struct {
	op          string
	trap        uintptr                           // the number of the system call
	poll        func(func(fd uintptr) bool) error // calls its argument whenever the socket is ready, until that returns true
	attemptFunc func(fd uintptr) bool             // the method value attempt, bound once so that run does not allocate

	mu   sync.Mutex // held for a whole transfer, like the lock that package net holds for each direction
	rest []byte     // the part of the buffer that has not been transferred
	err  error
}

// run reads into p or writes it, and reports errors as package net does.
func (t *transfer) run(c net.Conn, p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.rest = p
	t.err = nil
	if err := t.poll(t.attemptFunc); err != nil { // the connection was closed, or the deadline has passed
		t.err = errors.Unwrap(err)
	}
	n := len(p) - len(t.rest)
	t.rest = nil // an idle connection must not keep the buffer alive

	if t.err != nil {
		return n, &net.OpError{Op: t.op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: t.err}
	}
	return n, nil
}

// attempt continues the transfer, and returns false if it has to wait for the socket. A read ends with the first bytes
// that arrive, and a write with its last.
func (t *transfer) attempt(fd uintptr) (done bool) {
	for {
		n, _, errno := unix.RawSyscall(t.trap, fd, uintptr(unsafe.Pointer(&t.rest[0])), uintptr(len(t.rest)))
		switch errno {
		case 0:
			t.rest = t.rest[n:]
			if t.trap == unix.SYS_READ || len(t.rest) == 0 {
				return true
			}
		case unix.EINTR:
		case unix.EAGAIN:
			return false
		default:
			t.err = os.NewSyscallError(t.op, errno)
			return true
		}
	}
}
