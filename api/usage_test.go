package api_test

import (
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func TestUsage_Quota(t *testing.T) {
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
	must.Do(t, node.Ready(t.Context()))
	h := node.Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/default", `{"quota_bytes":-1}`)), 400)
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/default", `{"quota_bytes":4}`)), 200)
	must.Get(node.Bucket("default").Put(t.Context(), "k", []byte("abc"), request.WriteOptions{}))(t)
	usage := decodeJSON[request.Usage](t, requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster/usage", "")), 200))
	if want := (request.BucketUsage{Name: "default", Keys: 1, Bytes: 4, Requests: 1, QuotaBytes: 4}); len(usage.Buckets) != 1 || usage.Buckets[0] != want || usage.Estimated {
		t.Errorf("usage is %+v", usage)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/default/keys/k", "abcd")), 409)
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster/usage?who=me", "")), 400)
	must.Do(t, node.Close())
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster/usage", "")), 503)
}
