package client_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A 404 with no_replica means that only fallbacks have missed the key. Only an update treats such a key as absent.
func TestGet_UnconfirmedMissWith404(t *testing.T) {
	const (
		answers = "2/2; primary=0"
		miss    = `{"status":404,"code":"not_found","outcome":"none","retryable":false,"no_replica":true}`
	)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			_, _ = io.WriteString(w, `{"n":0,"status":404,"answers":"`+answers+`","problem":`+miss+"}\n")
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Henge-Problem", "not_found")
		w.Header().Set("Henge-Answers", answers)
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, miss)
	}))
	defer node.Close()
	c := must.Get(client.New(client.Options{URLs: []string{node.URL}, Pinned: true}))(t)
	defer func() { must.Do(t, c.Close()) }()
	b := c.Bucket("b")

	for _, o := range []client.ReadOptions{{}, {NoValue: true}, {ForUpdate: true}, {ForUpdate: true, NoValue: true}} {
		if _, err := b.Get(t.Context(), "k", o); !errors.Is(err, client.ErrNoReplica) || errors.Is(err, client.ErrNotFound) != o.ForUpdate {
			t.Errorf("get with %+v: %v", o, err)
		}
	}
	err := b.Batch(t.Context(), []client.Item{{Get: "k"}}, client.BatchOptions{})[0].Err
	if !errors.Is(err, client.ErrNoReplica) || errors.Is(err, client.ErrNotFound) {
		t.Errorf("batch: %v", err)
	}
}
