package rpc

import (
	"bufio"
	"bytes"
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
)

// Methods that every testNode serves.
const (
	methodEcho Method = 1 // returns the request body, inline
	methodHang Method = 2 // blocks until its context is done
	methodGate Method = 3 // blocks until the test closes gate
)

// testNode is an Endpoint on its own memnet host.
type testNode struct {
	*Endpoint
	host string
	log  *bytes.Buffer
	gate chan struct{}
	hung chan error // the context's cause from each methodHang call
	seen chan Request
}

// sendAsync sends a call and cancels it when ctx is done. replies must have buffer space for the reply.
func (s *testNode) sendAsync(ctx context.Context, to Target, c Call, tag int, replies chan<- Reply) {
	sent := s.Send(to, c, tag, func(r Reply) { replies <- r })
	context.AfterFunc(ctx, func() { sent.GiveUp(context.Cause(ctx)) })
}

// newNode returns a node that serves on host:1 and is closed when the test ends.
func newNode(t *testing.T, n *memnet.Network, host string, id ring.NodeID, change func(*Options)) *testNode {
	t.Helper()
	s := &testNode{host: host, log: &bytes.Buffer{}, gate: make(chan struct{}), hung: make(chan error, 1024), seen: make(chan Request, 4096)}
	o := Options{
		Self:    func() Hello { return Hello{Node: id, Nonce: 1, Name: host} },
		Network: n.Host(host), Logger: slog.New(slog.NewTextHandler(s.log, nil)),
	}
	if change != nil {
		change(&o)
	}
	var err error
	if s.Endpoint, err = New(o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	s.Handle(methodEcho, Inline, func(_ context.Context, r *Request) ([]byte, error) {
		s.seen <- *r
		return r.Body, nil
	})
	s.Handle(methodHang, Spawn, func(ctx context.Context, r *Request) ([]byte, error) {
		s.seen <- *r
		<-ctx.Done()
		s.hung <- context.Cause(ctx)
		return nil, context.Cause(ctx)
	})
	s.Handle(methodGate, Spawn, func(ctx context.Context, r *Request) ([]byte, error) {
		s.seen <- *r
		select {
		case <-s.gate:
		case <-ctx.Done():
		}
		return r.Body, nil
	})
	l := must.Get(n.Host(host).Listen(host + ":1"))(t)
	s.Serve(l)
	return s
}

// newPair returns a network with two nodes.
func newPair(t *testing.T) (n *memnet.Network, a, b *testNode) {
	t.Helper()
	n = memnet.New()
	return n, newNode(t, n, "a", 1, nil), newNode(t, n, "b", 2, nil)
}

func (s *testNode) target() Target { return Target{Addr: s.host + ":1", ID: s.opts.Self().Node} }

// mustEcho checks that a small call to s succeeds without any virtual time passing.
func mustEcho(t *testing.T, from, s *testNode) {
	t.Helper()
	started := time.Now()
	body, err := from.Call(t.Context(), s.target(), Call{Method: methodEcho, Body: []byte("ping")})
	if err != nil || string(body) != "ping" {
		t.Fatalf("echo from %s: %q, %v", s.host, body, err)
	}
	if took := time.Since(started); took > 0 {
		t.Errorf("echo from %s took %v of virtual time", s.host, took)
	}
}

// dialRaw returns a raw connection to s on which the handshake is complete.
func dialRaw(t *testing.T, n *memnet.Network, s *testNode) (net.Conn, *bufio.Reader) {
	t.Helper()
	conn := must.Get(n.Host("raw").Dial(t.Context(), s.host+":1"))(t)
	t.Cleanup(func() { _ = conn.Close() })
	must.Do(t, writeHello(conn, Hello{Node: 99}, nil))
	in := bufio.NewReader(conn)
	must.Get(readHello(in))(t)
	if verdict, err := readPrefixed(in); err != nil || len(verdict) > 0 {
		t.Fatalf("rejection %q, %v", verdict, err)
	}
	return conn, in
}

// listenRaw accepts connections, completes their handshakes, and delivers them on the returned channel.
func listenRaw(t *testing.T, n *memnet.Network, host string, hello Hello) (<-chan *framedConn, Target) {
	t.Helper()
	l := must.Get(n.Host(host).Listen(host + ":1"))(t)
	wires := make(chan *framedConn, 16)
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			in := bufio.NewReader(conn)
			welcome := ""
			if _, err = readHello(in); err == nil {
				err = writeHello(conn, hello, &welcome)
			}
			if err != nil {
				_ = conn.Close()
				continue
			}
			wires <- newFramedConn(conn, in, &(&Endpoint{}).memUsed, connLimits{message: 1 << 30, queue: 1 << 30, memory: 1 << 40})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		serving.Wait()
		for len(wires) > 0 {
			_ = (<-wires).conn.Close()
		}
	})
	return wires, Target{ID: hello.Node, Addr: host + ":1"}
}
