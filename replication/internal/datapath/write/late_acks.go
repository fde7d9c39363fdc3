package write

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file handles the acks that arrive after the client has its response, and those that never do.

// LateAckTimeout is the time within which a healthy replica acknowledges a write. A put that cannot collect late acks
// in the background waits this long for them itself. It is also the margin that a put adds when it waits for an ack
// that a replica withholds until a read lease expires.
const LateAckTimeout = 5 * time.Millisecond

// finishAsync arranges for the acks that are still outstanding to be handled after the client has its response. If the
// limit on background tasks is reached, it waits for them briefly itself.
func (wr *writeRound) finishAsync() {
	wp := wr.writes
	releaseTask, err := wp.Lifecycle.ReserveAsync()
	collect := func() {
		defer releaseTask()
		wr.collectLateAcks()
	}

	switch {
	case errors.Is(err, request.ErrOverload):
		timer := wp.Clock.AfterFunc(LateAckTimeout, func() { // stop waiting for acks, and leave slow replicas to anti-entropy
			wr.cancel()
			wr.StopWaiting()
		})
		defer timer.Stop()
		wr.collectLateAcks()
	case err != nil: // the node is closing
		wr.Abort(context.Canceled)
	default:
		wr.Detach(releaseTask, collect)
	}
}

// collectLateAcks waits for the outstanding acks, and then makes sure that every primary eventually gets the write. For
// a primary that has not acknowledged it, and for which no fallback has stored a hint:
//   - if the primary is down, this node stores the hint, for hinted handoff;
//   - if it is only slow, or the hint cannot be stored, the key is marked dirty for anti-entropy.
func (wr *writeRound) collectLateAcks() {
	wp := wr.writes
	route := wr.Route
	defer wr.cancel()
	wr.AwaitOutstanding()

	var down []ring.NodeID
	for _, call := range wr.Calls {
		if call.State == quorum.OK || call.Node == wp.Self {
			continue
		}
		// A fallback has failed to store its hint.
		for _, target := range call.HintedFor {
			if !wr.hasHintFor(target) {
				wp.AntiEntropy.MarkDirty(route.Key, target)
			}
		}

		if call.Role != request.Primary || wr.hasHintFor(call.Node) {
			continue
		}
		if wp.Health.Up(call.Node) {
			wp.Counters.Dirty.Add(1)
			wp.AntiEntropy.MarkDirty(route.Key, call.Node)
			continue
		}
		down = append(down, call.Node)
	}
	if len(down) == 0 {
		return
	}

	hint := message.Join{Key: route.Key, W: route.Params.Quorum, Targets: down, Object: wr.local.object}
	if err := wp.Replica.StoreLocalHint(wp.Lifecycle.Context(), hint, route.Placement.IsReplica); err != nil {
		wp.Counters.HintsRefused.Add(1)
		wp.Log.Warn("cannot store hint; leaving the write to anti-entropy", datapath.AttrKey(route.Key), datapath.AttrErr(err))
		for _, id := range down {
			wp.AntiEntropy.MarkDirty(hint.Key, id)
		}
	}
}

// abortStale ends a round that a replica has rejected for its stale layout. The retry usually sends the write to the
// partition's current replicas, but it can fail before it sends anything, so the key is marked dirty for them.
func (wr *writeRound) abortStale() {
	wr.Abort(context.Canceled)

	entry := wr.writes.Peers.ClusterState().Entry(wr.Route.Placement.Partition)
	for _, id := range slices.Concat(entry.Serving, entry.Second()) {
		wr.writes.AntiEntropy.MarkDirty(wr.Route.Key, id)
	}
}

// hasHintFor reports whether a fallback has acknowledged a hint for the primary id.
func (wr *writeRound) hasHintFor(id ring.NodeID) bool {
	return slices.ContainsFunc(wr.Calls, func(call *fanout.Call) bool { return call.State == quorum.OK && slices.Contains(call.HintedFor, id) })
}
