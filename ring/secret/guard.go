package secret

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hengedb/henge/internal/syserr"
	"github.com/hengedb/henge/ring"
)

// Options configure a Guard. All fields except Names are required.
type Options struct {
	Node   ring.NodeID
	Names  []string         // extra host names for the certificate that clients see
	Now    func() time.Time // the node's clock
	Plain  func() bool      // reports whether nodes and clients without the secret are accepted too
	Logger *slog.Logger
}

// Guard provides TLS and gossip encryption for one node. It is safe for concurrent use.
type Guard struct {
	opts        Options
	state       atomic.Pointer[guardState]
	mismatchLog mismatchLogger
}

// guardState holds the secret and the certificates issued from it. Renew replaces it atomically.
type guardState struct {
	secret  *Secret
	key     *ecdsa.PrivateKey // private key for all of this node's certificates
	renewed time.Time
	expires time.Time
	nodeTLS *tls.Config // for both incoming and outgoing node connections

	mu          sync.Mutex // guards serverCerts
	serverCerts map[string]*tls.Certificate
}

// NewGuard returns a Guard that uses s.
func NewGuard(s *Secret, o Options) (*Guard, error) {
	g := &Guard{opts: o, mismatchLog: mismatchLogger{log: o.Logger, hosts: make(map[string]time.Time)}}
	return g, g.Renew(s)
}

// nodePrefix precedes the node ID in the common name of a node certificate.
const nodePrefix = "henge-node-"

// Renew switches to s and issues new certificates. Established connections are not affected.
func (g *Guard) Renew(s *Secret) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return fmt.Errorf("generate certificate key: %w", err)
	}
	now := g.opts.Now()
	usage := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	pair, err := s.keys[0].authority.issueCert(certSubject{commonName: nodePrefix + g.opts.Node.String(), usage: usage}, key, now)
	if err != nil {
		return err
	}
	roots := s.Roots()
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*pair}, ClientAuth: tls.RequireAnyClientCert,
		InsecureSkipVerify:          true,
		VerifyConnection:            func(state tls.ConnectionState) error { return verifyPeer(state, roots) },
		SessionTicketsDisabled:      true, // a resumed TLS session would stay valid after its cluster secret is removed
		DynamicRecordSizingDisabled: true, // keeps an RPC message from being split into small TLS records
	}
	g.state.Store(&guardState{secret: s, key: key, renewed: now, expires: pair.Leaf.NotAfter, nodeTLS: config, serverCerts: make(map[string]*tls.Certificate)})
	return nil
}

// Secret returns the current secret.
func (g *Guard) Secret() *Secret { return g.state.Load().secret }

// Renewed returns the time at which the current certificates were issued.
func (g *Guard) Renewed() time.Time { return g.state.Load().renewed }

// Ends returns the time at which clients will consider the current certificates expired.
func (g *Guard) Ends() time.Time { return g.state.Load().expires }

// Plain reports whether nodes and clients without the secret are accepted too.
func (g *Guard) Plain() bool { return g.opts.Plain() }

// Seal encrypts a gossip packet with this process's own key.
func (g *Guard) Seal(packet []byte) []byte { return g.Secret().Seal(packet) }

// Open decrypts a packet from Seal. It reports false if the packet fails authentication.
func (g *Guard) Open(b []byte) (packet []byte, ok bool) { return g.Secret().Open(b) }

// verifyPeer checks that the remote side has a node certificate from a trusted secret. It ignores the validity period,
// so that a node with a wrong clock can still rejoin.
func verifyPeer(state tls.ConnectionState, roots *x509.CertPool) error {
	leaf := state.PeerCertificates[0] // safe to index, because the handshake fails without a peer certificate
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: leaf.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return ring.ErrOtherSecret
	}
	_, err = peerNodeID(state)
	return err
}

// peerNodeID returns the node ID in the remote side's certificate.
func peerNodeID(state tls.ConnectionState) (ring.NodeID, error) {
	id, ok := strings.CutPrefix(state.PeerCertificates[0].Subject.CommonName, nodePrefix)
	if !ok {
		return 0, errors.New("peer certificate is not a node certificate")
	}
	return ring.ParseNodeID(id)
}

// Client runs the TLS handshake on an outgoing connection, and returns the remote node's ID.
func (g *Guard) Client(conn net.Conn) (net.Conn, ring.NodeID, error) {
	c, id, err := g.runHandshake(conn, tls.Client(conn, g.state.Load().nodeTLS))
	if errors.Is(err, io.EOF) || errors.Is(syserr.Normalize(err), syscall.ECONNRESET) {
		err = fmt.Errorf("peer does not speak TLS and may have no secret: %w", err)
	}
	return c, id, err
}

