package rpc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
)

func TestPeerClient_PeerCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newPair(t)
		started := time.Now()
		replies := make(chan Reply, 3)
		for i := range 3 {
			a.sendAsync(t.Context(), b.target(), Call{Method: methodHang}, i, replies)
		}
		synctest.Wait()
		n.Kill("b")
		for range 3 {
			if r := <-replies; !errors.Is(r.Err, ErrBroken) || errors.Is(r.Err, ErrUnreachable) {
				t.Errorf("call in flight: %v, want ErrBroken", r.Err)
			}
		}
		for range 2 {
			if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho}); !errors.Is(err, ErrUnreachable) {
				t.Errorf("call after the crash: %v, want ErrUnreachable", err)
			}
		}
		if took := time.Since(started); took > 0 {
			t.Errorf("detecting the crash took %v", took)
		}
		if dials := a.Counters().Dials; dials != 2 {
			t.Errorf("%d dials, want one before the crash and one after it", dials)
		}
		if failed := a.Counters().DialsFailed; failed != 1 {
			t.Errorf("%d dials failed, want 1", failed)
		}
		again := must.Get(n.Host("b").Listen("b:1"))(t)
		b.Serve(again)
		time.Sleep(redialDelay)
		mustEcho(t, a, b)
	})
}

func TestPeerClient_DialFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newPair(t)
		n.Cut("a", "b")
		ctx, cancel := context.WithTimeout(t.Context(), dialTimeout/2)
		defer cancel()
		if _, err := a.Call(ctx, b.target(), Call{Method: methodEcho}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("call that timed out during the dial: %v", err)
		}
		started := time.Now()
		if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho}); !errors.Is(err, ErrUnreachable) || time.Since(started) != dialTimeout/2 {
			t.Errorf("a call that waited for the dial: %v after %v", err, time.Since(started))
		}
		if _, err := a.Call(t.Context(), Target{ID: 5}, Call{}); !errors.Is(err, ErrUnreachable) {
			t.Errorf("a node without an address: %v", err)
		}
	})
}

// A call that starts after the connection has closed, but before the reader has noticed, uses the next connection,
// because none of it was sent.
func TestPeerClient_CallRacesWithDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		for range 200 {
			mustEcho(t, a, b)
			l := must.Get(a.clientFor(b.target(), Small))(t)
			l.mu.Lock()
			w := l.conn
			l.mu.Unlock()
			w.closeWithError(errStalled)
			mustEcho(t, a, b)
		}
	})
}

func TestPeerClient_ReplacesStalledConn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newPair(t)
		mustEcho(t, a, b)
		time.Sleep(time.Hour) // an idle connection must stay open
		mustEcho(t, a, b)
		if dials := a.Counters().Dials; dials != 1 {
			t.Fatalf("%d dials, want 1", dials)
		}

		try := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			_, err := a.Call(ctx, b.target(), Call{Method: methodEcho})
			return err
		}

		n.Cut("a", "b")
		for cut := time.Now(); time.Since(cut) < stallTimeout; {
			if err := try(); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("during the partition: %v", err)
			}
		}
		if err := try(); err == nil {
			t.Fatal("call succeeded during the partition")
		}
		if dials := a.Counters().Dials; dials != 1 {
			t.Errorf("%d dials before the connection ended, want 1", dials)
		}

		synctest.Wait()
		n.Mend("a", "b")
		if err := try(); err != nil || a.Counters().Dials != 2 {
			t.Errorf("after the partition: %v, %d dials, want a new connection", err, a.Counters().Dials)
		}

		// A slow handler does not count as a stall while other calls get responses.
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, _ = a.Call(ctx, b.target(), Call{Method: methodHang})
			cancel()
			mustEcho(t, a, b)
		}
		if dials := a.Counters().Dials; dials != 2 {
			t.Errorf("%d dials, want 2", dials)
		}
	})
}

func TestPeerClient_SlowPeerIsIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, func(o *Options) { o.MaxQueue = 4 << 20 })
		b, c := newNode(t, n, "b", 2, nil), newNode(t, n, "c", 3, nil)
		mustEcho(t, a, b)

		n.Cut("a", "b")
		const calls = 100
		replies := make(chan Reply, calls)
		for i := range calls {
			a.sendAsync(t.Context(), b.target(), Call{Method: methodEcho, Body: make([]byte, chunkSize)}, i, replies)
			mustEcho(t, a, c)
		}

		rejected := len(replies)
		if reserved := a.Counters().Held; rejected == 0 || reserved > 4<<20 {
			t.Errorf("%d calls were rejected with %d bytes queued, want at most 4 MiB", rejected, reserved)
		}
		for range rejected {
			if r := <-replies; !errors.Is(r.Err, ErrBusy) || errors.Is(r.Err, ErrUnreachable) {
				t.Errorf("a call above the limit: %v", r.Err)
			}
		}

		n.Mend("a", "b")
		for range calls - rejected {
			if r := <-replies; r.Err != nil {
				t.Errorf("a call that waited: %v", r.Err)
			}
		}
		synctest.Wait()
		if reserved := a.Counters().Held; reserved != 0 {
			t.Errorf("%d bytes still reserved", reserved)
		}
	})
}

func TestServe_DisconnectsSlowCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		b := newNode(t, n, "b", 2, func(o *Options) { o.MaxQueue = 1 << 20 })
		conn, _ := dialRaw(t, n, b)
		call := appendFrame(nil, &frame{kind: kindCall, id: 1, method: methodEcho, body: make([]byte, 32<<10)})
		var err error
		for i := 0; err == nil && i < 100; i++ {
			_, err = conn.Write(call)
			synctest.Wait()
		}
		if err == nil {
			t.Error("100 responses of 32 KiB were queued for a peer that does not read, with a limit of 1 MiB")
		}
		synctest.Wait()
		if reserved := b.Counters().Held; reserved != 0 {
			t.Errorf("%d bytes still reserved", reserved)
		}
		mustEcho(t, a, b)
	})
}
