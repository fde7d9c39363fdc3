// Package security loads and reloads the cluster secret and the TLS certificate of a node, and decides whom the node
// serves without a credential.
//
// Unless Options.Insecure is set, a node that has a secret requires it even if its cluster was created without one, and a
// node that has none serves only its own machine. The root package enforces the latter for the node's own listeners.
package security

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/textfile"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/gossip"
	"github.com/hengedb/henge/ring/secret"
	"github.com/hengedb/henge/storage/clock"
)

// Options configures a Manager.
type Options struct {
	Secret     []byte // the cluster secret, unless SecretFile is set
	SecretFile string
	CertFile   string // the certificate for clients; by default, they get one that is derived from the secret
	KeyFile    string
	HostNames  []string // additional names for the derived certificate

	Insecure bool // other machines may use the node without the secret
	HasRPC   bool // the node listens for peers

	NodeID       ring.NodeID
	Clock        clock.Clock
	Logger       *slog.Logger
	ClusterState func() *ring.State // returns nil until the node has a cluster state
}

// Manager holds the cluster secret and the certificates that secure a node's connections.
type Manager struct {
	opts Options

	guard      *secret.Guard // nil if the node has no secret
	secretText string        // the secret as last loaded
	userCert   *certLoader   // nil if clients get the certificate derived from the secret
	isExposed  atomic.Bool   // the node has no secret, and other machines can reach it
}

const (
	// reloadInterval is how often the secret and certificate files are checked for changes.
	reloadInterval = 10 * time.Second
	// renewInterval is how often the certificates derived from the secret are reissued.
	renewInterval = 24 * time.Hour
)

// Load reads the configured secret and certificate.
func Load(o Options) (*Manager, error) {
	m := &Manager{opts: o}

	text, err := m.opts.secretText()
	if err != nil {
		return nil, err
	}
	if text != "" {
		parsed, err := secret.Parse([]byte(text))
		if err == nil {
			m.secretText = text
			m.guard, err = secret.NewGuard(parsed, secret.Options{
				Node: o.NodeID, Names: m.opts.HostNames, Now: m.opts.Clock.Now, Plain: m.acceptsPlaintext, Logger: m.opts.Logger,
			})
		}
		if err != nil {
			return nil, fmt.Errorf("secret: %w", err)
		}
	}

	if m.opts.CertFile != "" {
		m.userCert, err = newCertLoader(m.opts.CertFile, m.opts.KeyFile)
		if err != nil {
			return nil, err
		}
		m.checkIssuer()
	}
	return m, nil
}

// checkIssuer warns if clients are likely to reject the certificate.
func (m *Manager) checkIssuer() {
	if issuer := m.userCert.unknownIssuer(); issuer != "" {
		m.opts.Logger.Warn("TLS certificate has an unknown issuer, so clients may reject it; if the issuer is an intermediate CA, append its certificate to the file",
			slog.String("file", m.opts.CertFile), slog.String("issuer", issuer))
	}
}

// secretText returns the current cluster secret, or "" if none is configured.
func (o *Options) secretText() (string, error) {
	if o.SecretFile == "" {
		return string(o.Secret), nil
	}
	text, err := textfile.Read(o.SecretFile)
	if err == nil && len(text) == 0 {
		err = fmt.Errorf("%s is empty", o.SecretFile)
	}
	if err != nil {
		return "", fmt.Errorf("secret file: %w", err)
	}
	return string(text), nil
}

// RPCGuard returns the guard of RPC connections. It returns a nil interface, not a nil pointer, if the node has no secret.
func (m *Manager) RPCGuard() rpc.Guard {
	if m.guard == nil {
		return nil
	}
	return m.guard
}

// GossipGuard is like RPCGuard, for gossip.
func (m *Manager) GossipGuard() gossip.Guard {
	if m.guard == nil {
		return nil
	}
	return m.guard
}

// SecretNames returns the fingerprints of the trusted secrets, or "" if there are none.
func (m *Manager) SecretNames() string {
	if m.guard == nil {
		return ""
	}
	return m.guard.Secret().Names()
}

// AdminVerifier returns a function that recognizes admin tokens derived from the secret, or nil if the node has no
// secret.
func (m *Manager) AdminVerifier() func(token string) bool {
	if m.guard == nil {
		return nil
	}
	return func(token string) bool { return m.guard.Secret().IsAdmin(token, m.opts.Clock.Now()) }
}

