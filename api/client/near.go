package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/nearcache"
	"github.com/hengedb/henge/replication/request"
)

// NearOptions configures a [Near] cache.
type NearOptions struct {
	// Keys is the maximum number of cached keys. The default is 10,000. The least recently read keys are evicted when
	// this limit is reached or the values exceed 256 MiB in total.
	Keys int
	// MaxAge is the maximum time for which a value is cached. The default is one minute.
	MaxAge time.Duration
}

// Near is a [Bucket] with an in-process read cache (a near cache) that is invalidated by the bucket's change feed. The
// bucket must have the Changes property; see [Bucket.Changes].
//
// Invalidation is asynchronous, so a read can return a value that has just been replaced. The delay rarely reaches one
// second, but can be up to 8 seconds if the feed's connection is silently dropped, and up to NearOptions.MaxAge while
// the node that serves the feed is partitioned from the others. While the feed is disconnected, all reads go to the
// cluster. Writes made through a Near are immediately visible to its own reads.
//
// Reads with any option set bypass the cache. Near does not know the bucket's defaults, so set Strict explicitly on a
// read that must see all acknowledged writes.
//
// A cached value expires at its expiry time by the local clock. A document field that expires earlier, or a value whose
// TTL another client has shortened, can remain visible for up to NearOptions.MaxAge.
type Near struct {
	*Bucket
	cache *nearcache.Cache
	stop  context.CancelFunc
	done  sync.WaitGroup
}

// nearAuthRetryDelay is how long a cache waits before it reopens a feed whose token was rejected.
const nearAuthRetryDelay = 10 * time.Second

// Near returns a cached view of the bucket. The caller must close it.
func (b *Bucket) Near(o NearOptions) *Near {
	ctx, stop := context.WithCancel(b.c.ctx)
	// A replica that has not received a write yet could refill the cache with the old value after its invalidation,
	// so reads and writes all use the same replica.
	b = &Bucket{c: b.c, name: b.name, atCoordinator: true}
	n := &Near{Bucket: b, cache: nearcache.New(o.Keys, o.MaxAge), stop: stop}
	n.done.Go(func() { n.followChanges(ctx) })
	return n
}

// Close stops the cache and its change feed.
func (n *Near) Close() {
	n.stop()
	n.done.Wait()
}

// Err returns the reason why the change feed is unavailable, for example because the bucket has no change log or the
// token was rejected, or nil. While it is unavailable, all reads go to the cluster. After an authentication error,
// caching resumes once the client has a valid token.
func (n *Near) Err() error { return n.cache.Err() }

// Hits returns the number of reads served from the cache.
func (n *Near) Hits() int64 { return n.cache.Hits() }

// Get returns a key's value from the cache, or reads it from the cluster on a miss. Only reads with zero options use
// the cache.
func (n *Near) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	read := func() (request.Value, error) { return n.Bucket.Get(ctx, key, o) }
	if o != (request.ReadOptions{}) {
		return read()
	}
	return n.cache.Get(key, read)
}

// followChanges applies the change feed to the cache until the cache is closed or the feed fails permanently.
func (n *Near) followChanges(ctx context.Context) {
	f := &feedReader{b: n.Bucket, yield: func(change request.Event, _ error) bool {
		n.cache.ApplyEvent(change)
		return true
	}, onConnected: func(live bool) {
		if live {
			n.cache.Enable()
		} else {
			n.cache.Disable(nil)
		}
	}}
	for {
		err := f.run(ctx)
		n.cache.Disable(err)
		denied := errors.Is(err, request.ErrUnauthenticated) || errors.Is(err, request.ErrForbidden)
		if !denied || n.c.sleep(ctx, n.c.jitter(nearAuthRetryDelay)) != nil {
			return
		}
	}
}

// Put calls [Bucket.Put] and invalidates the cached key.
func (n *Near) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	defer n.cache.Invalidate(key)
	return n.Bucket.Put(ctx, key, value, o)
}

// Delete calls [Bucket.Delete] and invalidates the cached key.
func (n *Near) Delete(ctx context.Context, key string, o request.WriteOptions) (request.Receipt, error) {
	defer n.cache.Invalidate(key)
	return n.Bucket.Delete(ctx, key, o)
}

// Merge calls [Bucket.Merge] and invalidates the cached key.
func (n *Near) Merge(ctx context.Context, key string, edits ...request.Edit) (request.Receipt, error) {
	return n.MergeWith(ctx, key, request.WriteOptions{}, edits...)
}

// MergeWith calls [Bucket.MergeWith] and invalidates the cached key.
func (n *Near) MergeWith(ctx context.Context, key string, o request.WriteOptions, edits ...request.Edit) (request.Receipt, error) {
	defer n.cache.Invalidate(key)
	return n.Bucket.MergeWith(ctx, key, o, edits...)
}

// Renew calls [Bucket.Renew] and invalidates the cached key.
func (n *Near) Renew(ctx context.Context, key string, ttl time.Duration) (request.Receipt, error) {
	defer n.cache.Invalidate(key)
	return n.Bucket.Renew(ctx, key, ttl)
}

// Update calls [Bucket.Update], which bypasses the cache, and invalidates the cached key.
func (n *Near) Update(ctx context.Context, key string, merge func([]request.Sibling) ([]byte, error)) (request.Receipt, error) {
	defer n.cache.Invalidate(key)
	return n.Bucket.Update(ctx, key, merge)
}

// UpdateWith calls [Bucket.UpdateWith], which bypasses the cache, and invalidates the cached key.
func (n *Near) UpdateWith(ctx context.Context, key string, merge func([]request.Sibling) (request.Merged, error)) (request.Receipt, error) {
	defer n.cache.Invalidate(key)
	return n.Bucket.UpdateWith(ctx, key, merge)
}

// Batch calls [Bucket.Batch], which bypasses the cache, and invalidates the keys that it writes.
func (n *Near) Batch(ctx context.Context, items []request.Item, o request.BatchOptions) []request.BatchResult {
	defer func() {
		for i := range items {
			if items[i].Get == "" {
				n.cache.Invalidate(items[i].Key())
			}
		}
	}()
	return n.Bucket.Batch(ctx, items, o)
}
