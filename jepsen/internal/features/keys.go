package features

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

// This file has the workloads on plain keys. They ignore the errors of requests, which the session records.

// drawTTL returns a TTL that ends within seconds or after the run. Long TTLs differ by enough for the model to tell
// which request set an expiry.
func drawTTL(r *rand.Rand) time.Duration {
	if r.IntN(2) == 0 {
		return time.Duration(1+r.IntN(6)) * time.Second
	}
	return model.LongTTL * time.Duration(1+r.IntN(1000))
}

// drawExpiry returns the options of a put, with an expiry in any of its forms.
func (c *session) drawExpiry() henge.WriteOptions {
	switch n := c.r.IntN(6); {
	case n == 0:
		return henge.WriteOptions{TTL: henge.NoTTL}
	case n == 1 || !c.Enabled[WithTTLs]:
		return henge.WriteOptions{}
	case n == 2:
		return henge.WriteOptions{ExpiresAt: time.Now().Add(drawTTL(c.r)).Truncate(time.Millisecond)}
	}
	return henge.WriteOptions{TTL: drawTTL(c.r)}
}

func get(c *session) {
	if c.r.IntN(2) == 0 {
		c.key = keyName(c.r.IntN(c.Keys))
	}
	_, _ = c.Get(c.ctx, c.key, henge.ReadOptions{})
}

// putBlindly retries a put with an unknown outcome on another node, as the client does.
func putBlindly(c *session) {
	value, options := c.newValue(), c.drawExpiry()
	options.OpID = idOf(value)
	if _, err := c.Put(c.ctx, c.key, value, options); henge.OutcomeOf(err) == henge.Unknown && c.r.IntN(2) == 0 {
		c.node, c.last.Side = c.DrawNode(c.r), 0
		_, _ = c.Put(c.ctx, c.key, value, options)
	}
}

// readAndThink reads the session's key, and may then wait and move to another node. It returns false if the read fails.
func (c *session) readAndThink() (henge.Value, bool) {
	value, _ := c.Get(c.ctx, c.key, henge.ReadOptions{})
	if c.r.IntN(4) == 0 {
		c.pause(draw.Between(c.r, 0, time.Second))
		c.node = c.DrawNode(c.r)
	}
	return value, c.last.IsOK()
}

func putWithContext(c *session) {
	if value, ok := c.readAndThink(); ok {
		options := c.drawExpiry()
		options.Context = value.Context
		_, _ = c.Put(c.ctx, c.key, c.newValue(), options)
	}
}

func deleteKey(c *session) {
	if c.r.IntN(2) == 0 {
		_, _ = c.Delete(c.ctx, c.key, henge.WriteOptions{})
	} else if value, ok := c.readAndThink(); ok {
		_, _ = c.Delete(c.ctx, c.key, henge.WriteOptions{Context: value.Context})
	}
}

func writeConditionally(c *session) {
	value, ok := c.readAndThink()
	if !ok {
		return
	}

	options := c.drawExpiry()
	options.IfMatch = value.ETag
	switch {
	case value.ETag == "":
		options.IfNoneMatch = "*"
	case c.r.IntN(6) == 0:
		_, _ = c.Delete(c.ctx, c.key, henge.WriteOptions{IfMatch: value.ETag})
		return
	}

	if c.isLinearizable(c.bucket) {
		c.putUntilDefinite(c.newValue(), options)
		return
	}
	_, _ = c.Put(c.ctx, c.key, c.newValue(), options)
}

func update(c *session) {
	attempts := 0
	_, _ = request.Update(c.ctx, c, c.key, func([]henge.Sibling) ([]byte, error) {
		if attempts++; attempts > 4 {
			return nil, henge.ErrUnchanged // a stale read can fail the condition for as long as a fault lasts
		}
		return c.newValue(), nil
	})
}

