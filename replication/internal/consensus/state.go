package consensus

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/hengedb/henge/ring"
)

// LocalState is one node's consensus state: its current cluster state, and its proposer and acceptor state in the
// instance that decides the successor. It is an immutable value. Its methods return the next state and indicate whether
// that must be persisted before the node responds.
type LocalState struct {
	Self     ring.NodeID
	Current  *ring.State // nil until the node has a cluster state
	Round    uint64      // highest ballot round that this node has proposed with for the next cluster state
	Acceptor Acceptor    // Paxos acceptor state for the next cluster state
	Alarm    string      // describes a conflict between cluster states; disables voting if set
}

// Name identifies the current cluster state. It is zero if there is none.
func (s LocalState) Name() ring.Name {
	if s.Current == nil {
		return ring.Name{}
	}
	return s.Current.Name()
}

// Respond processes a Paxos prepare or accept request, or a fetch of the cluster state. If save is true, next.Record
// must be durable before resp is sent; if persisting fails, the node must stay in state s and send no response.
//
// The caller must have validated the value of an accept request with Agent.decodeSuccessor. A response of KindBehind
// means that this node should fetch the sender's cluster state and try again.
func (s LocalState) Respond(from ring.NodeID, m Message) (next LocalState, resp Message, save bool) {
	resp = Message{Base: m.Base, Ballot: m.Ballot, Current: s.Name()}

	// Only a request for the successor of our current cluster state gets as far as a vote.
	switch {
	case namesConflict(s.Name(), m.Base):
		s = s.withAlarm(m.Base, from)
		resp.Kind = KindConflict
		resp.Reason = s.Alarm
		return s, resp, false
	case s.Name().Compare(m.Base) > 0:
		resp.Kind = KindState
		resp.State = s.Current.Raw()
		return s, resp, false
	case m.Kind == KindFetch:
		resp.Kind = KindCurrent
		return s, resp, false
	case s.Name().Compare(m.Base) < 0:
		resp.Kind = KindBehind
		return s, resp, false
	}

	if reason := s.rejectionReason(from, m); reason != "" {
		resp.Kind = KindRejected
		resp.Reason = reason
		return s, resp, false
	}
	return s.castVote(m, resp)
}

// castVote passes a prepare or accept request for the next cluster state to the Paxos acceptor. save reports whether
// the acceptor changed, and must therefore be persisted before the response is sent.
func (s LocalState) castVote(m, resp Message) (next LocalState, _ Message, save bool) {
	next = s
	var ok bool
	if m.Kind == KindPrepare {
		next.Acceptor, ok = s.Acceptor.Prepare(m.Ballot)
		resp.Kind = KindPromise
		resp.Accepted = s.Acceptor.Accepted
		resp.State = s.Acceptor.Value
	} else {
		next.Acceptor, ok = s.Acceptor.Accept(m.Ballot, m.State)
		resp.Kind = KindAccepted
	}

	if !ok {
		resp.Kind = KindRejected
		resp.Accepted = Ballot{}
		resp.State = nil
		resp.Promised = s.Acceptor.Promised
		resp.Reason = "a higher ballot was promised"
		return s, resp, false
	}

	// A repeated request changes nothing, and needs no fsync.
	save = next.Acceptor.Promised != s.Acceptor.Promised || next.Acceptor.Accepted != s.Acceptor.Accepted
	return next, resp, save
}

// rejectionReason returns why this node cannot vote on a Paxos request whatever its ballot, or "" if the node can vote.
func (s LocalState) rejectionReason(from ring.NodeID, m Message) string {
	if s.Alarm != "" {
		return s.Alarm
	}
	if _, member := s.Current.Member(from); !member {
		return fmt.Sprintf("proposer %s is not a member", from)
	}
	if m.Ballot.Node != from {
		return fmt.Sprintf("ballot %s was sent by another node, %s", m.Ballot, from)
	}
	if !slices.Contains(s.Current.Voters, s.Self) {
		return "this node is not a voter"
	}
	return ""
}

// Reserve allocates a Paxos ballot. Its round number exceeds both the given lower bound and every round that this node
// has used or promised. next.Record must be durable before the ballot is used.
func (s LocalState) Reserve(above uint64) (next LocalState, b Ballot) {
	s.Round = max(s.Round, s.Acceptor.Promised.Round, above) + 1
	return s, Ballot{Round: s.Round, Node: s.Self}
}

