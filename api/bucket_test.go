package api_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const carts = "/v1/buckets/carts"

func decodeJSON[T any](t *testing.T, a *testResponse) T {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(a.body), &v); err != nil {
		t.Fatalf("%q: %v", a.body, err)
	}
	return v
}

func TestBucket_CreateGetUpdate(t *testing.T) {
	h := openNode(t)
	made := decodeJSON[wire.Bucket](t, requireStatus(t, doRequest(t, h.Handler(), newRequest("PUT", carts, `{"policy":"lww","owner":"shop","w":"all","sync":false}`)), 200))
	want := wire.Bucket{Name: "carts", Generation: 2, Policy: "lww", Owner: "shop", R: "default", W: "all", TTL: "none"}
	if diff := cmp.Diff(want, made); diff != "" {
		t.Errorf("(-want +created):\n%s", diff)
	}
	requireStatus(t, doRequest(t, h.Handler(), newRequest("PUT", carts, `{"owner":"till","require_context":true,"r":"one","w":"default","ttl":"90s"}`)), 200)
	want.Owner, want.RequireContext, want.R, want.W = "till", true, "1", "default"
	want.TTL = "1m30s"
	if diff := cmp.Diff(want, decodeJSON[wire.Bucket](t, requireStatus(t, doRequest(t, h.Handler(), newRequest("GET", carts, "")), 200))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	all := decodeJSON[wire.Buckets](t, requireStatus(t, doRequest(t, h.Handler(), newRequest("GET", "/v1/buckets", "")), 200))
	if len(all.Buckets) != 2 || all.Buckets[0] != want || all.Buckets[1].Name != "default" {
		t.Errorf("bucket list: %+v", all)
	}
	p := decodeProblem(t, requireStatus(t, doRequest(t, h.Handler(), newRequest("PUT", carts+"/keys/k", "v")), 428))
	if p.Code != "context_required" || !strings.Contains(p.Detail, "till") {
		t.Errorf("put without context: %+v; want the owner in the detail", p)
	}
}

func TestBucket_InvalidRequests(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", carts, `{"policy":"lww","owner":"shop"}`, "If-None-Match", "*")), 200)
	for name, tc := range map[string]struct {
		body   string
		header []string
		status int
		detail string
	}{
		"change of policy":             {`{"policy":"siblings"}`, nil, 409, "cannot be changed"},
		"create with another policy":   {`{"policy":"siblings"}`, []string{"If-None-Match", "*"}, 409, "owner shop"},
		"create with other properties": {`{"owner":"other"}`, []string{"If-None-Match", "*"}, 409, "henge bucket set carts"},
		"create with equal properties": {`{"policy":"lww","owner":"shop"}`, []string{"If-None-Match", "*"}, 200, ""},
		"same policy":                  {`{"policy":"lww"}`, nil, 200, ""},
		"nothing":                      {``, nil, 200, ""},
		"unknown policy":               {`{"policy":"newest"}`, nil, 400, "newest"},
		"invalid count":                {`{"r":"two"}`, nil, 400, "two"},
		"count above the replicas":     {`{"r":"4"}`, nil, 400, "there are 3 replicas"},
		"unknown property":             {`{"ownr":"me"}`, nil, 400, "ownr"},
		"not JSON":                     {`owner: me`, nil, 400, "body"},
		"two documents":                {`{} {}`, nil, 400, "more than one"},
		"owner of 256 bytes":           {`{"owner":"` + strings.Repeat("o", 256) + `"}`, nil, 400, "256 bytes"},
		"body over the limit":          {`{"owner":"` + strings.Repeat("o", 1<<20) + `"}`, nil, 413, "limit"},
		"entity tag condition":         {`{}`, []string{"If-Match", `"t"`}, 400, "want *"},
		"contradictory conditions":     {`{}`, []string{"If-Match", "*", "If-None-Match", "*"}, 400, "contradicts"},
		"update of an existing bucket": {`{"owner":"shop"}`, []string{"If-Match", "*"}, 200, ""},
	} {
		t.Run(name, func(t *testing.T) {
			a := requireStatus(t, doRequest(t, h, newRequest("PUT", carts, tc.body, tc.header...)), tc.status)
			if tc.status != 200 {
				if p := decodeProblem(t, a); !strings.Contains(p.Detail, tc.detail) || p.Outcome != request.None {
					t.Errorf("%+v: want %q", p, tc.detail)
				}
			}
		})
	}
	missing := "/v1/buckets/none"
	for _, r := range []*http.Request{newRequest("GET", missing, ""), newRequest("PUT", missing, `{}`, "If-Match", "*")} {
		if p := decodeProblem(t, requireStatus(t, doRequest(t, h, r), 404)); !strings.Contains(p.Detail, "henge bucket create none") {
			t.Errorf("%s of a missing bucket: %+v", r.Method, p)
		}
	}
	for _, r := range []*http.Request{newRequest("PUT", "/v1/buckets/No.Way", "{}"), newRequest("GET", "/v1/buckets/No.Way", ""), newRequest("GET", carts+"?r=1", ""), newRequest("GET", "/v1/buckets?r=1", "")} {
		requireStatus(t, doRequest(t, h, r), 400)
	}
	requireStatus(t, doRequest(t, h, newRequest("POST", carts, "")), 405)
}

func TestBucket_Drop(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", carts, `{}`)), 200)
	requireStatus(t, doRequest(t, h, newRequest("PUT", carts+"/keys/k", "v")), 204)
	for name, r := range map[string]*http.Request{
		"request body": newRequest("DELETE", carts, "{}"), "generation 0": newRequest("DELETE", carts+"?generation=0", ""), "non-numeric generation": newRequest("DELETE", carts+"?generation=x", ""),
		"unsupported parameter": newRequest("DELETE", carts+"?w=1", ""), "invalid name": newRequest("DELETE", "/v1/buckets/No.Way", ""),
	} {
		if got := doRequest(t, h, r).StatusCode; got != 400 {
			t.Errorf("%s: %d, want 400", name, got)
		}
	}
	requireStatus(t, doRequest(t, h, newRequest("DELETE", carts+"?generation=77", "")), 204) // another generation, so nothing is dropped
	requireStatus(t, doRequest(t, h, newRequest("GET", carts+"/keys/k", "")), 200)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", carts+"?generation=2", "")), 204)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", carts+"?generation=2", "")), 204) // a retry succeeds
	requireStatus(t, doRequest(t, h, newRequest("GET", carts, "")), 404)
	requireStatus(t, doRequest(t, h, newRequest("GET", carts+"/keys/k", "")), 404)
	if p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("DELETE", carts, "")), 404)); p.Code != "no_bucket" {
		t.Errorf("drop of a missing bucket: %+v", p)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", carts, `{"policy":"lww"}`)), 200)
	never := requireStatus(t, doRequest(t, h, newRequest("GET", carts+"/keys/never", "")), 404).Header.Get(wire.Context)
	if a := requireStatus(t, doRequest(t, h, newRequest("GET", carts+"/keys/k", "")), 404).Header.Get(wire.Context); len(a) != len(never) { // any write to the key would lengthen its context
		t.Error("the recreated bucket has history of the dropped bucket's key")
	}
}

