package bench

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func TestPlain_RoundRobin(t *testing.T) {
	n := must.Get(henge.Open(t.Context(), "node", henge.Options{Seams: henge.Seams{FS: vfs.NewMem()}}))(t)
	must.Do(t, n.Ready(t.Context()))
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	var urls []string
	for range 2 {
		server := httptest.NewServer(n.Handler())
		t.Cleanup(server.Close)
		urls = append(urls, server.URL)
	}
	p := must.Get(NewHTTPBucket(client.Options{URLs: urls}, "b"))(t)

	strict := request.WriteOptions{W: 1, Strict: request.On, Unsynced: request.Off, Timeout: request.DefaultTimeout}
	must.Get(p.Put(t.Context(), "a/key", []byte("value"), strict))(t)
	v, err := p.Get(t.Context(), "a/key", request.ReadOptions{R: request.Quorum})
	if data, _ := v.Bytes(); err != nil || string(data) != "value" || v.Context == "" {
		t.Errorf("read %q with context %q, %v", data, v.Context, err)
	}
	if _, err := p.Put(t.Context(), "a/key", []byte("next"), request.WriteOptions{Context: v.Context}); err != nil {
		t.Error(err)
	}

	for range 2 {
		if _, err := p.Get(t.Context(), "none", request.ReadOptions{}); !errors.Is(err, request.ErrNotFound) {
			t.Errorf("get of a missing key: %v, want ErrNotFound", err)
		}
	}
	if _, err := p.Get(t.Context(), "a/key", request.ReadOptions{R: 3}); errorKind(err) != "usage" {
		t.Errorf("R exceeds the replica count: kind %s, %v; want usage", errorKind(err), err)
	}

	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

func TestPlain_InvalidArguments(t *testing.T) {
	for url, want := range map[string]string{"": "want http://", "::": "missing protocol"} {
		if _, err := NewHTTPBucket(client.Options{URLs: []string{url}}, "b"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("URL %q: %v, want %s", url, err, want)
		}
	}
	if _, err := NewHTTPBucket(client.Options{}, "b"); err == nil {
		t.Error("NewPlain accepted an empty URL list")
	}
	if _, err := NewHTTPBucket(client.Options{URLs: []string{"http://127.0.0.1:1"}}, "No Way"); !errors.Is(err, request.ErrBadBucket) {
		t.Errorf("invalid bucket name: %v, want ErrBadBucket", err)
	}
}