// Adopt makes a decided cluster state current and discards the finished Paxos instance. The result newer is false if
// the node already has that state or a later one; otherwise the caller must persist the state before publishing it.
// Once the node has seen two conflicting cluster states (see Alarm), it adopts only the result of a forced recovery
// (Agent.Force), which clears the alarm.
func (s LocalState) Adopt(state *ring.State) (next LocalState, newer bool, err error) {
	if s.Current == nil {
		return LocalState{Self: s.Self, Current: state}, true, nil
	}
	switch {
	case state.Cluster != s.Current.Cluster:
		return s, false, fmt.Errorf("%w: got %s, want %s", ErrWrongCluster, state.Cluster, s.Current.Cluster)
	case namesConflict(s.Name(), state.Name()):
		s = s.withAlarm(state.Name(), 0)
		return s, false, fmt.Errorf("%w: %s", ErrConflict, s.Alarm)
	case state.Name().Compare(s.Name()) <= 0:
		return s, false, nil
	case s.Alarm != "" && state.Era.Number == s.Current.Era.Number:
		return s, false, fmt.Errorf("%w: %s", ErrConflict, s.Alarm)
	}
	return LocalState{Self: s.Self, Current: state}, true, nil
}

// withAlarm records in Alarm that the given cluster state conflicts with the current one, which stops this node from
// voting. The argument from is the node that reported the state, or zero if unknown. An existing alarm is kept.
func (s LocalState) withAlarm(other ring.Name, from ring.NodeID) LocalState {
	if s.Alarm != "" {
		return s
	}
	s.Alarm = fmt.Sprintf("conflicting cluster states: this node has %s, but found %s", s.Name(), other)
	if from != 0 {
		s.Alarm += fmt.Sprintf(" on node %s", from)
	}
	return s
}

// namesConflict reports whether the cluster states that a and b identify have diverged (split brain), as when they have
// the same version but different hashes. A zero ring.Name, which stands for no state, never conflicts.
func namesConflict(a, b ring.Name) bool {
	return !a.IsZero() && !b.IsZero() && a.Conflicts(b)
}

// recordFormat is the acceptor record format that this version writes, and the newest that it reads.
const recordFormat = 1

// acceptorRecord is the on-disk form of a node's Paxos state for deciding the next cluster state. The package comment
// describes the format.
type acceptorRecord struct {
	Format int       `json:"format"`
	Base   ring.Name `json:"base"`
	Round  uint64    `json:"round,omitempty"`
	Acceptor
}

// Record encodes the durable part of s, other than the cluster state itself.
func (s LocalState) Record() ([]byte, error) {
	b, err := json.Marshal(acceptorRecord{Format: recordFormat, Base: s.Name(), Round: s.Round, Acceptor: s.Acceptor})
	if err != nil {
		return nil, fmt.Errorf("encode acceptor: %w", err)
	}
	return b, nil
}

// Restore rebuilds a LocalState from the persisted cluster state and acceptor record, either of which may be nil. It
// returns ErrBadRecord if they are corrupt, inconsistent with each other, or written by a newer version.
func Restore(self ring.NodeID, rawState, saved []byte) (LocalState, error) {
	s := LocalState{Self: self}
	if rawState != nil {
		state, err := ring.Decode(rawState)
		if err != nil {
			return s, fmt.Errorf("%w: cluster state: %w", ErrBadRecord, err)
		}
		s.Current = state
	}
	return s.withRecord(saved)
}

// withRecord applies a persisted acceptor record to s, whose Current must already be set.
func (s LocalState) withRecord(saved []byte) (LocalState, error) {
	if saved == nil {
		return s, nil
	}
	var r acceptorRecord
	if err := json.Unmarshal(saved, &r); err != nil {
		return s, fmt.Errorf("%w: acceptor: %w", ErrBadRecord, err)
	}
	if r.Format < 1 || r.Format > recordFormat {
		return s, fmt.Errorf("%w: acceptor format %d, this version reads 1 to %d", ErrBadRecord, r.Format, recordFormat)
	}
	if namesConflict(r.Base, s.Name()) || r.Base.Compare(s.Name()) > 0 {
		return s, fmt.Errorf("%w: acceptor record is for cluster state %s, but the stored state is %s: an fsynced write was lost", ErrBadRecord, r.Base, s.Name())
	}
	if r.Base == s.Name() {
		s.Round = r.Round
		s.Acceptor = r.Acceptor
	}
	return s, nil
}
