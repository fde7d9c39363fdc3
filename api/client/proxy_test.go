package client_test

import (
	"compress/gzip"
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"unicode"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// pathCleaningProxy decodes and cleans paths, as nginx does if proxy_pass has a path.
func pathCleaningProxy(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cleaned := path.Clean(r.URL.Path)
		if strings.HasSuffix(r.URL.Path, "/") {
			cleaned += "/"
		}
		r = r.Clone(r.Context())
		r.URL = &url.URL{Path: cleaned, RawQuery: r.URL.RawQuery}
		h.ServeHTTP(w, r)
	})
}

// Behind a proxy that rewrites paths, a request either reaches its own key or is rejected. It never affects another
// key.
func TestProxy_PathCleaning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t)
		c := dialInBubble(t, pathCleaningProxy(node.Handler()))
		b, direct := c.Bucket("default"), node.Bucket("default")

		// Store the keys at which the rewritten paths would arrive.
		for _, key := range []string{"y", "a/b", "a", "b", "victim"} {
			must.Get(direct.Put(t.Context(), key, []byte("before"), henge.WriteOptions{}))(t)
		}
		must.Get(node.Bucket("victim").Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)

		// Every request whose path the proxy changes is rejected.
		for _, key := range []string{"x/../y", "a//b", "/a", "./a", "a/./b", "a/..", "../../victim", "../../victim/keys/k", "..//..//victim", "//"} {
			_, err := b.Put(t.Context(), key, []byte("after"), henge.WriteOptions{})
			wantBadKey(t, "put", key, err)
			_, err = b.Get(t.Context(), key, henge.ReadOptions{})
			wantBadKey(t, "get", key, err)
			_, err = b.Get(t.Context(), key, henge.ReadOptions{NoValue: true})
			wantBadKey(t, "head", key, err)
			_, err = b.Delete(t.Context(), key, henge.WriteOptions{})
			wantBadKey(t, "delete", key, err)
			_, err = c.Explain(t.Context(), "default", key)
			wantBadKey(t, "explain", key, err)
		}

		// None of them has reached another key or bucket.
		for _, key := range []string{"y", "a/b", "a", "b", "victim"} {
			value, err := direct.Get(t.Context(), key, henge.ReadOptions{})
			if data, _ := value.Bytes(); err != nil || string(data) != "before" {
				t.Errorf("%q has value %q, %v", key, data, err)
			}
		}
		if _, err := node.Bucket("victim").Get(t.Context(), "k", henge.ReadOptions{}); err != nil {
			t.Errorf("key in the bucket targeted by path traversal: %v", err)
		}

		// Unusual keys work if the proxy does not change them.
		for _, key := range []string{"a/b", "a/", "user:1", "%2F", "a+b c", "é\xff\x00", "?;#", "...", "a/...b", `\..\`} {
			if _, err := b.Put(t.Context(), key, []byte(key), henge.WriteOptions{}); err != nil {
				t.Errorf("put of %q, which the proxy leaves intact: %v", key, err)
			}
			value, err := direct.Get(t.Context(), key, henge.ReadOptions{})
			if data, _ := value.Bytes(); err != nil || string(data) != key {
				t.Errorf("%q has value %q, %v", key, data, err)
			}
		}
	})
}

func wantBadKey(t *testing.T, opName, key string, err error) {
	t.Helper()
	if !errors.Is(err, request.ErrBadKey) || request.OutcomeOf(err) != request.None {
		t.Errorf("%s of %q: %v; want ErrBadKey", opName, key, err)
	}
}

// headerDroppingProxy removes matching headers from requests and responses.
func headerDroppingProxy(h http.Handler, drops func(name string, _ []string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maps.DeleteFunc(r.Header, drops)
		recorded := httptest.NewRecorder()
		h.ServeHTTP(recorded, r)
		maps.Copy(w.Header(), recorded.Header())
		maps.DeleteFunc(w.Header(), drops)
		w.WriteHeader(recorded.Code)
		_, _ = w.Write(recorded.Body.Bytes())
	})
}

// isDroppedByNginx reports whether nginx drops a header by default.
func isDroppedByNginx(name string, _ []string) bool {
	return strings.ContainsFunc(name, func(r rune) bool { return r != '-' && !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

func TestProxy_MetadataPreserved(t *testing.T) {
	meta := map[string]string{"user_id": "7", "v1.2": "a&b=c, ü", "_": "+ %", "team": "a"}
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t)
		for name, h := range map[string]http.Handler{
			"a proxy that drops unusual names": headerDroppingProxy(node.Handler(), isDroppedByNginx),
			"a released node":                  headerDroppingProxy(node.Handler(), func(name string, _ []string) bool { return name == wire.Meta }),
			"no proxy":                         node.Handler(),
		} {
			b := dialInBubble(t, h).Bucket("default")
			must.Get(b.Put(t.Context(), name, []byte("v"), henge.WriteOptions{Meta: meta}))(t)
			stored := must.Get(node.Bucket("default").Get(t.Context(), name, henge.ReadOptions{}))(t)
			got := must.Get(b.Get(t.Context(), name, henge.ReadOptions{}))(t)
			for from, s := range map[string][]henge.Sibling{"stored": stored.Siblings, "read": got.Siblings} {
				if diff := cmp.Diff(meta, s[0].Meta); diff != "" {
					t.Errorf("by %s, %s (-want +got):\n%s", name, from, diff)
				}
			}
		}
	})
}

// compressingProxy gzips responses if the client accepts gzip or sends no Accept-Encoding (RFC 9110, 12.5.3), or
// unconditionally if always is set. A non-nil tag rewrites ETags.
func compressingProxy(h http.Handler, always bool, tag func(string) string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		recorded := httptest.NewRecorder()
		h.ServeHTTP(recorded, r)
		maps.Copy(w.Header(), recorded.Header())
		accepted := r.Header["Accept-Encoding"]
		compress := always || accepted == nil || strings.Contains(accepted[0], "gzip")
		if old := recorded.Header().Get("Etag"); old != "" && (compress || tag != nil) {
			w.Header().Set("Etag", "W/"+old)
			if tag != nil {
				w.Header().Set("Etag", tag(old))
			}
		}
		if !compress || recorded.Body.Len() == 0 {
			w.WriteHeader(recorded.Code)
			_, _ = w.Write(recorded.Body.Bytes()) // the client may have disconnected
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Del("Content-Length")
		w.WriteHeader(recorded.Code)
		gz := gzip.NewWriter(w)
		_, _ = gz.Write(recorded.Body.Bytes()) // as above
		_ = gz.Close()                         // as above
	})
}

// Behind a proxy that compresses responses or rewrites ETags, values and preconditions either work or fail with an
// error. They are never silently altered.
func TestProxy_CompressionAndETags(t *testing.T) {
	for name, tc := range map[string]struct {
		always       bool
		tag          func(string) string
		read, writes error // expected errors of a get, and of a put with a stale ETag
	}{
		"compresses if accepted": {read: nil, writes: request.ErrPrecondition},
		"always compresses":      {always: true, read: client.ErrMalformedResponse},
		"weakens ETags":          {tag: func(tag string) string { return "W/" + tag }, writes: request.ErrBadValue},
		"strips ETags":           {tag: func(string) string { return "" }, writes: request.ErrBadValue},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			node := openNode(t)
			direct := node.Bucket("default")
			for _, jar := range []http.CookieJar{nil, &cookiejar.Jar{}} { // with a jar, all requests use net/http
				o := serveInMemory(t, compressingProxy(node.Handler(), tc.always, tc.tag))
				o.Pinned, o.HTTP.Jar = true, jar

				// A proxy that rewrites responses does not accept the upgrade to frames.
				transport, _ := o.HTTP.Transport.(*http.Transport)
				dial := transport.DialContext
				transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }

				c := openClient(t, o)
				must.Get(direct.Put(t.Context(), "k", []byte("milk"), henge.WriteOptions{}))(t)
				value, err := c.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{})
				if !errors.Is(err, tc.read) {
					t.Fatalf("get: %v, want %v", err, tc.read)
				}
				if tc.read != nil {
					continue
				}
				if data, _ := value.Bytes(); string(data) != "milk" {
					t.Errorf("the value is %q, want milk", data)
				}
				must.Get(direct.Put(t.Context(), "k", []byte("concurrent write"), henge.WriteOptions{}))(t)
				_, err = c.Bucket("default").Put(t.Context(), "k", []byte("honey"), henge.WriteOptions{IfMatch: value.ETag})
				if !errors.Is(err, tc.writes) {
					t.Errorf("put with a stale ETag: %v, want %v", err, tc.writes)
				}
			}
		}))
	}
}
