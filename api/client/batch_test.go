package client_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

func testBatchResults(t *testing.T, b bucket) {
	mustPut(t, b, "alice", "two apples", henge.WriteOptions{})
	got := b.Batch(t.Context(), []henge.Item{
		{Get: "alice"},
		{Put: "\xff", Value: []byte{0, 0xff}, Write: henge.WriteOptions{ContentType: "image/x", Meta: map[string]string{"by": "ann"}}},
		{Delete: "carol"},
		{Get: "nobody"},
		{Put: "alice", Value: []byte("pears"), Write: henge.WriteOptions{IfNoneMatch: "*"}},
		{Merge: "alice", Edits: []henge.Edit{henge.Inc("n", 1)}},
		{},
		{Get: "a", Put: "b"},
	}, henge.BatchOptions{})
	for i, want := range []error{nil, nil, nil, henge.ErrNotFound, henge.ErrPrecondition, henge.ErrNotMergeable, henge.ErrBadValue, henge.ErrBadValue} {
		if !errors.Is(got[i].Err, want) {
			t.Errorf("item %d: %v, want %v", i, got[i].Err, want)
		}
	}
	if value, single := got[0].Value.Bytes(); !single || string(value) != "two apples" || got[0].Value.Context == "" || got[1].Receipt.Acks != 1 {
		t.Errorf("%+v", got[:2])
	}
	if s := got[1]; s.Err == nil {
		stored, err := b.Get(t.Context(), "\xff", henge.ReadOptions{})
		if err != nil || string(stored.Siblings[0].Data) != "\x00\xff" || stored.Siblings[0].Meta["by"] != "ann" || stored.Siblings[0].ContentType != "image/x" {
			t.Errorf("%+v, %v", stored, err)
		}
	}

	// A get finds a key that needs escapes or base64.
	const escaped = "é\"\\\n"
	mustPut(t, b, escaped, "plums", henge.WriteOptions{})
	for i, result := range b.Batch(t.Context(), []henge.Item{{Get: escaped}, {Get: "\xff"}}, henge.BatchOptions{}) {
		if result.Err != nil {
			t.Errorf("get %d: %v", i, result.Err)
		}
	}
}

// A batch that exceeds the item and size limits of one request is split.
func TestBatch_SplitsLargeBatch(t *testing.T) {
	must.SkipUnlessLong(t)
	b := dial(t, openNode(t).Handler()).Bucket("b")
	items := make([]henge.Item, henge.MaxBatch+500)
	for i := range items {
		items[i] = henge.Item{Put: fmt.Sprint("key-", i), Value: []byte("v")}
	}
	for i := range 4 {
		items[i].Value = make([]byte, 3<<20)
	}
	for i, r := range b.Batch(t.Context(), items, henge.BatchOptions{Timeout: 30 * time.Second}) {
		if r.Err != nil {
			t.Fatalf("item %d: %v", i, r.Err)
		}
	}
	if value, err := b.Get(t.Context(), fmt.Sprint("key-", len(items)-1), henge.ReadOptions{}); err != nil || string(value.Siblings[0].Data) != "v" {
		t.Errorf("%v, %v", value, err)
	}
}

