package replication

import (
	"iter"
	"slices"

	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file keeps requests available just after a network partition, before the failure detector knows of it. Many
// nodes fall silent at once, and a request that waited one replica timeout for each in turn would miss its deadline.

// candidates returns the nodes that a request may use: the replicas, and unless it is strict, the live fallbacks up to
// their limit and any that are down among them.
func (d *dispatcher) candidates(p *placement, strict bool) iter.Seq[ring.NodeID] {
	return func(yield func(ring.NodeID) bool) {
		for _, id := range slices.Concat(p.up, p.down) {
			if !yield(id) {
				return
			}
		}
		if strict {
			return
		}

		remaining := peers.MaxFallbacks(len(p.replicas))
		for id := range p.state.Fallbacks(p.partition) {
			remaining -= boolToInt(d.health.Up(id))
			if !yield(id) || remaining == 0 {
				return
			}
		}
	}
}

// avoidSilentNodes runs when a call has exceeded the replica timeout.
func (r *round) avoidSilentNodes(silent *replicaCall) {
	if r.expectSlow || silent.Node == r.dispatcher.self {
		return
	}
	if !silent.Receiving {
		r.probeCandidates()
	}
	r.tryDownNodesLast()
}

// probeCandidates probes in parallel all candidates that the round has not contacted, unless it has done so before.
func (r *round) probeCandidates() {
	if r.hasProbed {
		return
	}
	r.hasProbed = true

	for id := range r.dispatcher.candidates(&r.route.placement, r.plan.Strict) {
		if !slices.ContainsFunc(r.calls, func(call *replicaCall) bool { return call.Node == id }) {
			r.dispatcher.health.Suspect(id)
		}
	}
}

// tryDownNodesLast moves the candidates that have been found down behind the others. It does not sort them, because
// the failure detector's view can change meanwhile.
func (r *round) tryDownNodesLast() {
	var live, down []quorum.Member
	for _, m := range r.plan.Spares {
		m.IsDown = !r.dispatcher.health.Up(m.Node)
		if m.IsDown {
			down = append(down, m)
		} else {
			live = append(live, m)
		}
	}
	r.plan.Spares = slices.Concat(live, down)
}

// spareNodes returns further nodes that the request can try in order to reach its quorum, best first: replicas that
// have come back up, fallbacks unless the request is strict, and finally nodes that were marked down only for a
// timeout. If this node is itself a fallback, it precedes the other fallbacks.
func (r *round) spareNodes() []quorum.Member {
	d, p := r.dispatcher, &r.route.placement
	var live, timedOut []ring.NodeID
	classify := func(id ring.NodeID) {
		if d.peers.CanServe(id, p.partition) {
			live = append(live, id)
		} else if d.health.IsOnlyUnresponsive(id) {
			timedOut = append(timedOut, id)
		}
	}

	// Primaries come first, because they may have recovered since the request began.
	for _, id := range p.down {
		if id != d.self { // skip this node, which is listed as down only if its copy of the partition is out of service
			classify(id)
		}
	}

	if !r.plan.Strict {
		if p.memberFor(d.self).Role == request.Fallback {
			live = append(live, d.self)
		}
		for id := range p.state.Fallbacks(p.partition) {
			if len(live) >= peers.MaxFallbacks(len(p.replicas)) {
				break // only live nodes count, because a network partition can leave any number of unresponsive ones before them
			}
			if id != d.self {
				classify(id)
			}
		}
		live = append(live, d.secondSetSpares(p)...)
	}

	spares := p.membersFor(append(live, timedOut...))
	for i := len(live); i < len(spares); i++ {
		spares[i].IsDown = true
	}
	return spares
}

// secondSetSpares returns extra nodes for a read during a rebalance, when the partition has an old and a new replica
// set: the live nodes of whichever set does not serve reads. The read uses them like fallbacks when no other node is
// left. For a write the result is empty, because a write is sent to both sets from the start.
func (d *dispatcher) secondSetSpares(p *placement) []ring.NodeID {
	return slices.DeleteFunc(slices.Clone(p.state.Entry(p.partition).Second()), func(id ring.NodeID) bool {
		return slices.Contains(p.replicas, id) || slices.Contains(p.second, id) || !d.health.Up(id)
	})
}
