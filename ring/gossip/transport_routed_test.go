package gossip

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// Routes redirect both packets and streams.
func TestRoutedTransport_Redirects(t *testing.T) {
	open := func(id ring.NodeID, bind string, routes map[string]string, seeds ...string) *Gossip {
		g := must.Get(Open(t.Context(), Options{Self: ring.Peer{ID: id, Nonce: 1}, Bind: bind, Local: true, Routes: routes, Seeds: seeds, Rejoin: 100 * time.Millisecond}))(t)
		t.Cleanup(func() {
			if err := g.Close(); err != nil {
				t.Error(err)
			}
		})
		return g
	}
	b := open(2, "127.0.0.1:0", nil)
	var connections, packets atomic.Int64
	via := startProxy(t, b.Addr(), &connections, &packets)
	a := open(1, "127.0.0.1:"+freePort(t), map[string]string{b.Addr(): via}, b.Addr())
	deadline := time.Now().Add(20 * time.Second)
	for len(a.Peers()) < 2 || len(b.Peers()) < 2 || packets.Load() == 0 || connections.Load() == 0 {
		if time.Now().After(deadline) {
			t.Fatalf("%d and %d peers are known; %d connections and %d packets passed through the proxy", len(a.Peers()), len(b.Peers()), connections.Load(), packets.Load())
		}
		time.Sleep(10 * time.Millisecond) // real time, because the sockets are real
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	l := must.Get((&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	must.Do(t, l.Close())
	return port
}

// startProxy forwards TCP and UDP to the address to, counts the traffic, and returns its own address.
func startProxy(t *testing.T, to string, connections, packets *atomic.Int64) string {
	t.Helper()
	l := must.Get((&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	p := must.Get((&net.ListenConfig{}).ListenPacket(t.Context(), "udp", l.Addr().String()))(t)
	t.Cleanup(func() {
		_ = l.Close()
		_ = p.Close()
	})
	target := must.Get(net.ResolveUDPAddr("udp", to))(t)
	go func() {
		buffer := make([]byte, 64<<10)
		for {
			n, _, err := p.ReadFrom(buffer)
			if err != nil {
				return
			}
			packets.Add(1)
			_, _ = p.WriteTo(buffer[:n], target)
		}
	}()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			go proxyConn(c, to)
		}
	}()
	return l.Addr().String()
}

// proxyConn copies data between c and the address to in both directions.
func proxyConn(c net.Conn, to string) {
	d, err := net.DialTimeout("tcp", to, time.Second)
	if err == nil {
		go func() {
			_, _ = io.Copy(c, d)
			_ = c.Close()
		}()
		_, _ = io.Copy(d, c)
		_ = d.Close()
	}
	_ = c.Close()
}
