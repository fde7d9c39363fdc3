package client_test

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// nearCache lists the methods common to client.Near and henge.Near.
type nearCache interface {
	kv.Bucket
	Merge(ctx context.Context, key string, edits ...request.Edit) (request.Receipt, error)
	MergeWith(ctx context.Context, key string, o request.WriteOptions, edits ...request.Edit) (request.Receipt, error)
	Renew(ctx context.Context, key string, ttl time.Duration) (request.Receipt, error)
	Batch(ctx context.Context, items []request.Item, o request.BatchOptions) []request.BatchResult
	Hits() int64
	Err() error
	Close()
}

// forEachNear runs f against a client's and an embedded node's near cache of a new bucket. proxy wraps the handler that
// the client uses.
func forEachNear(t *testing.T, p henge.BucketChange, proxy func(http.Handler) http.Handler, f func(t *testing.T, prices *henge.Bucket, near nearCache)) {
	t.Helper()
	run := func(open func(t *testing.T, node *henge.Node) nearCache) func(t *testing.T) {
		return inBubble(func(t *testing.T) {
			node := openNode(t)
			must.Get(node.CreateBucket(t.Context(), "prices", p))(t)
			near := open(t, node)
			defer near.Close()
			f(t, node.Bucket("prices"), near)
		})
	}
	t.Run("client", run(func(t *testing.T, node *henge.Node) nearCache {
		return dialInBubble(t, proxy(node.Handler())).Bucket("prices").Near(client.NearOptions{MaxAge: time.Hour})
	}))
	t.Run("node", run(func(_ *testing.T, node *henge.Node) nearCache {
		return node.Bucket("prices").Near(henge.NearOptions{MaxAge: time.Hour})
	}))
}

func noProxy(h http.Handler) http.Handler { return h }

// cachedValue reads a key through the cache.
func cachedValue(t *testing.T, near nearCache, key string) string {
	t.Helper()
	value, err := near.Get(t.Context(), key, henge.ReadOptions{})
	if err != nil && !errors.Is(err, henge.ErrNotFound) {
		t.Fatal(err)
	}
	text, _ := value.Bytes()
	return string(text)
}

// eventually polls until cond is true. It must run in a synctest bubble.
func eventually(t *testing.T, near nearCache, cond func() bool) {
	t.Helper()
	for began := time.Now(); !cond(); time.Sleep(time.Millisecond) {
		if time.Since(began) > 20*time.Second {
			t.Fatalf("condition not met in time; feed error: %v", near.Err())
		}
	}
}

// warmCache reads a key until it is served from the cache.
func warmCache(t *testing.T, near nearCache, key string) {
	t.Helper()
	hits := near.Hits()
	eventually(t, near, func() bool { cachedValue(t, near, key); return near.Hits() > hits })
}

func TestNear_InvalidatedByChange(t *testing.T) {
	forEachNear(t, henge.BucketChange{Changes: new(true)}, noProxy, func(t *testing.T, prices *henge.Bucket, near nearCache) {
		mustPut(t, prices, "apple", "1", henge.WriteOptions{})
		warmCache(t, near, "apple")
		mustPut(t, prices, "apple", "2", henge.WriteOptions{})
		eventually(t, near, func() bool { return cachedValue(t, near, "apple") == "2" })
		must.Get(near.Put(t.Context(), "apple", []byte("3"), henge.WriteOptions{}))(t)
		if got := cachedValue(t, near, "apple"); got != "3" {
			t.Errorf("read after own write returned %q", got)
		}
	})
}

// mutedWriter drops change events but passes heartbeats, so the feed appears to be up to date.
type mutedWriter struct{ http.ResponseWriter }

func (m mutedWriter) Unwrap() http.ResponseWriter { return m.ResponseWriter }

func (m mutedWriter) Write(b []byte) (int, error) {
	if len(bytes.TrimSpace(b)) > 0 {
		return len(b), nil
	}
	return m.ResponseWriter.Write(b)
}

// dropEvents is a proxy that hides all change events from the client.
func dropEvents(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/changes") {
			w = mutedWriter{w}
		}
		h.ServeHTTP(w, r)
	})
}

