package rpc

import (
	"errors"
	"math"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/hengedb/henge/internal/testutil/must"
)

// At the memory limit, a node runs two large calls at a time and rejects the others, but no small ones.
func TestServe_RejectsLargeCallsAtMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		replies := make(chan Reply, 4)
		body := make([]byte, 13<<20)
		for i, step := range []struct {
			limit              int64
			size, wantRejected int
		}{{math.MaxInt64, 13 << 20, 0}, {32 << 20, 13 << 20, 0}, {math.MaxInt64, 2 << 20, 0}, {32 << 20, 2 << 20, 1}} {
			debug.SetMemoryLimit(step.limit)
			a.sendAsync(t.Context(), b.target(), Call{Method: methodGate, Body: body[:step.size]}, i, replies)
			synctest.Wait()
			if len(replies) != step.wantRejected {
				t.Fatalf("%+v: %d calls were rejected", step, len(replies))
			}
		}
		if r := <-replies; !errors.Is(r.Err, ErrBusy) {
			t.Errorf("got %v, want ErrBusy", r.Err)
		}
		mustEcho(t, a, b)

		debug.SetMemoryLimit(math.MaxInt64)
		close(b.gate)
		synctest.Wait()
		if held := b.handlerBytes.Load() + b.Counters().Held; held != 0 {
			t.Errorf("%d bytes are still held", held)
		}
	})
}

// An idle connection does not keep its last large message alive.
func TestFramedConn_ReleasesSentMessage(t *testing.T) {
	fc := newFramedConn(nil, nil, &atomic.Int64{}, connLimits{message: 1 << 20, queue: 1 << 20, memory: 1 << 20})
	body := make([]byte, 3*chunkSize)
	sent := weak.Make(&body[0])
	must.Do(t, fc.send(&frame{kind: kindResponse, id: 1, body: body}))
	for range 3 {
		fc.nextBatch(nil)
	}

	runtime.GC()
	if sent.Value() != nil {
		t.Error("the message is still reachable")
	}
	runtime.KeepAlive(fc)
}
