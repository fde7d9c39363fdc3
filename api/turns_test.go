package api_test

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
)

// A read with Update-Age is rejected while older updates keep the key busy, and a read without it is served.
func TestGet_Contended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = "/v1/buckets/default/keys/tea"
		h := openNode(t).Handler()
		read := func(method, age string) *http.Request {
			r := newRequest(method, path, "")
			r.Header.Set(wire.ReadIntent, wire.IntentUpdate)
			if age != "" {
				r.Header.Set(wire.UpdateAge, age)
			}
			return r
		}
		requireStatus(t, doRequest(t, h, newRequest("PUT", path, "1")), 204)
		requireStatus(t, doRequest(t, h, read("GET", "soon")), 400)

		// A failed condition makes the key contended, and three old updates then take all its turns.
		create := newRequest("PUT", path, "1")
		create.Header.Set("If-None-Match", "*")
		requireStatus(t, doRequest(t, h, create), 412)
		var isDone atomic.Bool
		var wg sync.WaitGroup
		defer wg.Wait()
		defer isDone.Store(true)
		for range 3 {
			wg.Go(func() {
				for !isDone.Load() {
					doRequest(t, h, read("GET", "60000"))
					time.Sleep(20 * time.Millisecond)
					doRequest(t, h, newRequest("PUT", path, "2"))
				}
			})
		}
		synctest.Wait()

		if p := decodeProblem(t, requireStatus(t, doRequest(t, h, read("GET", "1")), 409)); p.Code != "contended" {
			t.Errorf("code %q, want contended", p.Code)
		}
		requireStatus(t, doRequest(t, h, read("HEAD", "1")), 409)
		requireStatus(t, doRequest(t, h, read("GET", "")), 200)
		requireStatus(t, doRequest(t, h, read("GET", "120000")), 200)
	})
}
