package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
)

// The handshake is the first sample, immediate calls update the estimate as in RFC 6298 without counting the dial, and
// other calls leave it alone.
func TestRoundTrip_Samples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const methodSleep Method = 9
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		b := newNode(t, n, "b", 2, func(o *Options) {
			o.Check = func(Hello) error { time.Sleep(80 * time.Millisecond); return nil }
		})
		b.Handle(methodSleep, Spawn, func(context.Context, *Request) ([]byte, error) {
			time.Sleep(160 * time.Millisecond)
			return nil, nil
		})
		expect := func(when string, smoothed, deviation time.Duration) {
			t.Helper()
			if s, d := a.RoundTrip(2); s != smoothed || d != deviation {
				t.Errorf("%s: estimate is %v ± %v, want %v ± %v", when, s, d, smoothed, deviation)
			}
		}
		expect("before any call", 0, 0)
		must.Get(a.Call(t.Context(), b.target(), Call{Method: methodSleep}))(t)
		expect("after the handshake", 80*time.Millisecond, 40*time.Millisecond)
		must.Get(a.Call(t.Context(), b.target(), Call{Method: methodSleep, Immediate: true}))(t)
		expect("after an immediate call", 90*time.Millisecond, 50*time.Millisecond)
		must.Get(a.Call(t.Context(), b.target(), Call{Method: methodEcho, Class: Bulk, Immediate: true}))(t)
		expect("after a second handshake and a call that took no time", 77656250, 52187500)
	})
}

// On a busy node, the few pings can all be delayed. One fast response to any other call shows that the link is short.
// Without such responses, the minimum follows the pings.
func TestMinRoundTrip_CountsEveryResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const methodSleep Method = 9
		n := memnet.New()
		a := newNode(t, n, "a", 1, nil)
		b := newNode(t, n, "b", 2, nil)
		b.Handle(methodSleep, Spawn, func(_ context.Context, req *Request) ([]byte, error) {
			time.Sleep(time.Duration(req.Body[0]) * time.Millisecond)
			return nil, nil
		})

		const pingMillis = 20
		for _, callMillis := range []byte{2, 50} {
			for range 6 {
				time.Sleep(5 * time.Second)
				must.Get(a.Call(t.Context(), b.target(), Call{Method: methodSleep, Body: []byte{callMillis}}))(t)
				must.Get(a.Call(t.Context(), b.target(), Call{Method: methodSleep, Body: []byte{pingMillis}, Immediate: true}))(t)
			}

			want := time.Duration(min(callMillis, pingMillis)) * time.Millisecond
			if got := a.MinRoundTrip(2); got != want {
				t.Errorf("with calls of %d ms, the minimum is %v, want %v", callMillis, got, want)
			}
		}
	})
}
