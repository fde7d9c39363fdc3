package rpc

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

func TestHandshake_RejectionReachesDialer(t *testing.T) {
	check := func(h Hello) error {
		switch {
		case h.Cluster != "ours":
			return fmt.Errorf("node %s belongs to cluster %s, this one to ours", h.Name, h.Cluster)
		case h.Node == 2:
			return errors.New("another process has this node's id")
		}
		return nil
	}

	for name, tc := range map[string]struct {
		dialer Hello
		want   string
	}{
		"another cluster": {Hello{Node: 1, Name: "a", Cluster: "theirs"}, "node a belongs to cluster theirs, this one to ours"},
		"duplicate id":    {Hello{Node: 2, Name: "a", Cluster: "ours"}, "another process has this node's id"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				a := newNode(t, n, "a", 1, func(o *Options) { o.Self = func() Hello { return tc.dialer } })
				b := newNode(t, n, "b", 2, func(o *Options) {
					o.Self = func() Hello { return Hello{Node: 2, Cluster: "ours"} }
					o.Check = check
				})

				_, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho})
				if !errors.Is(err, ErrRefused) || !strings.HasSuffix(err.Error(), tc.want) {
					t.Errorf("dialer got %v, want %q", err, tc.want)
				}
				if a.Counters().Refused != 1 || b.Counters().Refused != 1 || !strings.Contains(b.log.String(), tc.want) {
					t.Errorf("counted %d and %d, logged %q", a.Counters().Refused, b.Counters().Refused, b.log.String())
				}

				// The dialer can reject the acceptor too.
				time.Sleep(redialDelay)
				a.opts.Check, b.opts.Check = func(Hello) error { return errors.New(tc.want) }, func(Hello) error { return nil }
				if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho}); !errors.Is(err, ErrRefused) || !strings.HasSuffix(err.Error(), tc.want) {
					t.Errorf("dialer's own rejection: %v, want %q", err, tc.want)
				}
			})
		})
	}
}

func TestHandshake_RejectsNewerProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		b := newNode(t, n, "b", 2, nil)
		conn := must.Get(n.Host("new").Dial(t.Context(), "b:1"))(t)
		defer func() { _ = conn.Close() }()
		must.Get(conn.Write([]byte("HENGE\x02whatever comes then")))(t)
		in := bufio.NewReader(conn)
		if hello, err := readHello(in); err != nil || hello.Node != 2 {
			t.Errorf("hello %+v, %v", hello, err)
		}
		if text, err := readPrefixed(in); err != nil || !strings.Contains(string(text), "the peer speaks protocol 2, this node 1") {
			t.Errorf("rejection %q, %v", text, err)
		}
		if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
			t.Errorf("connection is still open: %v", err)
		}
		if c := b.Counters(); c.Refused != 1 || c.Malformed != 0 {
			t.Errorf("counted %d as rejected and %d as malformed", c.Refused, c.Malformed)
		}
	})
}

func TestHandshake_ClosesInvalidPreface(t *testing.T) {
	for name, tc := range map[string]struct {
		says      string
		malformed int64
	}{
		"a browser":                {"GET / HTTP/1.1\r\n\r\n", 1},
		"a hello that is not JSON": {"HENGE\x01\x03{x}", 1},
		"a hello above 4 KiB":      {"HENGE\x01\x81\x20", 1},
		"silence":                  {"", 0},
		"a truncated hello":        {"HENGE\x01\x10{", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				b := newNode(t, n, "b", 2, nil)
				conn := must.Get(n.Host("x").Dial(t.Context(), "b:1"))(t)
				defer func() { _ = conn.Close() }()
				must.Get(conn.Write([]byte(tc.says)))(t)
				if _, err := io.ReadAll(conn); err != nil {
					t.Errorf("read: %v, want EOF", err)
				}
				if c := b.Counters(); c.Malformed != tc.malformed {
					t.Errorf("%d counted as malformed, want %d", c.Malformed, tc.malformed)
				}
			})
		})
	}
}

func TestProbe_ReturnsHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newPair(t)
		if hello, err := a.Probe(t.Context(), "b:1"); err != nil || hello.Node != 2 || hello.Name != "b" {
			t.Errorf("probe: %+v, %v", hello, err)
		}
		b.opts.Check = func(Hello) error { return errors.New("no") }
		if hello, err := a.Probe(t.Context(), "b:1"); !errors.Is(err, ErrRefused) || hello.Node != 2 {
			t.Errorf("probe of a node that rejects us: %+v, %v", hello, err)
		}
		if _, err := a.Probe(t.Context(), "c:1"); !errors.Is(err, ErrUnreachable) {
			t.Errorf("probe of an unused address: %v", err)
		}
		if _, err := a.Call(t.Context(), Target{ID: 3, Addr: "b:1"}, Call{Method: methodEcho}); !errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrRefused) {
			t.Errorf("a call to another node's address: %v", err)
		}
	})
}

