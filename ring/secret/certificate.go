package secret

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"
)

// The CA certificate's validity period is fixed, because all nodes must derive identical bytes, and long, so that
// clients can trust one file for the lifetime of the cluster.
var (
	caNotBefore = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	caNotAfter  = time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC)
)

const (
	// certLifetime is the validity period of a node's certificates. Nodes renew them daily, so they never trigger
	// monitors that warn weeks before expiry. Some clients reject periods above 398 days.
	certLifetime = 90 * 24 * time.Hour
	// certBackdate lets clients with slow clocks accept a new certificate.
	certBackdate = 24 * time.Hour
)

// certAuthority signs the certificates of nodes.
type certAuthority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// newAuthority derives a CA from a secret. The same secret always yields the same key and certificate.
func newAuthority(raw []byte) (certAuthority, error) {
	key := authorityKey(raw)
	id, err := keyID(&key.PublicKey)
	if err != nil {
		return certAuthority{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Henge cluster " + hex.EncodeToString(id[:4])},
		NotBefore: caNotBefore, NotAfter: caNotAfter, SubjectKeyId: id,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(nil, template, template, &key.PublicKey, key) // with a nil random source, ECDSA signs deterministically
	if err != nil {
		return certAuthority{}, fmt.Errorf("create CA certificate: %w", err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return certAuthority{}, fmt.Errorf("parse CA certificate: %w", err)
	}
	return certAuthority{certificate, key}, nil
}

// authorityKey derives the CA's private key by rejection sampling: about one in 2^32 candidates exceeds the order of
// the curve.
func authorityKey(raw []byte) *ecdsa.PrivateKey {
	for i := 0; ; i++ {
		key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), deriveKey(raw, fmt.Sprintf("certificate authority %d", i)))
		if err == nil {
			return key
		}
	}
}

// keyID returns the subject key identifier for a public key.
func keyID(key *ecdsa.PublicKey) ([]byte, error) {
	point, err := key.Bytes()
	if err != nil {
		return nil, fmt.Errorf("encode public key: %w", err)
	}
	sum := sha256.Sum256(point)
	return sum[:20], nil
}

// certSubject holds the names and key usages for a certificate.
type certSubject struct {
	commonName string
	names      []string
	addresses  []net.IP
	usage      []x509.ExtKeyUsage
}

// issueCert signs a certificate for key.
func (a certAuthority) issueCert(s certSubject, key *ecdsa.PrivateKey, now time.Time) (*tls.Certificate, error) {
	// If the system clock has been reset, do not issue a certificate that predates the CA.
	if earliest := caNotBefore.Add(certBackdate); now.Before(earliest) {
		now = earliest
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.commonName}, NotBefore: now.Add(-certBackdate).Truncate(time.Second), NotAfter: now.Add(certLifetime).Truncate(time.Second),
		DNSNames: s.names, IPAddresses: s.addresses, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: s.usage,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, &key.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("create certificate for %s: %w", s.commonName, err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse certificate for %s: %w", s.commonName, err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, nil
}

// maxServerCerts limits the cache of server certificates, which has an entry per local address and requested host name.
const maxServerCerts = 256

// Certificate returns the server certificate for a client connection. It covers the address that the client dialed and
// the node's host names. Use it as tls.Config.GetCertificate.
func (g *Guard) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	var dialed string
	if addr, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok {
		dialed = addr.IP.String()
	}
	machine, _ := os.Hostname() // if it is unknown, the certificate has only the other names
	cacheKey := dialed + " " + machineAlias(hello.ServerName, machine)

	// The cache belongs to the current state, so Renew discards it with the old key.
	h := g.state.Load()
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.serverCerts[cacheKey]; c != nil {
		return c, nil
	}

	c, err := h.secret.keys[0].authority.issueCert(serverSubject(dialed, hello.ServerName, machine, g.opts.Names), h.key, g.opts.Now())
	if err != nil {
		g.opts.Logger.Error("cannot issue TLS certificate; clients cannot connect", slog.String("error", err.Error())) // crypto/tls does not report this error
		return nil, err
	}

	if len(h.serverCerts) >= maxServerCerts {
		clear(h.serverCerts)
	}
	h.serverCerts[cacheKey] = c
	return c, nil
}

// HostNames returns the host names in the certificate for a client that requests the given name, which may be empty.
func (g *Guard) HostNames(requested string) []string {
	machine, _ := os.Hostname() // as in Certificate
	return serverSubject("", requested, machine, g.opts.Names).names
}

// serverSubject collects the node's host names and IP addresses, omitting names that are invalid in a certificate.
func serverSubject(dialed, sni, machine string, names []string) certSubject {
	s := certSubject{commonName: "henge", usage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, name := range slices.Concat([]string{"localhost", "127.0.0.1", "::1", dialed, machine, machineAlias(sni, machine)}, names) {
		name, err := HostName(name)
		if ip := net.ParseIP(name); ip != nil {
			if !slices.ContainsFunc(s.addresses, ip.Equal) {
				s.addresses = append(s.addresses, ip)
			}
		} else if err == nil && name != "" && !slices.Contains(s.names, name) {
			s.names = append(s.names, name)
		}
	}
	return s
}

// HostName converts an internationalized host name to the ASCII form that certificates and browsers use, such as
// xn--mnchen-3ya for münchen. It fails if the name is invalid under RFC 5891. ASCII input is returned unchanged.
func HostName(name string) (string, error) {
	if !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return name, nil
	}
	ascii, err := idna.Lookup.ToASCII(name)
	if err == nil && !utf8.ValidString(name) {
		err = errors.New("invalid UTF-8")
	}
	if err != nil {
		return "", fmt.Errorf("invalid host name %q: %w", name, err)
	}
	return ascii, nil
}

// machineAlias picks a host name for the server certificate. It returns the name that the client requested if its first
// label is the machine's short host name, such as n1.shop.example for n1, and otherwise the short host name.
func machineAlias(name, machine string) string {
	short, _, _ := strings.Cut(machine, ".")
	if first, _, _ := strings.Cut(name, "."); short != "" && strings.EqualFold(first, short) {
		return strings.ToLower(name)
	}
	return strings.ToLower(short)
}
