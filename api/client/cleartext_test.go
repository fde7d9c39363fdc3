package client_test

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// originRecorder is a transport that passes every request to a handler, and records its scheme and host.
type originRecorder struct {
	handler http.Handler

	mu      sync.Mutex
	origins map[string]bool
}

func (o *originRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	o.mu.Lock()
	o.origins[r.URL.Scheme+"://"+r.URL.Host] = true
	o.mu.Unlock()

	received := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body)
	received.Header = r.Header
	received.RemoteAddr = "127.0.0.1:1"
	w := httptest.NewRecorder()
	o.handler.ServeHTTP(w, received)
	response := w.Result()
	response.Request = r
	return response, nil
}

// A token reaches another machine without TLS only after an explicit "http://", also if the layout supplies the address.
func TestCleartext_SeedsAndMembers(t *testing.T) {
	for name, tc := range map[string]struct {
		options      client.Options
		seed, member string
	}{
		"no credentials":    {client.Options{URLs: []string{"seed:1"}}, "http://seed:1", "http://member:2"},
		"roots":             {client.Options{URLs: []string{"127.0.0.1:1"}, Roots: x509.NewCertPool()}, "https://127.0.0.1:1", "https://member:2"},
		"token":             {client.Options{URLs: []string{"seed:1"}, Token: "t"}, "https://seed:1", "https://member:2"},
		"token on loopback": {client.Options{URLs: []string{"127.0.0.1:1"}, TokenNow: func() string { return "t" }}, "http://127.0.0.1:1", "https://member:2"},
		"explicit http":     {client.Options{URLs: []string{"http://seed:1"}, Token: "t"}, "http://seed:1", "http://member:2"},
		"both schemes":      {client.Options{URLs: []string{"http://seed:1", "https://seed:3"}, Token: "t"}, "", "https://member:2"},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			node := must.Get(henge.Open(t.Context(), "node", henge.Options{Partitions: 8, ClientAddr: "member:2", Insecure: true, Seams: henge.Seams{FS: vfs.NewMem()}}))(t)
			defer func() { must.Do(t, node.Close()) }()
			must.Do(t, node.Ready(t.Context()))

			transport := &originRecorder{handler: node.Handler(), origins: make(map[string]bool)}
			tc.options.HTTP = &http.Client{Transport: transport}
			c := must.Get(client.New(tc.options))(t)
			for range 2 { // the first request starts the discovery
				must.Get(c.Bucket("default").Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)
				synctest.Wait()
			}
			must.Do(t, c.Close())

			if !transport.origins[tc.member] || tc.seed != "" && (!transport.origins[tc.seed] || len(transport.origins) != 2) {
				t.Errorf("requests went to %v, want %s and %s", transport.origins, tc.seed, tc.member)
			}
		}))
	}
}

// No HTTP client follows a redirect from https to http, although one of the caller's may follow others.
func TestCleartext_Redirect(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a request arrived in the clear, with Authorization %q", r.Header.Get("Authorization"))
	}))
	defer plain.Close()

	var hasFollowed atomic.Bool
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		target := "/moved"
		if r.URL.Path == target {
			hasFollowed.Store(true)
			target = plain.URL
		}
		http.Redirect(w, r, target, http.StatusTemporaryRedirect)
	}))
	defer secure.Close()

	c := openClient(t, client.Options{URLs: []string{secure.URL}, Pinned: true, Attempts: 1, Token: "t", HTTP: secure.Client()})
	_, err := c.Bucket("b").Get(t.Context(), "k", henge.ReadOptions{})
	if err == nil || !strings.Contains(err.Error(), "307") || !hasFollowed.Load() {
		t.Errorf("the get returned %v, want an error at the second redirect", err)
	}
}
