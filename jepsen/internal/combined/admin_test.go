package combined

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/lab"
)

// administer runs an operator's command on a random node.
func (c *session) administer(command func(context.Context, *henge.Node) error) error {
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
	defer cancel()
	c.node = c.drawNode(c.r)
	return c.call(func(n *henge.Node) error { return command(ctx, n) })
}

// dropBucket drops a shared bucket and creates it again. The operation lasts until every node has the new bucket.
func dropBucket(s *simulation, r *rand.Rand) {
	time.Sleep(s.drawDropTime(r))

	c := s.newSession(r, "bucket drops", s.drawNode(r), pick(r, sharedBuckets...), "")
	o := c.start(history.Admin, "")

	settings, _ := s.bucketSettings(c.bucket)
	settings.Owner = new("recreated")
	settings.Coordinator = nil // its zone may have no member any more
	isOutdated := func(n *lab.Node) bool {
		p := n.Process()
		if p == nil {
			return slices.Contains(s.lab.Members(), n)
		}
		properties, err := p.BucketProperties(s.ctx, c.bucket)
		return n.Serving() && (err != nil || properties.Owner != *settings.Owner)
	}

	// After a power failure no node may be serving, and then none is outdated although the bucket was not dropped.
	isRecreated := func() bool {
		return slices.ContainsFunc(s.lab.Nodes(), (*lab.Node).Serving) && !slices.ContainsFunc(s.lab.Nodes(), isOutdated)
	}

	// A command with an unknown outcome may still take effect, so each attempt first looks at what exists.
	var err error
	for began := s.now(); !isRecreated(); time.Sleep(between(r, 100*time.Millisecond, 500*time.Millisecond)) {
		if s.ctx.Err() != nil || s.now()-began > repairTimeout {
			s.addAnomaly("recovers", o, "the bucket cannot be recreated: %v", err)
			break
		}

		err = c.administer(func(ctx context.Context, n *henge.Node) error {
			_, err := n.CreateBucket(ctx, c.bucket, settings)
			if properties, lookupErr := n.BucketProperties(ctx, c.bucket); errors.Is(err, henge.ErrBucketExists) && lookupErr == nil && properties.Owner == "" {
				return n.DropBucket(ctx, c.bucket)
			}
			return err
		})
	}
	c.finish(o, nil)
}

// drawDropTime mostly returns a time near the start of a fault or layout change. A run has only one drop, so it prefers
// the kinds that few runs have; the others last long enough to overlap with it anyway.
func (c *config) drawDropTime(r *rand.Rand) time.Duration {
	var common, rare []time.Duration
	for _, step := range c.plan {
		switch {
		case step.At >= runLength, step.Do == lab.EndHeal, step.Do == lab.EndStart, step.Do == lab.FaultCopy:
		case slices.Contains([]string{"split", "clock", "replacement of many"}, kindOf(step)):
			common = append(common, step.At)
		default:
			rare = append(rare, step.At)
		}
	}

	starts := common
	if len(rare) > 0 && r.IntN(5) > 0 {
		starts = rare
	}
	if len(starts) == 0 || r.IntN(8) == 0 {
		return between(r, time.Second, runLength*3/4)
	}
	return min(runLength-time.Second, pick(r, starts...)+between(r, -200*time.Millisecond, 200*time.Millisecond))
}

// changeSettings changes the settings of the cluster and of the shared buckets under load.
func changeSettings(s *simulation, r *rand.Rand) {
	changesQuorums := r.IntN(2) == 0
	for sleep(s.load, between(r, time.Second, 10*time.Second)) {
		c := s.newSession(r, "setting changes", s.drawNode(r), pick(r, sharedBuckets...), "")
		change := henge.BucketChange{Coordinator: new(s.drawCoordinator(r, c.bucket)), ReclaimEarly: new(r.IntN(2) == 0)}
		if changesQuorums && !s.isLinearizable(c.bucket) {
			s.hasNewQuorums.Store(true)
			change.R, change.W = new(pick(r, "one", "quorum")), new(pick(r, "one", "quorum"))
			change.Strict, change.Sync, change.RequireContext = new(r.IntN(2) == 0), new(r.IntN(2) == 0), new(r.IntN(5) == 0)
		}
		limitFallbacks, transferRate := r.IntN(2) == 0, pick(r, 1, 64)

		o := c.start(history.Admin, "")
		c.finish(o, c.administer(func(ctx context.Context, n *henge.Node) error {
			_, bucketErr := n.SetBucket(ctx, c.bucket, change)
			_, err := n.SetSettings(ctx, func(settings henge.Settings) (henge.Settings, error) {
				settings.LimitFallbacks, settings.TransferMiBps = limitFallbacks, transferRate
				return settings, nil
			})
			return errors.Join(bucketErr, err)
		}))
	}
}
