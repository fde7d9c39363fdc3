//go:build linux && long

package clients

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"regexp"
	"testing"

	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// The packages report exactly what is known about a write.
func TestResults(t *testing.T) {
	t.Parallel()
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})
	for language := range scriptLanguages {
		t.Run(language, func(t *testing.T) {
			t.Run("UpdateWithoutWrite", func(t *testing.T) { testUpdateWithoutWrite(t, language, proxies) })
			t.Run("ReceiptWithoutETag", func(t *testing.T) { testReceiptWithoutETag(t, language, proxies) })
		})
	}
}

// An update whose read loses its connection has sent no write.
func testUpdateWithoutWrite(t *testing.T, language string, proxies []*proxy) {
	intercept(t, proxies, func(*http.Request, http.RoundTripper) (*http.Response, error) { return nil, errDisconnect })
	c := proxiedConfig(proxies)
	c.TimeoutMillis = 300
	startDriver(t, language, c)(newCommand("increment", model.CounterBucket, t.Name(), "")).wantError(t, "", "none")
}

var etagInBatch = regexp.MustCompile(`"etag":"[^"]*",`)

// A receipt keeps its context if it has no ETag, and the next update starts from what is stored.
func testReceiptWithoutETag(t *testing.T, language string, proxies []*proxy) {
	const bucket = model.DocumentBucket
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		response, err := node.RoundTrip(r)
		if err != nil || r.Method == http.MethodGet {
			return response, err
		}

		body, err := io.ReadAll(response.Body)
		err = errors.Join(err, response.Body.Close())
		response.Header.Del("ETag")
		response.Header.Del("Content-Length")
		response.Body = io.NopCloser(bytes.NewReader(etagInBatch.ReplaceAll(body, nil)))
		return response, err
	})

	key := t.Name()
	d := startDriver(t, language, proxiedConfig(proxies))
	put := newCommand("put", bucket, key, `{"count":1}`)
	for _, receipt := range []result{d.ok(t, put), d.ok(t, command{Op: "batch", Bucket: bucket, Items: []command{put}}).Items[0]} {
		if receipt.ETag != "" || receipt.Context == "" {
			t.Errorf("got the receipt %+v, want a context and no ETag", receipt)
		}
	}

	startDriver(t, "go", proxiedConfig(proxies)).ok(t, newCommand("patch", bucket, key, `{"inc":{"count":10}}`))
	d.ok(t, newCommand("increment", bucket, key, ""))
	d.get(bucket, key).wantCount(t, 12)
}
