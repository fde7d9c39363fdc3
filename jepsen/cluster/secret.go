//go:build unix

package cluster

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/hengedb/henge/ring/secret"
)

// clusterSecret is the secret that the nodes share. It is nil for a cluster without TLS.
type clusterSecret struct {
	*secret.Secret
	file string
}

// newSecret generates a secret and writes it to a file in dir.
func newSecret(dir string) (*clusterSecret, error) {
	text := secret.New()
	s, err := secret.Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "henge.secret")
	return &clusterSecret{s, file}, os.WriteFile(file, []byte(text+"\n"), 0o600)
}

// Secret returns the cluster secret, or nil if there is none.
func (c *Cluster) Secret() *secret.Secret {
	if c.secret == nil {
		return nil
	}
	return c.secret.Secret
}

// urlScheme returns the prefix of the nodes' URLs. s may be nil.
func (s *clusterSecret) urlScheme() string {
	if s == nil {
		return "http://"
	}
	return "https://"
}

func (s *clusterSecret) adminToken() string { return s.AdminToken(time.Now()) }

// Transport returns a new HTTP transport that dials through the node's Network and trusts the cluster's certificates.
func (n *Node) Transport() *http.Transport {
	t := &http.Transport{DialContext: n.Dial}
	if n.secret != nil {
		t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: n.secret.Roots()}
	}
	return t
}
