//go:build linux && long

package clients

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// interceptor handles a request at a proxy. If it returns an error, the proxy closes the client's connection.
type interceptor func(r *http.Request, node http.RoundTripper) (*http.Response, error)

// proxy injects faults between a client and a node. Like a load balancer, it hides from the node that the client has
// abandoned a write.
type proxy struct {
	url         string
	handler     http.Handler
	node        http.RoundTripper
	interceptor atomic.Pointer[interceptor]
}

func startProxy(t testing.TB, n *cluster.Node) *proxy {
	t.Helper()
	transport := n.Transport()
	transport.DisableKeepAlives = true // net/http resends requests if a reused connection fails
	p := &proxy{node: transport}

	target := must.Get(url.Parse(n.URL))(t)
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport:     p,
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0),
		ErrorHandler:  func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	t.Cleanup(server.Close)
	p.url = server.URL
	p.handler = server.Config.Handler
	return p
}

// RoundTrip implements http.RoundTripper.
func (p *proxy) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet {
		r = r.Clone(context.WithoutCancel(r.Context()))
	}
	if r.Body != nil {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		r.Body = io.NopCloser(bytes.NewReader(body))

		// Like nginx, we have met this expectation ourselves. With it, a node expects no body after a rejection, and would
		// reset the connection before we have read the response.
		r.Header.Del("Expect")
	}

	if handle := p.interceptor.Load(); handle != nil {
		return (*handle)(r, p.node)
	}
	return p.node.RoundTrip(r)
}

// intercept passes the requests of the proxies to handle until the test ends.
func intercept(t testing.TB, proxies []*proxy, handle interceptor) {
	for _, p := range proxies {
		p.interceptor.Store(&handle)
		t.Cleanup(func() { p.interceptor.Store(nil) })
	}
}

// cutLink holds all new requests until heal is called, and then delivers them as TCP would.
func (p *proxy) cutLink(t testing.TB) (heal func()) {
	ctx, cancel := context.WithCancel(t.Context())
	intercept(t, []*proxy{p}, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		<-ctx.Done()
		return node.RoundTrip(r)
	})
	return cancel
}

func proxiedConfig(proxies []*proxy) config {
	c := config{isProxied: true}
	for _, p := range proxies {
		c.URLs = append(c.URLs, p.url)
	}
	return c
}
