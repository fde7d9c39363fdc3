package ballot

import (
	"math"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the rules that linearizable buckets add to the protocol. The package comment has the argument.

// Slots is the number of promises that an Acceptor keeps for linearizable keys. Keys that share a slot share a promise,
// which makes one write in a thousand prepare again when 64 are in flight. The slots take 512 KiB.
const Slots = 1 << 16

// SlotOf returns the slot of a key.
func SlotOf(key ring.Position) int { return int(key % Slots) }

// NoVote is the result of VoteIn for a copy that the node has not accepted itself. It equals no ballot.
const NoVote = causal.Stamp(math.MaxUint64)

// IsLinearizable reports whether b is for a key of a linearizable bucket. Such a ballot is only a timestamp, because it
// competes with all others, even those of the same actor or operation.
func (b Ballot) IsLinearizable() bool { return b.Stamp != 0 && b.Op == causal.OpID{} }

// registerPromises is an Acceptor's state for linearizable keys. A promise is never lowered or evicted, not even when
// its key is garbage collected.
type registerPromises struct {
	slots   []causal.Stamp // allocated on first use
	floor   causal.Stamp   // bounds the promises of earlier processes, and of the nodes that partitions were copied from
	highest causal.Stamp
}

// RaiseRegisterFloor makes the acceptor treat every linearizable key as prepared at the given ballot.
func (a *Acceptor) RaiseRegisterFloor(floor causal.Stamp) {
	a.registers.floor = max(a.registers.floor, floor)
	a.registers.highest = max(a.registers.highest, floor)
}

// Promised returns the highest ballot that the acceptor may have promised for a linearizable key.
func (a *Acceptor) Promised(key ring.Position) causal.Stamp {
	if a.registers.slots == nil {
		return a.registers.floor
	}
	return max(a.registers.floor, a.registers.slots[SlotOf(key)])
}

// PromiseRegister promises a ballot for a linearizable key and returns 0, or returns the earlier promise that the
// ballot does not exceed. No ballot is promised twice, so at most one proposal is ever made under it. The caller must
// hold the key lock, and read its copy afterwards.
func (a *Acceptor) PromiseRegister(key ring.Position, b causal.Stamp) (rival causal.Stamp) {
	if promised := a.Promised(key); b <= promised {
		return promised
	}

	if a.registers.slots == nil {
		a.registers.slots = make([]causal.Stamp, Slots)
	}
	a.registers.slots[SlotOf(key)] = b
	a.registers.highest = max(a.registers.highest, b)
	return 0
}

// Accept returns the object that the node self must store as its vote for a proposal, or nil if it votes against it. The caller
// must hold the key lock.
func (a *Acceptor) Accept(key ring.Position, self ring.NodeID, proposal, stored *causal.Object) *causal.Object {
	if proposal.Ballot() < a.Promised(key) {
		return nil
	}
	if stored != nil && stored.Generation == proposal.Generation && proposal.Ballot() < stored.Ballot() {
		return nil
	}

	register := *proposal.Register
	register.Acceptor = uint64(self)
	return proposal.WithRegister(register)
}

// VoteIn returns the ballot at which the node self has accepted its stored copy of a key, 0 if it has no copy, or
// NoVote. Repair ignores promises, so a copy that it has delivered is no vote.
func VoteIn(stored *causal.Object, self ring.NodeID) causal.Stamp {
	if stored == nil {
		return 0
	}
	if stored.Register == nil || stored.Register.Acceptor != uint64(self) {
		return NoVote
	}
	return stored.Register.Ballot
}

// IsChosen reports whether the votes of the given nodes have chosen a proposal. While the partition moves, they must be a
// majority of both replica sets (protocol rule R4), because the other set could otherwise choose a rival.
func IsChosen(voters []ring.NodeID, e ring.Entry) bool {
	voteOf := func(id ring.NodeID) Vote {
		if slices.Contains(voters, id) {
			return For
		}
		return Against
	}
	return Decide(voteOf, e.Serving, e.Second()) == Won
}

// The bounds of the step by which a ballot for a linearizable key exceeds its rival after repeated losses. Each is above
// the corresponding bound of the backoff between attempts.
const (
	minBallotStep = 16 * time.Millisecond
	maxBallotStep = 256 * time.Millisecond
)

// BeginRegister is Begin for a linearizable key. A rival that follows a clock ahead of ours has moved on by the time of
// the next attempt, so the step doubles with each loss after the first. The ballot of a conditional write cannot do that,
// because it becomes the version's timestamp.
func (p *Proposer) BeginRegister(now causal.Stamp) Ballot {
	if hasLost := p.rival != 0 && p.ballot.Stamp <= p.rival; hasLost {
		now = max(now, causal.StampOf(p.rival.Time().Add(p.step)))
		p.step = min(max(2*p.step, minBallotStep), maxBallotStep)
	}
	return p.Begin(now, 0, causal.OpID{})
}

// CheckPromises returns ErrOutranked if a replica has refused to promise the ballot for a linearizable key, or if the
// latest of the copies that the replicas have returned was proposed at a ballot that is not below it.
func (p *Proposer) CheckPromises(latest *causal.Object) error {
	p.ObserveRival(latest.Ballot())
	if p.ballot.Stamp <= p.rival {
		return ErrOutranked
	}
	return nil
}