func TestMerge_Edits(t *testing.T) {
	node := openNode(t)
	must.Get(node.CreateBucket(t.Context(), "carts", henge.BucketChange{Policy: new("merge")}))(t)
	for name, b := range map[string]bucket{"embedded": node.Bucket("carts"), "over HTTP": dial(t, node.Handler()).Bucket("carts")} {
		edits := []henge.Edit{
			henge.Inc("items/apple", 2), henge.Add("coupons", "X", "<Y>"), henge.Set("note", map[string]any{"by": "door"}),
			henge.Patch([]byte(`{"gift":true}`)),
		}
		must.Get(b.Merge(t.Context(), name, edits...))(t)
		must.Get(b.Merge(t.Context(), name, henge.Remove("coupons", "X"), henge.Drop("gift")))(t)
		value, err := b.Get(t.Context(), name, henge.ReadOptions{})
		const want = `{"coupons":["<Y>"],"items":{"apple":2},"note":{"by":"door"}}`
		if shown, _ := value.Bytes(); err != nil || string(shown) != want {
			t.Errorf("%s: %s, %v; want %s", name, shown, err, want)
		}
		for _, bad := range []henge.Edit{henge.Inc("note", 1), henge.Set("a~b", 1), henge.Set("f", func() {}), henge.Patch([]byte("[]"))} {
			if _, err := b.Merge(t.Context(), name, bad); !errors.Is(err, henge.ErrBadUpdate) && !errors.Is(err, henge.ErrNotDocument) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// Items acknowledged before a response is truncated stay acknowledged; the rest have an unknown outcome.
func TestBatch_TruncatedResponse(t *testing.T) {
	b := dial(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"n":0,"status":204,"acks":"1/1; primary=1; durable=1; hinted=0"}`+"\n")
	})).Bucket("b")
	got := b.Batch(t.Context(), []henge.Item{{Put: "a"}, {Put: "b"}}, henge.BatchOptions{})
	if got[0].Err != nil || got[0].Receipt.Acks != 1 || got[1].Err == nil || henge.OutcomeOf(got[1].Err) != henge.Unknown {
		t.Errorf("%+v", got)
	}
}

// If the connection breaks after a node has received a batch, a rejection by the next node does not prove that the
// write was not stored.
func TestBatch_RejectionAfterBrokenConnection(t *testing.T) {
	must.SkipUnlessLong(t)
	var requests atomic.Int64
	b := dial(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, `{"n":0,"status":507,"problem":{"status":507,"code":"disk_full","outcome":"none"}}`+"\n"+
			`{"n":1,"status":404,"problem":{"status":404,"code":"not_found","outcome":"none"}}`+"\n"+`{"complete":true,"failed":2}`+"\n")
	})).Bucket("b")
	got := b.Batch(t.Context(), []henge.Item{{Put: "a"}, {Get: "b"}}, henge.BatchOptions{})
	if err := got[0].Err; !errors.Is(err, henge.ErrFull) || henge.OutcomeOf(err) != henge.Unknown {
		t.Errorf("%v, outcome %s; the first node may have stored it: want unknown", err, henge.OutcomeOf(err))
	}
	if err := got[1].Err; !errors.Is(err, henge.ErrNotFound) || henge.OutcomeOf(err) != henge.None {
		t.Errorf("get: %v, outcome %s", err, henge.OutcomeOf(err))
	}
}

// The first attempt executes the whole batch and loses its response. A read in the retry must not return the batch's
// own later write.
func TestBatch_RetryHidesLaterWrites(t *testing.T) {
	node := openNode(t)
	var requests atomic.Int64
	b := dial(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			node.Handler().ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		node.Handler().ServeHTTP(w, r)
	})).Bucket("b")
	mustPut(t, node.Bucket("b"), "k", "old", henge.WriteOptions{})
	got := b.Batch(t.Context(), []henge.Item{{Get: "k"}, {Put: "k", Value: []byte("new")}, {Get: "k"}}, henge.BatchOptions{})
	if value, _ := got[0].Value.Bytes(); got[0].Err == nil && string(value) != "old" {
		t.Errorf("the read before the put returned %q", value)
	}
	if value, _ := got[2].Value.Bytes(); got[1].Err != nil || got[2].Err != nil || string(value) != "new" {
		t.Errorf("the put: %v; the read after it: %q, %v", got[1].Err, value, got[2].Err)
	}
}

// A node receives the requests of a split batch one at a time, so that they neither overload it nor reorder a key's items.
func TestBatch_SplitPreservesKeyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t).Handler()
		var hasServedFirstPart atomic.Bool
		options := serveInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.ContentLength > 10_000 {
				time.Sleep(100 * time.Millisecond)
				hasServedFirstPart.Store(true)
			} else if client.MethodOf(r) == http.MethodPost && r.ContentLength > 0 {
				time.Sleep(time.Millisecond)
				if !hasServedFirstPart.Load() {
					t.Error("the second part arrived before the first had its response")
				}
			}
			node.ServeHTTP(w, r)
		}))
		options.Pinned = true
		options.Attempts = 1 // bypasses the send window, which can order the parts too
		b := openClient(t, options).Bucket("b")

		// A client's first calls can wait for each other, which would order the parts by chance.
		must.Get(b.Put(t.Context(), "0", nil, henge.WriteOptions{}))(t)
		var items []henge.Item
		for i := range henge.MaxBatch + 1 {
			items = append(items, henge.Item{Put: fmt.Sprint(i), Value: []byte("first")})
		}
		for i := range 20 {
			items = append(items, henge.Item{Delete: "0"}, henge.Item{Put: "0", Value: fmt.Append(nil, i)})
		}
		for i, r := range b.Batch(t.Context(), items, henge.BatchOptions{Timeout: 30 * time.Second}) {
			if r.Err != nil {
				t.Fatalf("item %d: %v", i, r.Err)
			}
		}
		value, err := b.Get(t.Context(), "0", henge.ReadOptions{})
		if last, _ := value.Bytes(); err != nil || string(last) != "19" {
			t.Errorf("got %q, %v; want 19, the last value written", last, err)
		}
	})
}
