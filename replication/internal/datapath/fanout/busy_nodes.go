package fanout

import (
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// This file gathers the evidence for the rules in late_call.go, and applies their decisions.

// minBacklogDelay is the least queueing in a round trip that shows saturated CPUs or a saturated link.
const minBacklogDelay = 5 * time.Millisecond

// IsSaturated reports whether client requests are queueing for admission on this node.
func (d *Dispatcher) IsSaturated() bool { return d.HasQueued(health.MinTimeout) }

func (r *Round) observeLoad(id ring.NodeID) nodeLoad {
	d := r.Dispatcher
	return nodeLoad{
		isSaturated:   d.IsSaturated(),
		isLarge:       r.Class == rpc.Bulk,
		isQueueing:    d.isQueueing(id),
		sinceResponse: d.Health.SinceActivity(id, health.Responded),
		timeout:       d.Health.Timeout(id),
	}
}

// ObserveLateCall returns the evidence about a call, except for the exported fields, which are the caller's to set.
func (r *Round) ObserveLateCall(call *Call) LateCall {
	d := r.Dispatcher
	return LateCall{
		nodeLoad:      r.observeLoad(call.Node),
		age:           d.Clock.Now().Sub(call.Started),
		isProbing:     d.Health.IsProbing(call.Node),
		wasJustUp:     d.Health.Up(call.Node) || d.Health.IsBrieflyUnresponsive(call.Node),
		peersHaveRoom: r.peersHaveRoom(),
		expectsSlow:   r.ExpectSlow,
	}
}

// IsOverdue reports whether a call's node has not responded for its whole timeout. A request with a tight deadline gives
// up on a node sooner, which is too little evidence of a failure. Like Call.idleTime, it records the call's progress.
func (r *Round) IsOverdue(call *Call) bool {
	return call.idleTime(r.Dispatcher.Clock.Now()) >= placement.FullReplicaTimeout(r.Size)+r.Dispatcher.extraTimeout(call.Node)
}

// ApplyReport passes the report about a late node to the failure detector.
func (d *Dispatcher) ApplyReport(id ring.NodeID, report Report) {
	switch report {
	case ReportDown:
		d.Health.MarkDown(id, health.ReasonUnresponsive)
	case ReportSuspect:
		d.Health.Suspect(id)
	case ReportNothing:
	}
}

// isQueueing reports whether round trips to a node take well longer than its distance explains.
func (d *Dispatcher) isQueueing(id ring.NodeID) bool {
	roundTrip, _ := d.RPC.RoundTrip(id)
	unloaded := d.Peers.UnloadedDistance(id)
	return roundTrip-unloaded >= max(minBacklogDelay, unloaded/2)
}

// HasClearLongLink reports whether a wait for the distant replicas is due to their distance, and not to a queue.
func (d *Dispatcher) HasClearLongLink(p *placement.List) bool {
	return slices.ContainsFunc(p.Distant, func(id ring.NodeID) bool { return !d.isQueueing(id) })
}

// busyAllowance returns how much longer than usual a new call may take. If requests are queueing on this node too, no
// other is likely to have room, so there is no point in leaving a busy one.
func (r *Round) busyAllowance(call *Call) time.Duration {
	if r.Dispatcher.IsSaturated() && r.observeLoad(call.Node).hasBacklog() {
		return busyTimeout
	}
	return 0
}

// waitsForBacklog reports whether the round waits for a node for which it keeps its admission slot.
func (r *Round) waitsForBacklog() bool {
	return slices.ContainsFunc(r.Calls, func(call *Call) bool {
		isOutstanding := call.State == quorum.Pending || call.State == quorum.Unresponsive
		return isOutstanding && !r.ObserveLateCall(call).Decide().YieldsSlot
	})
}

// peersHaveRoom reports whether another node has responded to the round's request promptly. A late node is then not
// merely sharing the cluster's load. It has fallen behind, and catches up only if requests avoid it for a while.
func (r *Round) peersHaveRoom() bool {
	return slices.ContainsFunc(r.Calls, func(call *Call) bool {
		return call.Node != r.Dispatcher.Self && call.State == quorum.OK && call.Elapsed < health.MinTimeout/4
	})
}
