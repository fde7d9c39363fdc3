package api_test

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// discardWriter is a reusable ResponseWriter, so that the benchmark counts only the handler's allocations.
type discardWriter struct {
	header http.Header
	status int
}

func (d *discardWriter) Header() http.Header         { return d.header }
func (d *discardWriter) Write(p []byte) (int, error) { return len(p), nil }
func (d *discardWriter) WriteHeader(status int)      { d.status = status }

// BenchmarkHandler measures the handler's overhead for a put and a get of 1 KiB, without the store and without
// net/http's connection handling.
func BenchmarkHandler(b *testing.B) {
	body := bytes.Repeat([]byte{7}, 1<<10)
	keys := &fakeNode{
		value:   request.Value{Siblings: []request.Sibling{{ID: "s", Data: body, Size: len(body)}}, Context: "c", ETag: "t"},
		receipt: request.Receipt{Need: 2, Siblings: 1, Context: "c", ETag: "t"},
	}
	handler := must.Get(api.New(api.Options{Keys: keys, Admin: keys}))(b)
	for _, method := range []string{http.MethodPut, http.MethodGet} {
		b.Run(method, func(b *testing.B) {
			r := must.Get(http.NewRequestWithContext(b.Context(), method, "http://n1/v1/buckets/b/keys/k", nil))(b)
			reader := bytes.NewReader(body)
			if method == http.MethodPut {
				r.Body, r.ContentLength = io.NopCloser(reader), int64(len(body))
			}
			w := &discardWriter{header: http.Header{}}
			b.ReportAllocs()
			for b.Loop() {
				reader.Reset(body)
				clear(w.header)
				handler.ServeHTTP(w, r)
			}
			if w.status >= http.StatusBadRequest || keys.calls == 0 {
				b.Errorf("status %d, %d calls to Keys", w.status, keys.calls)
			}
		})
	}
}
