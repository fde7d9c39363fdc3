package write

import (
	"context"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file has a coordinator's waits for the upper bounds of its hybrid clock and its ballots. "The clock after a
// crash" in package storage argues why they suffice.

// stallLimit returns how long a write waits for the local disk before another coordinator has a better chance. The
// last candidate waits for the whole timeout, because all disks may be slow.
func stallLimit(route *placement.Route) time.Duration {
	if route.HasNextCoordinator {
		return route.Params.Timeout / 2
	}
	return storage.NoStallLimit
}

// errNoSpaceForBallot makes a request fail over before its first phase. This node probably could not store the proposal, and
// its ballot would preempt those of the next coordinator. The last live replica tries anyway, so that keys can be read and
// deleted while all disks are full.
var errNoSpaceForBallot = fmt.Errorf("%w: free space is below the low watermark, so another replica must coordinate", request.ErrFull)

// persistPromise runs this node's own promise of a ballot, which can take an fsync. If that stalls, it fails in time for
// another replica to coordinate. That costs nothing if all disks are as slow, because the write needs further fsyncs.
func (wp *Path) persistPromise(ctx context.Context, route *placement.Route, promise func(context.Context) error) error {
	canFailOver := route.HasNextCoordinator || route.MayBeForwarded() && len(route.Placement.Up) > 1
	if !canFailOver {
		return message.ToClientError(promise(ctx))
	}
	if wp.Store.Space.State().Level != storage.SpaceOK && route.Placement.HasLiveSuccessor(wp.Self) {
		return errNoSpaceForBallot
	}

	limited, cancel := clock.WithTimeout(ctx, wp.Clock, route.Params.Timeout/2)
	defer cancel()
	err := promise(limited)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("persist a promise: %w", storage.ErrStalled)
	}
	return message.ToClientError(err)
}

// awaitClock waits until the hybrid clock issues durable timestamps, which takes an fsync on an idle node.
func (wp *Path) awaitClock(ctx context.Context, route *placement.Route) error {
	if err := wp.Store.Clock.AwaitWithin(ctx, stallLimit(route)); err != nil {
		return NotWritten(message.ToClientError(err))
	}
	return nil
}

// reserveClock returns the current hybrid time, which becomes durable with the write itself. If the disk is known to be
// stalled, it waits like awaitClock, so that the write fails or fails over before it is stored.
func (wp *Path) reserveClock(ctx context.Context, route *placement.Route) (causal.Stamp, error) {
	if wp.Store.Clock.IsStalled(route.Params.Timeout / 2) {
		if err := wp.awaitClock(ctx, route); err != nil {
			return 0, err
		}
	}

	now, err := wp.Store.Clock.Reserve(ctx, stallLimit(route))
	if err != nil {
		return 0, NotWritten(message.ToClientError(err))
	}
	return now, nil
}

// awaitDurableStamp delays the acknowledgement of a write until a crash can no longer take the hybrid clock below its
// timestamp. W acks do not imply that, because they may all come from other nodes, or precede their fsyncs. It waits only
// if the write has extended a bound that had passed, and then for the local fsync that is in progress anyway.
func (wp *Path) awaitDurableStamp(ctx context.Context, w *Operation, local *localWrite) error {
	if !local.proposer.Ballot().IsZero() { // the ballot is the timestamp, and was durable before it was sent
		return nil
	}

	if err := wp.Store.Clock.AwaitDurable(ctx, local.stamp, stallLimit(&w.Route)); err != nil {
		w.Outcome.MarkUnanswered() // as a node does that has forwarded the write here
		return MayBeWritten(message.ToClientError(err))
	}
	return nil
}
