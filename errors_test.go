package henge_test

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

func errorOf[T any](_ T, err error) error { return err }

// firstError returns the error of an iterator's first element.
func firstError[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		return err
	}
	return nil
}

func wantError(t *testing.T, err, sentinel error, text string) {
	t.Helper()
	if !errors.Is(err, sentinel) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %q, want %q with the text %q", err, sentinel, text)
	}
}

// The errors of common mistakes name the key, the kind of bucket and the remedy in the terms of the call that was made.
func TestErrors_UseCallersTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		node := must.Get(henge.OpenInMemory(ctx, henge.Options{Partitions: 8}))(t)
		closeNode := sync.OnceValue(node.Close)
		defer func() { must.Do(t, closeNode()) }()
		stock := must.Get(node.OpenBucket(ctx, "stock", henge.BucketSettings{Linearizable: true}))(t)
		notes := must.Get(node.OpenBucket(ctx, "notes", henge.BucketSettings{}))(t)

		for name, bucket := range map[string]*henge.Bucket{"stock": stock, "notes": notes} {
			etag := must.Get(kv.Create(ctx, bucket, "tea", []byte("green")))(t).ETag
			wantError(t, errorOf(kv.Create(ctx, bucket, "tea", nil)), henge.ErrPrecondition, `"tea" in bucket "`+name+`" already exists`)

			must.Get(kv.CompareAndSwap(ctx, bucket, "tea", etag, []byte("black")))(t)
			wantError(t, errorOf(kv.CompareAndSwap(ctx, bucket, "tea", etag, nil)), henge.ErrPrecondition, `"tea" in bucket "`+name+`" has the ETag`)
			wantError(t, errorOf(kv.CompareAndSwap(ctx, bucket, "rum", etag, nil)), henge.ErrNotFound, `"rum" in bucket "`+name+`" was not found`)
		}

		wantError(t, errorOf(stock.Merge(ctx, "tea", henge.Inc("n", 1))), henge.ErrNotMergeable, `"stock" is linearizable; use another bucket`)
		wantError(t, errorOf(notes.Merge(ctx, "tea", henge.Inc("n", 1))), henge.ErrNotMergeable, `"notes" has the policy siblings; use another bucket`)
		wantError(t, errorOf(kv.TryLock(ctx, stock, "job", kv.LockOptions{})), henge.ErrPolicy, "a linearizable, lww or merge bucket cannot hold locks; use another")
		wantError(t, errorOf(stock.Get(ctx, "tea", henge.ReadOptions{Conflicts: true})), henge.ErrBadParam, `"stock" is linearizable`)
		wantError(t, errorOf(notes.Renew(ctx, "tea", time.Hour)), henge.ErrPolicy, "or a linearizable bucket")
		wantError(t, errorOf(node.OpenBucket(ctx, "stock", henge.BucketSettings{Policy: henge.PolicyMerge})), henge.ErrBucketExists, `"stock" is linearizable`)
		wantError(t, errorOf(notes.Put(ctx, "tea", nil, henge.WriteOptions{W: 3})), henge.ErrBadParam, "the number of replicas per key is 1")

		counts := kv.JSON[int]{Bucket: stock}
		wantError(t, firstError(counts.Watch(ctx, "tea")), henge.ErrNoChanges, "the setting Changes, with EnsureBucket")
		wantError(t, firstError(stock.Changes(ctx, henge.ChangeOptions{Expiries: true})), henge.ErrNoChanges, "the settings Changes and Expiries, with EnsureBucket")
		wantError(t, kv.EnsureIndex[struct{ Item string }](ctx, node, "orders", "by-item", "Item"), henge.ErrNoBucket, "OpenBucket")
		if _, err := counts.Read(ctx, "tea"); err == nil || !strings.Contains(err.Error(), "as JSON of the type int") {
			t.Errorf("reading text as a number returned %v", err)
		}

		response := httptest.NewRecorder()
		node.Handler().ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodPut, "/v1/buckets/notes/keys/tea?ttl=30s", http.NoBody))
		if response.Code != http.StatusBadRequest || !strings.Contains(response.Body.String(), "Henge-TTL") {
			t.Errorf("a put with the parameter ttl returned %d %s", response.Code, response.Body)
		}

		must.Do(t, closeNode())
		wantError(t, errorOf(counts.Read(ctx, "tea")), henge.ErrClosed, "the node is closed")
	})
}

// A node or a client that is given another of a running node's addresses says which kind it needs.
func TestErrors_WrongKindOfAddress(t *testing.T) {
	must.SkipUnlessLong(t)
	const anyPort = "127.0.0.1:0"
	seed := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 16, HTTP: anyPort, RPC: anyPort, Gossip: anyPort}))(t)
	defer func() { must.Do(t, seed.Close()) }()

	// With Expect, a node waits for its first seed to bootstrap the cluster. Otherwise it waits for any node.
	for expect, want := range map[int]string{1: "Options.Join must list gossip addresses", 2: "check that this is its gossip address"} {
		var log telemetry
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{
			RPC: anyPort, Gossip: anyPort, Join: []string{seed.Addrs().HTTP}, Expect: expect, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		}))(t)

		isExplained := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			err := node.Ready(ctx)

			log.mu.Lock()
			defer log.mu.Unlock()
			return err != nil && strings.Contains(err.Error(), want) && strings.Contains(log.logs.String(), "these are their gossip addresses")
		}
		deadline := time.Now().Add(30 * time.Second)
		for !isExplained() && time.Now().Before(deadline) {
			time.Sleep(10 * time.Millisecond)
		}
		if !isExplained() {
			t.Errorf("with Expect %d, Ready does not say %q, or the log has no warning about gossip addresses", expect, want)
		}
		must.Do(t, node.Close())
	}

	c := must.Get(client.New(client.Options{URLs: []string{"http://" + seed.Addrs().RPC}}))(t)
	defer func() { must.Do(t, c.Close()) }()
	if _, err := c.Bucket("notes").Get(t.Context(), "tea", client.ReadOptions{}); err == nil || !strings.Contains(err.Error(), "no HTTP response") {
		t.Errorf("a get from the RPC address returned %v", err)
	}
}
