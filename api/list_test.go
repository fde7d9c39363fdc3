package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// parseListing returns the entries and the final record of a listing.
func parseListing(t *testing.T, r *testResponse) (entries []wire.Line, last wire.Line) {
	t.Helper()
	requireStatus(t, r, 200)
	for line := range strings.SplitSeq(strings.TrimSpace(r.body), "\n") {
		var record wire.Line
		must.Do(t, json.Unmarshal([]byte(line), &record))
		entries = append(entries, record)
	}
	last = entries[len(entries)-1]
	if last.Complete == nil || last.Count == nil {
		t.Fatalf("the last record lacks complete or count: %+v", last)
	}
	return entries[:len(entries)-1], last
}

func TestList_Pagination(t *testing.T) {
	h := openNode(t).Handler()
	stored := map[string]string{"\xff": "\xfe\x00", "a/b": "text", "": ""}
	delete(stored, "")
	for i := range 20 {
		stored[fmt.Sprintf("key-%d", i)] = fmt.Sprint(i)
	}
	for k, v := range stored {
		r := newRequest("PUT", "/v1/buckets/default/keys/x", v)
		r.URL.Path, r.URL.RawPath = wire.KeyPath("default", k)
		requireStatus(t, doRequest(t, h, r), 204)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/default/keys/gone", "v")), 204)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/buckets/default/keys/gone", "")), 204)

	seen := make(map[string]string)
	cursor := ""
	for range 10 {
		entries, last := parseListing(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys?values=true&limit=5&cursor="+cursor, "")))
		for _, e := range entries {
			seen[e.String()] += string(e.Entry().Value.Siblings[0].Data)
		}
		if *last.Count != len(entries) {
			t.Errorf("%d records, counted %d", len(entries), *last.Count)
		}
		if *last.Complete {
			break
		}
		cursor = last.Cursor
	}
	if fmt.Sprint(seen) != fmt.Sprint(stored) {
		t.Errorf("listed %q, want %q", seen, stored)
	}

	entries, last := parseListing(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys?prefix=key-1", "")))
	if len(entries) != 11 || !*last.Complete {
		t.Errorf("%d keys begin with key-1, complete %v; want 11", len(entries), *last.Complete)
	}
	for _, e := range entries {
		if e.Siblings != nil || e.Context != "" {
			t.Errorf("values were not requested: %+v", e)
		}
	}
	if entries, last := parseListing(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys?prefix=none", ""))); len(entries) != 0 || !*last.Complete {
		t.Errorf("%d keys begin with none, complete %v", len(entries), *last.Complete)
	}
}

// A listing that fails after its first key reports the error in its final record.
func TestList_ErrorInFinalRecord(t *testing.T) {
	keys := &fakeNode{entries: []request.Entry{{Key: "a", Cursor: "YQ"}}, err: quorumError(request.ErrTimeout)}
	entries, last := parseListing(t, doRequest(t, newServer(t, keys), newRequest("GET", "/v1/buckets/b/keys", "")))
	if len(entries) != 1 || *last.Complete || last.Error == nil || last.Error.Code != "quorum" || last.Cursor != "YQ" {
		t.Errorf("%d entries, then %+v", len(entries), last)
	}
}

// deadlineRecorder records the deadlines that a handler sets.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	read, write []time.Time
	full        bool // all writes fail, as if the client had stopped reading
}

func (w *deadlineRecorder) SetReadDeadline(at time.Time) error {
	w.read = append(w.read, at)
	return nil
}
func (w *deadlineRecorder) SetWriteDeadline(at time.Time) error {
	w.write = append(w.write, at)
	return nil
}

func (w *deadlineRecorder) Write(b []byte) (int, error) {
	if w.full {
		return 0, http.ErrHandlerTimeout
	}
	return w.ResponseRecorder.Write(b)
}

// A scan may find nothing for longer than the server's timeouts, so the deadlines are cleared before it starts and each
// chunk gets its own.
func TestList_OutlastsServerTimeouts(t *testing.T) {
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	keys := &fakeNode{entries: []request.Entry{{Key: strings.Repeat("a", 32<<10), Cursor: "YQ"}}} // fills the first chunk
	keys.before = func() {
		if len(w.read) != 1 || !w.read[0].IsZero() || len(w.write) != 1 || !w.write[0].IsZero() {
			t.Errorf("before the scan: read deadlines %v, write deadlines %v; want both cleared", w.read, w.write)
		}
	}
	newServer(t, keys).ServeHTTP(w, newRequest("GET", "/v1/buckets/b/keys", ""))
	if len(w.write) != 3 || w.write[1].IsZero() || w.write[2].IsZero() {
		t.Errorf("write deadlines %v; want one per chunk", w.write)
	}
}

// A short listing takes one write, and has a length instead of chunks.
func TestList_ShortListingInOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := httptest.NewRecorder()
		keys := &fakeNode{entries: []request.Entry{{Key: "a", Cursor: "YQ"}, {Key: "b", Cursor: "Yg"}}}
		newServer(t, keys).ServeHTTP(w, newRequest("GET", "/v1/buckets/b/keys", ""))
		if got := w.Header().Get("Content-Length"); got != strconv.Itoa(w.Body.Len()) {
			t.Errorf("Content-Length is %q for a body of %d bytes", got, w.Body.Len())
		}
	})
}

