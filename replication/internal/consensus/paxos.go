package consensus

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/hengedb/henge/ring"
)

// Acceptor is a voter's Paxos acceptor state for one instance. The zero value has promised and accepted nothing.
// Prepare and Accept return the next state, which must be durable before the response is sent.
type Acceptor struct {
	Promised Ballot `json:"promised,omitzero"` // the highest ballot promised; lower ones are rejected
	Accepted Ballot `json:"accepted,omitzero"` // ballot under which Value was accepted; zero if none
	Value    []byte `json:"value,omitempty"`   // the accepted value, an encoded cluster state; must not be modified
}

// Prepare implements Paxos phase 1b: it promises to reject every ballot below b. It returns false, and the state
// unchanged, if a higher ballot was already promised.
func (a Acceptor) Prepare(b Ballot) (Acceptor, bool) {
	if b.Compare(a.Promised) < 0 {
		return a, false
	}
	a.Promised = b
	return a, true
}

// Accept implements Paxos phase 2b: it accepts value under ballot b. It returns false, and the state unchanged, if a
// higher ballot was promised or if a different value was accepted under b. A proposer sends two values under one ballot
// only if it has lost its persisted round number.
func (a Acceptor) Accept(b Ballot, value []byte) (Acceptor, bool) {
	if b.Compare(a.Promised) < 0 {
		return a, false
	}
	if b == a.Accepted && !bytes.Equal(value, a.Value) {
		return a, false
	}
	return Acceptor{Promised: b, Accepted: b, Value: value}, true
}

// Ballot is a Paxos proposal number. Ballots are ordered by round, then by node. They are unique within an instance
// because a node persists each round before it uses it.
type Ballot struct {
	Round uint64      `json:"round"` // starts at 1; 0 in the zero Ballot
	Node  ring.NodeID `json:"node"`  // the proposer
}

// maxRound is the highest round accepted from a peer, so that one corrupt message cannot exhaust the round numbers. A
// million attempts per second would take 8 years to reach it.
const maxRound = 1 << 48

// IsZero reports whether b is unset.
func (b Ballot) IsZero() bool { return b == Ballot{} }

// Compare returns -1, 0 or +1 if b is lower than, equal to or higher than c.
func (b Ballot) Compare(c Ballot) int {
	return cmp.Or(cmp.Compare(b.Round, c.Round), cmp.Compare(b.Node, c.Node))
}

// String formats b as "round.node".
func (b Ballot) String() string { return fmt.Sprintf("%d.%s", b.Round, b.Node) }

func (b Ballot) validate() error {
	if b.Round == 0 || b.Round > maxRound || b.Node == 0 {
		return fmt.Errorf("invalid ballot %s: want a round of 1 to 2^48 and a node", b)
	}
	return nil
}

// Phase is the stage that a Round, one Paxos proposal attempt, has reached.
type Phase uint8

// The phases of a Round. Decided and all later values are terminal.
const (
	Preparing   Phase = iota // collecting promises
	Accepting                // a majority promised; collecting acceptances of Value
	Decided                  // a majority accepted, so Value is chosen as the next cluster state
	Lost                     // this ballot can no longer win a majority; retry with a round above HighestRound
	Overtaken                // a voter already has a newer cluster state, which is in Round.Newer
	Conflicting              // a voter's cluster state has diverged from the proposer's (split brain)
)

// Round is the proposer's state machine for one ballot. The caller sends Request to all voters and passes their
// responses to Receive. A Round does no I/O and is not safe for concurrent use.
type Round struct {
	Base         ring.Name
	Ballot       Ballot
	Value        []byte // the encoded cluster state to propose: ours, unless a promise reported an accepted one
	ValueIsLocal bool   // Value is the proposer's own, rather than an earlier proposal that a voter reported
	HighestRound uint64 // highest Paxos round number that a voter reported when it rejected our ballot
	Newer        []byte // in phase Overtaken, the newer encoded cluster state that a voter returned

	Conflict     ring.Name   // in phase Conflicting, the voter's cluster state that conflicts with ours
	ConflictNode ring.NodeID // in phase Conflicting, the voter that has the conflicting cluster state

	voters          []ring.NodeID
	phase           Phase
	votes           map[ring.NodeID]bool // votes in the current phase; true is in favor
	highestAccepted Ballot               // highest accepted ballot reported in a promise
}

// NewRound starts a Paxos round that proposes value as the successor of the cluster state that base identifies. The
// voters must be those of that cluster state, and the ballot must be unused and already persisted.
func NewRound(base ring.Name, voters []ring.NodeID, b Ballot, value []byte) *Round {
	return &Round{
		Base: base, Ballot: b, Value: value, ValueIsLocal: true,
		voters: voters, votes: make(map[ring.NodeID]bool, len(voters)),
	}
}

// Phase returns the current phase.
func (r *Round) Phase() Phase { return r.phase }

// Request returns the message to send to every voter in the current phase.
func (r *Round) Request() Message {
	m := Message{Kind: KindPrepare, Base: r.Base, Ballot: r.Ballot}
	if r.phase == Accepting {
		m.Kind = KindAccept
		m.State = r.Value
	}
	return m
}

// Receive processes a voter's response. Late and duplicate responses, those for another ballot and those from
// non-voters have no effect.
func (r *Round) Receive(from ring.NodeID, m Message) {
	isCurrentBallot := m.Base == r.Base && m.Ballot == r.Ballot
	if r.phase >= Decided || !isCurrentBallot || !slices.Contains(r.voters, from) {
		return
	}

	switch m.Kind {
	case KindPromise:
		r.receivePromise(from, m)
	case KindAccepted:
		if r.phase == Accepting {
			r.countVote(from, true)
		}
	case KindRejected:
		r.HighestRound = max(r.HighestRound, m.Promised.Round)
		r.countVote(from, false)
	case KindBehind:
		r.countVote(from, false)
	case KindState:
		r.phase = Overtaken
		r.Newer = m.State
	case KindConflict:
		r.phase = Conflicting
		r.Conflict = m.Current
		r.ConflictNode = from
	}
}

// Fail records that the request to a voter failed in the current phase.
func (r *Round) Fail(from ring.NodeID) {
	if r.phase < Decided && slices.Contains(r.voters, from) {
		r.countVote(from, false)
	}
}

// receivePromise counts a promise and applies the rule of Paxos phase 2a: the value accepted under the highest ballot
// replaces the proposer's own.
func (r *Round) receivePromise(from ring.NodeID, m Message) {
	if r.phase != Preparing {
		return
	}
	if !m.Accepted.IsZero() && m.Accepted.Compare(r.highestAccepted) > 0 {
		r.highestAccepted = m.Accepted
		r.Value = m.State
		r.ValueIsLocal = false
	}
	r.countVote(from, true)
}

// countVote records a voter's response to a Paxos prepare or accept, and ends that phase once a majority is reached or
// has become impossible. Each voter counts once. A vote in favor is final, but a rejection can be superseded by one,
// for example after the voter has fetched the proposer's cluster state.
func (r *Round) countVote(from ring.NodeID, yes bool) {
	r.votes[from] = r.votes[from] || yes
	yesVotes := 0
	for _, v := range r.votes {
		if v {
			yesVotes++
		}
	}
	switch {
	case yesVotes >= majority(r.voters):
		r.phase++
		clear(r.votes)
	case len(r.votes)-yesVotes > len(r.voters)-majority(r.voters):
		r.phase = Lost
	}
}

func majority(voters []ring.NodeID) int { return len(voters)/2 + 1 }
