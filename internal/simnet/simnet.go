// Package simnet lets a simulated network carry the Go client's default transport. Binary calls otherwise need a TCP
// socket at both ends, because the client and the node each check without blocking whether the other has closed it.
package simnet

import (
	"context"
	"net"
	"net/http"
)

// Network replaces a client's sockets if it is the Transport of client.Options.HTTP. The client then behaves as if that
// option were not set.
type Network struct {
	http.RoundTripper // nil; only makes a Network assignable to that field

	// Dial connects to host:port.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// IsIdleConnUsable reports, without blocking, whether a connection from Dial is open and has no unread data.
	IsIdleConnUsable func(net.Conn) bool
}

// ServerConn is the node's end of a connection from such a client. The node serves it like a TCP socket.
type ServerConn interface {
	net.Conn
	// HasHungUp reports, without blocking, whether either side has closed the connection.
	HasHungUp() bool
}

// NetworkOf returns the Network that h carries, or nil. h may be nil.
func NetworkOf(h *http.Client) *Network {
	if h == nil {
		return nil
	}
	network, _ := h.Transport.(*Network)
	return network
}
