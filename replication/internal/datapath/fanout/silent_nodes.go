package fanout

import (
	"iter"
	"slices"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file keeps requests available just after a network partition, before the failure detector knows of it. Many
// nodes fall silent at once, and a request that waited one replica timeout for each in turn would miss its deadline.

// Candidates returns the nodes that a request may use: the replicas, and unless it is strict, the live fallbacks up to
// their limit and any that are down among them.
func (d *Dispatcher) Candidates(p *placement.List, strict bool) iter.Seq[ring.NodeID] {
	return func(yield func(ring.NodeID) bool) {
		for _, id := range slices.Concat(p.Up, p.Down) {
			if !yield(id) {
				return
			}
		}
		if strict {
			return
		}

		remaining := peers.MaxFallbacks(len(p.Replicas))
		for id := range p.State.Fallbacks(p.Partition) {
			remaining -= datapath.BoolToInt(d.Health.Up(id))
			if !yield(id) || remaining == 0 {
				return
			}
		}
	}
}

// AvoidSilentNodes runs when a call has exceeded the replica timeout.
func (r *Round) AvoidSilentNodes(silent *Call) {
	if r.ExpectSlow || silent.Node == r.Dispatcher.Self {
		return
	}
	if !silent.Receiving {
		r.ProbeCandidates()
	}
	r.Plan.TryDownNodesLast(r.Dispatcher.Health.Up)
}

// ProbeCandidates probes in parallel all candidates that the round has not contacted, unless it has done so before.
func (r *Round) ProbeCandidates() {
	if r.hasProbed {
		return
	}
	r.hasProbed = true

	for id := range r.Dispatcher.Candidates(&r.Route.Placement, r.Plan.Strict) {
		if !r.hasCalled(id) {
			r.Dispatcher.Health.Suspect(id)
		}
	}
}

// ShouldStopWaiting reports whether the round waits only for nodes that are down, although another attempt may succeed.
// A node that has forwarded the request may still reach them, but it waits for as long as we complete its other writes.
func (r *Round) ShouldStopWaiting() bool {
	return r.Route.MayBeForwarded() && r.awaitsOnlyDownNodes() || r.ShouldRestart()
}

// RecoveryCheckInterval is how often a round that lacks nodes checks whether one has recovered. A restart must fall
// within placement.HealthChangeWindow, or the request is not retried.
const RecoveryCheckInterval = placement.HealthChangeWindow / 4

// ShouldRestart reports whether the round waits only for nodes that are down, while one that it has skipped or could not
// reach is up again. It would otherwise last until its deadline, because no probes close a silent bulk connection.
func (r *Round) ShouldRestart() bool {
	isReachableAgain := func(call *Call) bool {
		return call.Result == request.ResultUnreachable && r.Dispatcher.Health.Up(call.Node)
	}
	canServeAgain := func(id ring.NodeID) bool {
		return id != r.Dispatcher.Self && !r.hasCalled(id) && r.Dispatcher.Peers.CanServe(id, r.Route.Placement.Partition)
	}

	hasRecoveredNode := slices.ContainsFunc(r.Calls, isReachableAgain) || slices.ContainsFunc(r.Plan.Down, canServeAgain)
	return hasRecoveredNode && r.awaitsOnlyDownNodes()
}

// awaitsFormerLayout reports whether the round waits only for nodes that are down, while its partition's replicas have
// changed. Those nodes would reject the request as stale (protocol rule R3), so the round need not wait to be told.
func (r *Round) awaitsFormerLayout() bool {
	p := &r.Route.Placement
	return r.Dispatcher.Peers.LayoutChangedSince(p.State, p.Partition) && r.Route.CanRetryStale() && r.awaitsOnlyDownNodes()
}

func (r *Round) hasCalled(id ring.NodeID) bool {
	return slices.ContainsFunc(r.Calls, func(call *Call) bool { return call.Node == id })
}

// awaitsOnlyDownNodes reports whether the nodes of all outstanding calls have been down for longer than a probe takes.
func (r *Round) awaitsOnlyDownNodes() bool {
	mayRespond := func(call *Call) bool {
		h := r.Dispatcher.Health
		mayBeUp := h.Up(call.Node) || h.IsBrieflyUnresponsive(call.Node)
		return call.State == quorum.Pending || call.State == quorum.Unresponsive && mayBeUp
	}
	return !slices.ContainsFunc(r.Calls, mayRespond)
}

// SpareNodes returns further nodes that the request can try in order to reach its quorum, best first: replicas that
// have come back up, fallbacks unless the request is strict, and finally nodes that were marked down only for a
// timeout. If this node is itself a fallback, it precedes the other fallbacks.
//
// A forwarded request gets no node that has long been down, because its sender has a better last resort: another
// coordinator, which may still reach that node.
func (r *Round) SpareNodes() []quorum.Member {
	d, p := r.Dispatcher, &r.Route.Placement
	var live, timedOut []ring.NodeID
	classify := func(id ring.NodeID) {
		if d.Peers.CanServe(id, p.Partition) {
			live = append(live, id)
		} else if d.Health.IsBrieflyUnresponsive(id) || d.Health.IsOnlyUnresponsive(id) && !r.Route.MayBeForwarded() {
			timedOut = append(timedOut, id)
		}
	}

	// Primaries come first, because they may have recovered since the request began.
	for _, id := range p.Down {
		if id != d.Self { // skip this node, which is listed as down only if its copy of the partition is out of service
			classify(id)
		}
	}

	if !r.Plan.Strict {
		if p.MemberFor(d.Self).Role == request.Fallback {
			live = append(live, d.Self)
		}
		for id := range p.State.Fallbacks(p.Partition) {
			if len(live) >= peers.MaxFallbacks(len(p.Replicas)) {
				break // only live nodes count, because a network partition can leave any number of unresponsive ones before them
			}
			if id != d.Self {
				classify(id)
			}
		}
		live = append(live, d.secondSetSpares(p)...)
	}

	spares := p.MembersFor(append(live, timedOut...))
	for i := len(live); i < len(spares); i++ {
		spares[i].IsDown = true
	}
	return spares
}

// secondSetSpares returns extra nodes for a read during a rebalance, when the partition has an old and a new replica
// set: the live nodes of whichever set does not serve reads. The read uses them like fallbacks when no other node is
// left. For a write the result is empty, because a write is sent to both sets from the start.
func (d *Dispatcher) secondSetSpares(p *placement.List) []ring.NodeID {
	return slices.DeleteFunc(slices.Clone(p.State.Entry(p.Partition).Second()), func(id ring.NodeID) bool {
		return slices.Contains(p.Replicas, id) || slices.Contains(p.Second, id) || !d.Health.Up(id)
	})
}
