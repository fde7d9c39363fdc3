package henge

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/gossip"
	"github.com/hengedb/henge/ring/secret"
	"github.com/hengedb/henge/storage/clock"
)

// tlsManager holds the cluster secret and the certificates that secure a node's connections.
type tlsManager struct {
	opts         *Options
	log          *slog.Logger
	clusterState func() *ring.State // returns nil until the node has a cluster state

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

// load reads the configured secret and certificate.
func (s *tlsManager) load(node ring.NodeID) error {
	text, err := s.opts.secretText()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadOptions, err)
	}
	if text != "" {
		parsed, err := secret.Parse([]byte(text))
		if err == nil {
			s.secretText = text
			s.guard, err = secret.NewGuard(parsed, secret.Options{
				Node: node, Names: s.opts.TLSNames, Now: s.opts.Seams.Clock.Now, Plain: s.acceptsPlaintext, Logger: s.log,
			})
		}
		if err != nil {
			return fmt.Errorf("%w: secret: %w", ErrBadOptions, err)
		}
	}

	if s.opts.TLSCert != "" {
		s.userCert, err = newCertLoader(s.opts.TLSCert, s.opts.TLSKey)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrBadOptions, err)
		}
		s.checkIssuer()
	}
	return nil
}

// checkIssuer warns if clients are likely to reject the certificate.
func (s *tlsManager) checkIssuer() {
	if issuer := s.userCert.unknownIssuer(); issuer != "" {
		s.log.Warn("TLS certificate has an unknown issuer, so clients may reject it; if the issuer is an intermediate CA, append its certificate to the file",
			slog.String("file", s.opts.TLSCert), slog.String("issuer", issuer))
	}
}

// secretText returns the current cluster secret, or "" if none is configured.
func (o *Options) secretText() (string, error) {
	if o.SecretFile == "" {
		return string(o.Secret), nil
	}
	text, err := humanize.ReadFile(o.SecretFile)
	if err == nil && len(text) == 0 {
		err = fmt.Errorf("%s is empty", o.SecretFile)
	}
	if err != nil {
		return "", fmt.Errorf("secret file: %w", err)
	}
	return string(text), nil
}

// validateSecurity returns all problems with the secret and TLS options.
func (o *Options) validateSecurity() error {
	var errs []error
	if len(o.Secret) > 0 && o.SecretFile != "" {
		errs = append(errs, errors.New("both a secret and a secret file are set: want only one"))
	}
	if (o.TLSCert == "") != (o.TLSKey == "") {
		errs = append(errs, errors.New("the TLS certificate and key must be set together"))
	}
	for _, name := range o.TLSNames {
		if _, err := secret.HostName(name); err != nil {
			errs = append(errs, fmt.Errorf("TLS name: %w", err))
		}
	}
	if exposed := o.exposedAddrs(); o.RequireSecret && len(exposed) > 0 {
		errs = append(errs, fmt.Errorf("other machines can reach %s, but the node has no secret: configure one, or listen on 127.0.0.1", strings.Join(exposed, ", ")))
	}
	return errors.Join(errs...)
}

// checkSecretPresent returns an error if the cluster requires a secret and this node has none, because every peer would
// reject its connections.
func (s *tlsManager) checkSecretPresent() error {
	state := s.clusterState()
	needsSecret := state != nil && state.Settings.Secured && s.opts.RPC != ""
	if needsSecret && s.guard == nil {
		return fmt.Errorf("%w: this cluster requires a secret: configure this node with the same secret as the others", ErrBadOptions)
	}
	return nil
}

// acceptsPlaintext reports whether the node also accepts peers and clients without TLS. It fails closed while the node
// has no cluster state.
func (s *tlsManager) acceptsPlaintext() bool {
	state := s.clusterState()
	return state != nil && !state.Settings.Secured
}

// rpcGuard and gossipGuard return a nil interface, not a nil pointer, if the node has no secret.
func (s *tlsManager) rpcGuard() rpc.Guard {
	if s.guard == nil {
		return nil
	}
	return s.guard
}

func (s *tlsManager) gossipGuard() gossip.Guard {
	if s.guard == nil {
		return nil
	}
	return s.guard
}

// secretNames returns the fingerprints of the trusted secrets, or "" if there are none.
func (s *tlsManager) secretNames() string {
	if s.guard == nil {
		return ""
	}
	return s.guard.Secret().Names()
}

// adminVerifier returns a function that recognizes admin tokens derived from the secret, or nil if the node has no
// secret.
func (s *tlsManager) adminVerifier() func(token string) bool {
	if s.guard == nil {
		return nil
	}
	return func(token string) bool { return s.guard.Secret().IsAdmin(token, s.opts.Seams.Clock.Now()) }
}

// enableTLS configures front for TLS if the node has a certificate.
func (s *tlsManager) enableTLS(front *api.Front) {
	if config := s.serverConfig(); config != nil {
		front.Secure(config, func() bool { return s.guard != nil && s.acceptsPlaintext() })
	}
}

