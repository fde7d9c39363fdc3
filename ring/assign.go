package ring

import (
	"cmp"
	"errors"
	"slices"
)

// AssignOptions are the input of Assign.
type AssignOptions struct {
	Current  [][]NodeID // current replica set of each partition
	Members  []Member   // the members after the change, sorted by ID
	Replicas int        // replication factor; with fewer members than this, each member stores every partition
}

// Assign computes the replica set of each partition after a membership change. It is deterministic.
//
// Each partition gets N distinct members, in distinct zones if there are at least N zones and otherwise covering all
// zones. Within these constraints each member gets its weighted share of the replicas, rounded up or down.
//
// Among such layouts Assign picks one that moves the fewest replicas. As a secondary goal it avoids moving two replicas
// of the same partition; with zones, only the primary goal is met exactly. Members that stay in a replica set keep
// their position in it.
//
// The problem is solved as a minimum-cost flow by successive shortest paths, as in Garage (arXiv 2302.13798). A path is
// a sequence of moves: member a passes one partition to b, b passes another to c, and so on.
func Assign(o AssignOptions) ([][]NodeID, error) {
	if len(o.Members) == 0 || len(o.Current) == 0 || o.Replicas < 1 {
		return nil, errors.New("assign: need at least one member, partition and replica")
	}
	a := newAssignment(o)

	// Fill the slots that have no replica, then move replicas away from the members that exceed their share.
	for p, set := range a.sets {
		for slot, i := range set {
			if i == none && !a.fillSlot(pathEdge{none, p, slot}) {
				return nil, errNoPath
			}
		}
	}
	if !a.drainSurplus() {
		return nil, errNoPath
	}
	return a.replicaSets(o.Current), nil
}

// errNoPath means that the min-cost flow search found no augmenting path. That indicates a bug, because every member's
// share of the replicas is feasible by construction.
var errNoPath = errors.New("assign: cannot give each member its share")

// none stands for a missing member index (an empty slot in a replica set) or a missing partition index.
const none = -1

type assignment struct {
	members           []Member
	zone              []int   // zone index, by member
	zonesPerPartition int     // number of distinct zones that each replica set must cover
	previous          [][]int // by partition: the old replicas that remain members
	sets              [][]int // by partition: the new replica set
	moved             []int   // by partition: number of members in the new replica set that were not in the old one
	// surplus is, by member, the number of replicas assigned to it beyond its weighted share. It is negative if the
	// member has too few.
	surplus []int
	// roundedDown marks the members whose fractional share of the replicas was rounded down. Each of them may take one
	// more replica.
	roundedDown []bool
	// roundedUp marks the members whose fractional share of the replicas was rounded up. Each of them may take one
	// replica fewer.
	roundedUp    []bool
	partitionsOf [][]int // by member: the partitions currently assigned to it, unordered

	pathSearch
}

func newAssignment(o AssignOptions) *assignment {
	zones := zonesIn(o.Members)
	n := min(o.Replicas, len(o.Members))
	a := &assignment{
		members: o.Members, zone: make([]int, len(o.Members)), zonesPerPartition: min(n, len(zones)),
		moved: make([]int, len(o.Current)), partitionsOf: make([][]int, len(o.Members)), pathSearch: newPathSearch(len(o.Members)),
	}

	at := make(map[NodeID]int, len(o.Members))
	for z, zone := range zones {
		for _, i := range zone.members {
			a.zone[i] = z
			at[o.Members[i].ID] = i
		}
	}

	// Start from the current layout, without the members that leave.
	a.previous = make([][]int, len(o.Current))
	a.sets = make([][]int, len(o.Current))
	stay := make([]int, 0, n*len(o.Current)) // backing array of a.previous
	places := make([]int, n*len(o.Current))  // backing array of a.sets
	for p, current := range o.Current {
		from := len(stay)
		for _, id := range current {
			if i, stays := at[id]; stays {
				stay = append(stay, i)
			}
		}

		was := stay[from:]
		set := places[p*n : (p+1)*n]
		for slot := copy(set, was); slot < n; slot++ {
			set[slot] = none
		}
		for _, i := range set {
			if i != none {
				a.partitionsOf[i] = append(a.partitionsOf[i], p)
			}
		}
		a.previous[p] = was
		a.sets[p] = set
	}

	a.setShares(n)
	for p := range a.sets {
		a.vacateSharedZones(p)
	}
	return a
}

