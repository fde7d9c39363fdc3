package ballot

import (
	"slices"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Ballot ranks a conditional write against others on the same key. The zero Ballot belongs to no write.
type Ballot struct {
	Stamp causal.Stamp `json:"stamp"` // the write's timestamp; ballots are compared by its millisecond
	Actor causal.Actor `json:"actor"` // the coordinator's ID in dots; writes of one actor are ordered by the key lock and do not compete
	Op    causal.OpID  `json:"op"`    // attempts of one client operation do not compete either
}

// IsZero reports whether b belongs to no write.
func (b Ballot) IsZero() bool { return b == Ballot{} }

// outranks reports whether a ballot's timestamp is in a later millisecond than another timestamp. A coordinator may add
// logical ticks to the timestamp of a write after it has prepared it, so they must not affect the rank.
func outranks(ballot, other causal.Stamp) bool { return causal.StampOf(ballot.Time()) > other }

// hasUnseenWrite reports whether o has seen a write that written has not. It compares version vectors, not siblings,
// because in a last-write-wins bucket a merge may have discarded the other write's value. It ignores the writes of the
// actor that created written, because those were ordered after it by the key lock and have merely overtaken it.
func hasUnseenWrite(o, written *causal.Object, actor causal.Actor) bool {
	return slices.ContainsFunc(o.Context.Dots(), func(d causal.Dot) bool { return d.Actor != actor && !written.Context.Covers(d) })
}

// Majority returns the size of a majority of the given replicas, or 0 if there are none.
func Majority(replicas []ring.NodeID) int { return min(len(replicas), len(replicas)/2+1) }

// Vote is what a coordinator knows about one replica's vote.
type Vote int

// Values of Vote.
const (
	Against Vote = iota // the replica has voted against the write, has failed, or was not contacted
	Awaited
	For
)

// Decision is the state of a write's second phase.
type Decision int

// Values of Decision.
const (
	Undecided Decision = iota
	Won
	Lost // the write may be stored, but cannot get a majority
)

// Decide counts the votes on a write, which needs a majority in each of the given replica sets.
func Decide(voteOf func(ring.NodeID) Vote, replicaSets ...[]ring.NodeID) Decision {
	decision := Won
	for _, replicas := range replicaSets {
		var counts [For + 1]int
		for _, id := range replicas {
			counts[voteOf(id)]++
		}

		switch needed := Majority(replicas); {
		case counts[For]+counts[Awaited] < needed:
			return Lost
		case counts[For] < needed:
			decision = Undecided
		}
	}
	return decision
}