// serverConfig returns the TLS configuration for client connections, or nil if the node has no certificate.
func (s *tlsManager) serverConfig() *tls.Config {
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
	case s.userCert != nil:
		config.GetCertificate = s.userCert.getCertificate
	case s.guard != nil:
		config.GetCertificate = s.guard.Certificate
	default:
		return nil
	}
	return config
}

// isOwnName reports whether the client-facing certificate covers host. A certificate derived from the secret also covers
// the machine's name under any domain, including one that an attacker could rebind to the node, so such a name counts
// only while requests without a token have no rights.
func (s *tlsManager) isOwnName(host string) bool {
	if s.userCert != nil {
		return s.userCert.current.Load().Leaf.VerifyHostname(host) == nil
	}
	requested := ""
	if state := s.clusterState(); state != nil && state.Settings.AnonymousRights() == ring.AnonymousNone {
		requested = host
	}
	return s.guard != nil && slices.ContainsFunc(s.guard.HostNames(requested), func(name string) bool { return strings.EqualFold(name, host) })
}

func (s *tlsManager) needsReload() bool { return s.guard != nil || s.userCert != nil }

// reloadLoop reloads changed secret and certificate files and reissues derived certificates until ctx is done.
func (s *tlsManager) reloadLoop(ctx context.Context) {
	var last string // the last error logged, so that the same warning is not repeated
	for clock.Sleep(ctx, s.opts.Seams.Clock, reloadInterval) == nil {
		err := errors.Join(s.reloadSecret(), s.reloadUserCert())
		if err == nil {
			last = ""
		} else if err.Error() != last {
			last = err.Error()
			s.log.Warn("cannot reload secret or TLS certificate; keeping the current one", slog.String("error", last))
		}
	}
}

func (s *tlsManager) reloadSecret() error {
	if s.guard == nil {
		return nil
	}

	text, err := s.opts.secretText()
	if err != nil {
		return err
	}

	// An unchanged secret is renewed too, once renewInterval has passed or the clock has been set back.
	current := s.guard.Secret()
	if text != s.secretText {
		if current, err = secret.Parse([]byte(text)); err != nil {
			return fmt.Errorf("secret file %s: %w", s.opts.SecretFile, err)
		}
	} else if age := s.opts.Seams.Clock.Now().Sub(s.guard.Renewed()); age >= 0 && age < renewInterval {
		return nil
	}

	if err := s.guard.Renew(current); err != nil {
		return err
	}
	if text != s.secretText {
		s.secretText = text
		s.log.Info("reloaded secret file")
	}
	return nil
}

func (s *tlsManager) reloadUserCert() error {
	if s.userCert == nil {
		return nil
	}
	changed, err := s.userCert.reload()
	if changed {
		s.log.Info("reloaded TLS certificate")
		s.checkIssuer()
	}
	return err
}

// warnIfExposed records and logs the addresses at which other machines can reach a node without a secret.
func (s *tlsManager) warnIfExposed() {
	if addrs := s.opts.exposedAddrs(); len(addrs) > 0 {
		s.markExposed(slog.String("addresses", strings.Join(addrs, ", ")))
	}
}

func (s *tlsManager) markExposed(evidence slog.Attr) {
	if !s.isExposed.Swap(true) {
		s.log.Warn("node is reachable from other machines and has no secret; anyone who can connect can read and change all data", evidence)
	}
}

// checkClient notices an HTTP request from another machine to a node without a secret, and rejects it if
// Options.RequireSecret is set. The options alone do not say where a program serves Node.Handler.
func (s *tlsManager) checkClient(remoteAddr string) error {
	if s.guard != nil || s.isExposed.Load() || !isRemoteClient(remoteAddr) {
		return nil
	}
	if s.opts.RequireSecret {
		return fmt.Errorf("%w: this node serves only its own machine, because it requires a secret and has none", ErrForbidden)
	}

	s.markExposed(slog.String("client", remoteAddr))
	return nil
}

// isRemoteClient reports whether a request's RemoteAddr is a non-loopback IP address. Middleware for reverse proxies
// often sets one without a port, and a Unix socket has none.
func isRemoteClient(remoteAddr string) bool {
	host, _, err := net.SplitHostPort(remoteAddr)
	if err != nil {
		host = remoteAddr
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && !ip.IsLoopback()
}

// exposedAddrs returns the non-loopback addresses that the node listens on or advertises, or nil if the node has a secret.
func (o *Options) exposedAddrs() []string {
	if o.SecretFile != "" || len(o.Secret) > 0 {
		return nil
	}
	return slices.DeleteFunc([]string{o.HTTP, o.ClientAddr, o.Redis, o.RPC, o.Gossip}, func(addr string) bool { return !isNonLoopback(addr) })
}

// isNonLoopback reports whether a listener on addr may be reachable from other machines. Any host name but localhost is
// assumed to be.
func isNonLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || host == "localhost" {
		return false // a malformed address is rejected elsewhere
	}
	ip, err := netip.ParseAddr(host)
	return err != nil || !ip.IsLoopback()
}

