package write

import (
	"context"

	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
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
	sent      []fanout.Part // the requests to the first targets, if a unit has sent them
	hintedFor []ring.NodeID // if the coordinator is a fallback, the primaries that its hint is for
	// referenceHintsFor lists the primaries that are down and have no fallback. For each of them the coordinator stores
	// a reference hint, which holds no data, but makes hinted handoff send the coordinator's own copy of the key.
	referenceHintsFor []ring.NodeID
}

// usualTargets is the number of other replicas in a cluster with the default settings.
const usualTargets = 2

// chooseTargets returns the other nodes that receive the write. Together with this node they are the first N healthy
// nodes of the preference list: every primary that is up and, unless the request is strict, one fallback for each
// primary that is down. It appends them to buffer, which is empty.
func (wp *Path) chooseTargets(route *placement.Route, buffer []writeTarget) (t writeTargets) {
	p := &route.Placement
	t.targets = buffer
	for _, id := range p.Up {
		if id != wp.Self {
			t.targets = append(t.targets, writeTarget{node: id})
		}
	}
	if p.IsReplica && len(p.Down) == 0 {
		return t
	}

	// Choose one fallback for each primary that is down. A coordinator that is no replica is itself the first.
	var fallbacks []ring.NodeID
	if !route.Params.Strict {
		wp.locator.LoadFallbacks(p)
		if !p.IsReplica {
			fallbacks = append(fallbacks, wp.Self)
		}
		for _, id := range p.Fallbacks {
			if id != wp.Self && len(fallbacks) < len(p.Down) {
				fallbacks = append(fallbacks, id)
			}
		}
	}

	assigned := assignFallbacks(p.Down, fallbacks)
	for _, id := range fallbacks {
		if id != wp.Self {
			t.targets = append(t.targets, writeTarget{id, assigned[id]})
		}
	}

	// Record the hints that this node must store.
	t.hintedFor = assigned[wp.Self]
	if !p.IsReplica && len(t.hintedFor) == 0 {
		t.hintedFor = p.Replicas // we consider all primaries up, but the forwarding node could not reach them, so hint for each
	}
	if p.IsReplica && len(fallbacks) == 0 {
		t.referenceHintsFor = p.Down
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
func quorumPlan(route *placement.Route) quorum.Round {
	return quorum.Round{
		Strict:  route.Params.Strict,
		Serving: quorum.Need{Quorum: route.Params.Quorum, Target: len(route.Placement.Replicas)},
		Second:  quorum.Need{Quorum: route.Params.SecondQuorum, Target: len(route.Placement.Second)},
	}
}

// checkQuorumReachable fails the write early if too few nodes are up for a quorum. Nothing has been stored yet, so the
// outcome is None and the client can safely retry elsewhere.
func (wp *Path) checkQuorumReachable(ctx context.Context, route *placement.Route, targets []writeTarget) error {
	if len(route.Placement.Down) == 0 {
		return nil
	}

	// Plan the round without sending anything.
	var r fanout.Round
	r.Init(ctx, wp.dispatcher, nil, route, &fanout.Options{Plan: quorumPlan(route)})
	r.AddCall(route.Placement.MemberFor(wp.Self), nil)
	for _, target := range targets {
		r.AddCall(route.Placement.MemberFor(target.node), target.hintedFor)
	}

	if r.Plan.IsImpossible() {
		r.Plan.AddSpares(r.SpareNodes()) // further fallbacks, and nodes that may have recovered
	}

	// As a last resort during a rebalance, let nodes of the old replica set count towards W in the new one, and vice
	// versa.
	if r.Plan.IsImpossible() {
		r.Plan.MergeSets()
	}
	if !r.Plan.IsImpossible() {
		return nil
	}

	r.Calls, r.Plan.Calls = nil, nil // these RPCs were never sent, so the quorum error must not list them
	return r.QuorumError(request.None, request.ErrQuorum)
}
