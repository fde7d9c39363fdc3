package rpc

import (
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/replication/rpc/memnet"
)

func TestServe_MalformedFrameClosesOnlyItsConn(t *testing.T) {
	lengthOf := func(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }
	for name, bytes := range map[string][]byte{
		"a frame of 4 GiB":                      lengthOf(0xffffffff),
		"one byte above the frame limit":        lengthOf(maxFrame + 1),
		"an empty frame":                        lengthOf(0),
		"a frame without an id":                 append(lengthOf(1), byte(kindCall)),
		"an unknown kind":                       append(lengthOf(2), 9, 1),
		"an unterminated id":                    append(lengthOf(3), byte(kindResponse), 0xff, 0xff),
		"a trace longer than its frame":         append(lengthOf(6), byte(kindCall), 1, methodByte, 0, 0, 200),
		"an error code above 16 bits":           append(lengthOf(5), byte(kindError), 1, 0xff, 0xff, 0x7f),
		"a short chunk":                         append(lengthOf(3), byte(kindChunk), 1, 'x'),
		"an empty chunk":                        append(lengthOf(2), byte(kindChunk), 1),
		"a response sent to the server":         appendFrame(nil, &frame{kind: kindResponse, id: 1}),
		"a chunked response sent to the server": appendFrame(chunkFrame(1), &frame{kind: kindResponse, id: 1}),
		"a chunked error sent to the server":    appendFrame(chunkFrame(1), &frame{kind: kindError, id: 1}),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, a, b := newPair(t)
				replies := make(chan Reply, 1)
				a.sendAsync(t.Context(), b.target(), Call{Method: methodGate}, 0, replies)
				conn, in := dialRaw(t, n, b)
				if _, err := conn.Write(bytes); err != nil {
					t.Fatal(err)
				}
				if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
					t.Errorf("connection is still open: %v", err)
				}
				synctest.Wait()
				if c := b.Counters(); c.Malformed != 1 || c.Held != 0 || !strings.Contains(b.log.String(), "malformed frame") {
					t.Errorf("counted %d, %d bytes reserved, logged %q", c.Malformed, c.Held, b.log.String())
				}
				mustEcho(t, a, b)
				close(b.gate)
				if r := <-replies; r.Err != nil {
					t.Errorf("call on another connection: %v", r.Err)
				}
			})
		})
	}
}

const methodByte = byte(methodEcho)

func chunkFrame(id uint64) []byte {
	return appendFrame(nil, &frame{kind: kindChunk, id: id, body: make([]byte, chunkSize)})
}

func TestCall_MalformedResponseClosesConn(t *testing.T) {
	for name, bytes := range map[string][]byte{
		"a call sent to the client":         appendFrame(nil, &frame{kind: kindCall, id: 1}),
		"a chunked call sent to the client": appendFrame(chunkFrame(1), &frame{kind: kindCall, id: 1}),
		"a frame of 4 GiB":                  {0xff, 0xff, 0xff, 0xff},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, a, b := newPair(t)
				wires, target := listenRaw(t, n, "bad", Hello{Node: 9})
				replies := make(chan Reply, 1)
				a.sendAsync(t.Context(), target, Call{Method: methodEcho}, 0, replies)
				if _, err := (<-wires).conn.Write(bytes); err != nil {
					t.Fatal(err)
				}
				if r := <-replies; !errors.Is(r.Err, ErrBroken) {
					t.Errorf("the call: %v", r.Err)
				}
				if c := a.Counters(); c.Malformed != 1 || c.Held != 0 || !strings.Contains(a.log.String(), "malformed frame") {
					t.Errorf("counted %d, %d bytes reserved, logged %q", c.Malformed, c.Held, a.log.String())
				}
				mustEcho(t, a, b)
			})
		})
	}
}

func TestMemory_EndlessChunksAreBounded(t *testing.T) {
	for name, tc := range map[string]struct {
		id        func(i int) uint64
		malformed int64
		most      int64
	}{
		"one message":   {func(int) uint64 { return 1 }, 1, 1 << 20},
		"many messages": {func(i int) uint64 { return uint64(i) }, 0, 4 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				a := newNode(t, n, "a", 1, nil)
				b := newNode(t, n, "b", 2, nil)
				b.limits.message, b.limits.memory = 1<<20, 8<<20
				conn, _ := dialRaw(t, n, b)
				var err error
				var peak int64
				sent := 0
				for ; err == nil && sent < 1000; sent++ {
					_, err = conn.Write(chunkFrame(tc.id(sent)))
					synctest.Wait()
					peak = max(peak, b.Counters().Held)
				}
				if err == nil || peak > tc.most {
					t.Errorf("%d chunks accepted, %d bytes reserved; want at most %d", sent, peak, tc.most)
				}
				if c := b.Counters(); c.Held != 0 || c.Malformed != tc.malformed {
					t.Errorf("%d bytes still reserved, %d counted as malformed; want 0 and %d", c.Held, c.Malformed, tc.malformed)
				}
				mustEcho(t, a, b)
			})
		})
	}
}

// A request counts against the memory limit until its handler returns, so slow handlers cannot circumvent the limit.
func TestMemory_CountsRunningHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		b := newNode(t, n, "b", 2, nil)
		b.limits.memory = 8 << 20
		replies := make(chan Reply, 20)
		for i := range 20 {
			a.sendAsync(t.Context(), b.target(), Call{Method: methodGate, Body: make([]byte, 1<<20)}, i, replies)
			synctest.Wait()
			if reserved := b.Counters().Held; reserved > 8<<20 {
				t.Fatalf("%d bytes reserved, want at most 8 MiB", reserved)
			}
		}
		close(b.gate)
		for range 20 {
			<-replies
		}
		if reserved := b.Counters().Held; reserved != 0 {
			t.Errorf("%d bytes still reserved", reserved)
		}
	})
}
