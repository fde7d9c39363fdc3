//go:build linux && long

package clients

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
	"github.com/hengedb/henge/replication/request"
)

// defaultNginxConfig sets nothing but the addresses and TLS.
const defaultNginxConfig = `
upstream henge { server 10.0.0.1:7420; server 10.0.0.2:7420; server 10.0.0.3:7420; }
server {
    listen 443 ssl;
    ssl_certificate /etc/nginx/site.pem;
    ssl_certificate_key /etc/nginx/site.key;
    location / { proxy_pass https://henge; }
}
`

// nginx is a proxy, which has the configuration in docs/deploy.md unless a test replaces it.
type nginx struct {
	config      string
	dir         string // replaces /etc/nginx
	certificate tls.Certificate
	certPEM     []byte
	roots       *x509.CertPool
}

// newNginx creates the proxy's directory, with a self-signed certificate for localhost.
func newNginx(t *testing.T) *nginx {
	t.Helper()
	must.SkipUnlessLong(t)
	if _, err := exec.LookPath("nginx"); err != nil {
		t.Skip(err)
	}

	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "site"}, DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(t)
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must.Get(x509.MarshalPKCS8PrivateKey(key))(t)})

	n := &nginx{dir: t.TempDir(), certPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
	_, n.config, _ = strings.Cut(readFile(t, repositoryRoot, "docs", "deploy.md"), "```nginx\n")
	n.config, _, _ = strings.Cut(n.config, "```")
	n.certificate = must.Get(tls.X509KeyPair(n.certPEM, keyPEM))(t)
	n.roots = x509.NewCertPool()
	n.roots.AddCert(n.certificate.Leaf)
	must.Do(t, os.WriteFile(filepath.Join(n.dir, "site.pem"), n.certPEM, 0o600))
	must.Do(t, os.WriteFile(filepath.Join(n.dir, "site.key"), keyPEM, 0o600))
	return n
}

// start runs nginx in front of three URLs, and returns the options for its clients. It changes only the addresses and
// paths of the configuration.
func (n *nginx) start(t *testing.T, upstreams []string, upstreamCA []byte) config {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", must.Get(cluster.FreePorts(t.Context(), 1))(t))
	replacements := map[string]string{"listen 443": "listen " + address, "/etc/nginx": n.dir}
	for i, upstream := range upstreams {
		replacements[fmt.Sprintf("10.0.0.%d:7420", i+1)] = strings.TrimPrefix(upstream, "https://")
	}

	text := n.config
	for from, to := range replacements {
		if !strings.Contains(text, from) {
			t.Fatalf("the manual's nginx configuration lacks %q", from)
		}
		text = strings.ReplaceAll(text, from, to)
	}

	const frame = `daemon off; master_process off; pid nginx.pid; events {}
http {
access_log off;
client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
%s}`
	must.Do(t, os.WriteFile(filepath.Join(n.dir, "nginx.conf"), fmt.Appendf(nil, frame, text), 0o600))
	must.Do(t, os.WriteFile(filepath.Join(n.dir, "henge.pem"), upstreamCA, 0o600))
	args := []string{"-p", n.dir, "-c", "nginx.conf", "-e", "error.log"}
	output(t, exec.CommandContext(t.Context(), "nginx", append(args, "-t")...))

	// The shell stops nginx when its standard input closes, which it does even if this process is killed.
	child := must.Get(subprocess.Start(subprocess.Options{
		Path: "/bin/sh", Args: append([]string{"-c", `nginx "$@" & read _; kill $!; wait`, "sh"}, args...),
	}))(t)
	t.Cleanup(func() { must.Do(t, child.Stop(hangTimeout)) })
	cluster.Eventually(t, hangTimeout, "nginx listens", func() (bool, string) {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
		return err == nil && conn.Close() == nil, fmt.Sprint(err)
	})
	return config{URLs: []string{"https://" + address}, CAFile: filepath.Join(n.dir, "site.pem")}
}

// startBefore runs nginx with three upstream servers that all lead to p.
func (n *nginx) startBefore(t *testing.T, p *proxy) config {
	t.Helper()
	var upstreams []string
	for range 3 {
		server := httptest.NewUnstartedServer(p.handler)
		server.TLS = &tls.Config{Certificates: []tls.Certificate{n.certificate}, MinVersion: tls.VersionTLS12}
		server.StartTLS()
		t.Cleanup(server.Close)
		upstreams = append(upstreams, server.URL)
	}
	return n.start(t, upstreams, n.certPEM)
}

// startDriver starts a client of nginx. As the manual advises, the Go client is pinned, and keeps its default transport.
func (n *nginx) startDriver(t *testing.T, language string, c config) driver {
	t.Helper()
	if language != "go" {
		return startDriver(t, language, c)
	}

	pinned := must.Get(client.New(client.Options{URLs: c.URLs, Token: c.Token, Roots: n.roots, Pinned: true, Timeout: time.Minute}))(t)
	t.Cleanup(func() { must.Do(t, pinned.Close()) })
	return func(c command) result { return runInGo(t.Context(), pinned.Bucket(c.Bucket), c) }
}

