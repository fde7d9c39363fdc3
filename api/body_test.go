package api_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// slowReader is a ResponseWriter whose Write blocks until release is closed.
type slowReader struct {
	*httptest.ResponseRecorder
	started, release chan struct{}
}

func (s slowReader) Write(p []byte) (int, error) {
	select {
	case s.started <- struct{}{}:
	case <-s.release: // a response may need several writes
	}
	<-s.release
	return s.ResponseRecorder.Write(p)
}

// Responses to slow clients stay in memory, so their total size is limited.
func TestBudget_LimitsResponses(t *testing.T) {
	s := &fakeNode{value: oneValue(), receipt: request.Receipt{Need: 1, Siblings: 1}}
	s.value.Siblings[0].Data = make([]byte, 4<<10)
	server := must.Get(api.New(api.Options{Keys: s, Admin: s, MaxBodies: 16 << 10}))(t)
	var slow sync.WaitGroup
	release := make(chan struct{})
	for range 3 {
		w := slowReader{httptest.NewRecorder(), make(chan struct{}), release}
		slow.Go(func() { server.ServeHTTP(w, newRequest("GET", key, "")) })
		<-w.started
	}
	if p := decodeProblem(t, requireStatus(t, doRequest(t, server, newRequest("GET", key, "")), http.StatusServiceUnavailable)); p.Code != "overload" || !p.Retryable {
		t.Errorf("problem %+v", p)
	}
	s.receipt.Value = &s.value
	requireStatus(t, doRequest(t, server, newRequest("PUT", key, "v", "Prefer", "return=representation")), http.StatusNoContent)
	s.value = oneValue()
	requireStatus(t, doRequest(t, server, newRequest("GET", key, "")), http.StatusOK)
	close(release)
	slow.Wait()
	s.value.Siblings[0].Data = []byte(strings.Repeat("x", 8<<10))
	requireStatus(t, doRequest(t, server, newRequest("GET", key, "")), http.StatusOK)
}

// stalledStore blocks puts of large values until release is closed.
type stalledStore struct {
	*fakeNode
	begun, release chan struct{}
}

func (s stalledStore) Put(_ context.Context, _, _ string, value []byte, _ request.WriteOptions) (request.Receipt, error) {
	if len(value) > 1<<20 {
		s.begun <- struct{}{}
		<-s.release
	}
	return s.receipt, nil
}

// The largest values are stored one at a time, so that small ones do not queue behind all of them.
func TestBudget_SerializesLargeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := stalledStore{&fakeNode{receipt: request.Receipt{Need: 1, Siblings: 1}}, make(chan struct{}), make(chan struct{})}
		server := must.Get(api.New(api.Options{Keys: s, Admin: s.fakeNode}))(t)
		large := strings.Repeat("x", 12<<20)
		var slow sync.WaitGroup
		slow.Go(func() { requireStatus(t, doRequest(t, server, newRequest("PUT", key, large)), http.StatusNoContent) })
		<-s.begun
		if p := decodeProblem(t, requireStatus(t, doRequest(t, server, newRequest("PUT", key, large)), http.StatusServiceUnavailable)); p.Code != "overload" || p.Outcome != request.None {
			t.Errorf("problem %+v", p)
		}
		requireStatus(t, doRequest(t, server, newRequest("PUT", key, "small")), http.StatusNoContent)
		close(s.release)
		slow.Wait()
	})
}
