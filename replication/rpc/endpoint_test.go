package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
)

func TestCall_OutOfOrderResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		const calls = 200
		turns := make([]chan struct{}, calls)
		for i := range turns {
			turns[i] = make(chan struct{})
		}
		b.Handle(methodGate, Spawn, func(_ context.Context, r *Request) ([]byte, error) {
			<-turns[r.Body[0]]
			return r.Body, nil
		})
		replies := make(chan Reply, calls)
		for i := range calls {
			a.sendAsync(t.Context(), b.target(), Call{Method: methodGate, Body: []byte{byte(i)}}, i, replies)
		}
		synctest.Wait()
		for i := calls - 1; i >= 0; i-- { // respond in reverse order
			close(turns[i])
			if r := <-replies; r.Err != nil || r.Tag != i || !bytes.Equal(r.Body, []byte{byte(i)}) {
				t.Fatalf("reply %+v, want that of call %d", r, i)
			}
		}
		if c := a.Counters(); c.Calls != calls || c.Dials != 1 {
			t.Errorf("%d calls over %d connections, want %d over 1", c.Calls, c.Dials, calls)
		}
	})
}

func TestCall_ConcurrentCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		b.Handle(methodEcho, Inline, func(_ context.Context, r *Request) ([]byte, error) { return r.Body, nil })
		var callers sync.WaitGroup
		for i := range 32 {
			callers.Go(func() {
				for k := range 50 {
					want := bytes.Repeat(fmt.Appendf(nil, "%d-%d.", i, k), 1+i*k)
					got, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho, Body: want})
					if err != nil || !bytes.Equal(got, want) {
						t.Errorf("%d bytes of %d, %v", len(got), len(want), err)
					}
				}
			})
		}
		callers.Wait()
		if reserved := a.Counters().Held + b.Counters().Held; reserved != 0 {
			t.Errorf("%d bytes reserved with nothing in flight", reserved)
		}
	})
}

func TestCall_RequestFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, func(o *Options) { o.Document = func() uint64 { return 17 } })
		b := newNode(t, n, "b", 2, nil)
		trace := strings.Repeat("t", maxTrace)
		if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho, Trace: trace + "more"}); err != nil {
			t.Fatal(err)
		}
		r := <-b.seen
		if r.From != (Peer{ID: 1, Nonce: 1}) || r.Document != 17 || r.Trace != trace || r.Method != methodEcho {
			t.Errorf("the handler saw %+v", r)
		}
		var remote *RemoteError
		if _, err := a.Call(t.Context(), b.target(), Call{Method: 200}); !errors.As(err, &remote) || remote.Message != "no such method" {
			t.Errorf("an unknown method: %v", err)
		}
	})
}

func TestCall_DeadlinePropagates(t *testing.T) {
	const within = 300 * time.Millisecond
	for name, tc := range map[string]struct {
		context time.Duration // 0 means that the caller has no deadline
		dial    time.Duration // time to establish the connection
	}{
		"both sides time out":                            {context: within},
		"only the handler times out":                     {},
		"dial time counts against the handler's timeout": {dial: 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, a, b := newPair(t)
				if tc.dial > 0 {
					n.Cut("a", "b")
					time.AfterFunc(tc.dial, func() { n.Mend("a", "b") })
				}
				ctx := t.Context()
				if tc.context > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, tc.context)
					defer cancel()
				}
				started := time.Now()
				_, err := a.Call(ctx, b.target(), Call{Method: methodHang, Within: within})
				if took := time.Since(started); took != within {
					t.Errorf("the caller waited %v, want %v", took, within)
				}
				var remote *RemoteError
				if !errors.As(err, &remote) && (tc.context == 0 || !errors.Is(err, context.DeadlineExceeded)) { // both sides time out at the same instant
					t.Errorf("the caller got %v", err)
				}
				if cause := <-b.hung; !errors.Is(cause, context.DeadlineExceeded) || time.Since(started) != within {
					t.Errorf("the handler's context ended after %v with %v", time.Since(started), cause)
				}
			})
		})
	}
}

