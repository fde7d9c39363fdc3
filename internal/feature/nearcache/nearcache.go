// Package nearcache implements the read-through LRU cache behind the Near method of embedded and client buckets.
package nearcache

import (
	"container/list"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// Cache caches the values of one bucket until they change. Its owner follows the bucket's change feed and passes each
// event to ApplyEvent. It is safe for concurrent use.
type Cache struct {
	maxKeys int
	maxAge  time.Duration

	mu            sync.Mutex               // guards the fields below
	enabled       bool                     // the owner is following the change feed
	entries       map[string]*list.Element // elements of lru, by key
	lru           *list.List               // of *cacheEntry, most recently used first
	bytes         int                      // total size of the cached values
	inFlight      map[string]int           // number of reads in flight, by key
	invalidatedAt map[string]int64         // for each key with a read in flight, the value of generation when the key was last invalidated
	generation    int64                    // counter that orders invalidations relative to reads in flight
	err           error                    // why the change feed stopped
	hits          int64
}

type cacheEntry struct {
	key       string
	value     request.Value
	bytes     int
	expiresAt time.Time
}

const (
	defaultMaxKeys = 10_000
	defaultMaxAge  = time.Minute
	// reinvalidateDelay is how long after a change event its key is invalidated a second time (see ApplyEvent). By then
	// the put that caused the event has normally reached its quorum or timed out.
	reinvalidateDelay = request.DefaultTimeout
	// maxBytes limits the total size of the cached values.
	maxBytes = 256 << 20
)

// New returns a cache that holds up to maxKeys keys, each for at most maxAge. Zero selects the default for either.
// Nothing is cached until Enable is called.
func New(maxKeys int, maxAge time.Duration) *Cache {
	if maxKeys <= 0 {
		maxKeys = defaultMaxKeys
	}
	if maxAge <= 0 {
		maxAge = defaultMaxAge
	}
	return &Cache{maxKeys: maxKeys, maxAge: maxAge, entries: make(map[string]*list.Element), lru: list.New(), inFlight: make(map[string]int), invalidatedAt: make(map[string]int64)}
}

// Get returns the cached value of key. On a miss it calls read and caches the result.
func (c *Cache) Get(key string, read func() (request.Value, error)) (request.Value, error) {
	value, since, found := c.lookupOrBeginRead(key)
	if found {
		return value.Clone(), nil
	}
	value, err := read()
	c.finishRead(key, since, value, err)
	return value, err
}

// lookupOrBeginRead returns the cached value of key. On a miss it registers a read in flight and returns the current
// invalidation counter, with which finishRead detects that the key changed during the read.
func (c *Cache) lookupOrBeginRead(key string) (value request.Value, since int64, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		if k, _ := e.Value.(*cacheEntry); time.Now().Before(k.expiresAt) {
			c.lru.MoveToFront(e)
			c.hits++
			return k.value, 0, true
		}
		c.evictLocked(key)
	}
	c.inFlight[key]++
	return request.Value{}, c.generation, false
}

// finishRead caches the result of a read, unless the key was invalidated after the read began.
func (c *Cache) finishRead(key string, since int64, value request.Value, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Invalidations of a key are tracked only while reads of it are in flight.
	fresh := c.enabled && c.invalidatedAt[key] <= since
	c.inFlight[key]--
	if c.inFlight[key] == 0 {
		delete(c.inFlight, key)
		delete(c.invalidatedAt, key)
	}
	if err != nil || !fresh {
		return
	}

	c.evictLocked(key)
	k := &cacheEntry{key: key, value: value.Clone(), expiresAt: c.expiryTime(value)}
	for _, s := range value.Siblings {
		k.bytes += s.Size
	}
	c.entries[key] = c.lru.PushFront(k)
	c.bytes += k.bytes

	for c.lru.Len() > c.maxKeys || c.bytes > maxBytes {
		oldest, _ := c.lru.Back().Value.(*cacheEntry)
		c.evictLocked(oldest.key)
	}
}

// expiryTime returns when the cache entry for value expires. It honours the value's TTL, because expiry produces no
// change event.
func (c *Cache) expiryTime(value request.Value) time.Time {
	until := time.Now().Add(c.maxAge)
	for _, s := range value.Siblings {
		if !s.Expires.IsZero() && s.Expires.Before(until) {
			until = s.Expires
		}
	}
	return until
}

func (c *Cache) evictLocked(key string) {
	if e := c.entries[key]; e != nil {
		k, _ := c.lru.Remove(e).(*cacheEntry)
		c.bytes -= k.bytes
		delete(c.entries, key)
	}
}

// Invalidate evicts key, and prevents reads of key that are in flight from caching their results. It does nothing on a
// nil Cache.
func (c *Cache) Invalidate(key string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evictLocked(key)
	if c.inFlight[key] > 0 {
		c.generation++
		c.invalidatedAt[key] = c.generation
	}
}

// ApplyEvent invalidates the key of a change feed event. The event can arrive before the put has reached a quorum, so a
// read that follows it may still return and cache the old value. The key is therefore invalidated again after
// reinvalidateDelay.
func (c *Cache) ApplyEvent(change request.Event) {
	if change.Reset {
		c.Enable()
		return
	}
	c.Invalidate(change.Key)
	time.AfterFunc(reinvalidateDelay, func() { c.Invalidate(change.Key) })
}

// Enable empties the cache and starts caching. From then on the caller must pass every change to ApplyEvent.
func (c *Cache) Enable() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = nil
	c.resetLocked(true)
}

// Disable empties the cache and stops caching until the next Enable. If err is not nil, Err returns it.
func (c *Cache) Disable(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.err = err
	}
	c.resetLocked(false)
}

// resetLocked empties the cache and invalidates all reads in flight.
func (c *Cache) resetLocked(enabled bool) {
	c.enabled = enabled
	clear(c.entries)
	c.lru.Init()
	c.bytes = 0
	c.generation++
	for key := range c.inFlight {
		c.invalidatedAt[key] = c.generation
	}
}

// Err returns the error that stopped the change feed, if any.
func (c *Cache) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Hits returns the number of cache hits.
func (c *Cache) Hits() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hits
}