// ServerConfig returns the TLS configuration for client connections, or nil if the node has no certificate.
func (m *Manager) ServerConfig() *tls.Config {
	config := &tls.Config{
		MinVersion:             tls.VersionTLS12,
		SessionTicketsDisabled: true, // a resumed session could outlive the secret that authenticated it
		CipherSuites: []uint16{ // TLS 1.2 only: require forward secrecy
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
	}
	switch {
	case m.userCert != nil:
		config.GetCertificate = m.userCert.getCertificate
	case m.guard != nil:
		config.GetCertificate = m.guard.Certificate
	default:
		return nil
	}
	return config
}

// IsOwnName reports whether the client-facing certificate covers host. A certificate derived from the secret also covers
// the machine's name under any domain, including one that an attacker could rebind to the node, so such a name counts
// only while requests without a token have no rights.
func (m *Manager) IsOwnName(host string) bool {
	if m.userCert != nil {
		return m.userCert.current.Load().Leaf.VerifyHostname(host) == nil
	}
	requested := ""
	if m.anonymousRights() == ring.AnonymousNone {
		requested = host
	}
	return m.guard != nil && slices.ContainsFunc(m.guard.HostNames(requested), func(name string) bool { return strings.EqualFold(name, host) })
}

// NeedsReload reports whether the node has a secret or a certificate for ReloadLoop to maintain.
func (m *Manager) NeedsReload() bool { return m.guard != nil || m.userCert != nil }

// ReloadLoop calls Reload periodically until ctx is done.
func (m *Manager) ReloadLoop(ctx context.Context) {
	var last string // the last error logged, so that the same warning is not repeated
	for clock.Sleep(ctx, m.opts.Clock, reloadInterval) == nil {
		err := m.Reload()
		if err == nil {
			last = ""
		} else if err.Error() != last {
			last = err.Error()
			m.opts.Logger.Warn("cannot reload secret or TLS certificate; keeping the current one", slog.String("error", last))
		}
	}
}

// Reload reloads changed secret and certificate files, and reissues derived certificates when they are due. It must not
// be called concurrently with itself.
func (m *Manager) Reload() error { return errors.Join(m.reloadSecret(), m.reloadUserCert()) }

func (m *Manager) reloadSecret() error {
	if m.guard == nil {
		return nil
	}

	text, err := m.opts.secretText()
	if err != nil {
		return err
	}

	// An unchanged secret is renewed too, once renewInterval has passed or the clock has been set back.
	current := m.guard.Secret()
	if text != m.secretText {
		if current, err = secret.Parse([]byte(text)); err != nil {
			return fmt.Errorf("secret file %s: %w", m.opts.SecretFile, err)
		}
	} else if age := m.opts.Clock.Now().Sub(m.guard.Renewed()); age >= 0 && age < renewInterval {
		return nil
	}

	if err := m.guard.Renew(current); err != nil {
		return err
	}
	if text != m.secretText {
		m.secretText = text
		m.opts.Logger.Info("reloaded secret file")
	}
	return nil
}

func (m *Manager) reloadUserCert() error {
	if m.userCert == nil {
		return nil
	}
	changed, err := m.userCert.reload()
	if changed {
		m.opts.Logger.Info("reloaded TLS certificate")
		m.checkIssuer()
	}
	return err
}

// CertificateSeconds returns the seconds until the client-facing certificate expires, or NaN if there is none.
func (m *Manager) CertificateSeconds() float64 {
	var notAfter time.Time
	switch {
	case m.userCert != nil:
		notAfter = m.userCert.notAfter()
	case m.guard != nil:
		notAfter = m.guard.Ends()
	default:
		return math.NaN()
	}
	return notAfter.Sub(m.opts.Clock.Now()).Seconds()
}

// UserCertExpiry returns the file and expiry of the user-supplied certificate in the last third of its lifetime, and
// otherwise zeros. Certificates that are derived from the secret need no attention, because the node reissues them.
func (m *Manager) UserCertExpiry() (file string, expires time.Time) {
	if m.userCert == nil {
		return "", time.Time{}
	}
	leaf := m.userCert.current.Load().Leaf
	if leaf.NotAfter.Sub(m.opts.Clock.Now()) > leaf.NotAfter.Sub(leaf.NotBefore)/3 {
		return "", time.Time{}
	}
	return m.userCert.certFile, leaf.NotAfter
}
