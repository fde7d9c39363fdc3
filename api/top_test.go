package api_test

import (
	"context"
	"maps"
	"testing"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// fakeSampler is an Admin that is always sampling.
type fakeSampler struct {
	*fakeNode
	topErr   error
	requests map[string]int
}

func (*fakeSampler) IsSampling() bool { return true }

func (s *fakeSampler) SampleClient(caller, address string, requests int) {
	s.requests[caller+" at "+address] += requests
}

func (s *fakeSampler) Top(context.Context) (request.Top, error) {
	clients := []request.TopClient{{Name: "anonymous", Requests: 1, Share: 1}}
	keys := []request.TopKey{{Bucket: "b", Key: "k"}, {Bucket: "b", BinaryKey: []byte{0xff}}}
	return request.Top{Keys: keys, Tokens: clients, Addresses: clients, Missing: []string{"n2"}}, s.topErr
}

func TestTop_Responses(t *testing.T) {
	sampler := &fakeSampler{fakeNode: &fakeNode{}}
	h := must.Get(api.New(api.Options{Keys: sampler, Admin: sampler}))(t)
	requireStatus(t, doRequest(t, h, newRequest("GET", wire.ClusterTop, "")), 200)
	requireStatus(t, doRequest(t, h, newRequest("GET", wire.ClusterTop+"?limit=1", "")), 400)
	sampler.topErr = request.ErrNotReady
	requireStatus(t, doRequest(t, h, newRequest("GET", wire.ClusterTop, "")), 503)
}

// Denied requests count, because they are load too. Requests about the cluster do not, and only an administrator sees
// the result.
func TestTop_CountsRequestsForData(t *testing.T) {
	secret, token := newToken("monitor", access.Metrics)
	sampler := &fakeSampler{fakeNode: restrictedNode(token), requests: map[string]int{}}
	h := must.Get(api.New(api.Options{Keys: sampler, Admin: sampler}))(t)
	auth := []string{"Authorization", secret}

	requireStatus(t, doRequest(t, h, newRequest("GET", wire.ClusterTop, "", auth...)), 403)
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/b/keys/k", "", auth...)), 403)
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/b/keys/k", "")), 401)
	if want := map[string]int{"token monitor at 192.0.2.1": 1, "anonymous at 192.0.2.1": 1}; !maps.Equal(sampler.requests, want) {
		t.Errorf("counted %v, want %v", sampler.requests, want)
	}
}
