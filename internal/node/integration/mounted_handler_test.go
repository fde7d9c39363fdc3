package integration

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// pausingClock can advance without running its timers, which is how a process experiences a pause.
type pausingClock struct {
	clock.System
	paused atomic.Int64
}

func (c *pausingClock) Now() time.Time { return time.Now().Add(time.Duration(c.paused.Load())) }

func openMountedNode(t *testing.T, c clock.Clock) *henge.Node {
	t.Helper()
	options := henge.Options{Partitions: 8, Insecure: true, Logger: slog.New(slog.DiscardHandler), Seams: henge.Seams{FS: vfs.NewMem(), Clock: c}}
	node := must.Get(henge.Open(t.Context(), "node", options))(t)
	t.Cleanup(func() { must.Do(t, node.Close()) })
	must.Do(t, node.Ready(t.Context()))
	return node
}

// putPlain sends a put as a program without a Henge client would, and returns the status.
func putPlain(t *testing.T, c *http.Client, key string) int {
	t.Helper()
	put := must.Get(http.NewRequest(http.MethodPut, "http://localhost/v1/buckets/default/keys/"+key, strings.NewReader("v")))(t)
	response, err := c.Do(put)
	must.Do(t, err)
	must.Do(t, response.Body.Close())
	return response.StatusCode
}

// A server without ConnContext rejects a write that may have timed out during a pause, and accepts writes again afterwards.
func TestHandler_PauseWithoutConnContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		processClock := new(pausingClock)
		plain := httptest.NewTestServer(t, openMountedNode(t, processClock).Handler()).Client()

		processClock.paused.Store(int64(5 * time.Second))
		if status := putPlain(t, plain, "k"); status != http.StatusServiceUnavailable {
			t.Errorf("the put from before the pause got the status %d, want 503", status)
		}

		time.Sleep(2 * time.Second)
		if status := putPlain(t, plain, "k"); status != http.StatusNoContent {
			t.Errorf("a later put got the status %d, want 204", status)
		}
	})
}

// Behind an http.ServeMux, no write reaches another key than the one that its client has named.
func TestHandler_BehindServeMux(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openMountedNode(t, clock.System{})
		mux := http.NewServeMux()
		mux.Handle("/v1/", node.Handler())
		plain := httptest.NewTestServer(t, mux).Client()

		if status := putPlain(t, plain, "a//b"); status != http.StatusBadRequest {
			t.Errorf("the redirected put got the status %d, want 400", status)
		}

		// Henge's clients keep working.
		c := must.Get(client.New(client.Options{URLs: []string{"http://localhost"}, Pinned: true, HTTP: plain}))(t)
		defer func() { must.Do(t, c.Close()) }()
		must.Get(c.CreateBucket(t.Context(), "stock", henge.BucketChange{Linearizable: new(true)}))(t)
		for _, bucket := range []string{"default", "stock"} {
			for _, key := range []string{"plain", "a//b"} {
				must.Get(c.Bucket(bucket).Put(t.Context(), key, []byte("v"), henge.WriteOptions{IfNoneMatch: "*"}))(t)
				must.Get(node.Bucket(bucket).Get(t.Context(), key, henge.ReadOptions{}))(t)
				must.Get(c.Bucket(bucket).Delete(t.Context(), key, henge.WriteOptions{}))(t)
			}
		}

		if _, err := node.Bucket("default").Get(t.Context(), "a/b", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Errorf("the get of the cleaned key returned %v, want %v", err, henge.ErrNotFound)
		}
	})
}

// A mux also redirects to a pattern that matches only one segment of a key.
func TestHandler_BehindServeMuxRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openMountedNode(t, clock.System{})
		mux := http.NewServeMux()
		mux.Handle("PUT /v1/buckets/{bucket}/keys/{key}", node.Handler())

		if status := putPlain(t, httptest.NewTestServer(t, mux).Client(), "/a"); status != http.StatusBadRequest {
			t.Errorf("the redirected put got the status %d, want 400", status)
		}
		if _, err := node.Bucket("default").Get(t.Context(), "a", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Errorf("the get of the cleaned key returned %v, want %v", err, henge.ErrNotFound)
		}
	})
}

// A client without retries sends no deadlines, by which the handler could distinguish it from a plain HTTP client.
func TestHandler_SingleAttemptBehindServeMux(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mux := http.NewServeMux()
		mux.Handle("/v1/", openMountedNode(t, clock.System{}).Handler())
		plain := httptest.NewTestServer(t, mux).Client()

		c := must.Get(client.New(client.Options{URLs: []string{"http://localhost"}, Pinned: true, HTTP: plain, Attempts: 1}))(t)
		defer func() { must.Do(t, c.Close()) }()
		for _, key := range []string{"plain", "a/b", "a//b"} {
			must.Get(c.Bucket("default").Put(t.Context(), key, []byte("v"), henge.WriteOptions{}))(t)
			must.Get(c.Bucket("default").Delete(t.Context(), key, henge.WriteOptions{}))(t)
		}
	})
}

// Routers such as chi also set the pattern of a request, but do not clean its path.
func TestHandler_BehindOtherRouter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := openMountedNode(t, clock.System{}).Handler()
		server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Pattern = "/v1/*"
			handler.ServeHTTP(w, r)
		}))

		if status := putPlain(t, server.Client(), "a//b"); status != http.StatusNoContent {
			t.Errorf("the put got the status %d, want 204", status)
		}
	})
}
