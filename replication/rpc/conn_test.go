package rpc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
)

// countedConn counts writes and discards the data.
type countedConn struct {
	net.Conn
	writes, bytes atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}

func (c *countedConn) Close() error { return nil }

func TestFramedConn_CoalescesWrites(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that any batching is due to the writer yielding, not to parallelism
	conn := &countedConn{}
	w := newFramedConn(conn, bufio.NewReader(conn), &atomic.Int64{}, connLimits{message: 1 << 20, queue: 1 << 20, memory: 1 << 20})
	var writer, senders sync.WaitGroup
	writer.Go(w.writeLoop)
	const frames = 50
	size := len(appendFrame(nil, &frame{kind: kindResponse, id: 1, body: make([]byte, 100)}))
	for range frames {
		senders.Go(func() {
			if err := w.send(&frame{kind: kindResponse, id: 1, body: make([]byte, 100)}); err != nil {
				t.Error(err)
			}
		})
	}
	senders.Wait()
	for conn.bytes.Load() < int64(frames*size) {
		runtime.Gosched()
	}
	w.closeWithError(errors.New("the test is over"))
	writer.Wait()
	if writes := conn.writes.Load(); writes > frames/5 {
		t.Errorf("%d frames went in %d writes, want %d at most", frames, writes, frames/5)
	}
}

// largeBody returns 16 MiB of pseudo-random data, so that a misplaced chunk is detected.
func largeBody() []byte {
	b := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
}

func TestChunking_RoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		want := largeBody()
		for _, size := range []int{len(want), chunkSize, chunkSize + 1, 2 * chunkSize, 0} {
			got, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho, Class: Bulk, Body: want[:size]})
			if err != nil || !bytes.Equal(got, want[:size]) {
				t.Errorf("%d bytes came back as %d, %v", size, len(got), err)
			}
		}
		if reserved := a.Counters().Held + b.Counters().Held; reserved != 0 {
			t.Errorf("%d bytes still reserved", reserved)
		}
	})
}

// A small call queued behind 16 MiB on the same connection is sent between two chunks. On the Small connection it does
// not wait at all.
func TestChunking_NoHeadOfLineBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		wires, target := listenRaw(t, n, "b", Hello{Node: 2})
		replies := make(chan Reply, 3)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		a.sendAsync(ctx, target, Call{Method: methodEcho, Class: Bulk, Body: largeBody()}, 0, replies)
		bulk := <-wires
		synctest.Wait() // nothing reads the connection, so its window is full
		a.sendAsync(ctx, target, Call{Method: methodEcho, Class: Bulk, Body: []byte("bulk")}, 1, replies)
		a.sendAsync(ctx, target, Call{Method: methodEcho, Class: Small, Body: []byte("small")}, 2, replies)
		if f, err := (<-wires).readMessage(kindCall); err != nil || string(f.body) != "small" {
			t.Fatalf("on the other connection: %+v, %v", f.kind, err)
		}
		for chunks := 0; ; chunks++ {
			f := must.Get(readFrame(bulk.in))(t)
			if f.kind == kindCall {
				if string(f.body) != "bulk" || chunks > 8 {
					t.Errorf("after %d chunks got a call of %d bytes, want the small one early", chunks, len(f.body))
				}
				return
			}
		}
	})
}

// The chunks of two large messages are interleaved.
func TestChunking_RoundRobin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		wires, target := listenRaw(t, n, "b", Hello{Node: 2})
		replies := make(chan Reply, 2)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		a.sendAsync(ctx, target, Call{Method: methodEcho, Class: Bulk, Body: largeBody()}, 0, replies)
		w := <-wires
		a.sendAsync(ctx, target, Call{Method: methodEcho, Class: Bulk, Body: make([]byte, 3*chunkSize)}, 1, replies)
		f, err := w.readMessage(kindCall)
		if err != nil || len(f.body) != 3*chunkSize {
			t.Fatalf("first complete message: %d bytes, %v; want the shorter one", len(f.body), err)
		}
		if f, err = w.readMessage(kindCall); err != nil || len(f.body) != 16<<20 {
			t.Errorf("second: %d bytes, %v", len(f.body), err)
		}
	})
}
