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

const (
	// DirectClient is the name of the Go client for the sessions without a proxy. The others need a client that sets
	// Options.HTTP, because the proxy handles only HTTP requests.
	DirectClient = "direct client"
	// GotDirectly is the event of a successful get by that client.
	GotDirectly = "a get succeeded: " + DirectClient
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
		options := w.clientOptions(n.Name())
		options.URLs = []string{n.URL()}
		options.Pinned = true
		options.Attempts = 1
		options.Timeout = plainTimeout
		w.plainClients[n], err = w.newHTTPClient(options)
		if err != nil {
			return err
		}
	}

	w.proxiedClient, err = w.newHTTPClient(w.clientOptions("Go client"))
	if err != nil {
		return err
	}
	w.directClient, err = w.NewClient(DirectClient)
	return err
}

// NewClient returns a Go client that knows all nodes, and has the default transport if the run allows that. The name
// selects its random numbers.
func (w *Workload) NewClient(name string) (*client.Client, error) {
	if w.NewDefaultClient == nil {
		return w.newHTTPClient(w.clientOptions(name))
	}
	return w.NewDefaultClient(name, w.clientOptions(name))
}

// newHTTPClient returns a client that sends no binary calls, and whose writes can go through the proxy.
func (w *Workload) newHTTPClient(options client.Options) (*client.Client, error) {
	options.HTTP = &http.Client{Transport: proxy{w}}
	return client.New(options)
}

func (w *Workload) clientOptions(name string) (options client.Options) {
	for _, n := range w.cluster.Nodes() {
		options.URLs = append(options.URLs, n.URL())
	}

	var mu sync.Mutex // guards r
	r := draw.NewRand(w.Seed, name)
	options.Rand = func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return r.Uint64()
	}
	if w.Secret != nil {
		options.TokenNow = w.adminToken
	}
	return options
}

// tlsConfig returns nil if the cluster has no secret. An HTTP transport fills in an empty serverName.
func (c *Config) tlsConfig(serverName string) *tls.Config {
	if c.Secret == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: c.Secret.Roots(), ServerName: serverName}
}

func (c *Config) adminToken() string { return c.Secret.AdminToken(time.Now()) }
