package features

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

// This file resets the counter of a sequential document with a causal context from before its latest increments.

// The events that count such resets.
const (
	ResetSent     = "a counter was reset with a context from before an increment"
	resetTooOld   = "such a reset was rejected for its context"
	resetNoQuorum = "such a reset was rejected for lack of a quorum"
)

const busyWritesPerReset = 15

// resetEggs reads the session's document, increments its counter through other nodes, and then sets or removes the counter with
// the context of that read. Exactly the increments must remain. It returns nil if it could not send the reset.
func (c *session) resetEggs(n int64) *model.Operation {
	value, b := c.readBasket()
	if b == nil {
		return nil
	}

	var added int64
	maxPause := draw.Pick(c.r, time.Millisecond, maxBusyInterval, maxContextAge/4)
	for range 1 + c.r.IntN(3) {
		amount := 1 + c.r.Int64N(99)
		switch o := c.writeBasket("inc", amount); o.Outcome {
		case history.OK:
			added += amount
		case history.Fail:
		default:
			return o
		}
		if !c.holdContext(maxPause) {
			return nil
		}
	}
	if added == 0 {
		return nil
	}

	want, send := c.drawReset(*b, n, added)
	o := c.sendEdit(want, henge.WriteOptions{Context: value.Context}, send)
	c.cluster.SawIf(true, ResetSent)
	c.cluster.SawIf(o.Code == request.CodeOf(henge.ErrPrecondition), resetTooOld)
	c.cluster.SawIf(o.Outcome == history.Fail && o.Code == request.CodeOf(henge.ErrQuorum), resetNoQuorum)
	return o
}

// drawReset returns a write that sets the eggs of a basket to n or removes them, and its effect once more have been added.
func (c *session) drawReset(read basket, n, added int64) (model.DocumentEdit, writeFunc) {
	merge := func(edit henge.Edit) writeFunc {
		return func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
			return b.MergeWith(ctx, c.key, o, edit)
		}
	}
	put := func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
		read.Eggs = &n
		data, err := json.Marshal(read)
		if err != nil {
			return henge.Receipt{}, err
		}
		return b.Put(ctx, c.key, data, o)
	}
	del := func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
		return b.Delete(ctx, c.key, o)
	}

	switch c.r.IntN(3) {
	case 0:
		return model.DocumentEdit{Sets: map[string]int64{"eggs": added}}, merge(henge.Drop("eggs"))
	case 1:
		return model.DocumentEdit{Drops: []string{""}, Sets: map[string]int64{"eggs": added}, KeepsExpiry: true}, del
	}
	return model.DocumentEdit{Sets: map[string]int64{"eggs": n + added}}, draw.Pick(c.r, put, merge(henge.Set("eggs", n)))
}
