package replication

import (
	"iter"
	"slices"

	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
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

// avoidSilentNodes extends round.avoidSilentNodes for relays.
func (f *forwardRound) avoidSilentNodes(silent *replicaCall) {
	if silent.Node == f.dispatcher.self {
		return
	}
	if !silent.Receiving || f.isRelay(silent) { // a relay's keep-alive says nothing about the coordinator
		f.probeCandidates()
	}
	f.dropUnreachableRelay()
	f.tryDownNodesLast()
}

// probeCandidates probes in parallel all candidates that the round has not contacted, unless it has done so before.
func (r *round) probeCandidates() {
	if r.hasProbed {
		return
	}
	r.hasProbed = true

	for id := range r.dispatcher.candidates(r.placement, r.plan.Strict) {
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

// skipDownReplicas moves the replicas that are down from p.up to p.down. A request that has already had to resort to a
// fallback calls it, so that its next step does not wait for the same nodes again.
func (loc *locator) skipDownReplicas(p *placement) {
	up := p.up
	p.up = nil
	p.down = slices.Clone(p.down)
	p.fallbacks = nil
	for _, id := range up {
		loc.addByHealth(p, id)
	}
}

// isRelay reports whether the call asks its node to relay the write, instead of coordinating it.
func (f *forwardRound) isRelay(call *replicaCall) bool {
	return f.write != nil && f.write.relay.to != 0 && call.tag == f.write.relay.at
}

// dropUnreachableRelay gives up the write's relay if it is the next candidate and is down. The relay is identified by
// its position, which another node is about to take.
func (f *forwardRound) dropUnreachableRelay() {
	if f.write != nil && f.write.relay.at == len(f.calls) && len(f.plan.Spares) > 0 && !f.dispatcher.health.Up(f.plan.Spares[0].Node) {
		f.write.relay = relayRoute{}
	}
}

// isPartitioned reports whether several of the request's candidates are down, while enough are left for its quorum. A
// silent coordinator is then more likely cut off than stalled, and its successor needs time to find the live nodes.
func (f *forwardRound) isPartitioned() bool {
	var live, down int
	for id := range f.dispatcher.candidates(f.placement, f.params.strict) {
		if f.dispatcher.health.Up(id) {
			live++
		} else {
			down++
		}
	}
	return down > 1 && live >= f.params.quorum
}
