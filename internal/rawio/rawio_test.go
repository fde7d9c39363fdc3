package rawio

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// connect returns the two ends of a TCP connection on loopback.
func connect(t *testing.T) (local, peer *net.TCPConn) {
	t.Helper()
	listener := must.Get(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer func() { must.Do(t, listener.Close()) }()

	local = must.Get(net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(listener.Addr().(*net.TCPAddr).AddrPort())))(t) //nolint:errcheck // a TCP listener has no other address
	peer = must.Get(listener.AcceptTCP())(t)
	t.Cleanup(func() { _, _ = local.Close(), peer.Close() }) // the test may have closed them
	return local, peer
}

// Concurrent writes arrive whole, although the socket takes only a part of each at a time.
func TestWrap_PartialWrites(t *testing.T) {
	const writers, writes, size = 4, 8, 60 << 10
	local, peer := connect(t)
	must.Do(t, local.SetWriteBuffer(16<<10))
	sender, receiver := Wrap(local), Wrap(peer)

	messages := make([][]byte, writers)
	var all sync.WaitGroup
	for i := range messages {
		messages[i] = make([]byte, size)
		must.Get(rand.Read(messages[i]))(t)
		all.Go(func() {
			for range writes {
				if n, err := sender.Write(messages[i]); n != size || err != nil {
					t.Errorf("Write = %d, %v", n, err)
				}
			}
		})
	}

	got := make([]byte, size)
	for i := range writers * writes {
		must.Get(io.ReadFull(receiver, got))(t)
		if !slices.ContainsFunc(messages, func(sent []byte) bool { return bytes.Equal(sent, got) }) {
			t.Errorf("message %d is none of those sent", i)
		}
	}
	all.Wait()
}

// A wrapped connection fails with the same errors as a plain one, because net/http and the failure detector
// distinguish them.
func TestWrap_Errors(t *testing.T) {
	read := func(c net.Conn) error {
		_, err := c.Read(make([]byte, 1))
		return err
	}
	writeUntilError := func(c net.Conn) (err error) {
		for err == nil {
			_, err = c.Write(make([]byte, 32<<10))
		}
		return err
	}
	expireSoon := func(local, _ *net.TCPConn) error { return local.SetDeadline(time.Now().Add(10 * time.Millisecond)) }
	closeLocal := func(local, _ *net.TCPConn) error { return local.Close() }
	closePeer := func(_, peer *net.TCPConn) error { return peer.Close() }
	resetPeer := func(_, peer *net.TCPConn) error { return errors.Join(peer.SetLinger(0), peer.Close()) }

	for _, tc := range []struct {
		name  string
		fault func(local, peer *net.TCPConn) error
		use   func(net.Conn) error
	}{
		{"read deadline", expireSoon, read},
		{"write deadline", expireSoon, writeUntilError},
		{"read after close", closeLocal, read},
		{"write after close", closeLocal, writeUntilError},
		{"end of stream", closePeer, read},
		{"reset", resetPeer, read},
	} {
		describe := func(wrap func(net.Conn) net.Conn) string {
			local, peer := connect(t)
			must.Do(t, tc.fault(local, peer))
			err := tc.use(wrap(local))
			if opErr, ok := errors.AsType[*net.OpError](err); ok {
				opErr.Source, opErr.Addr = nil, nil // the ports differ
			}
			return err.Error()
		}

		if got, want := describe(Wrap), describe(func(c net.Conn) net.Conn { return c }); got != want {
			t.Errorf("%s: error %q, want %q", tc.name, got, want)
		}
	}
}
