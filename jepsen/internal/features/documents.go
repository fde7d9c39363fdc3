package features

import (
	"context"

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
	if removes != "" {
		o.Removes, o.HasContext = removes, options.Context != ""
		edits = append(edits, henge.Remove("elements", removes))
		o.Seen = []model.Version{{ID: removes}}
	}

	if c.Enabled[WithFieldTTLs] && c.r.IntN(2) == 0 {
		o.TTL = drawTTL(c.r)
		edits = append(edits, henge.Set("fields/"+o.ID, true), henge.Expire("fields/"+o.ID, o.TTL))
	}

	c.maxAttempts = maxUpdateAttempts
	_, _ = c.sendWrite(c.ctx, o, options, func(ctx context.Context, b kv.ExtendedBucket, options henge.WriteOptions) (henge.Receipt, error) {
		return b.MergeWith(ctx, c.key, options, edits...)
	})
}
