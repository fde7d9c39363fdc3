package replication

import (
	"context"

	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// writeTarget is a node that a write is sent to.
type writeTarget struct {
	node      ring.NodeID
	hintedFor []ring.NodeID // if node is a fallback, the primaries that it stores a hint for
}

// writeTargets says where a write is sent, and which hints its coordinator stores.
type writeTargets struct {
	targets   []writeTarget
	hintedFor []ring.NodeID // if the coordinator is a fallback, the primaries that its hint is for
	// referenceHintsFor lists the primaries that are down and have no fallback. For each of them the coordinator stores
	// a reference hint, which holds no data, but makes hinted handoff send the coordinator's own copy of the key.
	referenceHintsFor []ring.NodeID
}

// chooseTargets returns the other nodes that receive the write. Together with this node they are the first N healthy
// nodes of the preference list: every primary that is up and, unless the request is strict, one fallback for each
// primary that is down.
func (wp *writePath) chooseTargets(route *requestState) (t writeTargets) {
	p := &route.placement
	t.targets = make([]writeTarget, 0, len(p.up))
	for _, id := range p.up {
		if id != wp.self {
			t.targets = append(t.targets, writeTarget{node: id})
		}
	}
	if p.isReplica && len(p.down) == 0 {
		return t
	}

	// Choose one fallback for each primary that is down. A coordinator that is no replica is itself the first.
	var fallbacks []ring.NodeID
	if !route.params.strict {
		wp.locator.loadFallbacks(p)
		if !p.isReplica {
			fallbacks = append(fallbacks, wp.self)
		}
		for _, id := range p.fallbacks {
			if id != wp.self && len(fallbacks) < len(p.down) {
				fallbacks = append(fallbacks, id)
			}
		}
	}

	assigned := assignFallbacks(p.down, fallbacks)
	for _, id := range fallbacks {
		if id != wp.self {
			t.targets = append(t.targets, writeTarget{id, assigned[id]})
		}
	}

	// Record the hints that this node must store.
	t.hintedFor = assigned[wp.self]
	if !p.isReplica && len(t.hintedFor) == 0 {
		t.hintedFor = p.replicas // we consider all primaries up, but the forwarding node could not reach them, so hint for each
	}
	if p.isReplica && len(fallbacks) == 0 {
		t.referenceHintsFor = p.down
	}
	return t
}

// assignFallbacks maps each fallback to the primaries that it stores hints for. If there are fewer fallbacks than
// primaries that are down, some get several.
func assignFallbacks(down, fallbacks []ring.NodeID) map[ring.NodeID][]ring.NodeID {
	assigned := make(map[ring.NodeID][]ring.NodeID, len(fallbacks))
	for i, primary := range down {
		if len(fallbacks) == 0 {
			break
		}
		id := fallbacks[i%len(fallbacks)]
		assigned[id] = append(assigned[id], primary)
	}
	return assigned
}

// quorumPlan returns the acks that a write needs: W from the partition's replicas or, while a rebalance moves the
// partition, W from each of the old and the new replica set (protocol rule R4).
func quorumPlan(route *requestState) quorum.Round {
	return quorum.Round{
		Strict:  route.params.strict,
		Serving: quorum.Need{Quorum: route.params.quorum, Target: len(route.placement.replicas)},
		Second:  quorum.Need{Quorum: route.params.secondQuorum, Target: len(route.placement.second)},
	}
}

// checkQuorumReachable fails the write early if too few nodes are up for a quorum. Nothing has been stored yet, so the
// outcome is None and the client can safely retry elsewhere.
func (wp *writePath) checkQuorumReachable(ctx context.Context, route *requestState, targets []writeTarget) error {
	if len(route.placement.down) == 0 {
		return nil
	}

	// Plan the round without sending anything.
	var r round
	r.initRound(ctx, wp.dispatcher, nil, route, &roundOptions{plan: quorumPlan(route)})
	r.addCall(route.placement.memberFor(wp.self), nil)
	for _, target := range targets {
		r.addCall(route.placement.memberFor(target.node), target.hintedFor)
	}

	if r.plan.IsImpossible() {
		r.plan.AddSpares(r.spareNodes()) // further fallbacks, and nodes that may have recovered
	}

	// As a last resort during a rebalance, let nodes of the old replica set count towards W in the new one, and vice
	// versa.
	if r.plan.IsImpossible() {
		r.plan.MergeSets()
	}
	if !r.plan.IsImpossible() {
		return nil
	}

	r.calls, r.plan.Calls = nil, nil // these RPCs were never sent, so the quorum error must not list them
	return r.quorumError(request.None, request.ErrQuorum)
}
