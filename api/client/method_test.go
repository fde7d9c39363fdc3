package client_test

import (
	"errors"
	"net/http"
	"net/http/cookiejar"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// dialWithoutFrames returns a client that sends all requests through net/http, as it does behind a proxy.
func dialWithoutFrames(t *testing.T, h http.Handler) *client.Client {
	t.Helper()
	o := serveInMemory(t, h)
	o.Pinned = true
	o.HTTP.Jar = &cookiejar.Jar{}
	return openClient(t, o)
}

// The writes that must not arrive twice use no method that a proxy would resend.
func TestMethod_WritesArePosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t).Handler()
		c := dialWithoutFrames(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut || r.Method == http.MethodDelete {
				t.Errorf("a proxy could resend %s %s", r.Method, r.URL.Path)
			}
			node.ServeHTTP(w, r)
		}))

		b := c.Bucket("default")
		must.Get(b.Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}))(t)
		must.Get(b.Delete(t.Context(), "k", henge.WriteOptions{}))(t)
		if _, err := c.RotateToken(t.Context(), "missing", client.TokenChange{}); !errors.Is(err, request.ErrNoToken) {
			t.Errorf("rotation of a missing token: %v, want ErrNoToken", err)
		}
	})
}
