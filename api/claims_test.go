package api_test

import (
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The route reveals the bucket of the records, and none of their keys, which the contract would reject.
func TestClaims_Summary(t *testing.T) {
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
	must.Do(t, node.Ready(t.Context()))
	h := node.Handler()
	state := []byte(`{"records":"users","cursor":"alice","written":["Ym9i"]}`)
	must.Get(node.Bucket("emails").Put(t.Context(), claimstate.Key, state, henge.WriteOptions{}))(t)

	for bucket, want := range map[string]wire.Claims{"emails": {Exist: true, Records: "users"}, "default": {}, "missing": {}} {
		response := requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/"+bucket+"/claims", "")), 200)
		if got := decodeJSON[wire.Claims](t, response); got != want {
			t.Errorf("%s: got %+v, want %+v", bucket, got, want)
		}
	}

	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/Emails/claims", "")), 400)
	must.Do(t, node.Close())
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/emails/claims", "")), 503)
}