// A large value is sent in several chunks, because on a slow link it would exceed a single chunk's deadline.
func TestList_LargeValueInChunks(t *testing.T) {
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	large := request.Value{Siblings: []request.Sibling{{ID: "1-1", Data: make([]byte, 1<<20)}}}
	keys := &fakeNode{entries: []request.Entry{{Key: "a", Cursor: "YQ", Value: large}}}
	newServer(t, keys).ServeHTTP(w, newRequest("GET", "/v1/buckets/b/keys?values=true", ""))
	if got := w.Body.Len(); len(w.write) < 10 || got < 1<<20 {
		t.Errorf("%d bytes were sent with %d write deadlines", got, len(w.write))
	}
}

// A listing with a body is rejected, because a body that is declared but never sent would block the response.
func TestList_RejectsBody(t *testing.T) {
	requireStatus(t, doRequest(t, newServer(t, &fakeNode{}), newRequest("GET", "/v1/buckets/b/keys", "x")), http.StatusBadRequest)
}

// Values in listings count against the same send budget as those of gets.
func TestList_UsesSendBudget(t *testing.T) {
	for name, test := range map[string]struct {
		most  int64
		taken bool // another response holds the single slot for a value larger than half the budget
		want  int
	}{
		"budget fits one at a time": {most: 2 << 16, want: 5},
		"oversized slot is free":    {most: 1 << 16, want: 5},
		"oversized slot is taken":   {most: 1 << 16, taken: true, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			keys := &fakeNode{}
			for i, size := range []int{1, 1 << 16, 1 << 16, 1 << 16, 1 << 16} {
				value := request.Value{Siblings: []request.Sibling{{ID: "1-1", Data: make([]byte, size)}}}
				keys.entries = append(keys.entries, request.Entry{Key: fmt.Sprint(i), Cursor: "YQ", Value: value})
			}
			server := must.Get(api.New(api.Options{Keys: keys, Admin: keys, MaxBodies: test.most}))(t)
			if test.taken {
				keys.value = keys.entries[1].Value
				w := slowReader{httptest.NewRecorder(), make(chan struct{}), make(chan struct{})}
				var slow sync.WaitGroup
				slow.Go(func() { server.ServeHTTP(w, newRequest("GET", key, "")) })
				<-w.started
				defer slow.Wait()
				defer close(w.release)
			}
			entries, last := parseListing(t, doRequest(t, server, newRequest("GET", "/v1/buckets/b/keys?values=true", "")))
			if len(entries) != test.want || *last.Complete != (test.want == 5) {
				t.Errorf("%d entries, then %+v; want %d", len(entries), last.Error, test.want)
			}
		})
	}
}

// interleavedScan calls read between the entries of a scan.
type interleavedScan struct {
	*fakeNode
	read func()
}

func (b interleavedScan) Scan(ctx context.Context, bucket string, opts request.ScanOptions) iter.Seq2[request.Entry, error] {
	return func(yield func(request.Entry, error) bool) {
		for entry, err := range b.fakeNode.Scan(ctx, bucket, opts) {
			if !yield(entry, err) {
				return
			}
			b.read()
		}
	}
}

// A listing releases the memory of a large value as soon as it has been sent.
func TestList_ReleasesMemoryAfterFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := interleavedScan{fakeNode: &fakeNode{value: oneValue()}}
		keys.value.Siblings[0].Data = make([]byte, 1<<16)
		for range 3 {
			keys.entries = append(keys.entries, request.Entry{Key: "k", Cursor: "YQ", Value: keys.value})
		}
		var server *api.Server
		keys.read = func() {
			time.Sleep(10 * time.Millisecond) // let the handler send the entry
			requireStatus(t, doRequest(t, server, newRequest("GET", key, "")), 200)
		}
		server = must.Get(api.New(api.Options{Keys: keys, Admin: keys.fakeNode, MaxBodies: 5 << 15}))(t)
		if entries, last := parseListing(t, doRequest(t, server, newRequest("GET", "/v1/buckets/b/keys?values=true", ""))); len(entries) != 3 || !*last.Complete {
			t.Errorf("%d entries, then %+v", len(entries), last)
		}
	})
}

// A client that stops reading ends the scan, and no error is logged.
func TestList_ClientStopsReading(t *testing.T) {
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder(), full: true}
	keys := &fakeNode{}
	for i := range 1000 {
		keys.entries = append(keys.entries, request.Entry{Key: fmt.Sprint(i), Cursor: "YQ"})
	}
	keys.entries[0].Value.Siblings = []request.Sibling{{Data: make([]byte, 1<<20)}}
	var log strings.Builder
	h := must.Get(api.New(api.Options{Keys: keys, Admin: keys, Logger: slog.New(slog.NewTextHandler(&log, nil))}))(t)
	for _, values := range []string{"", "?values=true"} {
		h.ServeHTTP(w, newRequest("GET", "/v1/buckets/b/keys"+values, ""))
		if given := w.Body.Len(); given != 0 || log.Len() > 0 {
			t.Errorf("%d bytes were sent, and the log has %s", given, log.String())
		}
	}
}

// While a prefix matches nothing, blank lines keep the client from timing out. Entries are sent as soon as they are
// found.
func TestList_Heartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := &fakeNode{entries: []request.Entry{{Key: "a", Cursor: "YQ"}}, before: func() { time.Sleep(7 * time.Second) }}
		w := httptest.NewRecorder()
		newServer(t, keys).ServeHTTP(w, newRequest("GET", "/v1/buckets/b/keys", ""))
		const want = "\n\n\n{\"key\":\"a\",\"cursor\":\"YQ\"}\n{\"complete\":true,\"count\":1,\"skipped\":0,\"sorted\":true,\"cursor\":\"YQ\"}\n"
		if got := w.Body.String(); w.Code != http.StatusOK || got != want {
			t.Errorf("status %d, %q, want %q", w.Code, got, want)
		}
	})
}
