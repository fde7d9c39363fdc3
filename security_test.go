package henge

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/ring/secret"
)

func TestIsNonLoopback_Addresses(t *testing.T) {
	for addr, beyond := range map[string]bool{
		"127.0.0.1:1": false, "127.8.8.8:1": false, "[::1]:1": false, "localhost:1": false, "": false, "nonsense": false,
		":1": true, "0.0.0.0:1": true, "[::]:1": true, "192.0.2.1:1": true, "db.example:1": true,
	} {
		if got := isNonLoopback(addr); got != beyond {
			t.Errorf("isNonLoopback(%q) = %v, want %v", addr, got, beyond)
		}
	}
}

// openSecured opens a single-node cluster that listens on loopback.
func openSecured(t *testing.T, dir string, o Options) *Node {
	t.Helper()
	o.HTTP, o.RPC, o.Gossip, o.Partitions = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", 8
	n := must.Get(Open(t.Context(), dir, o))(t)
	t.Cleanup(func() { _ = n.Close() }) // the test may have closed it already
	must.Do(t, n.Ready(t.Context()))
	return n
}

// serverCert returns the certificate that the node presents to a client that trusts roots.
func serverCert(t *testing.T, n *Node, roots *x509.CertPool) (*x509.Certificate, error) {
	t.Helper()
	conn, err := (&tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}}).DialContext(t.Context(), "tcp", n.Addrs().HTTP)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // nothing was sent
	secured, ok := conn.(*tls.Conn)
	if !ok {
		t.Fatalf("dialed a %T", conn)
	}
	return secured.ConnectionState().PeerCertificates[0], nil
}

func writeFile(t *testing.T, path string, content []byte) {
	t.Helper()
	must.Do(t, os.WriteFile(path, content, 0o600))
}

func rootsOf(t *testing.T, lines string) *x509.CertPool {
	t.Helper()
	s := must.Get(secret.Parse([]byte(lines)))(t)
	return s.Roots()
}

func TestSecret_FileReloaded(t *testing.T) {
	first, second := secret.New(), secret.New()
	file := filepath.Join(t.TempDir(), "secret")
	writeFile(t, file, []byte(first))
	n := openSecured(t, t.TempDir(), Options{SecretFile: file})
	must.Get(serverCert(t, n, rootsOf(t, first)))(t)
	writeFile(t, file, []byte("torn"))
	if err := n.security.Reload(); err == nil || strings.Contains(err.Error(), "torn") {
		t.Errorf("reload of a partially written file: %v", err)
	}
	if _, err := serverCert(t, n, rootsOf(t, first)); err != nil {
		t.Errorf("handshake after a failed reload: %v", err)
	}
	writeFile(t, file, []byte(second+"\n"+first))
	must.Do(t, n.security.Reload())
	if _, err := serverCert(t, n, rootsOf(t, second)); err != nil {
		t.Error(err)
	}
	if _, err := serverCert(t, n, rootsOf(t, first)); err == nil {
		t.Error("the certificate is still signed by the old secret")
	}
}

func TestCertificate_FilesReloaded(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	renew := func(name string) *x509.CertPool {
		private := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour)}
		der := must.Get(x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private))(t)
		pkcs8 := must.Get(x509.MarshalPKCS8PrivateKey(private))(t)
		const mark = "\xef\xbb\xbf" // byte order mark, as written by Windows editors
		writeFile(t, cert, append([]byte(mark), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...))
		writeFile(t, key, append([]byte(mark), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8})...))
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
		return pool
	}

	roots := renew("first")
	n := openSecured(t, t.TempDir(), Options{TLSCert: cert, TLSKey: key})
	if got, err := serverCert(t, n, roots); err != nil || got.Subject.CommonName != "first" {
		t.Fatalf("got certificate %v, %v", got, err)
	}
	if left := n.security.CertificateSeconds(); left < 3500 || left > 3600 {
		t.Errorf("certificate expires in %v seconds, want about 3600", left)
	}

	roots = renew("second")
	must.Do(t, n.security.Reload())
	if got, err := serverCert(t, n, roots); err != nil || got.Subject.CommonName != "second" {
		t.Errorf("got certificate %v, %v", got, err)
	}

	writeFile(t, key, nil)
	if err := n.security.Reload(); err == nil {
		t.Error("an empty key file was accepted")
	}
	if _, err := serverCert(t, n, roots); err != nil {
		t.Errorf("handshake after a failed reload: %v", err)
	}
}

