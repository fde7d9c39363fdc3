package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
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
			wr.inbox.stopWaiting()
		})
		defer timer.Stop()
		wr.collectLateAcks()
	case err != nil: // the node is closing
		wr.abort(context.Canceled)
	case wr.spans != nil: // a traced request needs collectLateAcks to emit its spans
		go collect()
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
	w := &wr.req
	r := &wr.round
	defer wr.cancel()
	r.awaitOutstanding()
	r.emitSpans()

	var down []ring.NodeID
	for _, call := range r.calls {
		if call.State == quorum.OK || call.Node == wp.self {
			continue
		}
		// A fallback has failed to store its hint.
		for _, target := range call.HintedFor {
			if !r.hasHintFor(target) {
				wp.antiEntropy.MarkDirty(w.key.storageKey(), target)
			}
		}

		if call.Role != request.Primary || r.hasHintFor(call.Node) {
			continue
		}
		if wp.health.Up(call.Node) {
			wp.counters.Dirty.Add(1)
			wp.antiEntropy.MarkDirty(w.key.storageKey(), call.Node)
			continue
		}
		down = append(down, call.Node)
	}
	if len(down) == 0 {
		return
	}

	hint := message.Join{Key: w.key.storageKey(), W: w.params.quorum, Targets: down, Object: wr.local.object}
	if err := wp.replica.StoreLocalHint(wp.lifecycle.Context(), hint, w.placement.isReplica); err != nil {
		wp.counters.HintsRefused.Add(1)
		wp.log.Warn("cannot store hint; leaving the write to anti-entropy", attrKey(w.key), attrErr(err))
		for _, id := range down {
			wp.antiEntropy.MarkDirty(hint.Key, id)
		}
	}
}

// hasHintFor reports whether a fallback has acknowledged a hint for the primary id.
func (r *round) hasHintFor(id ring.NodeID) bool {
	return slices.ContainsFunc(r.calls, func(call *replicaCall) bool { return call.State == quorum.OK && slices.Contains(call.HintedFor, id) })
}

// detach waits for a write's outstanding acks with callbacks, which saves a goroutine per put. In the common case that
// all acks succeed, it calls onAllAcked. If any call fails, times out or needs further handling, it instead runs the
// function collect on a new goroutine.
func (r *round) detach(onAllAcked, collect func()) {
	outstanding := 0
	for _, call := range r.calls {
		switch call.State {
		case quorum.Pending:
			outstanding++
		case quorum.OK:
		case quorum.Unresponsive, quorum.Failed:
			go collect()
			return
		}
	}
	if outstanding == 0 {
		onAllAcked()
		return
	}

	// Unless a timeout, a failure or Close comes first, the last reply completes the write.
	timer := r.dispatcher.clock.AfterFunc(r.plan.ReplicaTimeout, r.inbox.stopWaiting)
	stopOnClose := context.AfterFunc(r.dispatcher.lifecycle.Context(), r.inbox.stopWaiting)
	r.inbox.detach(outstanding, func(replies []rpc.Reply) {
		timer.Stop()
		stopOnClose()
		if len(replies) < outstanding || slices.ContainsFunc(replies, func(reply rpc.Reply) bool { return !r.isCleanAck(reply) }) {
			go collect()
			return
		}
		onAllAcked()
	})
}

// isCleanAck reports whether reply is a successful ack that can be recorded without blocking. It returns false if the
// ack announces a GC epoch that is new to this node, because recording that can block.
func (r *round) isCleanAck(reply rpc.Reply) bool {
	call := r.calls[reply.Tag]
	if reply.Err != nil || call.Node == r.dispatcher.self {
		return reply.Err == nil
	}
	_, p, epochs, err := message.CutEpochs(reply.Body)
	return err == nil && !r.dispatcher.peers.IsNewerEpoch(p, epochs) && r.handler.handleResponse(call, reply.Body) == nil
}