func TestCall_Cancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		tired := errors.New("tired")
		ctx, cancel := context.WithCancelCause(t.Context())
		replies := make(chan Reply, 2)
		a.sendAsync(ctx, b.target(), Call{Method: methodGate, Body: []byte("old")}, 1, replies)
		<-b.seen
		cancel(tired)
		if r := <-replies; !errors.Is(r.Err, tired) || r.Tag != 1 {
			t.Errorf("reply %+v, want the cause", r)
		}
		if _, err := a.Call(ctx, b.target(), Call{Method: methodEcho}); !errors.Is(err, tired) {
			t.Errorf("got %v for a call that was cancelled before it began", err)
		}
		if l := a.clients[clientKey{b.target(), Small}]; len(l.calls)+len(l.waiting) > 0 {
			t.Errorf("%d calls are outstanding and %d wait", len(l.calls), len(l.waiting))
		}
		close(b.gate) // the response arrives after the call was cancelled
		synctest.Wait()
		mustEcho(t, a, b)
		if len(replies) > 0 {
			t.Errorf("a second reply: %+v", <-replies)
		}
	})
}

func TestServe_RejectsExcessCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		b := newNode(t, n, "b", 2, nil)
		b.limits.inFlight = 2
		replies := make(chan Reply, 3)
		for i := range 2 {
			a.sendAsync(t.Context(), b.target(), Call{Method: methodGate}, i, replies)
		}
		synctest.Wait()
		_, err := a.Call(t.Context(), b.target(), Call{Method: methodGate, Body: make([]byte, 3*chunkSize)})
		var remote *RemoteError
		if !errors.As(err, &remote) || remote.Code != CodeOverload || !errors.Is(err, ErrBusy) || b.Counters().Overloads != 1 {
			t.Errorf("call above the limit: %v, counted %d", err, b.Counters().Overloads)
		}
		if reserved := b.Counters().Held; reserved != 0 {
			t.Errorf("%d bytes of a rejected call are still reserved", reserved)
		}
		mustEcho(t, a, b) // inline handlers need no slot
		close(b.gate)
		for range 2 {
			if r := <-replies; r.Err != nil {
				t.Errorf("call %d: %v", r.Tag, r.Err)
			}
		}
		if _, err := a.Call(t.Context(), b.target(), Call{Method: methodGate}); err != nil {
			t.Errorf("after the slots were released: %v", err)
		}
	})
}

// codedError is an error with an RPC error code and an oversized message.
type codedError uint16

func (c codedError) Error() string   { return strings.Repeat("x", 2*maxHello) }
func (c codedError) RPCCode() uint16 { return uint16(c) }

func TestCall_HandlerError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		b.Handle(9, Inline, func(context.Context, *Request) ([]byte, error) { return nil, fmt.Errorf("%w", codedError(7)) })
		_, err := a.Call(t.Context(), b.target(), Call{Method: 9})
		var remote *RemoteError
		if !errors.As(err, &remote) || remote.Code != 7 || len(remote.Message) != maxHello {
			t.Errorf("got %d bytes of code %d", len(remote.Message), remote.Code)
		}
	})
}

func TestCall_OversizedMessageKeepsConn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		a.limits.message, b.limits.message = 1<<20, 1<<20
		b.Handle(9, Spawn, func(context.Context, *Request) ([]byte, error) { return make([]byte, 1<<20+1), nil })
		if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho, Body: make([]byte, 1<<20+1)}); !errors.Is(err, ErrTooLarge) || errors.Is(err, ErrUnreachable) {
			t.Errorf("a call above the limit: %v", err)
		}
		var remote *RemoteError
		if _, err := a.Call(t.Context(), b.target(), Call{Method: 9}); !errors.As(err, &remote) || !strings.Contains(remote.Message, "too large") {
			t.Errorf("a response above the limit: %v", err)
		}
		if body, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho, Body: make([]byte, 1<<20)}); err != nil || len(body) != 1<<20 {
			t.Errorf("at the limit: %d bytes, %v", len(body), err)
		}
		if dials := a.Counters().Dials; dials != 1 {
			t.Errorf("%d connections were needed, want 1", dials)
		}
	})
}

