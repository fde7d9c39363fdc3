package features

import (
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the writes of busy keys whose causal context comes from a listing, which repairs no replica, or has been
// held while garbage collection ran.

// The events that count such writes.
const (
	WroteWithOldContext = "a write had a listed or an old context"
	ContextMetTrim      = "such a write met a trimmed or pruned key"
	ContextMetFold      = "such a write met a fold that its read or some node lacked"
)

// maxContextAge is many grace periods of a simulation, and longer than a series of rollouts.
const maxContextAge = 15 * time.Second

// writeWithOldContext removes an element of the session's document, or replaces or deletes its plain key.
func writeWithOldContext(c *session) {
	context, ok := c.getOrListContext()
	if !ok || !c.holdContext(maxContextAge) {
		return
	}

	shown := c.reads[c.key]
	switch {
	case c.bucket == model.DocumentBucket:
		if len(shown) > 0 {
			c.sendUpdate(draw.Pick(c.r, shown...).ID, henge.WriteOptions{Context: context})
		}
	case c.r.IntN(3) == 0:
		_, _ = c.Delete(c.ctx, c.key, henge.WriteOptions{Context: context})
	default:
		options := c.drawExpiry()
		options.Context = context
		_, _ = c.Put(c.ctx, c.key, c.newValue(), options)
	}
}

// getOrListContext reads the session's key, and reports whether it has a value.
func (c *session) getOrListContext() (_ henge.Context, ok bool) {
	if c.r.IntN(2) == 0 {
		value, err := c.Get(c.ctx, c.key, henge.ReadOptions{})
		return value.Context, err == nil
	}

	for entry, err := range c.Scan(c.ctx, c.drawRange(1)) {
		return entry.Value.Context, err == nil && entry.Key == c.key
	}
	return "", false
}

// holdContext waits for up to the given time after a read, moves to another node, and counts what collection has done to
// the key meanwhile. It reports false if the load has ended.
func (c *session) holdContext(maxAge time.Duration) bool {
	before := c.storedObjects()
	if !c.think(draw.Between(c.r, time.Microsecond, maxAge)) {
		return false
	}
	c.node = c.DrawNode(c.r)

	var isTrimmed, isFolded bool
	after := c.storedObjects()
	for node, o := range after {
		isTrimmed = isTrimmed || before[node] != nil && !o.Context.Includes(before[node].Context)
		isFolded = isFolded || hasUnseenFold(o, before) || hasUnseenFold(o, after)
	}
	c.cluster.SawIf(true, WroteWithOldContext)
	c.cluster.SawIf(isTrimmed, ContextMetTrim)
	c.cluster.SawIf(isFolded, ContextMetFold)
	return true
}

// storedObjects returns the session's key on each running node that stores it.
func (c *session) storedObjects() map[Node]*causal.Object {
	objects := make(map[Node]*causal.Object)
	for _, n := range c.cluster.Nodes() {
		process, store := c.Inspect(n)
		if process == nil {
			continue
		}

		// A store that cannot be read, as during a fault of its disk, only goes uncounted.
		if o, err := store.Read(c.ctx, storage.Key{Bucket: c.bucket, Key: c.key}); err == nil && o != nil {
			objects[n] = o
		}
	}
	return objects
}

func hasUnseenFold(o *causal.Object, others map[Node]*causal.Object) bool {
	for _, other := range others {
		isUnseenFold := func(s causal.Sibling) bool { return s.ContentType == causal.Fold && !other.Context.Covers(s.Dot) }
		if o.Policy == causal.Merge && slices.ContainsFunc(o.Siblings, isUnseenFold) {
			return true
		}
	}
	return false
}

// keepBasketBusy increments a document across the rollouts, and puts it back with the context of a listing or a receipt. It
// begins another one after an unknown outcome, which ends the check of a document.
func keepBasketBusy(c *session) {
	key := c.newKey(SequencePrefix)
	kinds := []string{"inc", "inc", "inc", "put back", "save"}
	for c.think(draw.Between(c.r, time.Microsecond, maxBusyInterval)) {
		step := c.drawSession(c.r, c.feature, c.DrawNode(c.r), model.BasketBucket, key)
		step.maxAttempts = maxUpdateAttempts
		step.quorums = model.StrongQuorums

		// A counter is folded only if it lives through several restarts.
		next := kinds
		if c.r.IntN(busyWritesPerReset) == 0 {
			next = []string{"reset"}
		}
		if !step.writeOnceRecovered(next...) {
			key = c.newKey(SequencePrefix)
		}
	}
}

// putBasketBack lists the session's document, and puts it back with the same counter and one other field.
func (c *session) putBasketBack(field string, n int64) *model.Operation {
	value, b := c.observeBasket(func(bucket kv.ExtendedBucket, options henge.ReadOptions) (henge.Value, error) {
		for entry, err := range bucket.Scan(c.ctx, henge.ScanOptions{Prefix: c.key, Values: true, R: options.R}) {
			return entry.Value, err
		}
		return henge.Value{}, henge.ErrNotFound
	})
	c.last.IsScan = true
	if b == nil || !c.holdContext(maxBusyInterval) {
		return nil
	}

	b.To = map[string]int64{field: n}
	return c.putBasket(*b, henge.WriteOptions{Context: value.Context})
}
