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
)

// UndoSaved is the event that counts the puts with which saveAndUndo ends.
const UndoSaved = "a put with a receipt's context undid its client's change"

// saveAndUndo reads the session's document, and puts it with a changed field and then as it was read. The second put has the
// context of the first one's receipt. An increment precedes each, which they must leave alone, and all requests go through
// changing nodes. It returns the last write, or nil if it could not send one.
func (c *session) saveAndUndo(field string, n int64) *model.Operation {
	value, read := c.readBasket()
	if read == nil {
		return nil
	}
	changed := *read
	changed.To = map[string]int64{field: n}

	var o *model.Operation
	seen := value.Context
	maxPause := draw.Pick(c.r, time.Millisecond, maxBusyInterval, maxContextAge/4)
	for i, b := range []basket{changed, *read} {
		if o = c.writeBasket("inc", n); o.Outcome == history.Info || !c.holdContext(maxPause) {
			return o
		}

		o, seen = c.saveBasket(b, seen)
		c.cluster.SawIf(o.IsOK() && i == 1, UndoSaved)
		if !o.IsOK() || seen == "" { // below format level 12, a receipt has no context after another client's write
			return o
		}
	}
	return o
}

// saveBasket puts a basket that differs only in its object from the one that the context describes. It returns the receipt's
// context.
func (c *session) saveBasket(value basket, seen henge.Context) (_ *model.Operation, next henge.Context) {
	want := model.DocumentEdit{Drops: []string{"to/"}, Sets: (&basket{To: value.To}).leaves()}
	o := c.sendEdit(want, henge.WriteOptions{Context: seen}, func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
		data, err := json.Marshal(value)
		if err != nil {
			return henge.Receipt{}, err
		}
		receipt, err := b.Put(ctx, c.key, data, o)
		next = receipt.Context
		return receipt, err
	})
	return o, next
}
