package features

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// SequentialDocuments is the name of the feature that gives a document to one client, which waits for the result of each
// request. Unlike the shared documents, it is also overwritten and deleted, and has only one right value.
const SequentialDocuments = "sequential documents"

// basket is a value in model.BasketBucket. It has few fields, so that successive writes often change the same one.
type basket struct {
	Eggs *int64           `json:"eggs,omitempty"`
	To   map[string]int64 `json:"to,omitempty"`
	Tags []string         `json:"tags,omitempty"`
}

// leaves returns the basket in the form of model.DocumentEdit.Sets.
func (b *basket) leaves() map[string]int64 {
	leaves := make(map[string]int64)
	if b.Eggs != nil {
		leaves["eggs"] = *b.Eggs
	}
	for name, value := range b.To {
		leaves["to/"+name] = value
	}
	for _, tag := range b.Tags {
		leaves["tags/"+tag] = 1
	}
	return leaves
}

// editSequentially writes a new document several times, through changing nodes and with changing options. It stops after
// an unknown outcome, because that write is concurrent with all later ones.
func editSequentially(c *session) {
	key := c.newKey(SequencePrefix) // that prefix exposes the key to the faults of single keys
	maxPause := draw.Pick(c.r, time.Millisecond, 200*time.Millisecond, 2*time.Second)
	useStrongQuorums := c.r.IntN(2) == 0
	kinds := []string{"inc", "inc", "inc", "inc", "set", "set", "patch", "object", "object", "drop", "drop", "add", "remove", "put", "update", "update", "delete", "reset", "reset", "save", "save"}

	for range 4 + c.r.IntN(8) {
		step := c.drawSession(c.r, c.feature, c.node, model.BasketBucket, key)
		step.maxAttempts = draw.Pick(c.r, 1, 1, maxUpdateAttempts) // a write that may be retried reads first in any bucket
		step.quorums = model.Quorums{}
		if useStrongQuorums {
			step.quorums = model.StrongQuorums
		}

		if !step.writeOnceRecovered(kinds...) {
			return
		}
		if c.r.IntN(4) == 0 { // not every time, because a read repairs the stale replicas
			_, _ = step.readBasket()
		}

		if !c.think(draw.Between(c.r, time.Microsecond, maxPause)) {
			return
		}
		c.node = draw.Pick(c.r, c.cluster.Members()...)
	}
}

// writeOnceRecovered sends writes through the session's node until one is not rejected, and reports whether that one has
// succeeded. A node that is down or cut off thus gets a write as it returns, before it has received its hints.
func (c *session) writeOnceRecovered(kinds ...string) bool {
	const maxRejections, pollInterval, retryInterval = 40, 5 * time.Millisecond, 100 * time.Millisecond
	for range maxRejections {
		for !c.node.Serving() {
			if !c.think(pollInterval) {
				return false
			}
		}

		n := 1 + c.r.Int64N(99)
		if o := c.writeBasket(draw.Pick(c.r, kinds...), n); o != nil && o.Outcome != history.Fail {
			return o.IsOK()
		}
		if !c.think(draw.Between(c.r, 0, 2*retryInterval)) {
			return false
		}
	}
	return false
}

// writeBasket sends a write of the given kind, with the number n. It returns nil if it could not.
func (c *session) writeBasket(kind string, n int64) *model.Operation {
	type leaves = map[string]int64
	name := draw.Pick(c.r, "a", "b")
	merge := func(want model.DocumentEdit, edit henge.Edit) *model.Operation {
		return c.sendEdit(want, henge.WriteOptions{}, func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
			return b.MergeWith(ctx, c.key, o, edit)
		})
	}

	switch kind {
	case "inc":
		return merge(model.DocumentEdit{Increments: leaves{"eggs": n}}, henge.Inc("eggs", n))
	case "set":
		return merge(model.DocumentEdit{Sets: leaves{"eggs": n}}, henge.Set("eggs", n))
	case "patch":
		return merge(model.DocumentEdit{Sets: leaves{"eggs": n}}, henge.Patch(fmt.Appendf(nil, `{"eggs":%d}`, n)))
	case "object":
		return merge(model.DocumentEdit{Drops: []string{"to/"}, Sets: leaves{"to/" + name: n}}, henge.Set("to", leaves{name: n}))
	case "drop":
		return merge(model.DocumentEdit{Drops: []string{"eggs"}}, henge.Drop("eggs"))
	case "add":
		return merge(model.DocumentEdit{Sets: leaves{"tags/" + name: 1}}, henge.Add("tags", name))
	case "remove":
		return merge(model.DocumentEdit{Drops: []string{"tags/" + name}}, henge.Remove("tags", name))
	case "put":
		return c.putBasket(basket{Eggs: &n}, henge.WriteOptions{})
	case "put object":
		return c.putBasket(basket{To: leaves{name: n}}, henge.WriteOptions{})
	case "update":
		return c.updateBasket(n)
	case "reset":
		return c.resetEggs(n)
	case "save":
		return c.saveAndUndo(name, n)
	case "put back":
		return c.putBasketBack(name, n)
	}
	return c.sendEdit(model.DocumentEdit{Drops: []string{""}}, henge.WriteOptions{}, func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
		return b.Delete(ctx, c.key, o)
	})
}

