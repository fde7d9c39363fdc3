package kv_test

import (
	"context"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// forEachPolicy is like forEachBucket, for each kind of bucket that stores arbitrary values.
func forEachPolicy(t *testing.T, f func(t *testing.T, b kv.Bucket)) {
	t.Helper()
	node, c := startNodeAndClient(t)
	for name, settings := range map[string]henge.BucketSettings{
		"siblings":     {Policy: henge.PolicySiblings},
		"lww":          {Policy: henge.PolicyLWW},
		"linearizable": {Linearizable: true},
	} {
		must.Get(node.CreateBucket(t.Context(), "node-"+name, settings.Change()))(t)
		must.Get(c.CreateBucket(t.Context(), "client-"+name, settings.Change()))(t)
		t.Run("node/"+name, func(t *testing.T) { f(t, withLongTimeout(node.Bucket("node-"+name))) })
		t.Run("client/"+name, func(t *testing.T) { f(t, withLongTimeout(c.Bucket("client-"+name))) })
	}
}

// Of two callers that read 10 and store 9, only one succeeds.
func TestCompareAndSwap_OneWinner(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, b kv.Bucket) {
		ctx := t.Context()
		stock := kv.JSON[int]{Bucket: b}
		must.Get(stock.Create(ctx, "tea", 10))(t)
		_, err := kv.Create(ctx, b, "tea", []byte("11"))
		wantError(t, err, henge.ErrPrecondition)

		read := must.Get(stock.Read(ctx, "tea"))(t)
		receipt := must.Get(stock.CompareAndSwap(ctx, "tea", read.ETag, read.Value-1))(t)
		for _, stale := range []string{read.ETag, ""} {
			_, err = stock.CompareAndSwap(ctx, "tea", stale, read.Value-1)
			wantError(t, err, henge.ErrPrecondition)
		}

		must.Get(kv.CompareAndSwap(ctx, b, "tea", receipt.ETag, []byte("8")))(t)
		if got := must.Get(stock.Read(ctx, "tea"))(t).Value; got != 8 {
			t.Errorf("got %d, want 8", got)
		}
	})
}

// Typed values can expire, be listed past one that is malformed, and be deleted.
func TestJSON_PutWithScanDelete(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, b kv.Bucket) {
		ctx := t.Context()
		counts := kv.JSON[int]{Bucket: b}
		must.Get(kv.Create(ctx, b, "a", []byte("not JSON")))(t)
		receipt := must.Get(counts.PutWith(ctx, "b", 7, henge.WriteOptions{TTL: time.Hour}))(t)
		if s := must.Get(b.Get(ctx, "b", henge.ReadOptions{}))(t).Siblings[0]; s.Expires.IsZero() || s.ContentType != "application/json" {
			t.Errorf("stored %+v, want JSON with an expiry", s)
		}

		var listed []kv.Entry[int]
		for entry, err := range counts.Scan(ctx, henge.ScanOptions{Sorted: true}) {
			listed = append(listed, entry)
			if (err != nil) != (entry.Key == "a") {
				t.Errorf("key %q has the error %v", entry.Key, err)
			}
		}
		if len(listed) != 2 || listed[0].ETag != "" || listed[1].Value != 7 || listed[1].ETag != receipt.ETag {
			t.Errorf("listed %+v", listed)
		}

		must.Get(counts.Delete(ctx, "b"))(t)
		if _, err := counts.Read(ctx, "b"); !henge.IsAbsent(err) {
			t.Errorf("a read after the delete returned %v", err)
		}
	})
}

// One returns neither siblings nor a missing value as empty data.
func TestValue_One(t *testing.T) {
	_, err := henge.Value{}.One()
	wantError(t, err, henge.ErrNotFound)
	_, err = henge.Value{Siblings: make([]henge.Sibling, 2)}.One()
	wantError(t, err, kv.ErrSiblings)
}

// Every field of BucketSettings reaches the bucket, and zero fields are not compared.
func TestBucketSettings_Change(t *testing.T) {
	_, c := startNodeAndClient(t)
	settings := client.BucketSettings{
		Policy: client.PolicyMerge, TTL: time.Hour, TTLScope: client.TTLScopeDocument, Changes: true, R: 1, W: client.All,
		Strict: true, RequireContext: true, Coordinator: "nearest", QuotaBytes: 1 << 30, Owner: "shop",
	}
	got := must.Get(c.CreateBucket(t.Context(), "b", settings.Change()))(t)
	want := client.BucketProperties{
		Name: "b", Generation: got.Generation, Sync: true, Policy: "merge", TTL: "1h0m0s", TTLScope: "document", Changes: true,
		R: "1", W: "all", Strict: true, RequireContext: true, Coordinator: "nearest", QuotaBytes: 1 << 30, Owner: "shop",
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}

	must.Get(c.CreateBucket(t.Context(), "b", client.BucketSettings{}.Change()))(t)
	_, err := c.CreateBucket(t.Context(), "b", client.BucketSettings{TTL: client.NoTTL}.Change())
	wantError(t, err, client.ErrBucketExists)
}

// A condition that cannot be an ETag fails its write, instead of holding for every value.
func TestIfNoneMatch_RejectsWhatIsNoETag(t *testing.T) {
	node, c := startNodeAndClient(t)
	must.Get(node.CreateBucket(t.Context(), "documents", henge.BucketSettings{Policy: henge.PolicyMerge}.Change()))(t)
	for _, b := range []interface {
		kv.Bucket
		MergeWith(context.Context, string, henge.WriteOptions, ...henge.Edit) (henge.Receipt, error)
		Batch(context.Context, []henge.Item, henge.BatchOptions) []henge.BatchResult
	}{node.Bucket("documents"), c.Bucket("documents")} {
		ctx := t.Context()
		replaced := must.Get(kv.Put(ctx, b, "k", []byte(`{"n":0}`), henge.WriteOptions{}))(t).ETag
		current := must.Get(kv.Put(ctx, b, "k", []byte(`{"n":1}`), henge.WriteOptions{}))(t).ETag

		for _, tag := range []string{"true", "notes.txt", "cafe", `"` + current + `"`} {
			o := henge.WriteOptions{IfNoneMatch: tag}
			_, putErr := b.Put(ctx, "k", []byte(`{}`), o)
			_, deleteErr := b.Delete(ctx, "k", o)
			_, mergeErr := b.MergeWith(ctx, "k", o, henge.Inc("n", 1))
			results := b.Batch(ctx, []henge.Item{{Delete: "k", Write: o}, {Get: "k"}}, henge.BatchOptions{})
			for _, err := range []error{putErr, deleteErr, mergeErr, results[0].Err} {
				wantError(t, err, henge.ErrBadValue)
			}
			if got := string(results[1].Value.Latest()); got != `{"n":1}` {
				t.Fatalf("after writes with the condition %s, the value is %s: %v", tag, got, results[1].Err)
			}
		}

		must.Get(kv.Put(ctx, b, "k", []byte(`{"n":2}`), henge.WriteOptions{IfNoneMatch: replaced}))(t)
	}
}