func renew(c *session) {
	c.bucket, c.quorums = model.LWWBucket, model.Quorums{} // Renew has no options
	o := c.start(history.Renew, c.key)
	o.TTL = drawTTL(c.r)

	var receipt henge.Receipt
	err := c.callBucket(func(b kv.ExtendedBucket) (err error) {
		receipt, err = b.Renew(c.ctx, c.key, o.TTL)
		return err
	})
	c.finishWrite(o, receipt, err)
}

// sendBatch sends a put, a get and a delete, on different keys or on the same.
func sendBatch(c *session) {
	items := []henge.Item{{Put: c.key, Value: c.newValue(), Write: c.drawExpiry()}, {Get: c.drawKey(c.r)}, {Delete: c.drawKey(c.r)}}
	put := c.startWrite(history.Put, items[0].Put, items[0].Value, items[0].Write)
	get := c.start(history.Get, items[1].Get)
	del := c.startWrite(history.Delete, items[2].Delete, nil, items[2].Write)

	results := make([]henge.BatchResult, len(items))
	err := c.callBucket(func(b kv.ExtendedBucket) error {
		q := c.requestQuorums()
		results = b.Batch(c.ctx, items, henge.BatchOptions{R: q.R, W: q.W, Strict: q.Strict, Unsynced: q.Unsynced, Patience: time.Second})
		return nil
	})
	if err != nil {
		results = []henge.BatchResult{{Err: err}, {Err: err}, {Err: err}}
	}

	c.finishWrite(put, results[0].Receipt, results[0].Err)
	c.finish(get, results[1].Err)
	c.finishWrite(del, results[2].Receipt, results[2].Err)
	if get.IsOK() {
		c.observe(get, results[1].Value)
	}
}

// drawRange returns a range of the given number of keys that ends with the session's key.
func (c *session) drawRange(keys int) henge.ScanOptions {
	var last int
	if _, err := fmt.Sscanf(c.key, "k%d", &last); err != nil {
		panic(err) // keyName made the key
	}
	return henge.ScanOptions{From: keyName(max(0, last+1-keys)), Before: keyName(last + 1), Reverse: c.r.IntN(2) == 0}
}

func scan(c *session) { c.Scan(c.ctx, c.drawRange(1+c.r.IntN(8))) }

func deleteRange(c *session) { _, _ = kv.DeleteRange(c.ctx, c, c.drawRange(1+c.r.IntN(3))) }

// nearCacheKey identifies the near cache of one bucket in one process.
type nearCacheKey struct {
	process Process
	bucket  string
}

func readNearCache(c *session) {
	c.quorums = model.Quorums{R: 1} // the guarantee of a cached read
	c.readCached()
}

// readCached reads through the near cache of the session's node. MaxAge is long, so only the feed can invalidate it.
func (c *session) readCached() *model.Operation {
	o := c.start(history.Get, c.key)
	o.IsCache, o.Side = true, 0

	var value henge.Value
	err := c.call(func(n Process) (err error) {
		key := nearCacheKey{n, c.bucket}
		cache, ok := c.nearCaches.Load(key)
		if !ok {
			cache = n.NearCache(c.bucket, time.Hour)
			c.nearCaches.Store(key, cache)
		}
		value, err = cache.(kv.Bucket).Get(c.ctx, c.key, henge.ReadOptions{}) //nolint:errcheck // the map has one type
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
			if _, ok := w.nearCaches.Load(nearCacheKey{node.Process(), bucket}); !ok {
				continue
			}
			for _, key := range w.UsedKeys(bucket) {
				w.newSession(r, "near caches", node, bucket, key).readCached().IsFinal = true
			}
		}
	}
}

// putUntilDefinite repeats a put on other nodes while its outcome is unknown.
func (c *session) putUntilDefinite(value []byte, options henge.WriteOptions) {
	options.OpID = idOf(value)
	for range model.MaxResolveAttempts {
		if _, _ = c.Put(c.ctx, c.key, value, options); c.last.Outcome != history.Info {
			return
		}
		c.pause(draw.Between(c.r, 0, 500*time.Millisecond))
		c.node = c.DrawNode(c.r)
	}
}
