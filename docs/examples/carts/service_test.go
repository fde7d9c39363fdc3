//go:build unix && long

package main

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring/secret"
)

type testCopy struct {
	*service
	leave  chan os.Signal
	exited chan struct{}
}

// startCopy runs a copy of the service until the test ends.
func startCopy(t *testing.T, c config) testCopy {
	t.Helper()
	c.dataDir = t.TempDir()
	listener := must.Get(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	s := testCopy{must.Get(openService(t.Context(), c, listener))(t), make(chan os.Signal, 1), make(chan struct{})}
	go func() {
		defer close(s.exited)
		if err := errors.Join(s.serve(t.Context(), s.leave), s.close()); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { <-s.exited })
	return s
}

// send returns the body of a successful response. Like any client, it repeats the request after a 503.
func (s testCopy) send(t *testing.T, method, path string) (body string) {
	t.Helper()
	eventually(t, func() error {
		r := must.Get(http.NewRequest(method, "http://"+s.listener.Addr().String()+path, http.NoBody))(t)
		resp, err := http.DefaultClient.Do(r)
		must.Do(t, err)
		body = string(must.Get(io.ReadAll(resp.Body))(t))
		must.Do(t, resp.Body.Close())

		if resp.StatusCode == http.StatusServiceUnavailable {
			return errors.New(body)
		}
		if resp.StatusCode >= http.StatusBadRequest {
			t.Fatalf("%s %s: %s", method, path, body)
		}
		return nil
	})
	return body
}

func eventually(t *testing.T, try func() error) {
	t.Helper()
	began := time.Now()
	for err := try(); err != nil; err = try() {
		if time.Since(began) > time.Minute {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Three copies form a cluster with a secret on real sockets. A fourth joins and takes a backup, and the first leaves.
func TestService_GrowAndShrink(t *testing.T) {
	must.SkipUnlessLong(t)
	const anyPort, cart = "127.0.0.1:0", `{"lines":{"a":{"item":"apple","quantity":2}}}`
	c := config{node: henge.Options{
		HTTP: anyPort, RPC: anyPort, Gossip: anyPort, Init: true, Expect: 3, AutoManage: true, Partitions: 32, LocalGossip: true,
		Secret: []byte(secret.New()), Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	}}
	first := startCopy(t, c)
	c.node.Init = false
	c.node.Join = []string{first.node.Addrs().Gossip}
	for _, s := range []testCopy{first, startCopy(t, c), startCopy(t, c)} {
		s.send(t, "GET", "/readyz")
	}

	first.send(t, "PUT", "/carts/alice/a?item=apple&quantity=2")
	if metric := `henge_embedded_call_seconds_count{verb="merge"}`; !strings.Contains(first.send(t, "GET", "/metrics"), metric) {
		t.Errorf("/metrics lacks %s", metric)
	}

	c.backupDir = t.TempDir()
	fourth := startCopy(t, c)
	eventually(t, func() error {
		_, err := backup.List(t.Context(), c.backupDir)
		return err
	})

	first.leave <- syscall.SIGUSR1
	select {
	case <-first.exited:
	case <-time.After(2 * time.Minute):
		t.Fatalf("the first copy has not left: %+v", first.node.LayoutProgress(t.Context()).Change)
	}
	if got := fourth.send(t, "GET", "/carts/alice"); got != cart {
		t.Errorf("the cart is %s, want %s", got, cart)
	}

	fourth.send(t, "DELETE", "/carts/alice/a")
	must.Do(t, backup.Restore(t.Context(), backup.Embedded(fourth.node), c.backupDir, backup.RestoreOptions{Buckets: []string{cartBucket}, Replace: true}))
	if got := fourth.send(t, "GET", "/carts/alice"); got != cart {
		t.Errorf("the restored cart is %s, want %s", got, cart)
	}
}
