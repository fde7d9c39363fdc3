package replication

import (
	"slices"
	"strings"

	"github.com/hengedb/henge/ring"
)

// This file adapts requests to replicas in other regions.

// applyCoordinatorSetting reorders a key's replicas as the bucket's Coordinator setting requires. Conditional writes
// keep the default order in a bucket that is set to nearest, because they are atomic only if all nodes choose the same
// coordinator.
func (w *writeRequest) applyCoordinatorSetting() {
	p := &w.placement
	if zone, ok := strings.CutPrefix(w.bucket.Coordinator, ring.CoordinatorZonePrefix); ok {
		p.replicas = ring.PreferZone(p.replicas, zone, func(id ring.NodeID) string {
			m, _ := p.state.Member(id)
			return m.Zone
		})
	} else if w.bucket.Coordinator == ring.CoordinatorNearest && !w.isConditional() {
		p.replicas = slices.DeleteFunc(slices.Concat(p.up, p.down), func(id ring.NodeID) bool { return !p.state.IsPrimary(p.partition, id) })
	}
}

// waitsForDistantPeer reports whether the round cannot end without a response from another region, either directly or
// through the coordinator to which it forwards. Such a wait uses no local resource, so admission control must not
// mistake it for overload.
func (r *round) waitsForDistantPeer() bool {
	p := r.placement
	if len(p.distant) == 0 {
		return false
	}
	needed := r.plan.Serving.Quorum
	if f, ok := r.handler.(*forwardRound); ok && len(r.calls) > 0 {
		if slices.Contains(p.distant, r.calls[len(r.calls)-1].Node) {
			return true
		}
		needed = f.params.quorum
	}
	return p.needsDistantReplica(needed)
}

// needsDistantReplica reports whether a quorum of the given size must include a replica in another region.
func (p *placement) needsDistantReplica(quorum int) bool {
	return len(p.distant) > 0 && quorum > p.nearby
}
