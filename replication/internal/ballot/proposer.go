package ballot

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

var (
	// ErrOutranked means that the write must be prepared again with a higher ballot. It must not be stored.
	ErrOutranked = errors.New("another node is coordinating a conditional write to the key")
	// ErrMayHaveLost means that an earlier attempt has stored the write, and that another write may have won since.
	ErrMayHaveLost = errors.New("another write may have won")
)

// A Proposer is the coordinator's side of the protocol, for one write over all its attempts on one node. The zero value
// has no ballot.
type Proposer struct {
	ballot Ballot        // as prepared, and then that of the stored version
	rival  causal.Stamp  // the highest timestamp that the next ballot must outrank
	step   time.Duration // by how much it does so after another loss; see BeginRegister
}

// Ballot returns the ballot to send to the replicas, which is zero unless the current attempt has begun one.
func (p *Proposer) Ballot() Ballot { return p.ballot }

// Reset discards the ballot of the previous attempt, but remembers its rivals.
func (p *Proposer) Reset() { p.ballot = Ballot{} }

// Begin returns a ballot to prepare, which outranks all rivals so far. now is a timestamp of the hybrid clock.
func (p *Proposer) Begin(now causal.Stamp, actor causal.Actor, op causal.OpID) Ballot {
	aboveRival := causal.StampOf(p.rival.Time().Add(time.Millisecond))
	p.ballot = Ballot{Stamp: max(now, aboveRival), Actor: actor, Op: op}
	return p.ballot
}

// ObserveRival records the result of Acceptor.Rival in a replica's response to the first phase.
func (p *Proposer) ObserveRival(rival causal.Stamp) { p.rival = max(p.rival, rival) }

// Rival returns the highest timestamp that the ballot has had to outrank so far.
func (p *Proposer) Rival() causal.Stamp { return p.rival }

// CheckRank returns ErrOutranked unless the ballot outranks all rivals so far.
func (p *Proposer) CheckRank() error {
	if !outranks(p.ballot.Stamp, p.rival) {
		return ErrOutranked
	}
	return nil
}

// Timestamp returns the timestamp of the version that actor is about to create, or ErrOutranked. merged is the merge of
// the copies from the first phase, and seen is the highest timestamp in the write's causal context.
func (p *Proposer) Timestamp(merged *causal.Object, seen causal.Stamp, actor causal.Actor) (causal.Stamp, error) {
	// The new version must be later than all that it replaces, which may be later than the ballot. If the latest is
	// this actor's own, one more tick outranks no write that it did not. Otherwise its author could add the same tick.
	highest := max(merged.MaxStamp(), seen)
	if !outranks(p.ballot.Stamp, highest) && !isLatestWriter(merged, actor, highest) {
		p.ObserveRival(highest)
		return 0, ErrOutranked
	}
	return max(p.ballot.Stamp, highest.Next()), nil
}

// CheckPrepared returns ErrOutranked unless a majority has been prepared for the rank of a new exclusive version, by this
// write or by an earlier exclusive one of the same actor. Timestamp can exceed that rank if the actor has stored an ordinary
// write since the first phase. The version would then hide a winner that has outranked only the ballot.
func (p *Proposer) CheckPrepared(merged *causal.Object, stamp causal.Stamp, actor causal.Actor) error {
	if outranks(stamp, max(p.ballot.Stamp, merged.LatestBallotOf(actor))) {
		p.ObserveRival(stamp)
		return ErrOutranked
	}
	return nil
}

// isLatestWriter reports whether the object's latest operation is by actor, and in the millisecond of highest.
func isLatestWriter(o *causal.Object, actor causal.Actor, highest causal.Stamp) bool {
	if o == nil || len(o.Ops) == 0 {
		return false
	}
	latest := o.Ops[0]
	return latest.Dot.Actor == actor && !outranks(highest, latest.Stamp)
}

// A RivalFunc is Acceptor.Rival of the coordinator's own acceptor, for the key that is being written.
type RivalFunc func(Ballot) causal.Stamp

// ConfirmNew is the coordinator's own vote on the version that it has just created in next. It must be called under
// the key lock, before next is stored. It returns ErrOutranked if another coordinator has prepared this node meanwhile.
func (p *Proposer) ConfirmNew(next *causal.Object, localRival RivalFunc) error {
	own, ok := next.Find(p.ballot.Op)
	if !ok {
		return nil // an update that left its JSON document unchanged
	}

	p.adoptVersion(own)
	rival := localRival(p.ballot)
	p.ObserveRival(rival)
	if !outranks(own.Stamp, rival) {
		return ErrOutranked
	}
	return nil
}

// ConfirmRetry is ConfirmNew for a write whose version an earlier attempt has created, and returns ErrMayHaveLost if
// this node votes against it. next has merged attempt, the object that the earlier attempt produced, and read, the
// copies from the first phase. Either may be nil.
func (p *Proposer) ConfirmRetry(next, attempt, read *causal.Object, localRival RivalFunc) error {
	op := p.ballot.Op
	own, isRecent := next.Find(op)
	if !isRecent {
		fromAttempt, _ := attempt.Find(op)
		fromRead, _ := read.Find(op)
		own = cmp.Or(fromAttempt, fromRead)
	}
	if own == (causal.Operation{}) && next.IsPinned(op) {
		return ErrMayHaveLost // a pin shows that the write was applied, but not whether it won
	}
	if own == (causal.Operation{}) {
		return nil // an update that left its JSON document unchanged
	}
	p.adoptVersion(own)

	// An object remembers only its latest operations. If ours has been evicted, so may the winner's.
	if !isRecent && (attempt == nil || hasUnseenWrite(next, attempt, own.Dot.Actor)) {
		return ErrMayHaveLost
	}

	mayHaveWon := func(other causal.Operation) bool {
		return other.Stamp > own.Stamp && other.Dot.Actor != own.Dot.Actor && other.Op != op
	}
	if slices.ContainsFunc(next.Ops, mayHaveWon) || !outranks(own.Stamp, localRival(p.ballot)) {
		return ErrMayHaveLost
	}
	return nil
}

// Inherited returns the latest operations of an object that actor is about to replace, as far as they are all by one
// other actor. If the new write wins, so have they.
func Inherited(replaced *causal.Object, actor causal.Actor) []causal.Operation {
	if replaced == nil || len(replaced.Ops) == 0 || replaced.Ops[0].Dot.Actor == actor {
		return nil
	}

	for i, op := range replaced.Ops {
		if op.Dot.Actor != replaced.Ops[0].Dot.Actor {
			return replaced.Ops[:i]
		}
	}
	return replaced.Ops
}

// adoptVersion makes the ballot that of the write's version, on which the replicas vote.
func (p *Proposer) adoptVersion(own causal.Operation) {
	p.ballot.Stamp = own.Stamp
	p.ballot.Actor = own.Dot.Actor
}

// ResendHidesRival reports whether the object that was re-read and resent to a replica has merged another actor's write
// since the condition was evaluated. The replica cannot detect that the write had not seen that one, so its ack is no
// vote for it.
func (p *Proposer) ResendHidesRival(resent, written *causal.Object) bool {
	return resent != nil && !p.ballot.IsZero() && hasUnseenWrite(resent, written, p.ballot.Actor)
}
