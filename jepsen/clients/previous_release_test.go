//go:build linux && long

package clients

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// The clients work with the nodes of both releases during a rolling upgrade.
func TestPreviousRelease_MixedCluster(t *testing.T) {
	must.SkipUnlessLong(t)
	c := cluster.Run(t, cluster.Options{Binary: cluster.PreviousRelease.Built(t)})
	output(t, c.Command(t.Context(), "settings", "set", "timeout_ms=10000")) // independent of this machine's speed
	for name, flag := range bucketKinds {
		output(t, c.Command(t.Context(), "bucket", "create", name, flag))
	}

	upgraded, previous := c.Nodes()[0], c.Nodes()[1]
	must.Do(t, upgraded.Stop(t.Context()))
	upgraded.Use(cluster.Built(t))
	must.Do(t, upgraded.Start(t.Context()))

	forEachLanguage(t, func(t *testing.T, language string) {
		t.Run("Writes", func(t *testing.T) { testWritesToPrevious(t, language, previous) })
		t.Run("RetryOnPrevious", func(t *testing.T) { testRetryOnOtherNode(t, language, upgraded, previous) })
		t.Run("RetryOnUpgraded", func(t *testing.T) { testRetryOnOtherNode(t, language, previous, upgraded) })
		t.Run("ArrayOfEdits", func(t *testing.T) { testArrayWithAnyCoordinator(t, language, upgraded) })
	})
}

// Each kind of write can be the one from which a client learns that its node is older.
func testWritesToPrevious(t *testing.T, language string, n *cluster.Node) {
	const bucket = model.LWWBucket
	key := t.Name()
	newClient := func() driver { return startDriver(t, language, config{URLs: []string{n.URL}, isProxied: true}) }
	reader := newClient()

	for _, size := range []int{2 << 20, 100 << 10, 1} {
		value := strings.Repeat("x", size)
		newClient().ok(t, newCommand("put", bucket, key, value))
		reader.get(bucket, key).wantValues(t, value)
	}

	// A batch fetches the time, so that the rejected request has a deadline. It must not make the outcome unknown.
	d := newClient()
	d.ok(t, command{Op: "batch", Bucket: bucket, Items: []command{newCommand("put", bucket, key, "y")}})
	d(newCommand("put", bucket, key, "z").with(writeOptions{IfNoneMatch: "*"})).wantError(t, "precondition_failed", "none")

	newClient().ok(t, newCommand("renew", bucket, key, "").with(writeOptions{TTL: "1h"}))
	if got := reader.get(bucket, key); len(got.Siblings) != 1 || got.Siblings[0].Expires.IsZero() {
		t.Errorf("after a renewal, the key is %+v", got)
	}
	newClient().ok(t, newCommand("delete", bucket, key, ""))
	reader.get(bucket, key).wantValues(t)
}

// A load balancer loses the response of one node, and passes the retry to another. The write counts once.
func testRetryOnOtherNode(t *testing.T, language string, first, second *cluster.Node) {
	key := t.Name()
	secondHost := must.Get(url.Parse(second.URL))(t).Host
	for _, write := range []command{
		newCommand("patch", model.DocumentBucket, key, `{"inc":{"count":1}}`),
		newCommand("increment", model.CounterBucket, key, ""),
	} {
		balancer := []*proxy{startProxy(t, first)}
		retries := loseNextResponse(t, balancer, func(r *http.Request, _ http.RoundTripper) (*http.Response, error) {
			r.URL.Host = secondHost
			return balancer[0].node.RoundTrip(r)
		})

		d := startDriver(t, language, proxiedConfig(balancer))
		d.ok(t, write)
		d.get(write.Bucket, key).wantCount(t, 1)
		if retries.Load() == 0 {
			t.Errorf("%s was not retried", write.Op)
		}
	}
}

// An upgraded node accepts an array of edits, although older nodes coordinate most keys.
func testArrayWithAnyCoordinator(t *testing.T, language string, n *cluster.Node) {
	const bucket = model.DocumentBucket
	d := startDriver(t, language, config{URLs: []string{n.URL}, isProxied: true})
	for i := range 10 {
		key := fmt.Sprint(t.Name(), i)
		d.ok(t, newCommand("patch", bucket, key, `[{"set":{"count":10}},{"inc":{"count":1}}]`))
		inBatch := newCommand("patch", bucket, key, `[{"drop":["other"]},{"inc":{"count":1}}]`)
		d.ok(t, command{Op: "batch", Bucket: bucket, Items: []command{inBatch}})
		d.get(bucket, key).wantCount(t, 12)
	}
}