func TestSecret_RequiredAfterRestart(t *testing.T) {
	dir, text := t.TempDir(), []byte(secret.New())
	n := openSecured(t, dir, Options{Secret: text})
	if why := n.Status(t.Context()).Exposed; why != "" {
		t.Errorf("a cluster bootstrapped with a secret is exposed: %s", why)
	}
	must.Do(t, n.Close())
	_, err := Open(t.Context(), dir, Options{RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", Partitions: 8})
	if !errors.Is(err, ErrBadOptions) || !strings.Contains(err.Error(), "secret") {
		t.Errorf("Open without the secret: %v", err)
	}
	openSecured(t, dir, Options{Secret: text})
}

func TestOptions_ValidateSecurity(t *testing.T) {
	for name, tc := range map[string]struct {
		opts Options
		want string
	}{
		"on loopback":                  {Options{HTTP: "127.0.0.1:0", RequireSecret: true}, ""},
		"public with a secret":         {Options{HTTP: ":0", RequireSecret: true, Secret: []byte("s")}, ""},
		"public without RequireSecret": {Options{HTTP: ":0"}, ""},
		"public without a secret":      {Options{HTTP: ":7420", RequireSecret: true}, "other machines can reach :7420"},
		"a certificate without a key":  {Options{TLSCert: "c"}, "must be set together"},
		"mounted without a secret":     {Options{ClientAddr: "shop.example:80", RequireSecret: true}, "other machines can reach shop.example:80"},
		"two secrets":                  {Options{Secret: []byte("s"), SecretFile: "f"}, "want only one"},
	} {
		tc.opts.EnsureDefaults()
		if err := tc.opts.Validate(); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
	}
}

// A mounted handler without a secret rejects other machines under RequireSecret, and otherwise reports the exposure.
func TestHandler_WithoutSecret(t *testing.T) {
	for name, tc := range map[string]struct {
		opts      Options
		from      string
		status    int
		isExposed bool
	}{
		"loopback":            {Options{RequireSecret: true}, "[::1]:1", http.StatusNoContent, false},
		"Unix socket":         {Options{RequireSecret: true}, "@", http.StatusNoContent, false},
		"rejected":            {Options{RequireSecret: true}, "192.0.2.1:1", http.StatusForbidden, false},
		"behind a proxy":      {Options{RequireSecret: true}, "192.0.2.1", http.StatusForbidden, false},
		"secret not required": {Options{}, "192.0.2.1:1", http.StatusNoContent, true},
		"advertised":          {Options{ClientAddr: "shop.example:80"}, "127.0.0.1:1", http.StatusNoContent, true},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			tc.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
			tc.opts.Partitions = 8
			n := must.Get(OpenInMemory(t.Context(), tc.opts))(t)
			must.Do(t, n.Ready(t.Context()))
			must.Get(n.CreateBucket(t.Context(), "carts", BucketChange{}))(t)

			r, w := httptest.NewRequest(http.MethodDelete, "/v1/buckets/carts", http.NoBody), httptest.NewRecorder()
			r.RemoteAddr = tc.from
			n.Handler().ServeHTTP(w, r)
			exposed := n.Status(t.Context()).Exposed
			must.Do(t, n.Close())
			n.logs.Wait(t.Context())

			hasWarned := strings.Contains(log.String(), "has no secret; anyone")
			if w.Code != tc.status || (exposed != "") != tc.isExposed || hasWarned != tc.isExposed {
				t.Errorf("status %d, exposed: %q, warned: %t", w.Code, exposed, hasWarned)
			}
		})
	}
}

// browserStatus returns the status of a read by a page that was loaded from the node under the given host name, and the
// origin that the response allows.
func browserStatus(n *Node, host string) (status int, allowedOrigin string) {
	r, w := httptest.NewRequest(http.MethodGet, "https://"+host+":7420/livez", http.NoBody), httptest.NewRecorder()
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	r.Header.Set("Origin", "https://"+host+":7420")
	n.Handler().ServeHTTP(w, r)
	return w.Code, w.Header().Get("Access-Control-Allow-Origin")
}

