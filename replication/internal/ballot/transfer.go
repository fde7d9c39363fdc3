package ballot

import (
	"cmp"
	"slices"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// maxExportedPromises keeps the encoding of Promises below 200 kB.
const maxExportedPromises = 1024

// Promises is an acceptor's state for one partition, as it is sent to a node that copies the partition.
type Promises struct {
	Floor         causal.Stamp `json:"floor,omitempty"`
	Ballots       []KeyBallot  `json:"ballots,omitempty"`        // in the order of their timestamps
	RegisterFloor causal.Stamp `json:"register_floor,omitempty"` // bounds all promises for linearizable keys
}

// KeyBallot is one promise.
type KeyBallot struct {
	Key    ring.Position `json:"key"`
	Ballot Ballot        `json:"ballot"`
}

// Export returns the promises for the keys that the function selects. It lists the latest ones individually instead of
// returning only a floor, because a floor would make the importer vote against the very writes that were promised.
// Ballots above horizon do not raise the floor; see Promise.
func (a *Acceptor) Export(selects func(ring.Position) bool, horizon causal.Stamp) Promises {
	var ballots []KeyBallot
	collect := func(key ring.Position, promises []actorPromise) {
		for _, p := range promises {
			if p.earlier != 0 {
				ballots = append(ballots, KeyBallot{key, Ballot{Stamp: p.earlier, Actor: p.Actor}})
			}
			ballots = append(ballots, KeyBallot{key, p.Ballot})
		}
	}
	for key, promises := range a.current {
		if selects(key) {
			collect(key, promises)
		}
	}
	for key, promises := range a.previous {
		if selects(key) && a.current[key] == nil {
			collect(key, promises)
		}
	}
	slices.SortStableFunc(ballots, func(x, y KeyBallot) int {
		return cmp.Or(cmp.Compare(x.Ballot.Stamp, y.Ballot.Stamp), cmp.Compare(x.Key, y.Key), cmp.Compare(x.Ballot.Actor, y.Ballot.Actor))
	})

	// Replace the oldest promises by the floor.
	excess := max(0, len(ballots)-maxExportedPromises)
	oldest := Promises{Floor: a.floor, Ballots: ballots[:excess]}
	return Promises{Floor: oldest.Bound(horizon), Ballots: ballots[excess:], RegisterFloor: a.registers.highest}
}

// Bound returns the highest timestamp in p, ignoring the ballots above horizon.
func (p Promises) Bound(horizon causal.Stamp) causal.Stamp {
	bound := p.Floor
	for _, b := range p.Ballots {
		if b.Ballot.Stamp <= horizon {
			bound = max(bound, b.Ballot.Stamp)
		}
	}
	return bound
}

// Import makes another acceptor's promises this one's too.
func (a *Acceptor) Import(p Promises, horizon causal.Stamp) {
	a.RaiseFloor(p.Floor)
	a.RaiseRegisterFloor(p.RegisterFloor)
	for _, b := range p.Ballots {
		a.Promise(b.Key, b.Ballot, horizon)
	}
}
