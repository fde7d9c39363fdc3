package ring

import (
	"math"
	"slices"
)

// moveCost is the cost, in the min-cost flow that assigns partitions, of copying a partition to a new replica. Moving a
// second replica of the same partition costs 1 extra and a third 2 extra. moveCost exceeds the sum of all such
// penalties, so they only break ties between layouts with equally many moves.
const moveCost = 1 << 32

// pathEdge is an edge of an augmenting path in the min-cost flow that assigns partitions to members. Normally it moves
// one replica: the member in the field from gives its slot in a partition's replica set to the next member on the path.
// An edge without a source member fills an empty slot. An edge without a partition moves no replica; instead it raises
// the target replica count of its source by one and lowers the next member's by one.
type pathEdge struct{ from, partition, slot int }

// pathSearch is the state of Dijkstra's algorithm on a graph whose vertices are members and whose edges move a replica
// between them. Undoing an earlier move has a negative cost, so edge costs are reduced by vertex potentials (Johnson's
// reweighting), which keeps them non-negative.
type pathSearch struct {
	potential []int64
	dist      []int64    // by member: reduced cost of the cheapest augmenting path to it found so far
	prev      []pathEdge // by member: last edge of the cheapest path to it found so far
	done      []bool     // by member: Dijkstra's algorithm has found its final distance
	// exhausted marks the members that Dijkstra's algorithm can skip, because every augmenting path through them costs
	// more than the most recently applied path.
	exhausted []bool
	// costBound prunes Dijkstra's algorithm: a path that costs this much or more, before reweighting by vertex
	// potentials, cannot shorten the distance to any member.
	costBound int64
}

func newPathSearch(members int) pathSearch {
	return pathSearch{potential: make([]int64, members), dist: make([]int64, members), prev: make([]pathEdge, members), done: make([]bool, members), exhausted: make([]bool, members)}
}

// pathStart is the sentinel in pathSearch.prev for the member at which an augmenting path begins.
var pathStart = pathEdge{none, none, none}

// fillSlot fills an empty slot of a replica set by the cheapest chain of replica moves that ends at a member with too
// few replicas. It returns false if there is no such chain.
func (a *assignment) fillSlot(hole pathEdge) bool {
	a.resetSearch()
	a.relaxEdges(hole, 0, math.MinInt64)
	to := a.findDeficit(hole.partition, math.MaxInt64)
	return a.updatePotentials(to) && a.applyPath(to)
}

// drainSurplus moves replicas until no member exceeds its share, by successive shortest paths (min-cost flow). Each
// round first applies every augmenting path that is as cheap as the last one, because a search bounded by that cost is
// fast, and only then runs Dijkstra's algorithm in full to find the next cheapest path. It returns false if a surplus
// remains but no path exists.
func (a *assignment) drainSurplus() bool {
	for {
		clear(a.exhausted)
		for i := range a.surplus {
			for found := true; found && a.surplus[i] > 0; {
				found = a.augmentAtSameCost(i)
			}
		}
		if slices.Max(a.surplus) <= 0 {
			return true
		}
		if !a.augmentCheapest() {
			return false
		}
	}
}

// augmentAtSameCost moves one replica away from the given member, along an augmenting path (a chain of replica moves)
// that costs no more than the most recently applied path. It reports whether it found such a path. If not, it marks
// every member that the search reached, so that later searches at this cost skip them.
func (a *assignment) augmentAtSameCost(from int) bool {
	a.resetSearch()
	for i, dead := range a.exhausted {
		if dead {
			a.dist[i] = math.MinInt64
			a.done[i] = true
		}
	}
	if a.done[from] {
		return false
	}

	// The vertex potentials give the paths that are as cheap as the last one a reduced cost of zero, so the search need
	// not go beyond its starting distance.
	limit := -a.potential[from]
	a.dist[from] = limit
	a.prev[from] = pathStart
	a.costBound = limit + 1

	to := a.findDeficit(from, limit)
	if to == none {
		copy(a.exhausted, a.done)
		return false
	}
	return a.applyPath(to)
}