// With a node killed, every request succeeds, also from a program that does not retry.
func TestNginx_FailsOver(t *testing.T) {
	n := newNginx(t)
	c := startEmptyCluster(t, cluster.Options{Secret: true})
	output(t, c.Command(t.Context(), "bucket", "create", "carts"))
	token := strings.TrimSpace(output(t, c.Command(t.Context(), "token", "create", "web", "--bucket=carts", "--can=read,write")))
	ca := []byte(output(t, c.Command(t.Context(), "ca")))
	var urls []string
	for _, node := range c.Nodes() {
		urls = append(urls, node.URL)
	}
	must.Do(t, c.Nodes()[1].Kill())

	// Each part has its own nginx, which has yet to notice the failure.
	const key = "a//b/../c d%2F" // changes if the path is normalized
	forEachLanguage(t, func(t *testing.T, language string) {
		options := n.start(t, urls, ca)
		options.Token = token
		d := n.startDriver(t, language, options)
		for range len(urls) {
			d.ok(t, newCommand("put", "carts", key, language))
		}
		d.get("carts", key).wantValues(t, language)
	})

	plain := http.Transport{TLSClientConfig: &tls.Config{RootCAs: n.roots, MinVersion: tls.VersionTLS12}, DisableKeepAlives: true}
	send := func(method, target, body string) string {
		r := must.Get(http.NewRequestWithContext(t.Context(), method, target+"?timeout=30s", strings.NewReader(body)))(t)
		r.SetBasicAuth("web", token)
		response, err := plain.RoundTrip(r)
		must.Do(t, err)
		data, err := io.ReadAll(response.Body)
		must.Do(t, errors.Join(err, response.Body.Close()))
		if response.StatusCode >= http.StatusMultipleChoices {
			t.Errorf("%s %s returned %s", method, target, response.Status)
		}
		return string(data)
	}

	// The values exceed nginx's buffer for request bodies, so a second attempt reads them from a temporary file.
	path := "/v1/buckets/carts/keys/" + url.PathEscape(key)
	value := strings.Repeat("0123456789", 10_000)
	writes := n.start(t, urls, ca).URLs[0] + path
	for i := range 2 * len(urls) {
		send(http.MethodPut, fmt.Sprint(writes, i), value)
	}
	reads := n.start(t, urls, ca).URLs[0] + path
	for i := range 2 * len(urls) {
		if got := send(http.MethodGet, fmt.Sprint(reads, i), ""); got != value {
			t.Errorf("read %d returned %d bytes that begin with %.20q", i, len(got), got)
		}
	}
}

// nginx avoids a node only after a timeout of its own. With a frozen node, that must come before the client has given
// up on the attempt, or every second call is slow for as long as the node is silent.
func TestNginx_NoticesFrozenNode(t *testing.T) {
	n := newNginx(t)
	c := startEmptyCluster(t, cluster.Options{Secret: true})
	output(t, c.Command(t.Context(), "bucket", "create", "carts"))
	token := strings.TrimSpace(output(t, c.Command(t.Context(), "token", "create", "web", "--bucket=carts", "--can=read,write")))
	ca := []byte(output(t, c.Command(t.Context(), "ca")))
	var urls []string
	for _, node := range c.Nodes() {
		urls = append(urls, node.URL)
	}

	frozen := c.Nodes()[1]
	must.Do(t, frozen.Pause())
	defer func() { must.Do(t, frozen.Resume()) }()
	timeouts := regexp.MustCompile(`upstream timed out .* upstream: "` + regexp.QuoteMeta(frozen.URL) + `/`)
	countTimeouts := func() int { return len(timeouts.FindAllString(readFile(t, n.dir, "error.log"), -1)) }

	// Each part has its own nginx, which has yet to notice the failure.
	forEachLanguage(t, func(t *testing.T, language string) {
		options := n.start(t, urls, ca)
		options.Token = token
		d := n.startDriver(t, language, options)
		before := countTimeouts()

		const calls = 12
		for range calls {
			d.ok(t, newCommand("put", "carts", language, "v"))
		}
		if countTimeouts() == before {
			t.Errorf("nginx has counted no timeout against the frozen node in %d calls", calls)
		}
	})
}

// When a connection to a node breaks, the next copy of a write is the client's retry, and not a resend by nginx.
func TestNginx_ResendsNoWrite(t *testing.T) {
	n := newNginx(t)
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})

	for name, text := range map[string]string{"manual": n.config, "default": defaultNginxConfig} {
		n.config = text
		t.Run(name, func(t *testing.T) {
			forEachLanguage(t, func(t *testing.T, language string) {
				for _, c := range []command{newCommand("put", model.SiblingsBucket, t.Name(), "v"), newCommand("delete", model.SiblingsBucket, t.Name(), "")} {
					d := n.startDriver(t, language, n.startBefore(t, proxies[0]))
					retries := loseNextResponse(t, proxies, forward)
					d.ok(t, c)
					if retries.Load() == 0 {
						t.Errorf("the %s was not retried", c.Op)
					}
				}
			})
		})
	}
}

