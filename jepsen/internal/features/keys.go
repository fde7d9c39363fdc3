package features

import (
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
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
	case c.Enabled[WithMediumTTLs]:
		ttl := draw.Between(c.r, time.Second, draw.Pick(c.r, 10*time.Second, 4*time.Minute))
		return henge.WriteOptions{ExpiresAt: time.Now().Add(ttl).Truncate(time.Millisecond)}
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
		c.key = c.keyName(c.r.IntN(c.Keys))
	}
	_, _ = c.Get(c.ctx, c.key, henge.ReadOptions{})
}

func putBlindly(c *session) { _, _ = c.Put(c.ctx, c.key, c.newValue(), c.drawExpiry()) }

// putWithDerivedCondition sends a list of ETags, which only HTTP has, so that the node derives the put's condition from a
// read. The model treats it as a put that may be rejected.
func putWithDerivedCondition(c *session) {
	c.proxy.header = http.Header{"If-None-Match": {`"a", "b"`}}
	putBlindly(c)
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
	if c.proxy != nil && c.isLinearizable(c.bucket) && c.r.IntN(2) == 0 {
		putWithDerivedCondition(c)
		return
	}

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
		c.maxAttempts = model.MaxResolveAttempts
	}
	_, _ = c.Put(c.ctx, c.key, c.newValue(), options)
}

// crowdKey sends writes of one key through one node at the same instant, so that its coordinator commits them as a group.
func crowdKey(c *session) {
	f := Feature{Name: c.feature, act: draw.Pick(c.r, putBlindly, putBlindly, putWithContext)}
	if c.Enabled["documents"] && c.r.IntN(3) == 0 {
		c.bucket, f.act = model.DocumentBucket, addElement
	}
	for range draw.Pick(c.r, 3, 4, model.RecentOperations+4) {
		c.startActionAfter(0, c.r, f, c.node, c.bucket, c.key)
	}
}

// update runs an optimistic update. Those of a contended key take turns.
func update(c *session) { c.contend(updateOnce) }

func updateOnce(c *session) {
	c.maxAttempts = 1 // Update retries by itself
	attempts := 0
	_, _ = request.Update(c.ctx, c, c.key, func([]henge.Sibling) ([]byte, error) {
		if attempts++; attempts > 4 {
			return nil, henge.ErrUnchanged // a stale read can fail the condition for as long as a fault lasts
		}
		return c.newValue(), nil
	})
}

// renew renews a TTL. Renew has no options and no operation ID, so each attempt is an operation of its own.
func renew(c *session) {
	c.bucket, c.quorums = c.lwwBucket(), model.Quorums{}
	c.retry(func() bool {
		o := c.start(history.Renew, c.key)
		o.TTL = drawTTL(c.r)

		var receipt henge.Receipt
		err := c.callBucket(func(b kv.ExtendedBucket) (err error) {
			receipt, err = b.Renew(c.throughProxy(c.ctx, o), c.key, o.TTL)
			return err
		})
		c.finishWrite(o, receipt, err)
		return isUnknown(o)
	})
}

// drawRange returns a range of the given number of keys that ends with the session's key.
func (c *session) drawRange(keys int) henge.ScanOptions {
	last := keyNumber(c.key)
	return henge.ScanOptions{From: c.keyName(max(0, last+1-keys)), Before: c.keyName(last + 1), Reverse: c.r.IntN(2) == 0}
}

func scan(c *session) { c.Scan(c.ctx, c.drawRange(1+c.r.IntN(8))) }

func deleteRange(c *session) {
	c.maxAttempts = 1 // the deletes run concurrently
	_, _ = kv.DeleteRange(c.ctx, c, c.drawRange(1+c.r.IntN(3)))
}