// augmentCheapest applies the cheapest augmenting path (a chain of replica moves) from any member with too many
// replicas to one with too few. It returns false if there is none.
func (a *assignment) augmentCheapest() bool {
	a.resetSearch()
	for i, over := range a.surplus {
		if over > 0 {
			a.dist[i] = -a.potential[i]
			a.prev[i] = pathStart
		}
	}
	to := a.findDeficit(0, math.MaxInt64)
	return a.updatePotentials(to) && a.applyPath(to)
}

func (a *assignment) resetSearch() {
	clear(a.done)
	a.costBound = math.MaxInt64
	for i := range a.dist {
		a.dist[i] = math.MaxInt64
	}
}

// updatePotentials adjusts the vertex potentials (Johnson's reweighting) after Dijkstra's algorithm has stopped at the
// given member, so that reduced edge costs stay non-negative for the next search. It returns false if the argument is
// the sentinel none, which means that no path was found.
func (a *assignment) updatePotentials(to int) bool {
	if to == none {
		return false
	}
	for i, done := range a.done {
		if done {
			a.potential[i] -= a.dist[to] - a.dist[i]
		}
	}
	return true
}

// applyPath performs the chain of replica moves (the augmenting path) that the most recent shortest-path search found,
// which ends at the given member. It always returns true.
func (a *assignment) applyPath(to int) bool {
	for to != none && a.prev[to] != pathStart {
		edge := a.prev[to]
		if edge.partition != none {
			a.setSlot(edge.partition, edge.slot, to)
		} else {
			a.surplus[edge.from] = a.surplus[edge.from] - 1
			a.roundedDown[edge.from] = false
			a.roundedUp[edge.from] = true
			a.surplus[to] = a.surplus[to] + 1
			a.roundedDown[to] = true
			a.roundedUp[to] = false
		}
		to = edge.from
	}
	return true
}

// findDeficit runs Dijkstra's algorithm over the members, with replica moves as edges. It returns the nearest member
// that has fewer replicas than its weighted share, or the sentinel none if there is no such member within the distance
// limit. Ties go to the member that lacks the most replicas.
func (a *assignment) findDeficit(rotation int, limit int64) int {
	for {
		next := none
		for k := range a.members {
			i := (rotation + k) % len(a.members)
			if a.done[i] || a.dist[i] == math.MaxInt64 {
				continue
			}
			if next == none || a.isNearer(i, next) {
				next = i
			}
		}

		if next == none || a.dist[next] > limit {
			return none
		}
		if a.surplus[next] < 0 {
			return next
		}
		a.done[next] = true
		if to := a.relaxFrom(next); to != none {
			return to
		}
	}
}

// isNearer orders members by their distance in the search, and then by how many replicas they lack.
func (a *assignment) isNearer(i, j int) bool {
	if a.dist[i] != a.dist[j] {
		return a.dist[i] < a.dist[j]
	}
	return a.surplus[i] < a.surplus[j]
}

// relaxFrom is the relaxation step of Dijkstra's algorithm, for all replica moves away from a member. If a move reaches
// a member with too few replicas at no extra cost, no member can be nearer, so relaxFrom returns that member early.
// Otherwise it returns the sentinel none.
func (a *assignment) relaxFrom(from int) int {
	base := a.dist[from] + a.potential[from]

	// Scan this member's partitions in two passes: first those whose replica set the new layout has not changed so far,
	// then the rest. The order matters because moving a second replica of the same partition costs extra (see
	// moveCost).
	for _, alreadyMoved := range []bool{false, true} {
		for _, p := range a.partitionsOf[from] {
			if alreadyMoved != (a.moved[p] > 0) {
				continue
			}
			if to := a.relaxEdges(pathEdge{from, p, slices.Index(a.sets[p], from)}, base, a.dist[from]); to != none {
				return to
			}
		}
	}

	// A member whose share was rounded down may keep one more replica, if a member whose share was rounded up takes one
	// fewer.
	if a.roundedDown[from] {
		for to, high := range a.roundedUp {
			if d := max(base-a.potential[to], a.dist[from]); high && d < a.dist[to] {
				a.dist[to] = d
				a.prev[to] = pathEdge{from, none, none}
			}
		}
	}
	return none
}