// Every kind of write through a near cache is visible to its next read, without waiting for the change event.
func TestNear_ReadYourWrites(t *testing.T) {
	one := func(results []request.BatchResult) error { return results[0].Err }

	forEachNear(t, henge.BucketChange{Policy: new("merge"), Changes: new(true)}, dropEvents, func(t *testing.T, prices *henge.Bucket, near nearCache) {
		for name, write := range map[string]func(ctx context.Context, key string) error{
			"put": func(ctx context.Context, key string) error {
				_, err := near.Put(ctx, key, []byte(`{"cents":2}`), request.WriteOptions{})
				return err
			},
			"merge": func(ctx context.Context, key string) error {
				_, err := near.Merge(ctx, key, request.Inc("cents", 1))
				return err
			},
			"merge with options": func(ctx context.Context, key string) error {
				_, err := near.MergeWith(ctx, key, request.WriteOptions{W: 1}, request.Inc("cents", 1))
				return err
			},
			"update": func(ctx context.Context, key string) error {
				_, err := near.Update(ctx, key, func([]request.Sibling) ([]byte, error) { return []byte(`{"cents":2}`), nil })
				return err
			},
			"update with options": func(ctx context.Context, key string) error {
				_, err := near.UpdateWith(ctx, key, func([]request.Sibling) (request.Merged, error) {
					return request.Merged{Data: []byte(`{"cents":2}`)}, nil
				})
				return err
			},
			"batch": func(ctx context.Context, key string) error {
				return one(near.Batch(ctx, []request.Item{{Merge: key, Edits: []request.Edit{request.Inc("cents", 1)}}}, request.BatchOptions{}))
			},
		} {
			// Cache the old value, write through the cache, and read again.
			mustPut(t, prices, name, `{"cents":1}`, henge.WriteOptions{})
			warmCache(t, near, name)

			must.Do(t, write(t.Context(), name))
			if got := cachedValue(t, near, name); got != `{"cents":2}` {
				t.Errorf("%s: read after own write returned %s", name, got)
			}
		}
	})
}

// Expiry produces no change event, so a cache that kept the old expiry after Renew would serve the value for too long.
func TestNear_RenewInvalidates(t *testing.T) {
	forEachNear(t, henge.BucketChange{Policy: new("lww"), Changes: new(true)}, dropEvents, func(t *testing.T, prices *henge.Bucket, near nearCache) {
		mustPut(t, prices, "apple", "1", henge.WriteOptions{TTL: time.Hour})
		warmCache(t, near, "apple")
		must.Get(near.Renew(t.Context(), "apple", time.Minute))(t)
		cachedValue(t, near, "apple")
		time.Sleep(2 * time.Minute)
		if got := cachedValue(t, near, "apple"); got != "" {
			t.Errorf("got %q after expiry", got)
		}
	})
}

func TestNear_Expiry(t *testing.T) {
	forEachNear(t, henge.BucketChange{Changes: new(true)}, noProxy, func(t *testing.T, prices *henge.Bucket, near nearCache) {
		mustPut(t, prices, "apple", "1", henge.WriteOptions{TTL: time.Minute})
		warmCache(t, near, "apple")
		time.Sleep(time.Minute)
		if got := cachedValue(t, near, "apple"); got != "" {
			t.Errorf("got %q after expiry", got)
		}
	})
}

func TestNear_NoChangeLog(t *testing.T) {
	forEachNear(t, henge.BucketChange{}, noProxy, func(t *testing.T, prices *henge.Bucket, near nearCache) {
		mustPut(t, prices, "apple", "1", henge.WriteOptions{})
		eventually(t, near, func() bool { return near.Err() != nil })
		if request.CodeOf(near.Err()) != "changes_off" || cachedValue(t, near, "apple") != "1" || near.Hits() != 0 {
			t.Errorf("%d cache hits; feed error: %v", near.Hits(), near.Err())
		}
	})
}

// A near cache serves every kind of bucket that has a feed, and follows its writes. A read that asks to be strict must see
// every acknowledged write (law 5), so it bypasses the cache.
func TestNear_StrictBuckets(t *testing.T) {
	for name, bucket := range map[string]henge.BucketChange{
		"linearizable": {Changes: new(true), Linearizable: new(true)},
		"strict":       {Changes: new(true), Strict: new(true)},
	} {
		t.Run(name, func(t *testing.T) {
			forEachNear(t, bucket, noProxy, func(t *testing.T, prices *henge.Bucket, near nearCache) {
				mustPut(t, prices, "apple", "1", henge.WriteOptions{})
				warmCache(t, near, "apple")

				hits := near.Hits()
				must.Get(near.Get(t.Context(), "apple", henge.ReadOptions{Strict: henge.On}))(t)
				if near.Hits() != hits {
					t.Error("a strict read was served from the cache")
				}

				mustPut(t, prices, "apple", "2", henge.WriteOptions{})
				eventually(t, near, func() bool { return cachedValue(t, near, "apple") == "2" })
			})
		})
	}
}
