package syserr

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A normalized error matches the POSIX error, and keeps its text and its causes. Other errors are returned unchanged.
func TestNormalize_AddsEquivalent(t *testing.T) {
	const native = syscall.Errno(10061)
	equivalents := map[syscall.Errno]syscall.Errno{native: syscall.ECONNREFUSED}
	original := &net.OpError{Op: "dial", Err: os.NewSyscallError("connectex", native)}

	err := normalize(original, equivalents)
	if !errors.Is(err, syscall.ECONNREFUSED) || !errors.Is(err, original) || err.Error() != original.Error() {
		t.Errorf("got %#v", err)
	}

	for _, other := range []error{nil, io.EOF, syscall.ENOENT} {
		if err := normalize(other, equivalents); err != other { //nolint:errorlint // callers compare io.EOF with ==
			t.Errorf("got %#v, want %#v", err, other)
		}
	}
}

// The errors of this system's sockets match.
func TestNormalize_SocketErrors(t *testing.T) {
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer func() { must.Do(t, listener.Close()) }()
	if _, err := net.Listen("tcp", listener.Addr().String()); !errors.Is(Normalize(err), syscall.EADDRINUSE) {
		t.Errorf("listen on a port in use: %v", err)
	}

	// The client's port is reserved for as long as it is connected, but nothing listens on it.
	client := must.Get(net.Dial("tcp", listener.Addr().String()))(t)
	defer func() { must.Do(t, client.Close()) }()
	if _, err := net.Dial("tcp", client.LocalAddr().String()); !errors.Is(Normalize(err), syscall.ECONNREFUSED) {
		t.Errorf("dial of a port without a listener: %v", err)
	}
}
