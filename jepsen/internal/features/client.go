package features

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/draw"
)

// route is the way in which a session's requests reach the cluster.
type route int

const (
	viaProcess   route = iota // Node.Process
	viaGoClient               // with its routing, deadlines and retries
	viaPlainHTTP              // one request without a deadline, as curl and older clients send it
)

// plainTimeout is when a plain HTTP client abandons a request.
const plainTimeout = 1500 * time.Millisecond

// createClients creates the clients that all HTTP sessions share.
func (w *Workload) createClients() (err error) {
	w.transport = &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return w.cluster.Dial(ctx, address) },
		MaxIdleConnsPerHost: w.Keys,
		TLSClientConfig:     w.tlsConfig(""),
	}

	w.plainClients = make(map[Node]*client.Client)
	for _, n := range w.cluster.Nodes() {
		w.plainClients[n], err = w.newClient(n.Name(), client.Options{URLs: []string{n.URL()}, Pinned: true, Attempts: 1, Timeout: plainTimeout})
		if err != nil {
			return err
		}
	}

	w.goClient, err = w.NewClient("Go client")
	return err
}

// NewClient returns a Go client that knows all nodes. The name selects its random numbers.
func (w *Workload) NewClient(name string) (*client.Client, error) {
	var options client.Options
	for _, n := range w.cluster.Nodes() {
		options.URLs = append(options.URLs, n.URL())
	}
	return w.newClient(name, options)
}

func (w *Workload) newClient(name string, options client.Options) (*client.Client, error) {
	var mu sync.Mutex // guards r
	r := draw.NewRand(w.Seed, name)
	options.Rand = func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return r.Uint64()
	}
	options.HTTP = &http.Client{Transport: proxy{w}}
	if w.Secret != nil {
		options.TokenNow = w.adminToken
	}
	return client.New(options)
}

// tlsConfig returns nil if the cluster has no secret. An HTTP transport fills in an empty serverName.
func (c *Config) tlsConfig(serverName string) *tls.Config {
	if c.Secret == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: c.Secret.Roots(), ServerName: serverName}
}

func (c *Config) adminToken() string { return c.Secret.AdminToken(time.Now()) }