// withSecret gives an endpoint a secret. While plain is true, it also accepts nodes without one.
func withSecret(t *testing.T, id ring.NodeID, text string, plain *atomic.Bool) func(*Options) {
	t.Helper()
	return func(o *Options) {
		s, err := secret.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		o.Guard, err = secret.NewGuard(s, secret.Options{Node: id, Now: time.Now, Plain: plain.Load, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// isPlaintext reports whether the connection to a target lacks TLS.
func isPlaintext(e *Endpoint, to Target) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, covered := e.clients[clientKey{to, Small}].conn.conn.(interface{ ConnectionState() tls.ConnectionState })
	return !covered
}

func TestHandshake_SecretCombinations(t *testing.T) {
	ours, theirs := secret.New(), secret.New()
	var no, yes atomic.Bool
	yes.Store(true)
	for name, tc := range map[string]struct {
		dialer, acceptor func(*Options)
		want             string // empty if the handshake succeeds
	}{
		"same secret":                             {withSecret(t, 1, ours, &no), withSecret(t, 2, ours, &no), ""},
		"same secret, both allow plaintext":       {withSecret(t, 1, ours, &yes), withSecret(t, 2, ours, &yes), ""},
		"same secret, dialer allows plaintext":    {withSecret(t, 1, ours, &yes), withSecret(t, 2, ours, &no), ""},
		"same secret, acceptor allows plaintext":  {withSecret(t, 1, ours, &no), withSecret(t, 2, ours, &yes), ""},
		"dialer has none, plaintext allowed":      {nil, withSecret(t, 2, ours, &yes), ""},
		"acceptor has none, plaintext allowed":    {withSecret(t, 1, ours, &yes), nil, ""},
		"dialer has none":                         {nil, withSecret(t, 2, ours, &no), "the nodes of this cluster have a secret: start node a"},
		"acceptor has none":                       {withSecret(t, 1, ours, &no), nil, "does not speak TLS"},
		"different secrets":                       {withSecret(t, 1, theirs, &no), withSecret(t, 2, ours, &no), "different secret"},
		"different secrets, plaintext allowed":    {withSecret(t, 1, theirs, &yes), withSecret(t, 2, ours, &yes), "different secret"},
		"dialer has another node's certificate":   {withSecret(t, 3, ours, &no), withSecret(t, 2, ours, &no), "has the certificate of node 0000000000000003"},
		"acceptor has another node's certificate": {withSecret(t, 1, ours, &no), withSecret(t, 3, ours, &no), "has the certificate of node 0000000000000003"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				a, b := newNode(t, n, "a", 1, tc.dialer), newNode(t, n, "b", 2, tc.acceptor)
				if tc.want == "" {
					mustEcho(t, a, b)
					mustEcho(t, b, a)
					return
				}
				if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho}); err == nil || !strings.Contains(err.Error(), tc.want) {
					t.Errorf("dialer got %v, want %q", err, tc.want)
				}
			})
		})
	}
}

// Nodes that have the secret use TLS even while plaintext is allowed, so that no connection has to be closed when
// plaintext is disallowed.
func TestHandshake_UpgradesToTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, text := memnet.New(), secret.New()
		var plain atomic.Bool
		plain.Store(true)
		a, b, c := newNode(t, n, "a", 1, withSecret(t, 1, text, &plain)), newNode(t, n, "b", 2, withSecret(t, 2, text, &plain)), newNode(t, n, "c", 3, nil)
		mustEcho(t, a, b)
		mustEcho(t, a, c)
		if isPlaintext(a.Endpoint, b.target()) || !isPlaintext(a.Endpoint, c.target()) {
			t.Errorf("plaintext: b %v, c %v; want only c", isPlaintext(a.Endpoint, b.target()), isPlaintext(a.Endpoint, c.target()))
		}
		dials := a.Counters().Dials
		plain.Store(false)
		mustEcho(t, a, b)
		if more := a.Counters().Dials - dials; more != 0 {
			t.Errorf("%d more connections were made", more)
		}
	})
}

// The open connection of a node without the secret serves no further call once plaintext is disallowed.
func TestHandshake_PlaintextEndsWithSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var plain atomic.Bool
		plain.Store(true)
		a, b := newNode(t, n, "a", 1, nil), newNode(t, n, "b", 2, withSecret(t, 2, secret.New(), &plain))
		mustEcho(t, a, b)

		plain.Store(false)
		if _, err := a.Call(t.Context(), b.target(), Call{Method: methodEcho}); !errors.Is(err, ErrBroken) {
			t.Errorf("got %v, want a broken connection", err)
		}
	})
}

// A dialer that announces a secret but does not upgrade to TLS is not served.
func TestHandshake_EnforcesTLSUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		newNode(t, n, "b", 2, withSecret(t, 2, secret.New(), &atomic.Bool{}))
		conn := must.Get(n.Host("x").Dial(t.Context(), "b:1"))(t)
		defer func() { _ = conn.Close() }()
		var twice bytes.Buffer
		for range 2 {
			must.Do(t, writeHello(&twice, Hello{Node: 9, Secured: true}, nil))
		}
		must.Get(conn.Write(twice.Bytes()))(t)
		in := bufio.NewReader(conn)
		if hello, err := readHello(in); err != nil || hello != (Hello{Node: 2, Secured: true}) {
			t.Errorf("unauthenticated dialer got %+v, %v; want only the id", hello, err)
		}
		if _, err := io.ReadAll(in); err != nil {
			t.Errorf("read: %v, want EOF", err)
		}
	})
}
