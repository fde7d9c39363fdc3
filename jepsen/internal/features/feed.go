package features

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// FeedRetention is the shortest that the product allows.
const FeedRetention = 10 * time.Minute

// consumer keeps a copy of a bucket from its change feed, as the manual describes.
type consumer struct {
	*session
	renewals bool
	cursor   string
	copied   map[string]henge.Change

	// checkpoint is the consumer's state from checkpointAt. It resumes only at the end of the run, like a consumer that
	// was down for all that time.
	checkpoint   *consumer
	checkpointAt time.Duration
}

// followFeeds runs consumers that switch between nodes, and may be away for most of the run.
func followFeeds(w *Workload, r *rand.Rand) {
	var running sync.WaitGroup
	defer running.Wait()

	for _, bucket := range append(w.CheckedBuckets(), model.LWWBucket) {
		c := &consumer{
			session:  w.newSession(rand.New(rand.NewPCG(r.Uint64(), 0)), "feeds", nil, bucket, ""),
			renewals: bucket == model.LWWBucket && r.IntN(4) > 0, cursor: henge.SinceStart, copied: make(map[string]henge.Change),
		}
		c.checkpointAt = w.Now() + draw.Between(r, 0, w.Length*3/4)
		w.consumers = append(w.consumers, c)

		maxStay := draw.Pick(r, 3*time.Second, 30*time.Second, 10*w.Length)
		maxAbsence := draw.Pick(r, time.Second, time.Second, 20*w.Length)
		running.Go(func() {
			for wait := draw.Between(c.r, 0, time.Second); sleep(w.recovered, wait); wait = draw.Between(c.r, 0, maxAbsence) {
				ctx, cancel := context.WithTimeout(w.recovered, draw.Between(c.r, maxStay/3, maxStay))
				_ = c.follow(ctx, henge.ChangeOptions{}) // recorded, and expected during faults
				cancel()
			}
		})
	}
}

// follow applies the events of a random node's feed until it ends.
func (c *consumer) follow(ctx context.Context, options henge.ChangeOptions) error {
	options.Since, options.Values, options.NoRenewals = c.cursor, true, !c.renewals
	c.node = c.DrawNode(c.r)

	o := c.start(history.Admin, "")
	err := c.call(func(n Process) error {
		for change, err := range n.Bucket(c.bucket).Changes(ctx, options) {
			if err != nil || c.node.Process() != n {
				return err
			}
			c.apply(o, change)
		}
		return nil
	})
	if ctx.Err() != nil && !options.UntilNow {
		err = nil
	}
	c.finish(o, err)

	// The cursor of a dropped bucket is rejected.
	if errors.Is(err, henge.ErrBadParam) && c.Enabled["bucket drops"] {
		c.cursor = henge.SinceStart
		clear(c.copied)
	}
	return err
}

func (c *consumer) apply(subscription *model.Operation, change henge.Change) {
	c.log.Debug("feed event", "node", "consumers", "subscription", subscription.ID, "bucket", c.bucket, "key", change.Key,
		"at", change.At, "deleted", change.Deleted, "reset", change.Reset, "current", change.Current, "etag", change.Value.ETag)

	c.cursor = change.Cursor
	switch {
	case change.Reset:
		c.cluster.SawIf(true, "a change feed was reset")
		clear(c.copied)
	case !change.Current && !change.At.Before(c.copied[change.Key].At):
		c.copied[change.Key] = change
	}

	if c.checkpoint == nil && c.Now() >= c.checkpointAt {
		c.checkpoint = &consumer{session: c.session, renewals: c.renewals, cursor: c.cursor, copied: maps.Clone(c.copied), checkpointAt: model.Never}
	}
}

// catchUpFeeds lets each consumer catch up, and records its copy as final reads.
func catchUpFeeds(w *Workload, _ *rand.Rand) {
	if w.Enabled[WithFeedExpiry] {
		w.pause(FeedRetention + time.Minute)
	}

	consumers := slices.Clone(w.consumers)
	for _, c := range w.consumers {
		if c.checkpoint != nil {
			consumers = append(consumers, c.checkpoint)
		}
	}

	for _, c := range consumers {
		ctx, cancel := context.WithTimeout(w.ctx, RepairTimeout)
		err := c.follow(ctx, henge.ChangeOptions{UntilNow: true})
		if errors.Is(err, henge.ErrBadParam) {
			err = c.follow(ctx, henge.ChangeOptions{UntilNow: true})
		}
		cancel()
		if err != nil {
			w.AddAnomaly("feeds", nil, "a consumer of %s cannot catch up: %v", c.bucket, err)
			continue
		}

		for _, key := range w.UsedKeys(c.bucket) {
			o := c.start(history.Get, key)
			c.finish(o, nil)
			o.IsFinal, o.IsCache = true, !c.renewals && c.bucket == model.LWWBucket

			// Expiry produces no event, so a consumer must apply it.
			value := c.copied[key].Value
			if !o.IsCache {
				value.Siblings = liveSiblings(value.Siblings)
			}
			w.observe(o, value)
		}
	}
}

func liveSiblings(siblings []henge.Sibling) (live []henge.Sibling) {
	for _, s := range siblings {
		if s.Expires.IsZero() || s.Expires.After(time.Now()) {
			live = append(live, s)
		}
	}
	return live
}
