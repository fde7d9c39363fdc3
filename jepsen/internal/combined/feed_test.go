package combined

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// feedRetention is the shortest that the product allows.
const feedRetention = 10 * time.Minute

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
func followFeeds(s *simulation, r *rand.Rand) {
	var running sync.WaitGroup
	defer running.Wait()

	for _, bucket := range append(s.checkedBuckets(), lwwBucket) {
		c := &consumer{
			session:  s.newSession(rand.New(rand.NewPCG(r.Uint64(), 0)), "feeds", nil, bucket, ""),
			renewals: bucket == lwwBucket && r.IntN(4) > 0, cursor: henge.SinceStart, copied: make(map[string]henge.Change),
		}
		c.checkpointAt = s.now() + between(r, 0, runLength*3/4)
		s.consumers = append(s.consumers, c)

		maxStay := pick(r, 3*time.Second, 30*time.Second, 10*runLength)
		maxAbsence := pick(r, time.Second, time.Second, 20*runLength)
		running.Go(func() {
			for wait := between(c.r, 0, time.Second); sleep(s.recovered, wait); wait = between(c.r, 0, maxAbsence) {
				ctx, cancel := context.WithTimeout(s.recovered, between(c.r, maxStay/3, maxStay))
				_ = c.follow(ctx, henge.ChangeOptions{}) // recorded, and expected during faults
				cancel()
			}
		})
	}
}

// follow applies the events of a random node's feed until it ends.
func (c *consumer) follow(ctx context.Context, options henge.ChangeOptions) error {
	options.Since, options.Values, options.Renewals = c.cursor, true, c.renewals
	c.node = c.drawNode(c.r)

	o := c.start(history.Admin, "")
	err := c.call(func(n *henge.Node) error {
		for change, err := range n.Bucket(c.bucket).Changes(ctx, options) {
			if err != nil || !c.node.Alive(n) {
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
	if errors.Is(err, henge.ErrBadParam) && c.enabled["bucket drops"] {
		c.cursor = henge.SinceStart
		clear(c.copied)
	}
	return err
}

func (c *consumer) apply(subscription *operation, change henge.Change) {
	c.log.Debug("feed event", "node", "consumers", "subscription", subscription.id, "bucket", c.bucket, "key", change.Key,
		"at", change.At, "deleted", change.Deleted, "reset", change.Reset, "current", change.Current, "etag", change.Value.ETag)

	c.cursor = change.Cursor
	switch {
	case change.Reset:
		c.lab.Sometimes.Saw("a change feed was reset")
		clear(c.copied)
	case !change.Current && !change.At.Before(c.copied[change.Key].At):
		c.copied[change.Key] = change
	}

	if c.checkpoint == nil && c.now() >= c.checkpointAt {
		c.checkpoint = &consumer{session: c.session, renewals: c.renewals, cursor: c.cursor, copied: maps.Clone(c.copied), checkpointAt: never}
	}
}

// catchUpFeeds lets each consumer catch up, and records its copy as final reads.
func catchUpFeeds(s *simulation, _ *rand.Rand) {
	if s.enabled[withFeedExpiry] {
		time.Sleep(feedRetention + time.Minute)
	}

	consumers := slices.Clone(s.consumers)
	for _, c := range s.consumers {
		if c.checkpoint != nil {
			consumers = append(consumers, c.checkpoint)
		}
	}

	for _, c := range consumers {
		ctx, cancel := context.WithTimeout(s.ctx, repairTimeout)
		err := c.follow(ctx, henge.ChangeOptions{UntilNow: true})
		if errors.Is(err, henge.ErrBadParam) {
			err = c.follow(ctx, henge.ChangeOptions{UntilNow: true})
		}
		cancel()
		if err != nil {
			s.addAnomaly("feeds", nil, "a consumer of %s cannot catch up: %v", c.bucket, err)
			continue
		}

		for _, key := range s.usedKeys(c.bucket) {
			o := c.start(history.Get, key)
			c.finish(o, nil)
			o.isFinal, o.isCache = true, !c.renewals && c.bucket == lwwBucket

			// Expiry produces no event, so a consumer must apply it.
			value := c.copied[key].Value
			if !o.isCache {
				value.Siblings = liveSiblings(value.Siblings)
			}
			s.observe(o, value)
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

// checkFeeds checks that every consumer ends with the bucket's final state.
func checkFeeds(m *model, result *checker.Result) { m.checkCopies("feeds", result) }
