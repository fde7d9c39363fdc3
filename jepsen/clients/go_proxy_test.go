//go:build linux && long

package clients

import (
	"bytes"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// startGoProxy starts a reverse proxy that reuses its connections, and returns its URL. It buffers request bodies, so that
// net/http could also resend the writes that have one.
func startGoProxy(t *testing.T, upstream string) string {
	t.Helper()
	transport := new(http.Transport)
	t.Cleanup(transport.CloseIdleConnections)

	target := must.Get(url.Parse(upstream))(t)
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Header.Del("Upgrade") // keeps the command's writes out of a tunnel
			if r.Out.Body == nil {
				return
			}

			body, err := io.ReadAll(r.Out.Body)
			if err != nil {
				t.Errorf("read a request: %v", err)
			}
			r.Out.Body = io.NopCloser(bytes.NewReader(body))
			r.Out.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		},
		Transport: transport,
		ErrorLog:  log.New(io.Discard, "", 0),
	})
	t.Cleanup(server.Close)
	return server.URL
}

// When its connection breaks instead of a response, a proxy in Go does not resend the write. The second copy is the client's,
// and so has Retry-Age, which loseNextResponse checks.
func TestGoProxy_ResendsNoWrite(t *testing.T) {
	t.Parallel()
	c, proxies := startCluster(t, cluster.Options{Nodes: 1})
	wantRetry := func(t *testing.T, name string, write func()) {
		t.Helper()
		retries := loseNextResponse(t, proxies, forward)
		write()
		if retries.Load() == 0 {
			t.Errorf("%s was not retried", name)
		}
	}

	forEachLanguage(t, func(t *testing.T, language string) {
		d := startDriver(t, language, config{URLs: []string{startGoProxy(t, proxies[0].url)}, isProxied: true})
		for _, write := range []command{
			newCommand("put", model.LWWBucket, language, "milk"),
			newCommand("put", model.LWWBucket, language, ""),
			newCommand("renew", model.LWWBucket, language, "").with(writeOptions{TTL: "1h"}),
			newCommand("delete", model.LWWBucket, language, ""),
			newCommand("patch", model.DocumentBucket, language, `{"inc":{"count":1}}`),
		} {
			d.ok(t, newCommand("get", write.Bucket, language, "")) // gives the proxy a connection to reuse
			wantRetry(t, write.Op, func() { d.ok(t, write) })
		}
		d.get(model.LWWBucket, language).wantValues(t)
		d.get(model.DocumentBucket, language).wantCount(t, 1)
	})

	t.Run("command", func(t *testing.T) {
		flags := []string{"--bucket", model.LWWBucket, "--pinned", "--url", startGoProxy(t, proxies[0].url)}
		for _, args := range [][]string{{"put", "k", "milk"}, {"delete", "k"}} {
			wantRetry(t, args[0], func() { output(t, c.Command(t.Context(), append(args, flags...)...)) })
		}
	})
}