// Accept waits for the first byte of an incoming connection. If that byte starts a TLS handshake, Accept completes the
// handshake and returns the remote node's ID. Otherwise it returns the plaintext connection and a zero ID.
func (g *Guard) Accept(conn net.Conn) (net.Conn, ring.NodeID, error) {
	b := &Begun{Conn: conn}
	secured, err := b.Secured()
	if err != nil {
		return nil, 0, err
	}
	if !secured {
		return b, 0, nil
	}
	return g.runHandshake(b, tls.Server(b, g.state.Load().nodeTLS))
}

const (
	// tlsHandshakeRecord is the first byte that a TLS client sends. No HTTP method starts with it.
	tlsHandshakeRecord = 0x16
	// peekSize is large enough for a typical ClientHello.
	peekSize = 2 << 10
)

// Begun wraps an incoming connection so that its first bytes can be inspected without consuming them.
type Begun struct {
	net.Conn
	peeked []byte // bytes that Begun.Secured has read and Begun.Read has not returned yet
}

// Secured waits for the first byte and reports whether it starts a TLS handshake. Read still returns that byte. Call it
// at most once, before Read.
func (b *Begun) Secured() (bool, error) {
	in := make([]byte, peekSize)
	n, err := b.Conn.Read(in)
	if n == 0 {
		return false, cmp.Or(err, io.ErrNoProgress)
	}
	b.peeked = in[:n]
	return in[0] == tlsHandshakeRecord, nil // ignore a read error that came with data, because the next Read repeats it
}

func (b *Begun) Read(p []byte) (int, error) {
	if len(b.peeked) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.peeked)
	b.peeked = b.peeked[n:]
	if len(b.peeked) == 0 {
		b.peeked = nil
	}
	return n, nil
}

func (g *Guard) runHandshake(raw net.Conn, t *tls.Conn) (net.Conn, ring.NodeID, error) {
	c := &peerConn{Conn: t, raw: raw, guard: g}
	if err := t.Handshake(); err != nil { //nolint:noctx // the caller enforces a timeout by closing the connection
		return nil, 0, c.translateError(err)
	}
	id, err := peerNodeID(t.ConnectionState())
	return c, id, err
}

// peerConn is a TLS connection to another node. It closes without sending close_notify, which could block if the peer
// is partitioned.
type peerConn struct {
	*tls.Conn
	raw   net.Conn
	guard *Guard
}

// Read returns ring.ErrOtherSecret if the peer rejected our certificate. The check belongs here because a TLS 1.3
// client learns of the rejection only on its first read, after the handshake.
func (c *peerConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		err = c.translateError(err)
	}
	return n, err
}

// Close closes the underlying connection immediately.
func (c *peerConn) Close() error { return c.raw.Close() }

// translateError maps a TLS alert from the peer to ring.ErrOtherSecret, and logs a secret mismatch detected by either
// side.
func (c *peerConn) translateError(err error) error {
	if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "remote error" {
		err = fmt.Errorf("%w (%w)", ring.ErrOtherSecret, err)
	}
	if errors.Is(err, ring.ErrOtherSecret) {
		c.guard.mismatchLog.logMismatch(c.raw.RemoteAddr().String(), c.guard.opts.Now())
	}
	return err
}

const (
	// mismatchLogInterval is the minimum time between warnings that the same host has a different cluster secret.
	mismatchLogInterval = 10 * time.Minute
	// maxHosts limits how many hosts with a different cluster secret mismatchLogger tracks.
	maxHosts = 1000
)

// mismatchLogger logs hosts that have a different secret, rate-limited per host.
type mismatchLogger struct {
	log *slog.Logger

	mu    sync.Mutex // guards hosts
	hosts map[string]time.Time
}

func (l *mismatchLogger) logMismatch(addr string, now time.Time) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}

	l.mu.Lock()
	last, logged := l.hosts[host]
	if logged && now.Sub(last) < mismatchLogInterval {
		l.mu.Unlock()
		return
	}
	if len(l.hosts) >= maxHosts {
		clear(l.hosts)
	}
	l.hosts[host] = now
	l.mu.Unlock()

	l.log.Warn("connection rejected: the other node has a different secret; all nodes of a cluster need the same one", slog.String("peer_addr", addr))
}
