package ballot

import (
	"slices"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// keysPerGeneration is the number of keys after which an Acceptor starts a new generation of promises, and evicts the
// one before the last. At the highest throughput a generation lasts for several seconds. It takes about 8 MB.
const keysPerGeneration = 1 << 16

// An Acceptor is a replica's side of the protocol. It remembers, for each recently prepared key, the highest ballot of
// each actor. Keys with the same ring position share an entry, which can only cause needless conflicts.
//
// The zero value has made no promise. An Acceptor is not safe for concurrent use.
type Acceptor struct {
	current, previous map[ring.Position][]actorPromise
	floor             causal.Stamp // bounds the promises that were forgotten, and competes with every ballot
	registers         registerPromises
}

// actorPromise summarizes one actor's ballots for a key. A later attempt of an operation is prepared with a higher
// ballot than the version that it asks the votes for, so the latest operation is kept apart from the others.
type actorPromise struct {
	Ballot               // the latest operation, with the highest timestamp
	earlier causal.Stamp // the highest timestamp before that operation
}

// RaiseFloor makes the acceptor treat every key as prepared at the given timestamp.
func (a *Acceptor) RaiseFloor(floor causal.Stamp) { a.floor = max(a.floor, floor) }

func (a *Acceptor) promisesFor(key ring.Position) []actorPromise {
	if promises, ok := a.current[key]; ok {
		return promises
	}
	return a.previous[key]
}

// Promise records a ballot, after which the acceptor votes against every write to the key that does not outrank it.
// The caller must hold the key lock, and read its copy of the key afterwards, so that a competing write is either
// visible to that read or is checked against the ballot.
//
// The call may evict old promises, which raises the floor to them unless they are above horizon. A key that was
// written under a wrong clock needs ballots far in the future, and its timestamp must not spread to all other keys.
func (a *Acceptor) Promise(key ring.Position, b Ballot, horizon causal.Stamp) {
	promises := a.promisesFor(key)
	at := slices.IndexFunc(promises, func(p actorPromise) bool { return p.Actor == b.Actor })
	if at < 0 {
		at = len(promises)
		promises = append(promises, actorPromise{Ballot: b})
	}

	promise := &promises[at]
	if promise.Op != b.Op {
		promise.Op = b.Op
		promise.earlier = promise.Stamp
	}
	promise.Stamp = max(promise.Stamp, b.Stamp)

	if a.current == nil || len(a.current) == keysPerGeneration {
		a.startGeneration(horizon)
	}
	a.current[key] = promises
}

func (a *Acceptor) startGeneration(horizon causal.Stamp) {
	for key, promises := range a.previous {
		if a.current[key] != nil {
			continue
		}
		for _, evicted := range promises {
			if evicted.Stamp <= horizon {
				a.RaiseFloor(evicted.Stamp)
			}
		}
	}

	a.previous = a.current
	a.current = make(map[ring.Position][]actorPromise)
}

// Rival returns the timestamp of the highest ballot that competes with b for a key, or 0 if there is none. The result
// is final only under the key lock.
func (a *Acceptor) Rival(key ring.Position, b Ballot) causal.Stamp {
	rival := a.floor
	for _, other := range a.promisesFor(key) {
		switch {
		case other.Actor == b.Actor:
		case other.Op == b.Op:
			rival = max(rival, other.earlier)
		default:
			rival = max(rival, other.Stamp)
		}
	}
	return rival
}

// VotesAgainst reports whether the write with ballot b, which produced the object written, may have lost a race: the
// acceptor knows a competing ballot that b does not outrank, or its stored object has seen a write that the coordinator
// had not. The caller must hold the key lock.
func (a *Acceptor) VotesAgainst(key ring.Position, b Ballot, written, stored *causal.Object) bool {
	if !outranks(b.Stamp, a.Rival(key, b)) {
		return true
	}
	return stored != nil && stored.Generation == written.Generation && hasUnseenWrite(stored, written, b.Actor)
}
