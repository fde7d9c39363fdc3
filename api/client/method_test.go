package client_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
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

// A proxy picks nodes of this release and of 0.13.0, which rejects a POST to a key, in turn.
func TestMethod_FallsBackAfterEach405(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t)
		var isOld atomic.Bool
		methods := make(chan string, 100)
		b := dialWithoutFrames(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "/keys/") && !asksForTime(r) {
				methods <- r.Method
			}
			if isOld.Load() {
				r.Header.Del(wire.Method)
			}

			// Like nginx, read the whole request first.
			r.Body = io.NopCloser(bytes.NewReader(must.Get(io.ReadAll(r.Body))(t)))
			recorded := httptest.NewRecorder()
			node.Handler().ServeHTTP(recorded, r)
			maps.Copy(w.Header(), recorded.Header())
			w.WriteHeader(recorded.Code)
			_, _ = w.Write(recorded.Body.Bytes()) // the client reports a lost response
		})).Bucket("default")

		wantMethods := func(method string) {
			t.Helper()
			want := []string{http.MethodPost}
			if isOld.Load() {
				want = append(want, method)
			}
			var got []string
			for len(methods) > 0 {
				got = append(got, <-methods)
			}
			if !slices.Equal(got, want) {
				t.Errorf("sent %q, want %q", got, want)
			}
		}

		for i, size := range []int{1, 1, 0, 0, 100 << 10, 100 << 10, 2 << 20, 2 << 20} {
			isOld.Store(i%2 == 0)
			value := bytes.Repeat([]byte{byte(i)}, size)
			must.Get(b.Put(t.Context(), "k", value, henge.WriteOptions{}))(t)
			wantMethods(http.MethodPut)
			stored := must.Get(node.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{}))(t)
			if got, ok := stored.Bytes(); !ok || !bytes.Equal(got, value) {
				t.Errorf("a put of %d bytes has stored %d", size, len(got))
			}

			// The rejected POST does not make the outcome of a failure unknown.
			_, err := b.Put(t.Context(), "k", value, henge.WriteOptions{W: 5})
			wantMethods(http.MethodPut)
			if err == nil || request.OutcomeOf(err) != request.None {
				t.Errorf("a put with an impossible quorum: %v, want the outcome none", err)
			}

			must.Get(b.Delete(t.Context(), "k", henge.WriteOptions{}))(t)
			wantMethods(http.MethodDelete)
		}
	})
}
