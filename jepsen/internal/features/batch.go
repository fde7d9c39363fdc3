package features

import (
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// sendBatch sends gets, puts, conditional puts and deletes of one or two keys in any order. It sends the whole batch
// again while an outcome is unknown.
func sendBatch(c *session) {
	items, ops := c.drawBatch()
	ctx, q := c.throughProxy(c.ctx, ops...), c.requestQuorums()
	options := henge.BatchOptions{R: q.R, W: q.W, Strict: q.Strict, Unsynced: q.Unsynced, Patience: time.Second}

	var results []henge.BatchResult
	c.retry(func() bool {
		if results != nil {
			options.RetryAge = max(c.Now()-ops[0].Began, time.Millisecond)
		}
		err := c.callBucket(func(b kv.ExtendedBucket) error {
			results = b.Batch(ctx, items, options)
			return nil
		})
		if err != nil {
			results = slices.Repeat([]henge.BatchResult{{Err: err}}, len(items))
		}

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

// drawBatch draws the items of a batch, and records their invocations.
func (c *session) drawBatch() (items []henge.Item, ops []*model.Operation) {
	otherKey := keyName(c.r.IntN(c.Keys)) // it may never have been written
	previous := make(map[string]*model.Operation)
	for range 2 + c.r.IntN(5) {
		var item henge.Item
		var o *model.Operation
		switch key := draw.Pick(c.r, c.key, otherKey); c.r.IntN(5) {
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