// A node that is cut off from its peers stores a put, and its connection to nginx breaks. The key is overwritten and
// deleted elsewhere. If nginx has resent the put, nothing has pinned it, and it returns when the network heals.
func TestNginx_DeletedKeyStaysDeleted(t *testing.T) {
	const bucket = model.SiblingsBucket
	n := newNginx(t)
	n.config = defaultNginxConfig
	if f := nemesis.Look(t.Context(), t.TempDir()).Find(nemesis.Network); !f.Able {
		t.Skipf("this host has no network namespaces: %s", f.Why)
	}
	links := link.NewTable(1, 3)
	network := must.Get(tap.New(links))(t)
	t.Cleanup(func() { must.Do(t, network.Close()) })
	c, proxies := startCluster(t, cluster.Options{Network: network})
	isolated := c.Nodes()[0]
	isolateFirstNode(t, c, links)

	var keys []string
	forEachLanguage(t, func(t *testing.T, language string) {
		var isStored atomic.Bool
		var unmarkedCopies atomic.Int64
		intercept(t, proxies[1:2], func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			if r.Header.Get(wire.MetaPrefix+"First")+r.Header.Get(wire.Meta) == "" || !isWriteAttempt(r) {
				return node.RoundTrip(r)
			}
			if isStored.Load() {
				if r.Header.Get(wire.RetryAge) == "" {
					unmarkedCopies.Add(1)
				}
				return node.RoundTrip(r)
			}

			r.URL.Host = strings.TrimPrefix(isolated.URL, "http://")
			r.URL.RawQuery = "w=1" // as if the node had not yet noticed that it is cut off
			response, err := proxies[0].node.RoundTrip(r)
			if err != nil || response.StatusCode != http.StatusNoContent {
				return response, err
			}
			isStored.Store(true)
			return nil, errors.Join(errDisconnect, response.Body.Close())
		})

		d := n.startDriver(t, language, n.startBefore(t, proxies[1]))
		d.ok(t, newCommand("put", bucket, language, "first").with(writeOptions{Meta: map[string]string{"first": "yes"}}))
		if !isStored.Load() || unmarkedCopies.Load() > 0 {
			t.Errorf("stored on the isolated node: %t; further copies without Retry-Age: %d", isStored.Load(), unmarkedCopies.Load())
		}
		for i := range forgettingWrites {
			d.ok(t, newCommand("put", bucket, language, fmt.Sprint(i)))
		}
		d.ok(t, newCommand("delete", bucket, language, ""))
		keys = append(keys, language)
	})

	links.Heal()
	direct := must.Get(c.Nodes()[1].Client(client.Options{}))(t)
	defer func() { must.Do(t, direct.Close()) }()
	for _, key := range keys {
		cluster.Eventually(t, hangTimeout, "read from all replicas", func() (bool, string) {
			value, err := direct.Bucket(bucket).Get(t.Context(), key, request.ReadOptions{R: request.All})
			if err == nil {
				t.Errorf("the deleted key %q has returned with the value %q", key, value.Latest())
			}
			return err == nil || errors.Is(err, request.ErrNotFound), fmt.Sprint(err)
		})
	}
}

// isolateFirstNode cuts a node off, and waits until both sides have noticed. Before that, they would pin writes
// themselves when they fail over.
func isolateFirstNode(t *testing.T, c *cluster.Cluster, links *link.Table) {
	t.Helper()
	for _, pair := range link.Split([]int{0}, []int{1, 2}) {
		must.Do(t, links.Set(pair, link.State{Cut: true}))
	}

	for i, want := range []int{1, 2, 2} {
		cluster.Eventually(t, hangTimeout, "the node notices the network partition", func() (bool, string) {
			status, err := c.Nodes()[i].Status(t.Context())
			alive := 0
			for _, member := range status.Members {
				if member.Health == request.HealthUp {
					alive++
				}
			}
			return alive == want, fmt.Sprint(alive, err)
		})
	}
}

// The response to an update is lost, and the key has forgotten it by the time that the connection breaks.
func TestNginx_UpdateAppliesOnce(t *testing.T) {
	n := newNginx(t)
	c, proxies := startCluster(t, cluster.Options{Nodes: 1})
	other := startDriver(t, "go", config{URLs: []string{c.Nodes()[0].URL}})

	forEachLanguage(t, func(t *testing.T, language string) {
		d := n.startDriver(t, language, n.startBefore(t, proxies[0]))
		testForgottenUpdate(t, d, other, proxies, func(*http.Request, http.RoundTripper) (*http.Response, error) {
			return nil, errDisconnect
		})
	})
}
