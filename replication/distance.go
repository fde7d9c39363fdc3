package replication

import (
	"context"
	"slices"
	"strings"

	"github.com/hengedb/henge/ring"
)

// This file adapts requests to replicas in other regions.

type atCoordinatorKey struct{}

// AtCoordinator returns a context under which one node coordinates both the reads and the writes of a key. A read then
// sees the preceding write even if R + W <= N, unless that node fails or recovers in between.
func AtCoordinator(ctx context.Context) context.Context {
	return context.WithValue(ctx, atCoordinatorKey{}, true)
}

func isAtCoordinator(ctx context.Context) bool { return ctx.Value(atCoordinatorKey{}) != nil }

// preferZone reorders the replicas if the bucket's Coordinator setting names a zone.
func (p *placement) preferZone(bucket ring.Bucket) {
	if zone, ok := strings.CutPrefix(bucket.Coordinator, ring.CoordinatorZonePrefix); ok {
		p.replicas = ring.PreferZone(p.replicas, zone, func(id ring.NodeID) string {
			m, _ := p.state.Member(id)
			return m.Zone
		})
	}
}

// applyCoordinatorSetting reorders a key's replicas as the bucket's Coordinator setting requires. Conditional writes
// keep the default order in a bucket that is set to nearest, because racing coordinators would make each other's
// writes fail.
func (w *writeRequest) applyCoordinatorSetting() {
	p := &w.placement
	if p.preferZone(w.bucket); w.bucket.Coordinator == ring.CoordinatorNearest && !w.isConditional() && !w.atCoordinator {
		p.replicas = slices.DeleteFunc(slices.Concat(p.up, p.down), func(id ring.NodeID) bool { return !p.state.IsPrimary(p.partition, id) })
	}
}

// waitsForDistantPeer reports whether the round's quorum needs a replica in another region. Such a wait uses no local
// resource, so admission control must not mistake it for overload.
func (r *round) waitsForDistantPeer() bool {
	return r.placement.needsDistantReplica(r.plan.Serving.Quorum)
}

// waitsForDistantPeer reports whether the coordinator is in another region, or its quorum needs a replica that is.
func (f *forwardRound) waitsForDistantPeer() bool {
	if len(f.calls) == 0 {
		return f.round.waitsForDistantPeer()
	}
	coordinator := f.calls[len(f.calls)-1].Node
	return slices.Contains(f.placement.distant, coordinator) || f.placement.needsDistantReplica(f.params.quorum)
}

// needsDistantReplica reports whether a quorum of the given size must include a replica in another region.
func (p *placement) needsDistantReplica(quorum int) bool {
	return len(p.distant) > 0 && quorum > p.nearby
}
