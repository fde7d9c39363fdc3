package integration

import (
	"crypto/tls"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/client/admin"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring/secret"
)

// Under TLS, a change feed whose token is revoked ends as a complete HTTP response, and resuming it fails with 401.
func TestToken_RevokedFeedEndsCleanly(t *testing.T) {
	must.SkipUnlessLong(t)
	text := []byte(secret.New())
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{HTTP: "127.0.0.1:0", Secret: text, Partitions: 8}))(t)
	defer func() { must.Do(t, node.Close()) }()
	must.Do(t, node.Ready(t.Context()))
	url := "https://" + node.Addrs().HTTP
	root := must.Get(admin.New(text, client.Options{URLs: []string{url}, Timeout: time.Minute}))(t)
	defer func() { must.Do(t, root.Close()) }()
	must.Get(root.CreateBucket(t.Context(), "b", henge.BucketChange{Changes: new(true)}))(t)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: must.Get(secret.Parse(text))(t).Roots()}}
	defer transport.CloseIdleConnections()

	token := must.Get(root.CreateToken(t.Context(), "feed", client.TokenChange{Rights: []client.Grant{{Bucket: "b", Can: []string{"watch"}}}}))(t)
	request := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/v1/buckets/b/changes", nil))(t)
	request.Header = http.Header{"Authorization": {"Bearer " + token.Secret}, "Accept": {wire.NDJSON}}
	for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
		response, err := transport.RoundTrip(request)
		must.Do(t, err)
		if want == http.StatusOK {
			must.Do(t, root.RevokeToken(t.Context(), "feed"))
		}
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != want {
			t.Errorf("status %d, want %d; the body ended with %v", response.StatusCode, want, err)
		}
		must.Do(t, response.Body.Close())
	}
}
