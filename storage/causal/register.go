package causal

import (
	"encoding/binary"
	"slices"
	"time"
)

// Limits of a RegisterState's history. Every write carries the whole history, which takes 24 bytes per entry.
const (
	HistoryWindow = 30 * time.Second
	MaxHistory    = 1024
)

// A RegisterState is the Paxos state of an object in a linearizable bucket. Of two such objects, the one with the higher
// ballot wins outright. The protocol is in package replication/internal/ballot. A RegisterState is immutable.
type RegisterState struct {
	Ballot Stamp // under which the object was proposed; unrelated to the timestamp of its value
	// Acceptor is the ID of the node that has accepted this copy, or 0. The copy counts as a vote only in the store of
	// that node; see Object.WithoutVote. Acceptor is not part of the digest, so replicas agree whoever has voted.
	Acceptor  uint64
	Forgotten Stamp     // the latest start of any request that has been evicted from History
	History   []Outcome // the recent requests, earliest start first
}

// Outcome records that a request has been decided, so that no other attempt of it takes effect.
type Outcome struct {
	Start Stamp // when the request was first received
	Op    OpID
}

// Ballot returns the ballot of a linearizable object, or 0 for any other.
func (o *Object) Ballot() Stamp {
	if o == nil || o.Register == nil {
		return 0
	}
	return o.Register.Ballot
}

// HistoryExpiry returns the time until which a linearizable object must not be garbage collected, because a request in
// its history may still be retried. It is the zero time if there is none.
func (o *Object) HistoryExpiry() time.Time {
	if o.Register == nil || len(o.Register.History) == 0 {
		return time.Time{}
	}
	return o.Register.History[len(o.Register.History)-1].Start.Time().Add(HistoryWindow)
}

// WithRegister returns a copy of o with the given Paxos state.
func (o *Object) WithRegister(r RegisterState) *Object {
	next := *o
	next.Register = &r
	return &next
}

// WithoutVote returns o as a copy that no node has accepted. It returns o itself, which may be nil, if it is one already.
//
// A store must apply it to every object that it receives from elsewhere, even from one of its own hints, because the
// object may name this node for a vote that it no longer has. Repair can read a vote before its fsync, and return it
// after a power failure has undone it and the node has promised a higher ballot without reporting it.
func (o *Object) WithoutVote() *Object {
	if o.Ballot() == 0 || o.Register.Acceptor == 0 {
		return o
	}

	register := *o.Register
	register.Acceptor = 0
	return o.WithRegister(register)
}

// Has reports whether op is in the history.
func (r *RegisterState) Has(op OpID) bool {
	return slices.ContainsFunc(r.History, func(known Outcome) bool { return known.Op == op })
}

// Remembers reports whether a request that began at start would be in the history if it had been decided.
func (r *RegisterState) Remembers(start Stamp, now time.Time) bool {
	return start > r.forgottenAt(now) && start >= StampOf(now.Add(-HistoryWindow))
}

// forgottenAt returns Forgotten, unless a majority of wrong clocks has left it so far in the future that it would block
// all writes to the key.
func (r *RegisterState) forgottenAt(now time.Time) Stamp {
	if r.Forgotten > StampOf(now.Add(HistoryWindow)) {
		return 0
	}
	return r.Forgotten
}

// MayHaveOverflowed reports whether a request that began at start may have been evicted before its time, because the
// history is full. Unlike Remembers, it does not depend on the current time.
func (r *RegisterState) MayHaveOverflowed(start Stamp) bool {
	return len(r.History) == MaxHistory && start <= r.Forgotten
}

// WithoutHistory returns r with all its outcomes evicted.
func (r *RegisterState) WithoutHistory() RegisterState {
	next := RegisterState{Ballot: r.Ballot, Acceptor: r.Acceptor, Forgotten: r.Forgotten}
	if n := len(r.History); n > 0 {
		next.Forgotten = max(r.Forgotten, r.History[n-1].Start)
	}
	return next
}

// Record is RecordWithCutoff for a clock that has not jumped within the last HistoryWindow.
func (r *RegisterState) Record(outcome Outcome, now time.Time) RegisterState {
	return r.RecordWithCutoff(outcome, now, now.Add(-HistoryWindow))
}

// RecordWithCutoff returns r with an outcome added to its history. It evicts the requests that began before cutoff, and
// the earliest ones beyond MaxHistory.
func (r *RegisterState) RecordWithCutoff(outcome Outcome, now, cutoff time.Time) RegisterState {
	at := len(r.History)
	for at > 0 && r.History[at-1].Start > outcome.Start {
		at--
	}

	next := *r
	next.Forgotten = r.forgottenAt(now)
	next.History = slices.Concat(r.History[:at], []Outcome{outcome}, r.History[at:])

	oldest := StampOf(cutoff)
	for len(next.History) > MaxHistory || len(next.History) > 0 && next.History[0].Start < oldest {
		next.Forgotten = max(next.Forgotten, next.History[0].Start)
		next.History = next.History[1:]
	}
	return next
}

const outcomeSize = 8 + len(OpID{})

func (r *RegisterState) appendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Ballot))
	dst = binary.BigEndian.AppendUint64(dst, r.Acceptor)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Forgotten))
	dst = binary.AppendUvarint(dst, uint64(len(r.History)))
	dst = slices.Grow(dst, outcomeSize*len(r.History))
	for i := range r.History {
		outcome := &r.History[i]
		dst = append(binary.BigEndian.AppendUint64(dst, uint64(outcome.Start)), outcome.Op[:]...)
	}
	return dst
}

func (d *decoder) readRegister() *RegisterState {
	r := &RegisterState{Ballot: Stamp(d.Uint64()), Acceptor: d.Uint64(), Forgotten: Stamp(d.Uint64())}
	d.Check(r.Ballot != 0)

	raw := d.Take(outcomeSize * d.readCount(outcomeSize, MaxHistory))
	r.History = make([]Outcome, len(raw)/outcomeSize)
	for i := range r.History {
		entry := raw[i*outcomeSize:]
		r.History[i].Start = Stamp(binary.BigEndian.Uint64(entry))
		r.History[i].Op = OpID(entry[8:])
	}
	return r
}
