package features

import (
	"context"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// renewDocument gives a document a TTL that outlasts the run, so its contents must be the same as without the renewal.
func renewDocument(c *session) {
	// Unless documents expire as a whole, a renewal replaces the TTLs of their fields.
	if c.Enabled[WithFieldTTLs] && !c.Enabled[WithDocumentScope] {
		addElement(c)
		return
	}
	c.sendDocumentRenewal(model.LongTTL * time.Duration(1+c.r.IntN(1000)))
}

func (c *session) sendDocumentRenewal(ttl time.Duration) {
	o := c.start(history.Renew, c.key)
	o.DocumentTTL = ttl
	_, _ = c.sendWrite(c.ctx, o, henge.WriteOptions{TTL: ttl}, func(ctx context.Context, b kv.ExtendedBucket, options henge.WriteOptions) (henge.Receipt, error) {
		return b.MergeWith(ctx, c.key, options, henge.Patch([]byte("{}")))
	})
}

// useDocument edits a shared document, or now and then follows one of its own until that has expired.
func useDocument(c *session) {
	if !c.Enabled[WithDocumentScope] || c.r.IntN(6) > 0 {
		editDocument(c)
		return
	}

	c.bucket = model.DocumentBucket
	c.key = c.newKey(model.ExpiringPrefix)
	ttl := time.Duration(3+c.r.IntN(6)) * time.Second
	editWithTTL := func(c *session) { c.sendUpdate("", henge.WriteOptions{TTL: ttl}).DocumentTTL = ttl }
	renewOnly := func(c *session) { c.sendDocumentRenewal(ttl) }
	read := func(c *session) { _, _ = c.Get(c.ctx, c.key, henge.ReadOptions{}) }

	// Every step has a client and a node of its own.
	runLater := func(step func(*session)) {
		if sleep(c.load, draw.Between(c.r, 0, ttl/2)) {
			step(c.drawSession(c.r, c.feature, c.DrawNode(c.r), c.bucket, c.key))
		}
	}
	editWithTTL(c)
	for range 1 + c.r.IntN(4) {
		runLater(draw.Pick(c.r, addElement, addElement, editWithTTL, renewOnly))
	}
	for range 5 {
		runLater(read)
	}
}
