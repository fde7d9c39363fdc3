// Package testnet wraps a network so that tests can observe and delay its writes.
package testnet

import (
	"context"
	"net"

	"github.com/hengedb/henge/replication/rpc"
)

// Watched is a network that calls the hook in its Write field before every write to a connection. Tests use the hook to
// count bytes, or sleep in it to simulate a slow link.
type Watched struct {
	rpc.Network
	Write func(bytes int)
}

type watchedListener struct {
	net.Listener
	write func(bytes int)
}

type watchedConn struct {
	net.Conn
	write func(bytes int)
}

// Dial returns a connection that calls Watched.Write before each write.
func (w Watched) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := w.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return watchedConn{c, w.Write}, nil
}

// Listen returns a listener whose connections' writes are observed.
func (w Watched) Listen(addr string) (net.Listener, error) {
	l, err := w.Network.Listen(addr)
	return watchedListener{l, w.Write}, err
}

// Accept implements net.Listener.
func (l watchedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return watchedConn{c, l.write}, nil
}

func (c watchedConn) Write(b []byte) (int, error) {
	c.write(len(b))
	return c.Conn.Write(b)
}
