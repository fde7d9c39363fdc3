package secret

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// syncLog is a log buffer that is safe for concurrent use.
type syncLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *syncLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *syncLog) mismatchCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), "a different secret")
}

// newTestGuard returns a Guard whose clock is offset by off.
func newTestGuard(t *testing.T, node ring.NodeID, s *Secret, off time.Duration) (*Guard, *syncLog) {
	t.Helper()
	log := &syncLog{}
	g := must.Get(NewGuard(s, Options{
		Node: node, Names: []string{"shop.example", "192.0.2.7"}, Now: func() time.Time { return time.Now().Add(off) },
		Plain: func() bool { return false }, Logger: slog.New(slog.NewTextHandler(log, nil)),
	}))(t)
	return g, log
}

// loopbackPair returns both ends of a TCP connection on loopback.
func loopbackPair(t *testing.T) (client, server net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // no longer needed
	if client, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if server, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

// connectGuards runs a handshake from a to b and sends data in both directions. It returns the node ID and the error
// that each side saw.
func connectGuards(t *testing.T, a, b *Guard) (seenByA, seenByB ring.NodeID, atA, atB error) {
	t.Helper()
	client, server := loopbackPair(t)
	var side sync.WaitGroup
	exchange := func(conn net.Conn, err error) error {
		if err == nil {
			_, err = io.WriteString(conn, "word")
		}
		if err == nil {
			_, err = io.ReadFull(conn, make([]byte, 4))
		}
		return err
	}
	side.Go(func() {
		defer server.Close() //nolint:errcheck // only the data matters
		conn, id, err := b.Accept(server)
		seenByB, atB = id, exchange(conn, err)
	})
	conn, id, err := a.Client(client)
	seenByA, atA = id, exchange(conn, err)
	_ = client.Close()
	side.Wait()
	return seenByA, seenByB, atA, atB
}

func TestGuard_RequiresCommonSecret(t *testing.T) {
	one, other := New(), New()
	const year = 365 * 24 * time.Hour
	for name, tc := range map[string]struct {
		a, b *Secret
		off  time.Duration // offset of b's clock
		ok   bool
	}{
		"same secret":                             {mustParse(t, one), mustParse(t, one), 0, true},
		"same secret, clock in 1971":              {mustParse(t, one), mustParse(t, one), -55 * year, true},
		"same secret, clock years ahead":          {mustParse(t, one), mustParse(t, one), 3 * year, true},
		"another":                                 {mustParse(t, one), mustParse(t, other), 0, false},
		"both trust the new secret":               {mustParse(t, one, other), mustParse(t, other, one), 0, true},
		"only one trusts the new secret":          {mustParse(t, one), mustParse(t, one, other), 0, true},
		"one signs with the new secret too early": {mustParse(t, one), mustParse(t, other, one), 0, false},
		"one drops the old secret too early":      {mustParse(t, other), mustParse(t, one, other), 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			a, logA := newTestGuard(t, 1, tc.a, 0)
			b, logB := newTestGuard(t, 2, tc.b, tc.off)
			for range 3 {
				seenByA, seenByB, atA, atB := connectGuards(t, a, b)
				if tc.ok && (atA != nil || atB != nil || seenByA != 2 || seenByB != 1) {
					t.Fatalf("a sees %s (%v), b sees %s (%v)", seenByA, atA, seenByB, atB)
				}
				if !tc.ok && (!errors.Is(atA, ring.ErrOtherSecret) || !errors.Is(atB, ring.ErrOtherSecret)) {
					t.Errorf("a got %v, b got %v; want both %v", atA, atB, ring.ErrOtherSecret)
				}
			}
			if want := map[bool]int{true: 0, false: 1}[tc.ok]; logA.mismatchCount() != want || logB.mismatchCount() != want {
				t.Errorf("after three handshakes the logs have %d and %d lines, want %d each:\n%s%s", logA.mismatchCount(), logB.mismatchCount(), want, &logA.b, &logB.b)
			}
		})
	}
}

func TestGuard_SecretRotation(t *testing.T) {
	one, other := New(), New()
	a, _ := newTestGuard(t, 1, mustParse(t, one), 0)
	b, _ := newTestGuard(t, 2, mustParse(t, one), 0)
	for _, step := range []*Secret{mustParse(t, one, other), mustParse(t, other, one), mustParse(t, other)} {
		for _, g := range []*Guard{a, b} { // one node at a time
			must.Do(t, g.Renew(step))
			if _, _, atA, atB := connectGuards(t, a, b); atA != nil || atB != nil {
				t.Fatalf("handshake during rotation: %v, %v", atA, atB)
			}
		}
	}
}

