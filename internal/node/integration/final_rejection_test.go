package integration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A put with a list in If-None-Match that has lost a race and was rejected as final is not stored when it arrives again,
// although its condition still holds.
func TestFinalRejection_DerivedCondition(t *testing.T) {
	addLatency := func(o *henge.Options) { o.Seams.Network = countingNetwork(o.Seams.Network, new(atomic.Int64)) }
	withClusterOptions(t, 3, addLatency, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), "stock", henge.BucketChange{Linearizable: new(true)}))(t)
		time.Sleep(time.Second)
		must.Get(c.nodes[0].Bucket("stock").Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)

		put := func(client int) *httptest.ResponseRecorder {
			r := httptest.NewRequest(http.MethodPut, "http://127.0.0.1/v1/buckets/stock/keys/k", strings.NewReader("v"))
			r.Header.Set("If-None-Match", `"a", "b"`)
			r.Header.Set("Idempotency-Key", fmt.Sprint("put-", client))
			w := httptest.NewRecorder()
			c.nodes[client%len(c.nodes)].Handler().ServeHTTP(w, r)
			return w
		}

		var responses [6]*httptest.ResponseRecorder
		var wg sync.WaitGroup
		for client := range responses {
			wg.Go(func() { responses[client] = put(client) })
		}
		wg.Wait()

		rejected := 0
		for client, first := range responses {
			if !strings.Contains(first.Body.String(), `"final"`) {
				continue
			}
			rejected++
			if again := put(client); again.Code != http.StatusPreconditionFailed {
				t.Errorf("put %d was rejected as final, but its copy got status %d", client, again.Code)
			}
		}
		if rejected == 0 {
			t.Errorf("no put lost the race; the first response is %d %s", responses[0].Code, responses[0].Body)
		}
	})
}
