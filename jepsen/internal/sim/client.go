package sim

import (
	"context"
	"errors"
	"net"
	"net/http"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/simnet"
)

// NewClient returns a Go client that runs on h and has the default transport, so o.HTTP must be nil. It calls onCall
// for each binary call that the client sends.
func (h *Host) NewClient(o client.Options, onCall func(wire.Frame)) (*client.Client, error) {
	if o.HTTP != nil {
		return nil, errors.New("client options: HTTP is set; leave it nil, or call client.New with a transport that uses Host.Dial")
	}

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := h.dial(ctx, address, func(c *simConn) net.Conn { return serverConn{c} })
		if err != nil {
			return nil, err
		}
		return clientConn{conn, onCall}, nil
	}
	o.HTTP = &http.Client{Transport: &simnet.Network{Dial: dial, IsIdleConnUsable: isIdleConnUsable}}
	return client.New(o)
}

// ResetBinaryConns immediately resets both ends of the connections on which h sends binary calls to the named host.
func (h *Host) ResetBinaryConns(to string) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	for _, c := range h.sortedConns() {
		if c.isUpgraded.Load() && c.out.link.to == to {
			c.resetLocked()
			c.out.to.resetLocked()
		}
	}
}

// clientConn is a connection of a client from Host.NewClient.
type clientConn struct {
	*simConn
	onCall func(wire.Frame)
}

// Write implements net.Conn. It relies on the client to write whole frames.
func (c clientConn) Write(p []byte) (int, error) {
	sent, err := c.simConn.Write(p)
	if !c.isUpgraded.Load() {
		c.isUpgraded.Store(string(p) == wire.Upgrade)
		return sent, err
	}

	for frames := p[:sent]; ; {
		call, size, frameErr := wire.ReadFrame(frames)
		if size == 0 || frameErr != nil {
			return sent, errors.Join(err, frameErr)
		}
		c.onCall(call)
		frames = frames[size:]
	}
}

func isIdleConnUsable(conn net.Conn) bool {
	c := conn.(clientConn) //nolint:errcheck // Host.NewClient dials no other type
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.isOpenLocked() && len(c.unread) == 0
}

// serverConn is the node's end of a clientConn. Package quick serves it, whereas net/http serves those from Host.Dial.
type serverConn struct{ *simConn }

// HasHungUp implements simnet.ServerConn.
func (c serverConn) HasHungUp() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return !c.isOpenLocked()
}

func (c *simConn) isOpenLocked() bool { return !c.closed && c.brokenErr == nil && !c.eof }
