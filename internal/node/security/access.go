package security

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// CheckSecretPresent returns an error if the cluster requires a secret and this node has none, because every peer would
// reject its connections.
func (m *Manager) CheckSecretPresent() error {
	state := m.opts.ClusterState()
	needsSecret := state != nil && state.Settings.Secured && m.opts.HasRPC
	if needsSecret && m.guard == nil {
		return errors.New("this cluster requires a secret: configure this node with the same secret as the others")
	}
	return nil
}

// RequiresSecret reports whether the node requires the secret whatever the cluster settings are.
func (m *Manager) RequiresSecret() bool { return m.guard != nil && !m.opts.Insecure }

// InForce returns the cluster settings as this node applies them.
//
// The result is never stored. Otherwise the first node that is restarted with a secret would lock the others out for good,
// and Options.Insecure could not undo that.
func (m *Manager) InForce(s ring.Settings) ring.Settings {
	s.Secured = s.Secured || m.RequiresSecret()
	return s
}

// acceptsPlaintext reports whether the node also accepts peers and clients without TLS. It fails closed while the node
// has no cluster state.
func (m *Manager) acceptsPlaintext() bool {
	state := m.opts.ClusterState()
	return state != nil && !state.Settings.Secured && !m.RequiresSecret()
}

// AcceptsPlaintextClients reports whether a listener that uses ServerConfig also serves clients without TLS.
func (m *Manager) AcceptsPlaintextClients() bool { return m.guard != nil && m.acceptsPlaintext() }

// anonymousRights returns the rights that the node gives to a request without a token, or "" if it has no cluster state.
func (m *Manager) anonymousRights() string {
	state := m.opts.ClusterState()
	if state == nil {
		return ""
	}
	settings := m.InForce(state.Settings)
	return settings.AnonymousRights()
}

// overridesSettings reports whether the node rejects peers and clients that the cluster settings alone would accept.
func (m *Manager) overridesSettings() bool {
	state := m.opts.ClusterState()
	return state != nil && !state.Settings.Secured && m.RequiresSecret()
}

// overrideHint names the variable rather than the flag, because a release without the option only warns of the variable.
const overrideHint = "the node's secret overrides plain_peers=on; to accept clients that have no TLS or token yet, " +
	"start the nodes with HENGE_INSECURE=true (Options.Insecure)"

// PlaintextHint returns the remedy for a client without TLS that the cluster settings alone would accept, or "".
func (m *Manager) PlaintextHint() string {
	if !m.overridesSettings() {
		return ""
	}
	return overrideHint
}

// DenialHint is like PlaintextHint, for a client that lacks a right.
func (m *Manager) DenialHint() string {
	if state := m.opts.ClusterState(); state == nil || state.Settings.Anonymous != "" {
		return ""
	}
	return m.PlaintextHint()
}

// WarnIfOverriding logs that the node rejects peers and clients that the cluster may still have.
func (m *Manager) WarnIfOverriding() {
	if m.overridesSettings() {
		m.opts.Logger.Warn("rejecting nodes without the secret, and clients without TLS or a token",
			slog.String("hint", overrideHint+"; once there are none, run henge settings set plain_peers=off"))
	}
}

// WarnIfExposed records and logs the addresses, if any, at which other machines can reach a node without a secret.
func (m *Manager) WarnIfExposed(addrs []string) {
	if len(addrs) > 0 {
		m.markExposed(slog.String("addresses", strings.Join(addrs, ", ")))
	}
}

func (m *Manager) markExposed(evidence slog.Attr) {
	if !m.isExposed.Swap(true) {
		m.opts.Logger.Warn("node is reachable from other machines and has no secret; anyone who can connect can read and change all data", evidence)
	}
}

// CheckClient rejects an HTTP request from another machine to a node without a secret, or with Options.Insecure records
// the exposure. The options alone do not say where a program serves the HTTP API.
func (m *Manager) CheckClient(ctx context.Context, remoteAddr string) error {
	if m.guard != nil || m.isExposed.Load() || !isRemoteClient(ctx, remoteAddr) {
		return nil
	}
	if !m.opts.Insecure {
		return fmt.Errorf("%w: this node has no secret, so it serves only clients on loopback; set Options.SecretFile, "+
			"or Options.Insecure to let other machines read and change all data", request.ErrForbidden)
	}

	m.markExposed(slog.String("client", remoteAddr))
	return nil
}

// httptestAddr is the RemoteAddr that httptest.NewRequest sets.
const httptestAddr = "192.0.2.1:1234"

// httptestListener is the address of the in-memory network of httptest.NewTestServer, whose clients have the same IP
// address. RFC 5737 reserves it for documentation.
var httptestListener = netip.MustParseAddrPort("192.0.2.1:1000")

// isHTTPTestConn reports whether the addresses are those of a connection on that network. A real server could have the
// address too, so the client's must show that it is on the same machine.
func isHTTPTestConn(local *net.TCPAddr, remoteAddr string) bool {
	if local.AddrPort() != httptestListener {
		return false
	}
	remote, err := netip.ParseAddrPort(remoteAddr)
	return err == nil && remote.Addr() == httptestListener.Addr()
}

// isRemoteClient reports whether a request may have come from another machine.
//
// Middleware for reverse proxies replaces RemoteAddr with the text of a header, which a client can forge. The address at
// which the connection arrived cannot be forged, so it must be on loopback too.
func isRemoteClient(ctx context.Context, remoteAddr string) bool {
	switch local := ctx.Value(http.LocalAddrContextKey).(type) {
	case *net.TCPAddr:
		if !local.IP.IsLoopback() {
			return !isHTTPTestConn(local, remoteAddr)
		}
	case nil:
		if remoteAddr == httptestAddr {
			return false
		}
	}

	// The peer of a Unix socket has no IP address. Parsing its name would allocate two errors for each request.
	if !strings.ContainsAny(remoteAddr, ".:") {
		return false
	}

	// Such middleware often sets an address without a port.
	host, _, err := net.SplitHostPort(remoteAddr)
	if err != nil {
		host = remoteAddr
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && !ip.IsLoopback()
}

// ExposureReason explains why unauthenticated clients can access the node, or returns "" if they cannot.
func (m *Manager) ExposureReason() string {
	switch {
	case m.isExposed.Load():
		return "it has no secret, so anyone who can connect can read and change everything"
	case m.guard == nil:
		return ""
	case m.acceptsPlaintext():
		return "it runs with --insecure, and also accepts nodes and clients without the secret (henge settings set plain_peers=off)"
	case m.anonymousRights() == ring.AnonymousAll:
		return "clients need no token to read and change everything (henge settings set anonymous=none)"
	}
	return ""
}
