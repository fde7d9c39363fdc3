//go:build linux && long

package clients

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// writeCounts has the number of writes to keys that a proxy has received, by their form.
type writeCounts struct{ rejectedPosts, realMethods atomic.Int64 }

// actAsOldNode makes the nodes reject a POST to a key with 405 while isOld is set, as release 0.13.0 does.
func actAsOldNode(t *testing.T, proxies []*proxy, isOld *atomic.Bool) *writeCounts {
	counts := new(writeCounts)
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		switch {
		case !strings.Contains(r.URL.Path, "/keys/"):
		case r.Method == http.MethodPut, r.Method == http.MethodDelete:
			counts.realMethods.Add(1)
		case r.Method == http.MethodPost && isOld.Load():
			counts.rejectedPosts.Add(1)
			r.Header.Del(wire.Method)
		}
		return node.RoundTrip(r)
	})
	return counts
}

// wantFallbacks checks that the client has kept sending POSTs, and has used the real method only after 405.
func (c *writeCounts) wantFallbacks(t *testing.T, minRejections int64) {
	t.Helper()
	rejections := c.rejectedPosts.Load()
	fallbacks := c.realMethods.Load()
	if rejections < minRejections || fallbacks == 0 || fallbacks > rejections {
		t.Errorf("%d requests with the real method after %d rejections, of which there should be at least %d", fallbacks, rejections, minRejections)
	}
}

// During a rolling upgrade, a proxy may pick an old node for any request.
func TestMethod_FallsBackAfterEach405(t *testing.T) {
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})
	forEachLanguage(t, func(t *testing.T, language string) {
		var isOld atomic.Bool
		counts := actAsOldNode(t, proxies, &isOld)
		d := startDriver(t, language, proxiedConfig(proxies))

		sizes := []int{1, 1, 100 << 10, 100 << 10, 2 << 20, 2 << 20}
		for i, size := range sizes {
			isOld.Store(i%2 == 0)
			value := strings.Repeat(fmt.Sprint(i), size)
			d.ok(t, newCommand("put", model.LWWBucket, language, value))
			d.get(model.LWWBucket, language).wantValues(t, value)
			d.ok(t, newCommand("delete", model.LWWBucket, language, ""))
			d.get(model.LWWBucket, language).wantValues(t)
		}
		counts.wantFallbacks(t, int64(len(sizes)))
	})
}

// A page on another origin falls back too, which takes a 405 that it can read.
func TestBrowser_FallsBackAfter405(t *testing.T) {
	program := findChromium(t)
	_, proxies := startCluster(t, cluster.Options{Nodes: 1, Args: []string{"--web-host=127.0.0.1"}})
	var isOld atomic.Bool
	isOld.Store(true)
	counts := actAsOldNode(t, proxies, &isOld)

	result := runInChromium(t, program, fmt.Sprintf(`
const bucket = new Bucket(%q, %q, { timeout: 30_000 })
await bucket.put('k', 'milk')
const stored = await bucket.get('k')
await bucket.delete('k')
return stored + ' ' + (await bucket.get('k') ?? 'deleted')`, proxies[0].url, model.LWWBucket))
	if result != "milk deleted" {
		t.Errorf("the page returned: %s", result)
	}
	counts.wantFallbacks(t, 2)
}
