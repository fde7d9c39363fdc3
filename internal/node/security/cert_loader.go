package security

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/textfile"
)

// certLoader holds a user-supplied certificate for client connections, and reloads it from its files.
type certLoader struct {
	certFile, keyFile string
	cert, key         []byte // file contents at the last successful load
	current           atomic.Pointer[tls.Certificate]
}

func newCertLoader(certFile, keyFile string) (*certLoader, error) {
	l := &certLoader{certFile: certFile, keyFile: keyFile}
	_, err := l.reload()
	return l, err
}

// reload re-reads the files and reports whether they have changed. If they do not form a valid pair, for example
// because only one has been replaced so far, the previous certificate remains in use.
func (l *certLoader) reload() (changed bool, err error) {
	cert, err := textfile.Read(l.certFile)
	if err != nil {
		return false, fmt.Errorf("read TLS certificate: %w", err)
	}

	key, err := textfile.Read(l.keyFile)
	if err != nil {
		return false, fmt.Errorf("read TLS key: %w", err)
	}

	if bytes.Equal(cert, l.cert) && bytes.Equal(key, l.key) {
		return false, nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return false, fmt.Errorf("certificate %s and key %s: %w", l.certFile, l.keyFile, cmp.Or(diagnoseKeyPair(cert, key), err))
	}

	l.cert = cert
	l.key = key
	l.current.Store(&pair)
	return true, nil
}

// getCertificate implements tls.Config.GetCertificate.
func (l *certLoader) getCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return l.current.Load(), nil
}

func (l *certLoader) notAfter() time.Time { return l.current.Load().Leaf.NotAfter }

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
func (l *certLoader) unknownIssuer() string {
	cert := l.current.Load()
	if len(cert.Certificate) > 1 || bytes.Equal(cert.Leaf.RawIssuer, cert.Leaf.RawSubject) {
		return ""
	}
	if _, err := cert.Leaf.Verify(x509.VerifyOptions{}); !errors.As(err, new(x509.UnknownAuthorityError)) {
		return ""
	}
	return cert.Leaf.Issuer.String()
}
