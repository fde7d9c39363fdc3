package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// List is a key's preference list under one cluster state, split by this node's current view of which nodes are
// up.
type List struct {
	State         *ring.State
	Disks         *peers.DiskView
	Partition     ring.Partition
	Replicas      []ring.NodeID // the primaries that serve reads, in preference order
	Second        []ring.NodeID // for a write during a rebalance, the replica set (old or new) that does not serve reads (protocol rule R4)
	Up            []ring.NodeID // the live replicas, old and new: this node first, then the nearest, and slow nodes last
	Down          []ring.NodeID // the replicas, old and new, that are down or cannot serve the partition
	Distant       []ring.NodeID // the live replicas that serve reads and are in another region, by their round-trip time
	nearby        int           // the number of live replicas that serve reads and are in this region
	Fallbacks     []ring.NodeID // live fallbacks in preference order; nil until LoadFallbacks
	IsReplica     bool          // this node is a primary, and its copy is not out of service after a disk rollback
	SecondSetOnly bool          // in a rebalance, this node only receives writes: it creates no versions and serves no reads
}

// Locator determines which nodes a request uses, from the cluster state and the failure detector.
type Locator struct{ *datapath.Node }

// ListFor returns the preference list of a ring position, split into live and down nodes.
func (loc *Locator) ListFor(state *ring.State, position ring.Position) List {
	return loc.buildList(nil, state, position)
}

// PlaceRead sets the preference list of a read's next attempt.
func (loc *Locator) PlaceRead(t *Route, state *ring.State) {
	t.Placement = loc.buildList(t.takeUpBuffer(), state, t.Key.Position())
}

// PlaceWrite sets the preference list of a write's next attempt.
func (loc *Locator) PlaceWrite(t *Route, state *ring.State) {
	loc.PlaceRead(t, state)
	loc.addSecondSet(&t.Placement)
}

// buildList is ListFor with an empty buffer for List.Up, which may be nil.
func (loc *Locator) buildList(up []ring.NodeID, state *ring.State, position ring.Position) List {
	p := List{State: state, Disks: loc.Peers.Disks.View(), Partition: position.Partition(state.Partitions)}
	p.Replicas = state.Primaries(p.Partition)

	p.Up = slices.Grow(up, len(p.Replicas))
	at := max(slices.Index(p.Replicas, loc.Self), 0)
	for i := range p.Replicas {
		loc.addByHealth(&p, p.Replicas[(at+i)%len(p.Replicas)])
	}
	if len(p.Up) == 0 { // as a last resort, try replicas that were marked down only for a recent timeout
		p.Up = slices.DeleteFunc(slices.Clone(p.Down), func(id ring.NodeID) bool { return !loc.Health.IsBrieflyUnresponsive(id) })
		p.Down = slices.DeleteFunc(p.Down, func(id ring.NodeID) bool { return slices.Contains(p.Up, id) })
	}

	serves := slices.Contains(p.Replicas, loc.Self)
	if serves { // order the live replicas by ID, starting at this node, so that reads go to few peers and batch well
		slices.SortFunc(p.Up, func(a, b ring.NodeID) int { return cmp.Compare(a-loc.Self, b-loc.Self) })
	}
	p.IsReplica = serves && !loc.Peers.IsQuarantined(p.Partition)
	p.SecondSetOnly = !serves && slices.Contains(state.Entry(p.Partition).Second(), loc.Self)

	loc.Peers.SortByProximity(p.Up)
	p.Distant = loc.Peers.Distant(p.Up)
	p.nearby = len(p.Up) - len(p.Distant)
	return p
}

// WriteListFor is ListFor for a write, which during a rebalance goes to both the old and the new replica set.
func (loc *Locator) WriteListFor(state *ring.State, position ring.Position) List {
	p := loc.ListFor(state, position)
	loc.addSecondSet(&p)
	return p
}

func (loc *Locator) addSecondSet(p *List) {
	p.Second = p.State.Entry(p.Partition).Second()
	for _, id := range p.Second {
		if !slices.Contains(p.Replicas, id) {
			loc.addByHealth(p, id)
		}
	}
}

// addByHealth appends a replica to p.up or p.down.
func (loc *Locator) addByHealth(p *List, id ring.NodeID) {
	if loc.Peers.CanServe(id, p.Partition) {
		p.Up = append(p.Up, id)
		return
	}
	p.Down = append(p.Down, id)
}

// WriteCoordinators returns the nodes that can coordinate a write, in failover order. The caller must not modify them.
//
// The first live replica in the preference list coordinates all writes of a key, which serializes them as on a single
// machine. All nodes must agree on that order, so it ignores measured latency. Only a replica that has announced a
// slow or full disk moves behind the others. It still precedes the fallbacks, which lack the key.
//
// A replica that takes over, or a coordinator that returns, may have missed the latest write. The write path
// compensates for that with preceding reads and follow-up writes.
func (loc *Locator) WriteCoordinators(p *List, strict bool) []ring.NodeID {
	if p.IsReplica && len(p.Down) == 0 && slices.IsSortedFunc(p.Replicas, p.CompareCoordinators) {
		return slices.Clip(p.Replicas)
	}

	coordinators := slices.Clone(loc.ReadCoordinators(p, strict))
	slices.SortStableFunc(coordinators, p.CompareCoordinators)
	return coordinators
}

// CompareCoordinators orders nodes as WriteCoordinators does.
func (p *List) CompareCoordinators(a, b ring.NodeID) int {
	rankA, rankB := p.PreferenceRank(a), p.PreferenceRank(b)
	if max(rankA, rankB) == len(p.Replicas) {
		return rankA - rankB
	}
	return cmp.Or(p.Disks.Compare(a, b), rankA-rankB)
}