// certificateSeconds returns the seconds until the client-facing certificate expires, or NaN if there is none.
func (s *tlsManager) certificateSeconds() float64 {
	var notAfter time.Time
	switch {
	case s.userCert != nil:
		notAfter = s.userCert.notAfter()
	case s.guard != nil:
		notAfter = s.guard.Ends()
	default:
		return math.NaN()
	}
	return notAfter.Sub(s.opts.Seams.Clock.Now()).Seconds()
}

// userCertExpiry returns the file and expiry of the user-supplied certificate in the last third of its lifetime, and
// otherwise zeros. Certificates that are derived from the secret need no attention, because the node reissues them.
func (s *tlsManager) userCertExpiry() (file string, expires time.Time) {
	if s.userCert == nil {
		return "", time.Time{}
	}
	leaf := s.userCert.current.Load().Leaf
	if leaf.NotAfter.Sub(s.opts.Seams.Clock.Now()) > leaf.NotAfter.Sub(leaf.NotBefore)/3 {
		return "", time.Time{}
	}
	return s.userCert.certFile, leaf.NotAfter
}

// exposureReason explains why unauthenticated clients can access the node, or returns "" if they cannot.
func (s *tlsManager) exposureReason() string {
	switch {
	case s.isExposed.Load():
		return "it has no secret, so anyone who can connect can read and change everything"
	case s.guard == nil:
		return ""
	case s.acceptsPlaintext():
		return "it also accepts nodes and clients without the secret (henge settings set plain_peers=off)"
	}
	if state := s.clusterState(); state != nil && state.Settings.AnonymousRights() == ring.AnonymousAll {
		return "clients need no token to read and change everything (henge settings set anonymous=none)"
	}
	return ""
}

// certLoader holds a user-supplied certificate for client connections, and reloads it from its files.
type certLoader struct {
	certFile, keyFile string
	cert, key         []byte // file contents at the last successful load
	current           atomic.Pointer[tls.Certificate]
}

func newCertLoader(certFile, keyFile string) (*certLoader, error) {
	p := &certLoader{certFile: certFile, keyFile: keyFile}
	_, err := p.reload()
	return p, err
}

// reload re-reads the files and reports whether they have changed. If they do not form a valid pair, for example
// because only one has been replaced so far, the previous certificate remains in use.
func (p *certLoader) reload() (changed bool, err error) {
	cert, err := humanize.ReadFile(p.certFile)
	if err != nil {
		return false, fmt.Errorf("read TLS certificate: %w", err)
	}

	key, err := humanize.ReadFile(p.keyFile)
	if err != nil {
		return false, fmt.Errorf("read TLS key: %w", err)
	}

	if bytes.Equal(cert, p.cert) && bytes.Equal(key, p.key) {
		return false, nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return false, fmt.Errorf("certificate %s and key %s: %w", p.certFile, p.keyFile, cmp.Or(diagnoseKeyPair(cert, key), err))
	}

	p.cert = cert
	p.key = key
	p.current.Store(&pair)
	return true, nil
}

// getCertificate implements tls.Config.GetCertificate.
func (p *certLoader) getCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return p.current.Load(), nil
}

func (p *certLoader) notAfter() time.Time { return p.current.Load().Leaf.NotAfter }

// diagnoseKeyPair detects two common reasons why a certificate and key fail to load. It returns nil for other causes,
// which crypto/tls already reports clearly.
func diagnoseKeyPair(cert, key []byte) error {
	for rest := key; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			break
		}
		if block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED") {
			return errors.New("the key is encrypted, which is not supported: decrypt it with \"openssl pkey\"")
		}
	}

	// If the key matches once leading certificates are dropped, the chain is in the wrong order.
	for first, rest := pem.Decode(cert); first != nil && len(rest) > 0; first, rest = pem.Decode(rest) {
		if _, err := tls.X509KeyPair(rest, key); err == nil {
			return errors.New("the certificate that matches the key is not the first in the file: put it first, followed by its issuer's")
		}
	}
	return nil
}

// unknownIssuer returns the certificate's issuer if it is neither in the certificate file nor among the system roots,
// in which case clients will probably reject the certificate. Otherwise it returns "".
func (p *certLoader) unknownIssuer() string {
	cert := p.current.Load()
	if len(cert.Certificate) > 1 || bytes.Equal(cert.Leaf.RawIssuer, cert.Leaf.RawSubject) {
		return ""
	}
	if _, err := cert.Leaf.Verify(x509.VerifyOptions{}); !errors.As(err, new(x509.UnknownAuthorityError)) {
		return ""
	}
	return cert.Leaf.Issuer.String()
}
