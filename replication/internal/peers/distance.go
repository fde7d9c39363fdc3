package peers

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
)

const (
	// distanceResolution is the unit in which distances are compared. It separates availability zones, but leaves the
	// nodes of one zone in the caller's order, which concentrates reads on few peers so that they batch well.
	distanceResolution = 500 * time.Microsecond
	// maxRegionDistance is the distance above which a node counts as being in another region. The availability zones of
	// one region are 1 to 2 ms apart.
	maxRegionDistance = 5 * time.Millisecond
	// distanceMemory is how long round trips count towards a node's Distance.
	distanceMemory = 15 * time.Second
)

// Distance returns the lowest recent round-trip time to a node, or zero for this node and while it is unknown. Unlike
// RoundTrip, it rises with load only if every message is delayed for many seconds.
func (p *Peers) Distance(id ring.NodeID) time.Duration {
	if id == p.self {
		return 0
	}
	return p.opts.RPC.MinRoundTrip(id)
}

// UnloadedDistance is like Distance, but does not rise while this node is busy, unless round trips are too steady
// for a queue. If busy peers passed for distant ones, requests would bypass admission control and use no units.
func (p *Peers) UnloadedDistance(id ring.NodeID) time.Duration {
	distance := p.Distance(id)
	stored, _ := p.unloadedDistances.Load(id)
	unloaded, _ := stored.(time.Duration)
	if distance == unloaded {
		return distance
	}

	if distance > unloaded && stored != nil && p.opts.WasBusy(distanceMemory) {
		roundTrip, deviation := p.opts.RPC.RoundTrip(id)
		if max(deviation, (roundTrip-distance).Abs()) >= distance/32 {
			return unloaded
		}
	}
	p.unloadedDistances.Store(id, distance)
	return distance
}

// SortByProximity sorts ids by Distance, and then moves recently slow nodes to the end, followed by those that have
// stepped aside. This node stays first, because most of its reads need no fsync.
func (p *Peers) SortByProximity(ids []ring.NodeID) {
	slices.SortStableFunc(ids, func(a, b ring.NodeID) int {
		return cmp.Compare(p.Distance(a)/distanceResolution, p.Distance(b)/distanceResolution)
	})
	p.SlowReplicas.Sort(ids, p.opts.Clock.Now)

	if disks := p.Disks.View(); len(disks.degraded) > 0 {
		if len(ids) > 0 && ids[0] == p.self {
			ids = ids[1:]
		}
		slices.SortStableFunc(ids, disks.Compare)
	}
}

// Distant returns those of the given nodes that are in another region.
func (p *Peers) Distant(ids []ring.NodeID) (distant []ring.NodeID) {
	for _, id := range ids {
		if id != p.self && p.UnloadedDistance(id) > maxRegionDistance {
			distant = append(distant, id)
		}
	}
	return distant
}
