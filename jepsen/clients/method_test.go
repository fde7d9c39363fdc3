//go:build linux && long

package clients

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// The writes of a key use no method that a proxy would resend, whatever their size.
func TestMethod_WritesArePosts(t *testing.T) {
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})
	forEachLanguage(t, func(t *testing.T, language string) {
		var posts atomic.Int64
		intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			switch {
			case !strings.Contains(r.URL.Path, "/keys/"):
			case r.Method == http.MethodPut, r.Method == http.MethodDelete:
				t.Errorf("a proxy could resend %s %s", r.Method, r.URL.Path)
			case r.Method == http.MethodPost:
				posts.Add(1)
			}
			return node.RoundTrip(r)
		})
		d := startDriver(t, language, proxiedConfig(proxies))

		sizes := []int{1, 100 << 10, 2 << 20}
		for i, size := range sizes {
			value := strings.Repeat(fmt.Sprint(i), size)
			d.ok(t, newCommand("put", model.LWWBucket, language, value))
			d.get(model.LWWBucket, language).wantValues(t, value)
			d.ok(t, newCommand("delete", model.LWWBucket, language, ""))
			d.get(model.LWWBucket, language).wantValues(t)
		}
		if got := posts.Load(); got < int64(2*len(sizes)) {
			t.Errorf("saw %d writes, want a put and a delete of each size", got)
		}
	})
}