// A browser may address a node by the names in its certificate, which grant no cross-origin access.
func TestCertificate_NamesAllowedInBrowser(t *testing.T) {
	check := func(n *Node, want map[string]int) {
		t.Helper()
		for host, status := range want {
			if got, origin := browserStatus(n, host); got != status || origin != "" {
				t.Errorf("%s: got status %d and allowed origin %q, want %d and none", host, got, origin, status)
			}
		}
	}
	machine := must.Get(os.Hostname())(t)
	short, _, _ := strings.Cut(machine, ".")
	n := openSecured(t, t.TempDir(), Options{Secret: []byte(secret.New()), TLSNames: []string{"KV.shop.example"}})
	check(n, map[string]int{"kv.shop.example": 200, machine: 200, short + ".any.example": 200, "other.shop.example": 403})
	must.Get(n.SetSettings(t.Context(), func(s Settings) (Settings, error) { s.Anonymous = "read"; return s, nil }))(t)
	check(n, map[string]int{"kv.shop.example": 200, machine: 200, short + ".any.example": 403})

	dir, key := t.TempDir(), must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	o := Options{TLSCert: filepath.Join(dir, "cert.pem"), TLSKey: filepath.Join(dir, "key.pem")}
	template := &x509.Certificate{DNSNames: []string{"*.db.example"}, NotAfter: time.Now().Add(time.Hour)}
	writeFile(t, o.TLSCert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must.Get(x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key))(t)}))
	writeFile(t, o.TLSKey, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must.Get(x509.MarshalPKCS8PrivateKey(key))(t)}))
	check(openSecured(t, t.TempDir(), o), map[string]int{"n1.db.example": 200, "db.example": 403, "kv.shop.example": 403})
}

// putStatus sends a put over TLS and returns the response status.
func putStatus(t *testing.T, n *Node, roots *x509.CertPool, token string) int {
	t.Helper()
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}}}
	r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPut, "https://"+n.Addrs().HTTP+"/v1/buckets/b/keys/k?timeout=20s", strings.NewReader("v")))(t)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close() //nolint:errcheck // the body is not needed
	return response.StatusCode
}

func TestSecret_GrantsAdminRights(t *testing.T) {
	ours, theirs := secret.New(), secret.New()
	s := must.Get(secret.Parse([]byte(ours)))(t)
	other := must.Get(secret.Parse([]byte(theirs)))(t)
	n := openSecured(t, t.TempDir(), Options{Secret: []byte(ours)})
	for name, tc := range map[string]struct {
		token string
		want  int
	}{
		"no token":                       {"", http.StatusUnauthorized},
		"admin token":                    {s.AdminToken(time.Now()), http.StatusNoContent},
		"admin token of another cluster": {other.AdminToken(time.Now()), http.StatusUnauthorized},
		"expired admin token":            {s.AdminToken(time.Now().Add(-time.Hour)), http.StatusUnauthorized},
	} {
		if got := putStatus(t, n, s.Roots(), tc.token); got != tc.want {
			t.Errorf("%s: status %d, want %d", name, got, tc.want)
		}
	}
}

// Adding a secret to an existing cluster must not lock out its clients, which have no tokens yet.
func TestSecret_KeepsAnonymousAccess(t *testing.T) {
	dir, text := t.TempDir(), secret.New()
	must.Do(t, openSecured(t, dir, Options{}).Close())
	n := openSecured(t, dir, Options{Secret: []byte(text)})
	for _, plain := range []bool{true, false} {
		must.Get(n.SetSettings(t.Context(), func(s Settings) (Settings, error) {
			s.Secured = !plain
			return s, nil
		}))(t)
		if got := putStatus(t, n, rootsOf(t, text), ""); got != http.StatusNoContent {
			t.Errorf("plain_peers=%v: anonymous put returned status %d", plain, got)
		}
		if n.Status(t.Context()).Exposed == "" {
			t.Errorf("plain_peers=%v: the status does not report the node as exposed", plain)
		}
	}
}