func TestSettings_GetAndUpdate(t *testing.T) {
	h := openNode(t).Handler()
	const path = "/v1/cluster/settings"
	want := wire.Settings{AutoBuckets: true, R: "default", W: "default", Sync: true, PlainPeers: true, Anonymous: "default", LimitFallbacks: true}
	if got := decodeJSON[wire.Settings](t, requireStatus(t, doRequest(t, h, newRequest("GET", path, "")), 200)); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", path, `{"auto_buckets":false,"auto_join":true,"transfer_mibps":32,"silent_ms":1000,"w":"one","sync":false,"timeout_ms":2000,"skew_ms":20000}`)), 200)
	want = wire.Settings{AutoJoin: true, R: "default", W: "1", TransferMiBps: 32, SilentMillis: 1000, TimeoutMillis: 2000, SkewMillis: 20000, PlainPeers: true, Anonymous: "default", LimitFallbacks: true}
	if got := decodeJSON[wire.Settings](t, requireStatus(t, doRequest(t, h, newRequest("GET", path, "")), 200)); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/b/keys/k", "v")), 404))
	if !strings.Contains(p.Detail, "henge bucket create b") {
		t.Errorf("unknown bucket: %+v", p)
	}
	for body, status := range map[string]int{
		`{"transfer_mibps":-1}`: 400, `{"w":"4"}`: 400, `{"auto":true}`: 400, `{"w":"` + strings.Repeat("1", 1<<20) + `"}`: 413,
	} {
		requireStatus(t, doRequest(t, h, newRequest("PUT", path, body)), status)
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", path+"?x=1", "")), 400)
	requireStatus(t, doRequest(t, h, newRequest("PUT", path+"?x=1", "{}")), 400)
}

// Until the node has a cluster state, bucket and settings requests fail with a retryable 503.
func TestBucket_NotReady(t *testing.T) {
	h := newServer(t, &fakeNode{err: request.ErrNotReady, stored: ring.Bucket{Name: "carts"}})
	for _, r := range []*http.Request{
		newRequest("GET", "/v1/buckets", ""), newRequest("GET", carts, ""), newRequest("PUT", carts, "{}"), newRequest("DELETE", carts, ""),
		newRequest("GET", "/v1/cluster/settings", ""), newRequest("PUT", "/v1/cluster/settings", "{}"),
	} {
		p := decodeProblem(t, requireStatus(t, doRequest(t, h, r), 503))
		if !p.Retryable {
			t.Errorf("%s %s: %+v", r.Method, r.URL, p)
		}
	}
}
