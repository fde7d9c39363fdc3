package features

import (
	"context"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

func sendBatch(c *session) { draw.Pick(c.r, sendMixedBatch, sendMixedBatch, sendPutBatch)(c) }

func (c *session) runBatch(ctx context.Context, items []henge.Item, retryAge time.Duration) (results []henge.BatchResult) {
	q := c.requestQuorums()
	options := henge.BatchOptions{R: q.R, W: q.W, Strict: q.Strict, Unsynced: q.Unsynced, Patience: time.Second, RetryAge: retryAge}
	err := c.callBucket(func(b kv.ExtendedBucket) error {
		results = b.Batch(ctx, items, options)
		return nil
	})
	if err != nil {
		results = slices.Repeat([]henge.BatchResult{{Err: err}}, len(items))
	}
	return results
}

// drawKeys returns a few distinct keys, including the session's.
func (c *session) drawKeys() []string {
	keys := []string{c.key, c.drawKey(c.r), c.drawKey(c.r), keyName(c.r.IntN(c.Keys))}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// sendPutBatch sends plain puts of distinct keys, which nodes run as a unit. Only the Go client retries them.
func sendPutBatch(c *session) {
	var items []henge.Item
	var puts []*model.Operation
	for _, key := range c.drawKeys() {
		item := henge.Item{Put: key, Value: c.newValue(), Write: c.drawExpiry()}
		if c.route != viaProcess { // on an embedded node, a put with an ID reads first, and so runs alone
			item.Write.OpID = idOf(item.Value)
		}
		items = append(items, item)
		puts = append(puts, c.startWrite(history.Put, key, item.Value, item.Write))
	}

	for i, result := range c.runBatch(c.throughProxy(c.ctx, puts...), items, 0) {
		c.finishWrite(puts[i], result.Receipt, result.Err)
	}
}

// sendMixedBatch also uses another key than the session's, which may never have been written.
func sendMixedBatch(c *session) { c.sendItems(c.drawBatch(c.key, keyName(c.r.IntN(c.Keys)))) }

func sendKeyBatch(c *session) { c.sendItems(c.drawBatch(c.key)) }

// sendItems sends a batch, and all of it again while an outcome is unknown.
func (c *session) sendItems(items []henge.Item, ops []*model.Operation) {
	ctx := c.throughProxy(c.ctx, ops...)

	var results []henge.BatchResult
	c.retry(func() bool {
		var retryAge time.Duration
		if results != nil {
			retryAge = max(c.Now()-ops[0].Began, time.Millisecond)
		}
		results = c.runBatch(ctx, items, retryAge)

		for i, o := range ops {
			if o.F == history.Get {
				c.finish(o, results[i].Err)
			} else {
				c.finishWrite(o, results[i].Receipt, results[i].Err)
			}
		}
		return slices.ContainsFunc(ops, isUnknown)
	})

	for i, o := range ops {
		if o.F == history.Get && o.IsOK() {
			c.observe(o, results[i].Value)
		}
	}
}

// drawBatch draws gets, puts, conditional puts and deletes in any order, and records their invocations.
func (c *session) drawBatch(keys ...string) (items []henge.Item, ops []*model.Operation) {
	previous := make(map[string]*model.Operation)
	for range 2 + c.r.IntN(5) {
		var item henge.Item
		var o *model.Operation
		switch key := draw.Pick(c.r, keys...); c.r.IntN(5) {
		case 0:
			item.Get = key
			o = c.start(history.Get, key)
		case 1, 2:
			item.Delete = key
			o = c.startWrite(history.Delete, key, nil, item.Write)
		default:
			item = henge.Item{Put: key, Value: c.newValue(), Write: c.drawExpiry()}
			item.Write.IfNoneMatch = draw.Pick(c.r, "", "", "*")
			o = c.startWrite(history.Put, key, item.Value, item.Write)
		}

		item.Write.OpID = o.ID
		o.Follows = previous[o.Key]
		previous[o.Key] = o
		items = append(items, item)
		ops = append(ops, o)
	}
	return items, ops
}