// setShares computes how many replicas each member should store (its share), and how many more than that it has now
// (its surplus). Shares are rounded by largest remainder, and ties favour members that already have more partitions.
// The min-cost flow search may later round one member up and another down instead, if that saves moving a replica.
func (a *assignment) setShares(n int) {
	// computeShares breaks ties by position, so sort the members by their current number of partitions.
	order := make([]int, len(a.members))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(len(a.partitionsOf[j]), len(a.partitionsOf[i])) })
	sorted := make([]Member, len(order))
	for k, i := range order {
		sorted[k] = a.members[i]
	}

	a.surplus = make([]int, len(order))
	a.roundedDown = make([]bool, len(order))
	a.roundedUp = make([]bool, len(order))
	share, down, up := computeShares(sorted, zonesIn(sorted), len(a.sets), n)
	for k, i := range order {
		a.surplus[i] = len(a.partitionsOf[i]) - share[k]
		a.roundedDown[i] = share[k] < up[k]
		a.roundedUp[i] = share[k] > down[k]
	}
}

// vacateSharedZones removes replicas of partition p that share a zone with another, until its replica set has enough
// empty slots to cover the missing zones. Members that most exceed their share of replicas are removed first.
func (a *assignment) vacateSharedZones(p int) {
	set := a.sets[p]
	for a.missingZones(p) > a.emptySlots(p) {
		worst := none
		for slot, i := range set {
			if i != none && a.sharesZone(p, slot) && (worst == none || a.surplus[i] > a.surplus[set[worst]]) {
				worst = slot
			}
		}
		a.setSlot(p, worst, none)
	}
}

func (a *assignment) emptySlots(p int) int {
	count := 0
	for _, i := range a.sets[p] {
		if i == none {
			count++
		}
	}
	return count
}

// missingZones returns how many more zones the replica set of p must cover.
func (a *assignment) missingZones(p int) int {
	zones := 0
	for slot, i := range a.sets[p] {
		if i != none && !slices.ContainsFunc(a.sets[p][:slot], func(j int) bool { return j != none && a.zone[j] == a.zone[i] }) {
			zones++
		}
	}
	return a.zonesPerPartition - zones
}

// sharesZone reports whether the member in the given slot is in the same zone as another replica of p.
func (a *assignment) sharesZone(p, slot int) bool {
	for k, j := range a.sets[p] {
		if k != slot && j != none && a.zone[j] == a.zone[a.sets[p][slot]] {
			return true
		}
	}
	return false
}

// setSlot puts member i into a slot of the replica set of partition p, or empties the slot if i is none.
func (a *assignment) setSlot(p, slot, i int) {
	if before := a.sets[p][slot]; before != none {
		a.surplus[before]--
		at := slices.Index(a.partitionsOf[before], p)
		a.partitionsOf[before] = slices.Delete(a.partitionsOf[before], at, at+1)
		a.moved[p] -= a.movesFor(p, before)
	}

	a.sets[p][slot] = i
	if i != none {
		a.surplus[i]++
		a.partitionsOf[i] = append(a.partitionsOf[i], p)
		a.moved[p] += a.movesFor(p, i)
	}
}

// movesFor returns 1 if member i would have to copy partition p, and 0 if it already has it.
func (a *assignment) movesFor(p, i int) int {
	if slices.Contains(a.previous[p], i) {
		return 0
	}
	return 1
}

// replicaSets converts the computed replica sets from member indexes to node IDs. Members that stay in a set keep their
// position.
func (a *assignment) replicaSets(current [][]NodeID) [][]NodeID {
	out := make([][]NodeID, len(a.sets))
	n := len(a.sets[0])
	ids := make([]NodeID, n*len(a.sets))
	others := make([]NodeID, 0, n)
	for p, set := range a.sets {
		out[p] = ids[p*n : (p+1)*n : (p+1)*n]

		// Collect the members that have no position in the current set. They fill the remaining slots in order.
		others = others[:0]
		for _, i := range set {
			if id := a.members[i].ID; !slices.Contains(current[p][:min(n, len(current[p]))], id) {
				others = append(others, id)
			}
		}

		rest := others
		for slot := range out[p] {
			if slot < len(current[p]) && slices.ContainsFunc(set, func(i int) bool { return a.members[i].ID == current[p][slot] }) {
				out[p][slot] = current[p][slot]
			} else {
				out[p][slot] = rest[0]
				rest = rest[1:]
			}
		}
	}
	return out
}
