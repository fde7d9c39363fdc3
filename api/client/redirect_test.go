package client_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// followingTransport follows redirects by itself, as the transports of libraries for retries do.
type followingTransport struct{ client *http.Client }

func (f followingTransport) RoundTrip(r *http.Request) (*http.Response, error) { return f.client.Do(r) }

// A change fails if a redirect would turn it into a GET of its path, and works if the redirect keeps its method.
func TestRedirect_ChangeDoesNotBecomeRead(t *testing.T) {
	handler := openNode(t).Handler()
	must.Do(t, dial(t, handler).EnsureIndex(t.Context(), "default", "by-status", "status"))
	final := httptest.NewServer(handler)
	t.Cleanup(final.Close)

	for name, tc := range map[string]struct {
		status    int
		transport http.RoundTripper
		wantError string
	}{
		"301":                      {301, nil, "301"},
		"302":                      {302, nil, "302"},
		"303":                      {303, nil, "303"},
		"a transport that follows": {301, followingTransport{final.Client()}, "redirect"},
		"308":                      {308, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, final.URL+r.RequestURI, tc.status)
			}))
			t.Cleanup(proxy.Close)
			c := openClient(t, client.Options{URLs: []string{proxy.URL}, Pinned: true, Attempts: 1, HTTP: &http.Client{Transport: tc.transport}})
			must.Get(c.Settings(t.Context()))(t) // a read follows any redirect

			if tc.wantError == "" {
				if got := must.Get(c.SetBucket(t.Context(), "default", client.BucketChange{Owner: new("ann")}))(t); got.Owner != "ann" {
					t.Errorf("the owner is %q, want ann", got.Owner)
				}
				return
			}

			errs := map[string]error{"EnsureIndex": c.EnsureIndex(t.Context(), "default", "by-status", "other")}
			_, errs["SetSettings"] = c.SetSettings(t.Context(), client.SettingsChange{Strict: new(true)})
			_, errs["SetBucket"] = c.SetBucket(t.Context(), "default", client.BucketChange{Strict: new(true)})
			_, errs["OpenBucket"] = c.OpenBucket(t.Context(), "default", client.BucketSettings{Linearizable: true})
			_, errs["Put"] = c.Bucket("default").Put(t.Context(), "k", nil, client.WriteOptions{})
			for call, err := range errs {
				if err == nil || !strings.Contains(err.Error(), tc.wantError) {
					t.Errorf("%s returned %v, want an error with %q", call, err, tc.wantError)
				}
			}
		})
	}
}
