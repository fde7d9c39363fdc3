package henge

import (
	"context"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/feature/keyqueue"
	"github.com/hengedb/henge/internal/feature/nearcache"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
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
// bucket must have the Changes property; otherwise all reads go to the cluster.
//
// Invalidation is asynchronous, so a read can return a value that has just been replaced; the delay rarely reaches one
// second. While this node is partitioned from the others, reads can miss their writes for up to NearOptions.MaxAge.
// Writes made through a Near are immediately visible to its own reads, because both go to the key's coordinator. If
// R + W <= N and the coordinator changes in between, a read can miss the write.
//
// The cache also serves the keys of a strict or linearizable bucket. Reads with any option set bypass it, so set Strict on
// a read that must see all acknowledged writes.
//
// A cached value expires at its expiry time by the local clock. A document field that expires earlier, or a value whose
// TTL another client has shortened, can remain visible for up to NearOptions.MaxAge.
type Near struct {
	*Bucket
	ctx  context.Context // canceled when the Near or the node is closed
	stop context.CancelFunc
	done sync.WaitGroup
}

// nearRetryDelay is how long a cache waits before it reopens a failed change feed.
const nearRetryDelay = time.Second

// Near returns a cached view of the bucket. The caller must close it.
func (b *Bucket) Near(o NearOptions) *Near {
	queues := keyqueue.Unshared(b.updateQueues) // another handle's write would not invalidate the cache
	n := &Near{Bucket: &Bucket{name: b.name, coord: b.coord, calls: b.calls, seams: b.seams, near: nearcache.New(o.Keys, o.MaxAge), updateQueues: queues}}
	n.ctx, n.stop = context.WithCancel(b.coord.Feed.Context())
	n.done.Go(n.followChanges)
	return n
}

// Close stops the cache and its change feed.
func (n *Near) Close() {
	n.stop()
	n.done.Wait()
}

// Err returns the reason why the change feed is unavailable, such as [ErrNoChanges], or nil. While it is unavailable,
// all reads go to the cluster and Near keeps trying to reopen it.
func (n *Near) Err() error { return n.near.Err() }

// Hits returns the number of reads served from the cache.
func (n *Near) Hits() int64 { return n.near.Hits() }

// Get returns a key's value from the cache, or reads it from the cluster on a miss. Only reads with zero options use
// the cache.
func (n *Near) Get(ctx context.Context, key string, o ReadOptions) (Value, error) {
	read := func() (Value, error) { return n.Bucket.Get(ctx, key, o) }
	if o != (ReadOptions{}) || n.ctx.Err() != nil {
		return read()
	}
	return n.near.Get(key, read)
}

// followChanges applies the change feed to the cache until the cache is closed.
func (n *Near) followChanges() {
	open := func() (request.Feed, error) {
		feed, err := n.coord.Watch(n.name, ChangeOptions{NoRenewals: true}) // a renewal would only evict a valid entry
		if err == nil {
			n.near.Enable() // start caching, because the change feed reports all writes from now on
		}
		return feed, err
	}
	for {
		for change, err := range request.Follow(n.ctx, open) {
			if err != nil {
				n.near.Disable(err)
				break
			}
			n.near.ApplyEvent(change)
		}
		if clock.Sleep(n.ctx, clock.System{}, nearRetryDelay) != nil {
			n.near.Disable(ErrClosed)
			return
		}
	}
}
