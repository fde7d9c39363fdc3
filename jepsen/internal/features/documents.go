package features

import (
	"context"
	"strconv"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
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

// scratchFields exceeds the number of removed entries that a document remembers.
const scratchFields = 130

func editDocument(c *session) {
	c.bucket = model.DocumentBucket
	draw.Pick(c.r, addElement, addElement, replaceElement, replaceElement, renewDocument, sendDocumentBatch)(c)
}

func addElement(c *session) { c.sendUpdate("", henge.WriteOptions{}) }

// replaceElement also removes an element that it has read, if any.
func replaceElement(c *session) {
	if value, ok := c.readAndThink(); ok && len(c.last.Shown) > 0 {
		c.sendUpdate(draw.Pick(c.r, c.last.Shown...).ID, henge.WriteOptions{Context: draw.Pick(c.r, "", value.Context)})
		return
	}
	addElement(c)
}

// overwriteDocument removes an element, and then so many other entries that the document forgets ordinary removals.
func overwriteDocument(c *session) {
	replaceElement(c)

	var edits []henge.Edit
	for i := range scratchFields {
		edits = append(edits, henge.Set("scratch/"+strconv.Itoa(i), true))
	}
	c.sendUpdate("", henge.WriteOptions{}, edits...)
	c.sendUpdate("", henge.WriteOptions{}, henge.Drop("scratch")).RemovesMany = true
}

// sendDocumentBatch sends updates of one document, of which some fail because they increment a string.
func sendDocumentBatch(c *session) {
	var items []henge.Item
	var ops []*model.Operation
	for range 2 + c.r.IntN(3) {
		o, edits := c.startUpdate()
		o.EditsLabel = true
		edits = append(edits, draw.Pick(c.r, henge.Set("label", "text"), henge.Inc("label", 1)))
		items = append(items, henge.Item{Merge: c.key, Edits: edits, Write: henge.WriteOptions{OpID: o.ID}})
		ops = append(ops, o)
	}
	c.sendItems(items, ops)
}

// startUpdate records the invocation of an update, and returns the edits that every update has.
func (c *session) startUpdate() (*model.Operation, []henge.Edit) {
	o := c.start(history.Update, c.key)
	return o, []henge.Edit{henge.Inc("count", 1), henge.Add("elements", o.ID)}
}

// sendUpdate sends an update, which also removes the given element unless that is empty.
func (c *session) sendUpdate(removes string, options henge.WriteOptions, extra ...henge.Edit) *model.Operation {
	o, edits := c.startUpdate()
	edits = append(edits, extra...)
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
	return o
}
