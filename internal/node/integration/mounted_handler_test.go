package integration

import (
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
	options := henge.Options{Partitions: 8, Logger: slog.New(slog.DiscardHandler), Seams: henge.Seams{FS: vfs.NewMem(), Clock: c}}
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

// Behind an http.ServeMux, plain HTTP clients can write, and Henge's clients reach every key. The in-memory server of
// httptest counts as the node's own machine.
func TestHandler_BehindServeMux(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openMountedNode(t, clock.System{})
		mux := http.NewServeMux()
		mux.Handle("/v1/", node.Handler())
		plain := httptest.NewTestServer(t, mux).Client()

		for _, method := range []string{http.MethodPut, http.MethodDelete} {
			if got := send(t, plain, method, "http://www.example.com/v1/buckets/default/keys/alice"); got.status != http.StatusNoContent {
				t.Errorf("%s returned %+v, want 204", method, got)
			}
		}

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
	})
}
