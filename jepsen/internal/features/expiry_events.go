package features

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// ExpiryEvents is the feature whose buckets have expiry events, and consumers of them.
const ExpiryEvents = "expiry events"

// maxExpiryStay bounds a subscription, because the model knows only that an event's read was made during it.
const maxExpiryStay = 8 * time.Second

// expiryConsumer records the expiry events of a bucket.
type expiryConsumer struct {
	*session
	cursor string
	feed   *model.ExpiryFeed
}

// maxTTL returns the longest TTL that putExpiring uses. In virtual time, it outlasts the faults and a short retention.
func (c *Config) maxTTL() time.Duration {
	switch {
	case c.IsRemote:
		return 10 * time.Second
	case c.Enabled[WithFeedExpiry]:
		return FeedRetention + time.Minute
	}
	return 90 * time.Second
}

// putExpiring writes a key that nobody replaces, unlike the shared ones, and sometimes renews or deletes it.
func putExpiring(c *session) {
	if c.Enabled["documents"] && c.r.IntN(5) == 0 {
		checkOut(c)
		return
	}

	c.key = c.newID("expiring")
	ttl := draw.Between(c.r, time.Second, draw.Pick(c.r, 5*time.Second, min(c.Length, c.maxTTL())))
	if c.r.IntN(4) == 0 {
		ttl = c.maxTTL()
	}
	_, _ = c.Put(c.ctx, c.key, c.newValue(), henge.WriteOptions{TTL: ttl.Truncate(time.Millisecond)})

	if c.bucket == model.LWWBucket && c.r.IntN(2) == 0 {
		c.pause(draw.Between(c.r, 0, 3*time.Second))
		renew(c)
	}
	if c.r.IntN(3) == 0 && sleep(c.load, draw.Between(c.r, 0, 6*time.Second)) {
		deleteKey(c.drawSession(c.r, c.feature, c.DrawNode(c.r), c.bucket, c.key))
	}
}

// checkOut fills a cart, lets its discount code expire, and drops its items. The key never expires, so the model takes the
// two updates for a put without a TTL and a delete.
func checkOut(c *session) {
	c.bucket = model.DocumentBucket
	c.key = c.newID("checkout")
	send := func(o *model.Operation, edits ...henge.Edit) {
		o.IsBlind = true
		_, _ = c.sendWrite(c.ctx, o, henge.WriteOptions{}, func(ctx context.Context, b kv.ExtendedBucket, options henge.WriteOptions) (henge.Receipt, error) {
			return b.MergeWith(ctx, c.key, options, edits...)
		})
	}

	fill := c.start(history.Put, c.key)
	fill.ID = c.key
	fill.ExpiresAt = model.Never
	send(fill, henge.Add("elements", fill.ID), henge.Set("code", true), henge.Expire("code", time.Second))

	if !fill.IsOK() || !sleep(c.load, 2*time.Second) {
		return
	}
	drop := c.start(history.Delete, c.key)
	drop.Removes = fill.ID
	send(drop, henge.Drop("elements"))
}

// followExpiries runs consumers that resume on random nodes, and may be away for most of the run.
func followExpiries(w *Workload, r *rand.Rand) {
	var running sync.WaitGroup
	defer running.Wait()

	buckets := slices.Clone(model.SharedBuckets)
	if w.Enabled["documents"] {
		buckets = append(buckets, model.DocumentBucket)
	}
	for _, bucket := range buckets {
		c := &expiryConsumer{
			session: w.newSession(rand.New(rand.NewPCG(r.Uint64(), 0)), ExpiryEvents, nil, bucket, ""),
			cursor:  time.Now().Format(time.RFC3339), feed: w.AddExpiryFeed(bucket),
		}
		w.expiryConsumers = append(w.expiryConsumers, c)

		maxAbsence := draw.Pick(r, time.Second, time.Second, 20*w.Length)
		running.Go(func() {
			for wait := time.Duration(0); sleep(w.recovered, wait); wait = draw.Between(c.r, 0, maxAbsence) {
				c.follow(w.recovered)
			}
		})
	}
}

// follow records the events of a random node's feed for a few seconds. Its errors are expected during faults.
func (c *expiryConsumer) follow(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, draw.Between(c.r, time.Second, maxExpiryStay))
	defer cancel()
	c.node = c.DrawNode(c.r)

	o := c.start(history.Admin, "")
	err := c.call(func(n Process) error {
		for change, err := range n.Bucket(c.bucket).Changes(ctx, henge.ChangeOptions{Since: c.cursor, Expiries: true, Progress: true}) {
			if err != nil || c.node.Process() != n {
				return err
			}
			c.apply(o, change)
		}
		return nil
	})
	if ctx.Err() != nil {
		err = nil
	}
	c.finish(o, err)
}

func (c *expiryConsumer) apply(subscription *model.Operation, change henge.Change) {
	c.cursor = change.Cursor
	if change.Progress || change.Current {
		return
	}

	c.log.Debug("expiry event", "node", "consumers", "subscription", subscription.ID, "bucket", c.bucket, "key", change.Key, "reset", change.Reset)
	if change.Reset {
		c.feed.LastReset = c.Now()
		return
	}
	c.feed.Events[change.Key] = append(c.feed.Events[change.Key], model.ExpiryEvent{Subscribed: subscription.Began, Received: c.Now()})
}

// awaitExpiries keeps the consumers running until the keys of putExpiring have expired, and their events are overdue.
func awaitExpiries(w *Workload, _ *rand.Rand) {
	var running sync.WaitGroup
	defer running.Wait()

	end := max(w.Now(), w.startsAt+w.Length+w.maxTTL()) + model.MaxExpiryDelay
	for _, c := range w.expiryConsumers {
		running.Go(func() {
			for w.Now() <= end && sleep(w.ctx, 100*time.Millisecond) {
				c.follow(w.ctx)
			}
			c.feed.Ended = w.Now()
		})
	}
}