// updateBasket changes the number of eggs with the requests of one round of Update.
func (c *session) updateBasket(eggs int64) *model.Operation {
	value, b := c.readBasket()
	if b == nil {
		return nil
	}

	b.Eggs = &eggs
	expiry := value.Siblings[0].Expires
	return c.putBasket(*b, henge.WriteOptions{Context: value.Context, IfMatch: value.ETag, IfExpires: &expiry, ExpiresAt: expiry})
}

func (c *session) putBasket(value basket, options henge.WriteOptions) *model.Operation {
	want := model.DocumentEdit{Drops: []string{""}, Sets: value.leaves()}
	return c.sendEdit(want, options, func(ctx context.Context, b kv.ExtendedBucket, o henge.WriteOptions) (henge.Receipt, error) {
		data, err := json.Marshal(value)
		if err != nil {
			return henge.Receipt{}, err
		}
		return b.Put(ctx, c.key, data, o)
	})
}

// sendEdit sends a write, and records the effect that it would have on a single server.
func (c *session) sendEdit(want model.DocumentEdit, options henge.WriteOptions, send writeFunc) *model.Operation {
	o := c.start(history.Update, c.key)
	o.Edit = &want
	o.HasContext = options.Context != ""
	_, _ = c.sendWrite(c.ctx, o, options, send)
	return o
}

// readBasket reads the session's document. The basket is nil if the read has failed or found nothing.
func (c *session) readBasket() (henge.Value, *basket) {
	return c.observeBasket(func(b kv.ExtendedBucket, options henge.ReadOptions) (henge.Value, error) {
		return b.Get(c.ctx, c.key, options)
	})
}

// observeBasket is readBasket with the given request.
func (c *session) observeBasket(read func(kv.ExtendedBucket, henge.ReadOptions) (henge.Value, error)) (value henge.Value, _ *basket) {
	q := c.requestQuorums()
	options := henge.ReadOptions{R: q.R, Strict: q.Strict}
	if c.feature == model.FinalRead {
		options.Timeout = finalReadTimeout
	}

	o := c.start(history.Get, c.key)
	err := c.callBucket(func(b kv.ExtendedBucket) (err error) {
		value, err = read(b, options)
		return err
	})
	c.finish(o, err)
	c.last = o
	if err != nil {
		return value, nil
	}
	o.Replicas = value.Answers.Replicas
	o.UsedNoFallbacks = value.Answers.Got > 0 && value.Answers.Primary == value.Answers.Got

	var b basket
	decoder := json.NewDecoder(bytes.NewReader(value.Latest()))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&b); err != nil {
		c.AddAnomaly("phantom", o, "a read returned %.80q: %v", value.Latest(), err)
		return value, nil
	}
	o.Shown = model.LeafVersions(b.leaves(), c.ExpiryOf(value.Siblings[0].Expires))
	return value, &b
}

// readBasketsFinally reads every basket from all its replicas.
func readBasketsFinally(w *Workload, r *rand.Rand) {
	for _, key := range w.UsedKeys(model.BasketBucket) {
		c := w.newSession(r, model.FinalRead, w.DrawNode(r), model.BasketBucket, key)
		c.quorums = model.Quorums{R: henge.All, Strict: henge.On}
		_, _ = c.readBasket()

		c.last.IsFinal = true
		if !c.last.IsOK() {
			w.AddAnomaly("recovers", c.last, "the final read failed: %s", c.last.Detail)
		}
	}
}
