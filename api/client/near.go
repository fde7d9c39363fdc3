package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/feature/keyqueue"
	"github.com/hengedb/henge/internal/feature/nearcache"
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
// The cache also serves the keys of a strict or linearizable bucket. Reads with any option set bypass it, so set Strict on
// a read that must see all acknowledged writes.
//
// A cached value expires at its expiry time by the local clock. A document field that expires earlier, or a value whose
// TTL another client has shortened, can remain visible for up to NearOptions.MaxAge.
type Near struct {
	*Bucket
	stop context.CancelFunc
	done sync.WaitGroup
}

// nearAuthRetryDelay is how long a cache waits before it reopens a feed after a rejected token or an unverifiable
// certificate.
const nearAuthRetryDelay = 10 * time.Second

// Near returns a cached view of the bucket. The caller must close it.
func (b *Bucket) Near(o NearOptions) *Near {
	ctx, stop := context.WithCancel(b.c.ctx)
	// A replica that has not received a write yet could refill the cache with the old value after its invalidation,
	// so reads and writes all use the same replica.
	queues := keyqueue.Unshared(b.updateQueues) // another handle's write would not invalidate the cache
	n := &Near{Bucket: &Bucket{c: b.c, name: b.name, atCoordinator: true, near: nearcache.New(o.Keys, o.MaxAge), updateQueues: queues}, stop: stop}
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
func (n *Near) Err() error { return n.near.Err() }

// Hits returns the number of reads served from the cache.
func (n *Near) Hits() int64 { return n.near.Hits() }

// Get returns a key's value from the cache, or reads it from the cluster on a miss. Only reads with zero options use
// the cache.
func (n *Near) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	read := func() (request.Value, error) { return n.Bucket.Get(ctx, key, o) }
	if o != (request.ReadOptions{}) {
		return read()
	}
	return n.near.Get(key, read)
}

// followChanges applies the change feed to the cache until the cache is closed or the feed fails permanently.
func (n *Near) followChanges(ctx context.Context) {
	opts := request.ChangeOptions{NoRenewals: true} // a renewal would only evict a valid entry
	f := &feedReader{b: n.Bucket, opts: opts, yield: func(change request.Event, _ error) bool {
		n.near.ApplyEvent(change)
		return true
	}, onConnected: func(live bool) {
		if live {
			n.near.Enable()
		} else {
			n.near.Disable(nil)
		}
	}}
	for {
		err := f.run(ctx)
		n.near.Disable(err)
		denied := errors.Is(err, request.ErrUnauthenticated) || errors.Is(err, request.ErrForbidden) || isClusterUntrusted(err)
		if !denied || n.c.sleep(ctx, n.c.jitter(nearAuthRetryDelay)) != nil {
			return
		}
	}
}
