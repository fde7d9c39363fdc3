package replication

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// placement is a key's preference list under one cluster state, split by this node's current view of which nodes are
// up.
type placement struct {
	state         *ring.State
	partition     ring.Partition
	replicas      []ring.NodeID // the primaries that serve reads, in preference order
	second        []ring.NodeID // for a write during a rebalance, the replica set (old or new) that does not serve reads (protocol rule R4)
	up            []ring.NodeID // the live replicas, old and new: this node first, then the nearest, and slow nodes last
	down          []ring.NodeID // the replicas, old and new, that are down or cannot serve the partition
	distant       []ring.NodeID // the live replicas that serve reads and are in another region, by their round-trip time
	nearby        int           // the number of live replicas that serve reads and are in this region
	fallbacks     []ring.NodeID // live fallbacks in preference order; nil until loadFallbacks
	isReplica     bool          // this node is a primary, and its copy is not out of service after a disk rollback
	secondSetOnly bool          // in a rebalance, this node only receives writes: it creates no versions and serves no reads
}

// locator determines which nodes a request uses, from the cluster state and the failure detector.
type locator struct{ *localNode }

// placementFor returns the preference list of a ring position, split into live and down nodes.
func (loc *locator) placementFor(state *ring.State, position ring.Position) placement {
	p := placement{state: state, partition: position.Partition(state.Partitions)}
	p.replicas = state.Primaries(p.partition)

	p.up = make([]ring.NodeID, 0, len(p.replicas))
	at := max(slices.Index(p.replicas, loc.self), 0)
	for i := range p.replicas {
		loc.addByHealth(&p, p.replicas[(at+i)%len(p.replicas)])
	}
	if len(p.up) == 0 { // as a last resort, try replicas that were marked down only for a recent timeout
		p.up = slices.DeleteFunc(slices.Clone(p.down), func(id ring.NodeID) bool { return !loc.health.IsBrieflyUnresponsive(id) })
		p.down = slices.DeleteFunc(p.down, func(id ring.NodeID) bool { return slices.Contains(p.up, id) })
	}

	serves := slices.Contains(p.replicas, loc.self)
	if serves { // order the live replicas by ID, starting at this node, so that reads go to few peers and batch well
		slices.SortFunc(p.up, func(a, b ring.NodeID) int { return cmp.Compare(a-loc.self, b-loc.self) })
	}
	p.isReplica = serves && !loc.peers.IsQuarantined(p.partition)
	p.secondSetOnly = !serves && slices.Contains(state.Entry(p.partition).Second(), loc.self)

	loc.peers.SortByProximity(p.up)
	p.distant = loc.peers.Distant(p.up)
	p.nearby = len(p.up) - len(p.distant)
	return p
}

// writePlacementFor is placementFor for a write, which during a rebalance goes to both the old and the new replica set.
func (loc *locator) writePlacementFor(state *ring.State, position ring.Position) placement {
	p := loc.placementFor(state, position)
	p.second = state.Entry(p.partition).Second()
	for _, id := range p.second {
		if !slices.Contains(p.replicas, id) {
			loc.addByHealth(&p, id)
		}
	}
	return p
}

// addByHealth appends a replica to p.up or p.down.
func (loc *locator) addByHealth(p *placement, id ring.NodeID) {
	if loc.peers.CanServe(id, p.partition) {
		p.up = append(p.up, id)
		return
	}
	p.down = append(p.down, id)
}

// writeCoordinators returns the nodes that can coordinate a write, in failover order.
//
// The first live replica in the preference list coordinates all writes of a key, which serializes them as on a single
// machine. All nodes must agree on that order, so it ignores measured latency.
//
// A replica that takes over, or a coordinator that returns, may have missed the latest write. The write path
// compensates for that with preceding reads and follow-up writes.
func (loc *locator) writeCoordinators(p *placement, strict bool) []ring.NodeID {
	coordinators := loc.readCoordinators(p, strict)
	slices.SortStableFunc(coordinators, func(a, b ring.NodeID) int { return p.preferenceRank(a) - p.preferenceRank(b) })
	return coordinators
}

// readCoordinators returns the nodes that can coordinate a request, best first: this node if it is a primary, then the
// other live primaries by proximity. Unless the request is strict or this node is a replica, the fallbacks follow, so a
// fallback coordinates only if no primary is reachable.
func (loc *locator) readCoordinators(p *placement, strict bool) []ring.NodeID {
	coordinators := slices.DeleteFunc(slices.Clone(p.up), func(id ring.NodeID) bool { return !slices.Contains(p.replicas, id) })
	if p.isReplica {
		return coordinators
	}
	if !strict {
		loc.loadFallbacks(p)
		coordinators = append(coordinators, p.fallbacks...)
	}
	return coordinators
}

// preferenceRank returns a node's index among the key's replicas. Any other node ranks last.
func (p *placement) preferenceRank(id ring.NodeID) int {
	if at := slices.Index(p.replicas, id); at >= 0 {
		return at
	}
	return len(p.replicas)
}

// loadFallbacks fills in p.fallbacks with live nodes that are not replicas of the partition, old or new. It is a
// separate step because most requests never need them.
func (loc *locator) loadFallbacks(p *placement) {
	if p.fallbacks != nil {
		return
	}
	p.fallbacks = []ring.NodeID{}
	for id := range p.state.Fallbacks(p.partition) {
		if loc.peers.CanServe(id, p.partition) {
			p.fallbacks = append(p.fallbacks, id)
		}
		if len(p.fallbacks) == peers.MaxFallbacks(len(p.replicas)) {
			return
		}
	}
}

// memberFor returns a node's role for the key (primary or fallback), and the replica set towards whose quorum the node
// counts. During a rebalance there are two sets, old and new, and a fallback counts towards both.
func (p *placement) memberFor(id ring.NodeID) quorum.Member {
	m := quorum.Member{Node: id, Role: request.Primary}
	if slices.Contains(p.replicas, id) {
		m.In |= quorum.InServing
	}
	if slices.Contains(p.second, id) {
		m.In |= quorum.InSecond
	}
	if m.In == 0 {
		m.Role = request.Fallback
		m.In = quorum.InBoth
	}
	return m
}

func (p *placement) membersFor(ids []ring.NodeID) []quorum.Member {
	members := make([]quorum.Member, len(ids))
	for i, id := range ids {
		members[i] = p.memberFor(id)
	}
	return members
}

// isSingleReplica reports whether this node is the key's only replica, and no rebalance is moving its partition.
func (p *placement) isSingleReplica() bool {
	return p.isReplica && len(p.replicas) == 1 && len(p.second) == 0 && len(p.down) == 0
}

// preferZone reorders the replicas if the bucket's Coordinator setting names a zone.
func (p *placement) preferZone(bucket ring.Bucket) {
	if zone, ok := strings.CutPrefix(bucket.Coordinator, ring.CoordinatorZonePrefix); ok {
		p.replicas = ring.PreferZone(p.replicas, zone, func(id ring.NodeID) string {
			m, _ := p.state.Member(id)
			return m.Zone
		})
	}
}

// preferNearest orders the replicas by their distance from this node.
func (p *placement) preferNearest() {
	p.replicas = slices.DeleteFunc(slices.Concat(p.up, p.down), func(id ring.NodeID) bool { return !p.state.IsPrimary(p.partition, id) })
}

// needsDistantReplica reports whether a quorum of the given size must include a replica in another region.
func (p *placement) needsDistantReplica(quorum int) bool {
	return len(p.distant) > 0 && quorum > p.nearby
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
