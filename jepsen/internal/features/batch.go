package features

import (
	"context"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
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
	keys := []string{c.key, c.drawKey(c.r), c.drawKey(c.r), c.keyName(c.r.IntN(c.Keys))}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// sendPutBatch sends puts of distinct keys, which nodes run as a unit. They are either plain or, like those of a restore,
// only for absent keys. Only the Go client retries them.
func sendPutBatch(c *session) {
	ifNoneMatch := draw.Pick(c.r, "", "", "*")

	var items []henge.Item
	var puts []*model.Operation
	for _, key := range c.drawKeys() {
		item := henge.Item{Put: key, Value: c.newValue(), Write: c.drawExpiry()}
		item.Write.IfNoneMatch = ifNoneMatch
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
func sendMixedBatch(c *session) { c.sendItems(c.drawBatch(2, c.key, c.keyName(c.r.IntN(c.Keys)))) }

func sendKeyBatch(c *session) { c.sendItems(c.drawBatch(2, c.key)) }

// sendLongBatch usually has more writes than their key remembers, so that its last items evict the records of the first.
func sendLongBatch(c *session) { c.sendItems(c.drawBatch(model.RecentOperations+3, c.key)) }

// sendItems sends a batch, and retries while an outcome is unknown: either all of it, or only the items that have failed.
func (c *session) sendItems(items []henge.Item, ops []*model.Operation) {
	ctx := c.throughProxy(c.ctx, ops...)
	resendsAll := c.r.IntN(2) == 0 || c.beforeRetry != nil

	pending := ops
	values := make(map[*model.Operation]henge.Value)
	c.retry(func() bool {
		var retryAge time.Duration
		if len(values) > 0 {
			retryAge = max(c.Now()-ops[0].Began, time.Millisecond)
		}
		c.cluster.SawIf(len(pending) < len(ops), "a part of a batch was resent")
		for _, o := range pending {
			o.ResentAt = c.Now()
		}
		results := c.runBatch(ctx, items, retryAge)

		var nextItems []henge.Item
		var nextOps []*model.Operation
		for i, o := range pending {
			values[o] = results[i].Value
			if o.F == history.Get {
				c.finish(o, results[i].Err)
			} else {
				c.finishWrite(o, results[i].Receipt, results[i].Err)
			}

			if resendsAll || canResend(results[i].Err) {
				nextItems = append(nextItems, items[i])
				nextOps = append(nextOps, o)
			}
		}
		items, pending = nextItems, nextOps
		return slices.ContainsFunc(pending, isUnknown)
	})

	for _, o := range ops {
		if o.F == history.Get && o.IsOK() {
			c.observe(o, values[o])
		}
	}
}

// canResend reports whether an item has failed with a retryable error, or without a response.
func canResend(err error) bool {
	_, hasCode := request.FaultOf(err)
	return request.Retryable(err) || err != nil && !hasCode
}

// drawBatch draws gets, puts, conditional puts and deletes in any order, and records their invocations.
func (c *session) drawBatch(minItems int, keys ...string) (items []henge.Item, ops []*model.Operation) {
	previous := make(map[string]*model.Operation)
	for range minItems + c.r.IntN(5) {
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