// A synctest bubble waits for all its goroutines, so these tests also check for goroutine leaks.
func TestClose_FailsPendingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newPair(t)
		replies := make(chan Reply, 3)
		a.sendAsync(t.Context(), b.target(), Call{Method: methodHang}, 0, replies)
		a.sendAsync(t.Context(), b.target(), Call{Method: methodHang, Class: Bulk, Body: make([]byte, 1<<20)}, 1, replies)
		synctest.Wait()
		n.Cut("a", "c")
		a.sendAsync(t.Context(), Target{ID: 3, Addr: "c:1"}, Call{Method: methodEcho}, 2, replies) // waits for a dial
		synctest.Wait()

		if err := a.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		for range 3 {
			if r := <-replies; !errors.Is(r.Err, ErrClosed) {
				t.Errorf("call %d: %v, want ErrClosed", r.Tag, r.Err)
			}
		}

		if err := a.Close(); !errors.Is(err, ErrClosed) {
			t.Errorf("second close: %v", err)
		}
		if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho}); !errors.Is(err, ErrClosed) {
			t.Errorf("a call afterwards: %v", err)
		}

		for range 2 { // the peer sees the connection close
			if cause := <-b.hung; !errors.Is(cause, context.Canceled) {
				t.Errorf("a handler's context ended with %v", cause)
			}
		}

		l, err := n.Host("a").Listen("a:1")
		if err != nil {
			t.Fatalf("the address is not free: %v", err)
		}
		a.Serve(l)
		if _, err := n.Host("b").Dial(t.Context(), "a:1"); err == nil {
			t.Error("closed endpoint accepted a connection")
		}
	})
}

// slowListener lets all other goroutines run while it is being closed.
type slowListener struct{ net.Listener }

func (l slowListener) Close() error {
	time.Sleep(time.Millisecond)
	return l.Listener.Close()
}

// A caller sees a broken connection, and never the cancellation of its handler.
func TestClose_StopsHandlersAndHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newPair(t)
		b.Serve(slowListener{must.Get(n.Host("b").Listen("b:2"))(t)})
		replies := make(chan Reply, 1)
		a.sendAsync(t.Context(), b.target(), Call{Method: methodHang}, 0, replies)
		if _, err := n.Host("idle").Dial(t.Context(), "b:1"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := b.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if len(b.hung) != 1 {
			t.Error("Close did not wait for a handler")
		}
		if r := <-replies; !errors.Is(r.Err, ErrBroken) {
			t.Errorf("the call: %v", r.Err)
		}
	})
}

func TestNew_RequiresSelf(t *testing.T) {
	if _, err := New(Options{}); err == nil {
		t.Error("New accepted Options without Self")
	}
}

// recordingNetwork records the address that was dialled.
type recordingNetwork struct {
	TCP
	addr *string
}

func (w recordingNetwork) Dial(_ context.Context, addr string) (net.Conn, error) {
	*w.addr = addr
	return nil, nil
}

func TestRouted_Redirects(t *testing.T) {
	var got string
	n := Routed{Network: recordingNetwork{addr: &got}, Routes: map[string]string{"a:1": "b:2"}}
	for addr, want := range map[string]string{"a:1": "b:2", "a:2": "a:2"} {
		if _, err := n.Dial(t.Context(), addr); err != nil || got != want {
			t.Errorf("Dial(%s) dialled %s, %v; want %s", addr, got, err, want)
		}
	}
}
