package testcluster

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/hengedb/henge/replication/rpc"
)

// blackHoleNetwork implements Host.MaxPacketBytes on the connections that a host dials or accepts.
type blackHoleNetwork struct {
	rpc.Network
	host *Host
}

// Dial implements rpc.Network.
func (n blackHoleNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &blackHoleConn{Conn: conn, host: n.host}, nil
}

// Listen implements rpc.Network.
func (n blackHoleNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	if err != nil {
		return nil, err
	}
	return blackHoleListener{l, n.host}, nil
}

type blackHoleListener struct {
	net.Listener
	host *Host
}

// Accept implements net.Listener.
func (l blackHoleListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &blackHoleConn{Conn: conn, host: l.host}, nil
}

type blackHoleConn struct {
	net.Conn
	host      *Host
	isStalled atomic.Bool // TCP delivers nothing after a segment that is lost for good
}

func (c *blackHoleConn) Write(b []byte) (int, error) {
	if limit := c.host.MaxPacketBytes.Load(); limit > 0 && int64(len(b)) > limit {
		c.isStalled.Store(true)
	}
	if c.isStalled.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}