// The server certificate that a node presents to clients cannot be used to authenticate as a node.
func TestGuard_RejectsNonNodeCertificate(t *testing.T) {
	s := mustParse(t, New())
	g, _ := newTestGuard(t, 1, s, 0)
	client, server := loopbackPair(t)
	shown := must.Get(g.Certificate(&tls.ClientHelloInfo{Conn: server}))(t)
	for name, own := range map[string][]tls.Certificate{"none": nil, "server certificate": {*shown}} {
		t.Run(name, func(t *testing.T) {
			done := make(chan error, 1)
			go func() {
				_, _, err := g.Accept(server)
				_ = server.Close()
				done <- err
			}()
			c := tls.Client(client, &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, Certificates: own})
			_, err := c.Read(make([]byte, 1))
			if served := <-done; served == nil || err == nil {
				t.Errorf("node got %v, client got %v", served, err)
			}
		})
		client, server = loopbackPair(t)
	}
}

func TestCertificate_CoversNodeNames(t *testing.T) {
	s := mustParse(t, New())
	machine := must.Get(os.Hostname())(t)
	short, _, _ := strings.Cut(machine, ".")
	for _, off := range []time.Duration{0, -12 * time.Hour, 12 * time.Hour} {
		g, _ := newTestGuard(t, 1, s, off)
		for name, ok := range map[string]bool{
			"127.0.0.1": true, "localhost": true, "192.0.2.7": true, "shop.example": true, machine: true, short + ".rack1.example": true,
			"bank.example": false, "192.0.2.8": false,
		} {
			client, server := loopbackPair(t)
			go func() {
				_ = tls.Server(server, &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: g.Certificate}).Handshake() // the client reports any error
			}()
			err := tls.Client(client, &tls.Config{MinVersion: tls.VersionTLS12, ServerName: name, RootCAs: s.Roots()}).Handshake()
			if (err == nil) != ok {
				t.Errorf("a client of %s: %v, want success: %v", name, err, ok)
			}
		}
		if left := time.Until(g.Ends()) - off; left < 89*24*time.Hour {
			t.Errorf("the certificate expires in %v", left)
		}
	}
}

// Internationalized host names appear in the certificate as punycode. Invalid names are omitted, because crypto/x509
// would otherwise fail and no client could connect.
func TestCertificate_UnusualHostNames(t *testing.T) {
	s := mustParse(t, New())
	g, _ := newTestGuard(t, 1, s, 0)
	for machine, want := range map[string][]string{
		"münchen": {"xn--mnchen-3ya"}, "münchen.example": {"xn--mnchen-3ya.example", "xn--mnchen-3ya"},
		"m_1": {"m_1"}, "M1.example.": {"M1.example.", "m1"}, "\xfc": {}, "ü ü": {}, "": {},
	} {
		subject := serverSubject("192.0.2.7", "", machine, []string{"łódź.example"})
		if want = slices.Concat([]string{"localhost"}, want, []string{"xn--d-uga0v4h.example"}); !slices.Equal(subject.names, want) {
			t.Errorf("the names of %q are %q, want %q", machine, subject.names, want)
		}
		if _, err := s.keys[0].authority.issueCert(subject, g.state.Load().key, time.Now()); err != nil {
			t.Errorf("machine %q: %v", machine, err)
		}
	}
}

// BenchmarkHandshake measures the combined cost of a new connection for both nodes.
func BenchmarkHandshake(b *testing.B) {
	s, err := Parse([]byte(New()))
	if err != nil {
		b.Fatal(err)
	}
	var nodes [2]*Guard
	for i := range nodes {
		if nodes[i], err = NewGuard(s, Options{Node: ring.NodeID(i + 1), Now: time.Now, Plain: func() bool { return false }, Logger: slog.New(slog.DiscardHandler)}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		client, server := net.Pipe()
		done := make(chan error, 1)
		go func() {
			_, _, err := nodes[1].Accept(server)
			done <- err
		}()
		if _, _, err := nodes[0].Client(client); err != nil {
			b.Fatal(err)
		}
		if err := <-done; err != nil {
			b.Fatal(err)
		}
		_, _ = client.Close(), server.Close()
	}
}