// ReadCoordinators returns the nodes that can coordinate a request, best first: this node if it is a primary, then the
// other live primaries by proximity. Unless the request is strict or this node is a replica, the fallbacks follow, so a
// fallback coordinates only if no primary is reachable. The caller must not modify the result.
func (loc *Locator) ReadCoordinators(p *List, strict bool) []ring.NodeID {
	if p.IsReplica && len(p.Second) == 0 {
		return slices.Clip(p.Up)
	}

	coordinators := slices.DeleteFunc(slices.Clone(p.Up), func(id ring.NodeID) bool { return !slices.Contains(p.Replicas, id) })
	if p.IsReplica || strict {
		return coordinators
	}

	// As a network partition begins, the first fallbacks still count as live, and may all be on the other side.
	loc.LoadFallbacks(p)
	coordinators = append(coordinators, p.Fallbacks...)
	if loc.isUnlistedFallback(p) {
		coordinators = append(coordinators, loc.Self)
	}
	return coordinators
}

// isUnlistedFallback reports whether this node is a fallback beyond those that LoadFallbacks has listed.
func (loc *Locator) isUnlistedFallback(p *List) bool {
	storesPartition := p.SecondSetOnly || slices.Contains(p.Replicas, loc.Self)
	if storesPartition || p.State.LimitsFallbacks() || slices.Contains(p.Fallbacks, loc.Self) {
		return false
	}

	self, isMember := p.State.Member(loc.Self)
	return isMember && self.Going == "" && loc.Peers.CanServe(loc.Self, p.Partition)
}

// PreferenceRank returns a node's index among the key's replicas. Any other node ranks last.
func (p *List) PreferenceRank(id ring.NodeID) int {
	if at := slices.Index(p.Replicas, id); at >= 0 {
		return at
	}
	return len(p.Replicas)
}

// HasLiveSuccessor reports whether a replica that follows the given node in the preference list is up.
func (p *List) HasLiveSuccessor(id ring.NodeID) bool {
	return slices.ContainsFunc(p.Replicas[p.PreferenceRank(id):], func(next ring.NodeID) bool {
		return next != id && slices.Contains(p.Up, next)
	})
}

// LoadFallbacks fills in p.fallbacks with live nodes that are not replicas of the partition, old or new. It is a
// separate step because most requests never need them.
func (loc *Locator) LoadFallbacks(p *List) {
	if p.Fallbacks != nil {
		return
	}
	p.Fallbacks = []ring.NodeID{}
	for id := range p.State.Fallbacks(p.Partition) {
		if loc.Peers.CanServe(id, p.Partition) {
			p.Fallbacks = append(p.Fallbacks, id)
		}
		if len(p.Fallbacks) == peers.MaxFallbacks(len(p.Replicas)) {
			return
		}
	}
}

// MemberFor returns a node's role for the key (primary or fallback), and the replica set towards whose quorum the node
// counts. During a rebalance there are two sets, old and new, and a fallback counts towards both.
func (p *List) MemberFor(id ring.NodeID) quorum.Member {
	m := quorum.Member{Node: id, Role: request.Primary}
	if slices.Contains(p.Replicas, id) {
		m.In |= quorum.InServing
	}
	if slices.Contains(p.Second, id) {
		m.In |= quorum.InSecond
	}
	if m.In == 0 {
		m.Role = request.Fallback
		m.In = quorum.InBoth
	}
	return m
}

// MembersFor is MemberFor for several nodes.
func (p *List) MembersFor(ids []ring.NodeID) []quorum.Member {
	members := make([]quorum.Member, len(ids))
	for i, id := range ids {
		members[i] = p.MemberFor(id)
	}
	return members
}

// IsSingleReplica reports whether this node is the key's only replica, and no rebalance is moving its partition. Even
// in the last phase, a former replica may hand over a conditional write that has lost, and only a ballot outranks that.
func (p *List) IsSingleReplica() bool {
	return p.IsReplica && len(p.Replicas) == 1 && len(p.Down) == 0 && p.State.Entry(p.Partition).Phase == ring.PhaseSteady
}

// PreferZone reorders the replicas if the bucket's Coordinator setting names a zone.
func (p *List) PreferZone(bucket ring.Bucket) {
	if zone, ok := strings.CutPrefix(bucket.Coordinator, ring.CoordinatorZonePrefix); ok {
		p.Replicas = ring.PreferZone(p.Replicas, zone, func(id ring.NodeID) string {
			m, _ := p.State.Member(id)
			return m.Zone
		})
	}
}

// PreferNearest orders the replicas by their distance from this node.
func (p *List) PreferNearest() {
	p.Replicas = slices.DeleteFunc(slices.Concat(p.Up, p.Down), func(id ring.NodeID) bool { return !p.State.IsPrimary(p.Partition, id) })
}

// NeedsDistantReplica reports whether a quorum of the given size must include a replica in another region.
func (p *List) NeedsDistantReplica(quorum int) bool {
	return len(p.Distant) > 0 && quorum > p.nearby
}

// FarthestOfQuorum returns the most distant replica that the nearest quorum of the given size includes. It requires
// NeedsDistantReplica.
func (p *List) FarthestOfQuorum(quorum int) ring.NodeID {
	return p.Distant[min(quorum-p.nearby, len(p.Distant))-1]
}

// SkipDownReplicas moves the replicas that are down from p.up to p.down. A request that has already had to resort to a
// fallback calls it, so that its next step does not wait for the same nodes again.
func (loc *Locator) SkipDownReplicas(p *List) {
	up := p.Up
	p.Up = nil
	p.Down = slices.Clone(p.Down)
	p.Fallbacks = nil
	for _, id := range up {
		loc.addByHealth(p, id)
	}
}