// relaxEdges is the relaxation step of Dijkstra's algorithm for one replica, which could move to any other member.
// Among the members that it reaches at distance minDist, it returns the member that is furthest below its weighted
// share of the replicas, or the sentinel none. The scan starts at an offset that depends on the partition, so that each
// member ends up sharing partitions with all the others.
func (a *assignment) relaxEdges(edge pathEdge, base, minDist int64) int {
	p := edge.partition
	set := a.sets[edge.partition]
	was := a.previous[edge.partition]

	// Moving the replica back to a previous owner needs no copy, so that edge can be within the bound when no other is.
	cost := a.edgeCost(edge, 1)
	back := a.edgeCost(edge, 0)
	returns := slices.ContainsFunc(was, func(i int) bool { return !slices.Contains(set, i) })
	if base+cost >= a.costBound && !returns {
		return none
	}

	best := none
	far := int64(math.MinInt64)
	onPath := a.pathUses(edge.from, p)
	needsNewZone := edge.from == none && a.missingZones(p) == a.emptySlots(p)
	to := p % len(a.members)
	for range a.members {
		to++
		if to == len(a.members) {
			to = 0
		}

		d := base + cost - a.potential[to]
		if returns && slices.Contains(was, to) {
			d = base + back - a.potential[to]
		}
		if a.dist[to] <= minDist {
			continue
		}

		d = max(d, minDist)
		if d < a.dist[to] && a.canFillSlot(set, edge.slot, to, needsNewZone) && (!onPath || !a.conflictsWithPath(edge, to)) {
			a.dist[to] = d
			a.prev[to] = edge
			if d == minDist && a.surplus[to] < 0 && (best == none || a.surplus[to] < a.surplus[best]) {
				best = to
			}
		}
		far = max(far, a.dist[to]+a.potential[to])
	}
	a.costBound = far
	return best
}

// pathUses reports whether the chain of replica moves (the augmenting path) that leads to the given member already
// moves a replica of partition p.
func (a *assignment) pathUses(to, p int) bool {
	for ; to != none; to = a.prev[to].from {
		if a.prev[to].partition == p {
			return true
		}
	}
	return false
}

// conflictsWithPath reports whether edge and an earlier edge of the same augmenting path both move a replica of one
// partition into or out of the same zone. Each move is valid alone, but together they may leave the partition in too
// few zones. The search normally finds a shorter path that avoids such a pair, but the extra cost of moving two
// replicas of one partition can make the longer path look cheaper.
func (a *assignment) conflictsWithPath(edge pathEdge, to int) bool {
	for at := edge.from; at != none; at = a.prev[at].from {
		b := a.prev[at]
		if b.partition != edge.partition {
			continue
		}
		for _, i := range []int{b.from, at} {
			if i != none && (a.zone[i] == a.zone[edge.from] || a.zone[i] == a.zone[to]) {
				return true
			}
		}
	}
	return false
}

// canFillSlot reports whether a member may take a slot in a replica set. The member must not be in the set yet, and the
// set must then cover at least as many zones as before, or one more if needsNewZone is set.
func (a *assignment) canFillSlot(set []int, slot, to int, needsNewZone bool) bool {
	from := set[slot]
	loses := from != none
	gains := true
	for k, i := range set {
		if i == to {
			return false
		}
		if k != slot && i != none {
			loses = loses && a.zone[i] != a.zone[from]
			gains = gains && a.zone[i] != a.zone[to]
		}
	}
	return gains || (!loses && !needsNewZone)
}

// edgeCost returns the min-cost flow cost of passing a replica to another member. moves is 1 if the receiving member
// has to copy the partition, and 0 if it already stores it.
func (a *assignment) edgeCost(edge pathEdge, moves int) int64 {
	if edge.from != none {
		moves -= a.movesFor(edge.partition, edge.from)
	}
	return int64(moves) * (moveCost + int64(a.moved[edge.partition]+min(moves, 0)))
}
