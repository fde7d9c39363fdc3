package consensus

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hengedb/henge/ring"
)

// Kind is the type of a Message. The package comment lists the fields of each kind.
type Kind string

// Request kinds, followed by response kinds.
const (
	KindPrepare Kind = "prepare" // Paxos phase 1a; KindPromise grants it
	KindAccept  Kind = "accept"  // Paxos phase 2a; KindAccepted grants it
	KindDecided Kind = "decided" // announces a decided cluster state; KindCurrent acknowledges it
	KindFetch   Kind = "fetch"   // requests the receiver's cluster state if it is newer than the sender's
	KindCreate  Kind = "create"  // a fetch that also requests the creation of PendingBuckets

	KindPromise  Kind = "promise"
	KindAccepted Kind = "accepted"
	KindRejected Kind = "refused"  // a higher ballot was promised, or the responder cannot vote; see Reason
	KindBehind   Kind = "behind"   // the responder cannot vote, because its cluster state is older than the proposer's
	KindState    Kind = "document" // the responder has a newer cluster state, which is attached
	KindCurrent  Kind = "current"  // the responder has no newer cluster state than the sender
	KindConflict Kind = "conflict" // the responder's cluster state has diverged from the sender's (split brain)
)

// Message is a request or response between Agents. The package comment describes the wire format.
type Message struct {
	Kind           Kind      `json:"kind"`
	Base           ring.Name `json:"base,omitzero"`
	Ballot         Ballot    `json:"ballot,omitzero"`
	Promised       Ballot    `json:"promised,omitzero"`
	Accepted       Ballot    `json:"accepted,omitzero"`
	State          []byte    `json:"document,omitempty"`
	Delta          []byte    `json:"delta,omitempty"` // replaces State: its difference from the cluster state Base
	Current        ring.Name `json:"held,omitzero"`
	Reason         string    `json:"reason,omitempty"`
	PendingBuckets []string  `json:"wishes,omitempty"` // the buckets that the sender is waiting to auto-create
}

// MaxMessage is the maximum size of an encoded message: the largest cluster state (32 MiB) in base64, plus the other
// fields.
const MaxMessage = 44 << 20

// ErrMalformedMessage is wrapped by every error about an undecodable or unexpected message.
var ErrMalformedMessage = errors.New("malformed consensus message")

// Encode returns the wire form of m.
func (m Message) Encode() ([]byte, error) {
	b, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", m.Kind, err)
	}
	if len(b) > MaxMessage {
		return nil, fmt.Errorf("encode %s: %d bytes exceed the limit of %d", m.Kind, len(b), MaxMessage)
	}
	return b, nil
}

// DecodeMessage parses a message and checks that it has the fields that its kind requires. It does not validate an
// embedded cluster state.
func DecodeMessage(b []byte) (Message, error) {
	if len(b) > MaxMessage {
		return Message{}, fmt.Errorf("%w: %d bytes exceed the limit of %d", ErrMalformedMessage, len(b), MaxMessage)
	}
	var m Message
	if err := json.Unmarshal(b, &m); err != nil {
		return Message{}, fmt.Errorf("%w: %w", ErrMalformedMessage, err)
	}
	if err := m.validate(); err != nil {
		return Message{}, fmt.Errorf("%w: %w", ErrMalformedMessage, err)
	}
	return m, nil
}

func (m Message) validate() error {
	switch m.Kind {
	case KindPrepare, KindAccepted, KindRejected, KindBehind:
		return errors.Join(m.checkInstance(), m.checkRounds())
	case KindPromise:
		return errors.Join(m.checkInstance(), m.checkRounds(), m.checkAccepted())
	case KindAccept:
		return errors.Join(m.checkInstance(), m.checkState())
	case KindDecided, KindState:
		return m.checkState()
	case KindFetch, KindCreate, KindCurrent, KindConflict:
		return nil
	default:
		return fmt.Errorf("unknown kind %q", m.Kind)
	}
}

func (m Message) checkInstance() error {
	if m.Base.IsZero() {
		return fmt.Errorf("%s without a base", m.Kind)
	}
	return m.Ballot.validate()
}

func (m Message) checkRounds() error {
	if max(m.Promised.Round, m.Accepted.Round) > maxRound {
		return fmt.Errorf("%s: round exceeds 2^48", m.Kind)
	}
	return nil
}

func (m Message) checkAccepted() error {
	if m.Accepted.IsZero() {
		return nil
	}
	m.Delta = nil // a promise carries the whole value
	return errors.Join(m.Accepted.validate(), m.checkState())
}

func (m Message) checkState() error {
	if len(m.State)+len(m.Delta) == 0 {
		return fmt.Errorf("%s without a cluster state", m.Kind)
	}
	return nil
}
