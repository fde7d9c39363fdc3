package features

import (
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// document is a value in the merge bucket. Each update adds its ID to the set and increments the counter. It may
// also set a field with a TTL, which is named after the ID.
type document struct {
	Count    int64           `json:"count"`
	Elements []string        `json:"elements"`
	Fields   map[string]bool `json:"fields"`
}

const maxUpdateAttempts = 8

// editDocument sends an update. Every third one also removes an element that it has read.
func editDocument(c *session) {
	c.bucket = model.DocumentBucket
	var removes string
	var options henge.WriteOptions
	if c.r.IntN(3) == 0 {
		if value, ok := c.readAndThink(); ok && len(c.last.Shown) > 0 {
			removes = draw.Pick(c.r, c.last.Shown...).ID
			options.Context = draw.Pick(c.r, "", value.Context)
		}
	}

	o := c.start(history.Update, c.key)
	edits := []henge.Edit{henge.Inc("count", 1), henge.Add("elements", o.ID)}
	options.OpID = o.ID
	if removes != "" {
		o.Removes, o.HasContext = removes, options.Context != ""
		edits = append(edits, henge.Remove("elements", removes))
		o.Seen = []model.Version{{ID: removes}}
	}

	if c.Enabled[WithFieldTTLs] && c.r.IntN(2) == 0 {
		o.TTL = drawTTL(c.r)
		edits = append(edits, henge.Set("fields/"+o.ID, true), henge.Expire("fields/"+o.ID, o.TTL))
	}

	// Retry on other nodes with the same idempotency key, under which the update must count once. Few outcomes then
	// remain unknown, so the checker's bounds on the counter are tight.
	for attempt, mayBeStored := 0, false; attempt < maxUpdateAttempts; attempt++ {
		var receipt henge.Receipt
		err := c.callBucket(func(b kv.ExtendedBucket) (err error) {
			receipt, err = b.MergeWith(c.ctx, c.key, c.writeOptions(options), edits...)
			return err
		})
		c.finishWrite(o, receipt, err)

		c.cluster.SawIf(mayBeStored && o.IsOK(), "a document update was retried")
		if mayBeStored && !o.IsOK() {
			o.Outcome = history.Info
		}
		mayBeStored = o.MayHaveEffect()
		if o.IsOK() || !mayBeStored {
			return
		}

		c.pause(draw.Between(c.r, 0, time.Duration(attempt+1)*time.Second))
		c.node = c.DrawNode(c.r)
	}
}
