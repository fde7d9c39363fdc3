//go:build linux && long

package clients

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// newTrustedCertificate returns a self-signed certificate for loopback, and a file with which a client trusts it.
func newTrustedCertificate(t *testing.T) (certificate tls.Certificate, caFile string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must.Do(t, err)
	template := &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour)}
	template.Subject.CommonName = rand.Text()
	der := must.Get(x509.CreateCertificate(rand.Reader, template, template, public, private))(t)

	caFile = filepath.Join(t.TempDir(), "ca.pem")
	must.Do(t, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, caFile
}

// The nodes change to a certificate that the client does not trust while its feed is open, as when a rotation of the
// secret skips a step. The feed ends with that reason.
func TestFeed_UnverifiableCertificate(t *testing.T) {
	must.SkipUnlessLong(t)
	trusted, caFile := newTrustedCertificate(t)
	rotated, _ := newTrustedCertificate(t)

	forEachLanguage(t, func(t *testing.T, language string) {
		var hasRotated atomic.Bool
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.ClusterID, "0123456789abcdef")
			if strings.HasSuffix(r.URL.Path, "/changes") {
				hasRotated.Store(true)
				_, _ = io.WriteString(w, "\n") // a heartbeat, after which the stream ends
			}
		})

		c := config{CAFile: caFile}
		for range 3 {
			server := httptest.NewUnstartedServer(handler)
			server.Config.ErrorLog = log.New(io.Discard, "", 0)
			server.Config.SetKeepAlivesEnabled(false)
			server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
				certificate := trusted
				if hasRotated.Load() {
					certificate = rotated
				}
				return &tls.Config{Certificates: []tls.Certificate{certificate}, SessionTicketsDisabled: true}, nil
			}}
			server.StartTLS()
			t.Cleanup(server.Close)
			c.URLs = append(c.URLs, server.URL)
		}

		r := startDriver(t, language, c)(command{Op: "watch", Bucket: "b", Count: 1})
		if !hasRotated.Load() || !strings.Contains(r.Error, "certificate") {
			t.Errorf("the feed ended with %q (it had connected: %t), want an error about the certificate", r.Error, hasRotated.Load())
		}
	})
}
