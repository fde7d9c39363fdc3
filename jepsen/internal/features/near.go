package features

import (
	"math/rand/v2"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// nearCacheKey identifies the near cache of one bucket in one process.
type nearCacheKey struct {
	process Process
	bucket  string
}

// nearCache returns the cache of the session's bucket in a process, and creates it if necessary.
func (c *session) nearCache(p Process) NearCache {
	c.nearMu.Lock()
	defer c.nearMu.Unlock()

	key := nearCacheKey{p, c.bucket}
	if c.nearCaches[key] == nil {
		c.nearCaches[key] = p.NearCache(c.bucket, time.Hour)
	}
	return c.nearCaches[key]
}

func readNearCache(c *session) {
	c.quorums = model.Quorums{R: 1} // the guarantee of a cached read
	c.readCached()
}

// readCached reads through the near cache of the session's node. MaxAge is long, so only the feed can invalidate it.
func (c *session) readCached() *model.Operation {
	c.route = viaProcess
	o := c.start(history.Get, c.key)
	o.IsCache = true

	var value henge.Value
	err := c.call(func(n Process) (err error) {
		value, err = c.nearCache(n).Get(c.ctx, c.key, henge.ReadOptions{})
		return err
	})
	c.finish(o, err)

	if o.IsOK() {
		c.observe(o, value)
	}
	return o
}

// readNearCachesFinally reads every key from the caches that are left, which must have been invalidated by now.
func readNearCachesFinally(w *Workload, r *rand.Rand) {
	w.pause(10 * time.Second)
	for _, node := range w.cluster.Members() {
		for _, bucket := range model.SharedBuckets {
			if w.nearCaches[nearCacheKey{node.Process(), bucket}] == nil {
				continue
			}
			for _, key := range w.UsedKeys(bucket) {
				w.newSession(r, "near caches", node, bucket, key).readCached().IsFinal = true
			}
		}
	}
}
