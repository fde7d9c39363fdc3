package recipes

import (
	"context"
	"sync"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

// Cache is a copy of a whole bucket in memory. The bucket needs the policy lww and a change log.
type Cache struct {
	mu sync.RWMutex
	// latest also has the events of deleted keys, so that a repeated older event does not bring them back.
	latest map[string]client.Change
}

// Follow fills the cache and keeps it current, until ctx ends or the feed fails.
func (c *Cache) Follow(ctx context.Context, b kv.ExtendedBucket) error {
	c.apply(client.Change{Reset: true})
	defer c.apply(client.Change{Reset: true}) // without the feed, the values would go stale

	for change, err := range b.Changes(ctx, client.ChangeOptions{Since: client.SinceStart, Values: true}) {
		if err != nil {
			return err
		}
		c.apply(change)
	}
	return nil
}

func (c *Cache) apply(change client.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if change.Reset {
		c.latest = make(map[string]client.Change)
	} else if !change.Current && !change.At.Before(c.latest[change.Key].At) {
		c.latest[change.Key] = change
	}
}

// Get returns a cached value. After a miss, read the bucket, because the cache may still be loading.
func (c *Cache) Get(key string) (data []byte, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()

	// An expiry event would arrive up to two seconds late, and not at all during an outage.
	for _, s := range c.latest[key].Value.Siblings {
		if s.Expires.IsZero() || time.Now().Before(s.Expires) {
			return s.Data, true
		}
	}
	return nil, false
}
