package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// connectHosts creates a network with the hosts a and b, and a connection from a to b.
func connectHosts(t *testing.T) (n *Network, a, b *Host, connA, connB net.Conn) {
	t.Helper()
	n = NewNetwork(1)
	a, b = n.Host("a"), n.Host("b")
	l, err := b.Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	connA, err = a.Dial(t.Context(), "b:1")
	if err != nil {
		t.Fatal(err)
	}
	connB, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return n, a, b, connA, connB
}

func mustWrite(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatalf("write %q: %v", text, err)
	}
}

func expectRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	p := make([]byte, len(want))
	if _, err := io.ReadFull(c, p); err != nil || string(p) != want {
		t.Fatalf("read %q, %v; want %q", p, err, want)
	}
}

// expectNoData checks that nothing arrives on c for d.
func expectNoData(t *testing.T, c net.Conn, d time.Duration) {
	t.Helper()
	must.Do(t, c.SetReadDeadline(time.Now().Add(d)))
	if n, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read %d bytes, %v; want a timeout", n, err)
	}
	must.Do(t, c.SetReadDeadline(time.Time{}))
}

// The latency of a connection depends on the path of its first HTTP request, but not on random values in the rest.
func TestNetwork_LatencyIgnoresHTTPHeaders(t *testing.T) {
	latency := func(path, id string) (d time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			_, _, _, connA, connB := connectHosts(t)
			request := fmt.Sprintf("PUT %s HTTP/1.1\r\nIdempotency-Key: %s\r\n\r\n%s", path, id, id)
			started := time.Now()
			mustWrite(t, connA, request)
			expectRead(t, connB, request)
			d = time.Since(started)
		})
		return d
	}

	if first, again, other := latency("/a", "1"), latency("/a", "2"), latency("/b", "1"); first != again || first == other {
		t.Errorf("two requests for one path took %v and %v, and one for another path %v", first, again, other)
	}
}

func TestNetwork_DeliversInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, connA, connB := connectHosts(t)
		started := time.Now()
		var want strings.Builder
		for i := range 100 {
			mustWrite(t, connA, fmt.Sprintf("%d,", i))
			fmt.Fprintf(&want, "%d,", i)
			if i%10 == 0 {
				time.Sleep(10 * time.Microsecond)
			}
		}
		expectRead(t, connB, want.String())
		if took := time.Since(started); took < baseLatency || took > baseLatency+2*latencyJitter {
			t.Errorf("took %v; want about %v", took, baseLatency+latencyJitter/2)
		}
		mustWrite(t, connB, "response")
		expectRead(t, connA, "response")
	})
}

// TCP sends a backlog as one window, so its segments do not each take the link's delay.
func TestNetwork_BacklogDrainsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segments, roundTrip = 100, 60 * time.Millisecond
		n, _, _, connA, connB := connectHosts(t)
		n.SetDistance("a", "b", roundTrip)

		n.Cut("a", "b")
		for range segments {
			mustWrite(t, connA, "x")
			time.Sleep(10 * time.Millisecond)
		}
		n.Mend("a", "b")

		expectRead(t, connB, "x")
		resumed := time.Now()
		expectRead(t, connB, strings.Repeat("x", segments-1))
		if took := time.Since(resumed); took > 3*roundTrip {
			t.Errorf("the backlog took %v, want at most three round trips of %v", took, roundTrip)
		}
	})
}

func TestNetwork_CoalescesSimultaneousWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, connA, connB := connectHosts(t)
		for range 50 {
			mustWrite(t, connA, "x")
		}
		p := make([]byte, 100)
		if n, err := connB.Read(p); n != 50 || err != nil {
			t.Errorf("a single read returned %d bytes, %v; want all 50", n, err)
		}
	})
}

func TestNetwork_CutBlocksOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, _, connA, connB := connectHosts(t)
		n.Cut("a", "b")
		mustWrite(t, connA, "late")
		expectNoData(t, connB, time.Minute)
		mustWrite(t, connB, "the other way")
		expectRead(t, connA, "the other way")
		if _, ok := n.Good("a", "b"); ok {
			t.Error("Good returned true for a cut link")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.Dial(ctx, "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial over a cut link: %v; want a timeout", err)
		}
		restoredAt := time.Now()
		n.Mend("a", "b")
		expectRead(t, connB, "late")
		if took := time.Since(restoredAt); took > maxRetransmitDelay+baseLatency {
			t.Errorf("took %v after Mend; want at most %v", took, maxRetransmitDelay)
		}
		if since, ok := n.Good("b", "a"); !ok || !since.Equal(restoredAt) {
			t.Errorf("good since %v, %t; want since %v", since, ok, restoredAt)
		}
	})
}

func TestNetwork_DialCompletesAfterMend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, _, _, _ := connectHosts(t)
		n.Cut("b", "a")
		time.AfterFunc(5*time.Second, func() { n.Mend("b", "a") })
		started := time.Now()
		c := must.Get(a.Dial(t.Context(), "b:1"))(t)
		if took := time.Since(started); took < 5*time.Second || took > 11*time.Second {
			t.Errorf("took %v; want 5 to 11 s", took)
		}
		mustWrite(t, c, "x")
	})
}

