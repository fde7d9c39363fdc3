package client

import (
	"cmp"
	"context"
	"net"
	"net/http"

	"github.com/hengedb/henge/api/wire"
)

var ErrMalformedResponse = errMalformedResponse

// MethodOf returns the method that a request has, or stands for.
func MethodOf(r *http.Request) string { return cmp.Or(r.Header.Get(wire.Method), r.Method) }

// DialFrames enables framed connections over an in-memory network, for a client with a custom HTTP client.
func (c *Client) DialFrames(dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	c.pool = newConnPool(DefaultMaxConns / 2)
	c.pool.dialer, c.pool.checkIdle = dial, func(net.Conn) bool { return true }
}

// FrameConns returns the number of open framed connections.
func (c *Client) FrameConns() (n int) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	for _, d := range c.pool.nodes {
		n += len(d.open)
	}
	return n
}

// OwnHTTP makes the client treat a custom HTTP client like the one that it would have created.
func (c *Client) OwnHTTP() { c.ownsHTTP = true }

// DialInMemory moves the default HTTP clients and the framed connections to an in-memory network, with their limits.
func (c *Client) DialInMemory(dial, dialFrames func(ctx context.Context, network, addr string) (net.Conn, error)) {
	for _, h := range []*http.Client{c.http, c.unlimitedHTTP} {
		if transport, ok := h.Transport.(*http.Transport); ok {
			transport.DialContext = dial
		}
	}
	if c.pool != nil {
		c.pool.dialer, c.pool.checkIdle = dialFrames, func(net.Conn) bool { return true }
	}
}
