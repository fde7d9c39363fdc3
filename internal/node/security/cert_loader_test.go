package security

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Common mistakes with certificate chains and encrypted keys produce a specific error or warning.
func TestCertificate_ChainAndKeyErrors(t *testing.T) {
	root, rootKey := newCert(t, "root", nil, nil)
	middle, middleKey := newCert(t, "middle", root, rootKey)
	leaf, leafKey := newCert(t, "leaf", middle, middleKey)
	private := must.Get(x509.MarshalPKCS8PrivateKey(leafKey))(t)
	plain, encrypted := &pem.Block{Type: "PRIVATE KEY", Bytes: private}, &pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("sealed")}
	older := &pem.Block{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("sealed")}

	for name, tc := range map[string]struct {
		chain         []*x509.Certificate
		key           *pem.Block
		fails, logged string
	}{
		"full chain":            {[]*x509.Certificate{leaf, middle}, plain, "", ""},
		"missing intermediate":  {[]*x509.Certificate{leaf}, plain, "", "CN=middle"},
		"wrong order":           {[]*x509.Certificate{root, middle, leaf}, plain, "put it first", ""},
		"mismatched key":        {[]*x509.Certificate{root, middle}, plain, "does not match", ""},
		"encrypted PKCS #8 key": {[]*x509.Certificate{leaf, middle}, encrypted, "the key is encrypted", ""},
		"legacy encrypted key":  {[]*x509.Certificate{leaf, middle}, older, "the key is encrypted", ""},
		"no certificates":       {nil, plain, "certificate", ""},
	} {
		dir, log := t.TempDir(), &bytes.Buffer{}
		o := Options{CertFile: filepath.Join(dir, "cert.pem"), KeyFile: filepath.Join(dir, "key.pem")}
		var chain []byte
		for _, c := range tc.chain {
			chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		}
		must.Do(t, os.WriteFile(o.CertFile, chain, 0o600))
		must.Do(t, os.WriteFile(o.KeyFile, pem.EncodeToMemory(tc.key), 0o600))
		o.Logger = slog.New(slog.NewTextHandler(log, nil))

		_, err := Load(o)

		if (err == nil) != (tc.fails == "") || err != nil && !strings.Contains(err.Error(), tc.fails) {
			t.Errorf("%s: %v, want %q", name, err, tc.fails)
		}
		if got := log.String(); (got == "") != (tc.logged == "") || !strings.Contains(got, tc.logged) {
			t.Errorf("%s: logged %q, want %q", name, got, tc.logged)
		}
	}
}

// newCert returns a certificate signed by parent, or a self-signed one if parent is nil.
func newCert(t *testing.T, name string, parent *x509.Certificate, parentKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour), IsCA: name != "leaf", BasicConstraintsValid: true}
	if parent == nil {
		parent, parentKey = template, key
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, parentKey))(t)
	cert := must.Get(x509.ParseCertificate(der))(t)
	return cert, key
}
