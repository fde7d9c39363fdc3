package client_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// changingNetwork silently drops what is sent on the connections that were opened before the client's address changed.
type changingNetwork struct {
	hasChanged atomic.Bool
	dropped    atomic.Int64 // the connections on which something was dropped
}

type oldConn struct {
	net.Conn
	network *changingNetwork
	isDead  atomic.Bool
}

func (c *oldConn) Write(p []byte) (int, error) {
	if !c.network.hasChanged.Load() {
		return c.Conn.Write(p)
	}
	if !c.isDead.Swap(true) {
		c.network.dropped.Add(1)
	}
	return len(p), nil
}

func (n *changingNetwork) attach(transport *http.Transport) {
	dial := transport.DialContext
	transport.MaxIdleConnsPerHost = 64
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil || n.hasChanged.Load() {
			return conn, err
		}
		return &oldConn{Conn: conn, network: n}, nil
	}
}

// After the client's address has changed, one attempt stalls, and all calls succeed on new connections.
func TestConnections_AddressChanges(t *testing.T) {
	slowNode := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(10 * time.Millisecond) // so that concurrent calls need their own connections
		(&fakeNode{}).ServeHTTP(w, r)
	})

	for name, nodes := range map[string][]http.Handler{"one node": {slowNode}, "three nodes": {slowNode, slowNode, slowNode}} {
		t.Run(name, inBubble(func(t *testing.T) {
			o := serveInMemory(t, nodes...)
			o.Pinned = true
			network := new(changingNetwork)
			transport, _ := o.HTTP.Transport.(*http.Transport)
			network.attach(transport)
			c := openClient(t, o)
			c.OwnHTTP()
			putAtOnce(t, c.Bucket("b"), 150)

			time.Sleep(time.Second)
			network.hasChanged.Store(true)
			for range 10 {
				must.Get(c.Bucket("b").Put(t.Context(), "k", nil, request.WriteOptions{}))(t)
			}
			if n := network.dropped.Load(); n != 1 {
				t.Errorf("%d dead connections were tried, want 1", n)
			}
		}))
	}
}