func TestNetwork_SlowAddsDelayAndLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, _, connA, connB := connectHosts(t)
		n.Slow("a", "b", 50*time.Millisecond, 0)
		started := time.Now()
		mustWrite(t, connA, "x")
		expectRead(t, connB, "x")
		if took := time.Since(started); took < 50*time.Millisecond || took > 60*time.Millisecond {
			t.Errorf("took %v; want a little over 50 ms", took)
		}
		n.Slow("a", "b", 0, 0.5)
		late := 0
		for range 100 {
			started := time.Now()
			mustWrite(t, connA, "x")
			expectRead(t, connB, "x")
			if time.Since(started) >= retransmitTimeout {
				late++
			}
		}
		if late < 30 || late > 70 {
			t.Errorf("%d of 100 writes were retransmitted; want about half", late)
		}
		n.Heal()
		started = time.Now()
		mustWrite(t, connA, "x")
		expectRead(t, connB, "x")
		if took := time.Since(started); took > 10*time.Millisecond {
			t.Errorf("took %v after Heal", took)
		}
	})
}

func TestHost_KillResetsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b, connA, connB := connectHosts(t)
		mustWrite(t, connB, "final data")
		b.Kill()
		expectRead(t, connA, "final data")
		if _, err := connA.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read from a dead process: %v; want a reset", err)
		}
		if _, err := connB.Write([]byte("x")); !errors.Is(err, errHostDead) {
			t.Errorf("write by a killed process: %v; want errHostDead", err)
		}
		if _, err := a.Dial(t.Context(), "b:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial a dead process: %v; want refused", err)
		}
		if _, err := b.Listen("b:1"); !errors.Is(err, errHostDead) {
			t.Errorf("listen by a killed process: %v; want errHostDead", err)
		}
		if _, err := n.Host("b").Listen("b:1"); err != nil {
			t.Errorf("listen after a restart: %v", err)
		}
	})
}

func TestHost_PowerOffSendsNoReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b, connA, _ := connectHosts(t)
		b.PowerOff()
		mustWrite(t, connA, "anybody?")
		expectNoData(t, connA, time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.Dial(ctx, "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial a powered-off machine: %v; want a timeout", err)
		}
		n.Host("b")
		if _, err := connA.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read after the machine restarted: %v; want a reset", err)
		}
	})
}

func TestNetwork_ResetAllowsRedial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, _, connA, connB := connectHosts(t)
		n.Reset("a", "b")
		for _, c := range []net.Conn{connA, connB} {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("read: %v; want a reset", err)
			}
		}
		if _, err := a.Dial(t.Context(), "b:1"); err != nil {
			t.Errorf("dial after a reset: %v", err)
		}
	})
}

func TestConn_Close(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, connA, connB := connectHosts(t)
		mustWrite(t, connA, "bye")
		must.Do(t, connA.Close())
		expectRead(t, connB, "bye")
		if _, err := connB.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read after the peer closed: %v; want EOF", err)
		}
		mustWrite(t, connB, "too late")
		if _, err := connB.Read(make([]byte, 1)); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
		if _, err := connB.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("write to a closed end: %v; want a reset", err)
		}
		if err := connA.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("second close: %v", err)
		}
	})
}

func TestConn_WriteBlocksOnFullWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, connA, connB := connectHosts(t)
		must.Do(t, connA.SetWriteDeadline(time.Now().Add(time.Second)))
		n, err := connA.Write(make([]byte, 2*sendWindow))
		if n != sendWindow || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes, %v; want %d and a timeout", n, err, sendWindow)
		}
		must.Do(t, connA.SetWriteDeadline(time.Time{}))
		done := make(chan error, 1)
		go func() {
			_, err := connA.Write(make([]byte, sendWindow))
			done <- err
		}()
		must.Get(io.ReadFull(connB, make([]byte, 2*sendWindow)))(t)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestHost_ListenRejectsBadAddress(t *testing.T) {
	n := NewNetwork(1)
	a := n.Host("a")
	if _, err := a.Listen("b:1"); err == nil {
		t.Error("Listen accepted the address of another host")
	}
	if _, err := a.Listen("nonsense"); err == nil {
		t.Error("Listen accepted an address without a port")
	}
	must.Get(a.Listen("a:1"))(t)
	if _, err := a.Listen("a:1"); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("second Listen on a port: %v; want EADDRINUSE", err)
	}
}

func TestNetwork_CarriesHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork(1)
		l := must.Get(n.Host("server").Listen("server:80"))(t)
		server := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			if _, err := w.Write(body); err != nil {
				t.Error(err)
			}
		})}
		served := make(chan error, 1)
		go func() { served <- server.Serve(l) }()

		client := n.Host("client")
		transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return client.Dial(ctx, address) }}
		body := strings.Repeat("0123456789", 10_000)
		response := must.Get((&http.Client{Transport: transport, Timeout: 5 * time.Second}).Post("http://server/", "text/plain", strings.NewReader(body)))(t) //nolint:bodyclose // closed below
		got, err := io.ReadAll(response.Body)
		if err != nil || string(got) != body {
			t.Errorf("%d bytes, %v; want %d", len(got), err, len(body))
		}
		if err := response.Body.Close(); err != nil {
			t.Error(err)
		}

		transport.CloseIdleConnections()
		if err := server.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
}

// A cut to a port blocks the connections that one host opens to it, but not those in the other direction.
func TestNetwork_CutPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b, connA, connB := connectHosts(t)
		listener := must.Get(a.Listen("a:1"))(t)
		n.Cut("a", "b:1")
		mustWrite(t, connA, "request")
		mustWrite(t, connB, "response")
		expectNoData(t, connB, time.Second)
		expectNoData(t, connA, time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.Dial(ctx, "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a dial to the port returned %v, want a timeout", err)
		}

		dialed := must.Get(b.Dial(t.Context(), "a:1"))(t)
		mustWrite(t, must.Get(listener.Accept())(t), "other")
		expectRead(t, dialed, "other")

		n.Heal()
		expectRead(t, connB, "request")
		expectRead(t, connA, "response")
		must.Do(t, n.checkFaults(nil))
	})
}
