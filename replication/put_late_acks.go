package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file handles the acks that arrive after the client has its response, and those that never do.

// lateAckTimeout is the time within which a healthy replica acknowledges a write. A put that cannot collect late acks
// in the background waits this long for them itself. It is also the margin that a put adds when it waits for an ack
// that a replica withholds until a read lease expires.
const lateAckTimeout = 5 * time.Millisecond

// finishAsync arranges for the acks that are still outstanding to be handled after the client has its response. If the
// limit on background tasks is reached, it waits for them briefly itself.
func (wr *writeRound) finishAsync() {
	wp := wr.writes
	releaseTask, err := wp.lifecycle.ReserveAsync()
	collect := func() {
		defer releaseTask()
		wr.collectLateAcks()
	}

	switch {
	case errors.Is(err, request.ErrOverload):
		timer := wp.clock.AfterFunc(lateAckTimeout, func() { // stop waiting for acks, and leave slow replicas to anti-entropy
			wr.cancel()
			wr.stopWaiting()
		})
		defer timer.Stop()
		wr.collectLateAcks()
	case err != nil: // the node is closing
		wr.abort(context.Canceled)
	default:
		wr.detach(releaseTask, collect)
	}
}

// collectLateAcks waits for the outstanding acks, and then makes sure that every primary eventually gets the write. For
// a primary that has not acknowledged it, and for which no fallback has stored a hint:
//   - if the primary is down, this node stores the hint, for hinted handoff;
//   - if it is only slow, or the hint cannot be stored, the key is marked dirty for anti-entropy.
func (wr *writeRound) collectLateAcks() {
	wp := wr.writes
	route := wr.route
	defer wr.cancel()
	wr.awaitOutstanding()

	var down []ring.NodeID
	for _, call := range wr.calls {
		if call.State == quorum.OK || call.Node == wp.self {
			continue
		}
		// A fallback has failed to store its hint.
		for _, target := range call.HintedFor {
			if !wr.hasHintFor(target) {
				wp.antiEntropy.MarkDirty(route.key.storageKey(), target)
			}
		}

		if call.Role != request.Primary || wr.hasHintFor(call.Node) {
			continue
		}
		if wp.health.Up(call.Node) {
			wp.counters.Dirty.Add(1)
			wp.antiEntropy.MarkDirty(route.key.storageKey(), call.Node)
			continue
		}
		down = append(down, call.Node)
	}
	if len(down) == 0 {
		return
	}

	hint := message.Join{Key: route.key.storageKey(), W: route.params.quorum, Targets: down, Object: wr.local.object}
	if err := wp.replica.StoreLocalHint(wp.lifecycle.Context(), hint, route.placement.isReplica); err != nil {
		wp.counters.HintsRefused.Add(1)
		wp.log.Warn("cannot store hint; leaving the write to anti-entropy", attrKey(route.key), attrErr(err))
		for _, id := range down {
			wp.antiEntropy.MarkDirty(hint.Key, id)
		}
	}
}

// hasHintFor reports whether a fallback has acknowledged a hint for the primary id.
func (wr *writeRound) hasHintFor(id ring.NodeID) bool {
	return slices.ContainsFunc(wr.calls, func(call *replicaCall) bool { return call.State == quorum.OK && slices.Contains(call.HintedFor, id) })
}
