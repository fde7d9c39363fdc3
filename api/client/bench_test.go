package client_test

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// instantTransport responds to every request immediately.
type instantTransport struct{ body []byte }

func (a instantTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &http.Response{
		StatusCode: http.StatusNoContent, Request: r, Body: http.NoBody,
		Header: http.Header{wire.Acks: {"2/3; primary=2; durable=2"}, wire.Need: {"2"}, wire.Siblings: {"1"}, wire.Context: {"c"}, "Etag": {`"t"`}},
	}
	if r.Method == http.MethodGet {
		w.StatusCode, w.ContentLength, w.Body = http.StatusOK, int64(len(a.body)), io.NopCloser(bytes.NewReader(a.body))
	}
	return w, nil
}

// BenchmarkClient measures the client's overhead on top of net/http, with 1 KiB values.
func BenchmarkClient(b *testing.B) {
	value := bytes.Repeat([]byte{7}, 1<<10)
	c := must.Get(client.New(client.Options{URLs: []string{"http://n1"}, Pinned: true, HTTP: &http.Client{Transport: instantTransport{value}}}))(b)
	b.Cleanup(func() {
		if err := c.Close(); err != nil {
			b.Error(err)
		}
	})
	bucket := c.Bucket("b")
	b.Run("put", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			must.Get(bucket.Put(b.Context(), "k", value, request.WriteOptions{}))(b)
		}
	})
	b.Run("get", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			must.Get(bucket.Get(b.Context(), "k", request.ReadOptions{}))(b)
		}
	})
}
