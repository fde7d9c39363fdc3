package automanage

import (
	"fmt"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/ring"
)

// Reason classifies a Wait.
type Reason string

// The reasons for waits that end by themselves.
const (
	Countdown        Reason = "countdown"
	ChangeInProgress Reason = "change in progress"
	EarlierLeave     Reason = "earlier leave"
	EarlierStop      Reason = "earlier stop"
	LeaveUnconfirmed Reason = "leave unconfirmed"
	NoResponse       Reason = "no response" // from a new node
)

// The reasons for waits that need an operator if they last. docs/membership.md lists those that need a decision.
const (
	StillRunning        Reason = "still running"
	OtherMemberDown     Reason = "another member is down"
	MemberUnhealthy     Reason = "another member is unhealthy"
	ExpulsionInProgress Reason = "expulsion in progress"
	StepsStaged         Reason = "steps staged"
	ChangePaused        Reason = "change paused"
	NoMajority          Reason = "no majority"
	OnlyCopy            Reason = "only copy"
	TooFewMembers       Reason = "too few members"
	LastInZone          Reason = "last in its zone"
	DuplicateName       Reason = "duplicate name"
	PlanRefused         Reason = "plan refused"
	StillNeeded         Reason = "still needed" // see docs/deploy.md
)

// Wait says why a node is not added or removed, or does not leave or stop. It is the only source of that explanation in the
// status, the alarms, the readiness error and the log.
type Wait struct {
	Reason Reason
	Cause  string // the reason for people, as a clause that can follow "because"

	// The fields below are set only in a Decision.
	Subject   ring.Member
	Delay     time.Duration // of a removal; 0 for a join
	action    string        // completes the sentences "n3 will be" and "n3 is not"
	remaining time.Duration // of a Countdown
}

// Because returns a Wait with a formatted Cause.
func Because(reason Reason, format string, args ...any) *Wait {
	return &Wait{Reason: reason, Cause: fmt.Sprintf(format, args...)}
}

// about returns a copy of w that says what is being delayed.
func (w Wait) about(subject ring.Member, action string) *Wait {
	w.Subject = subject
	w.action = action
	return &w
}

// String returns a sentence, without a full stop, for a Wait of a Decision.
func (w Wait) String() string {
	name := w.Subject.Name
	switch w.Reason {
	case Countdown:
		return fmt.Sprintf("%s will be %s in %s, unless it returns", name, w.action, humanize.ApproxDuration(w.remaining))
	case ChangeInProgress:
		return name + " will be added when the layout change in progress is complete"
	case DuplicateName:
		name += " at " + w.Subject.RPC
	}
	return fmt.Sprintf("%s is not %s automatically, because %s", name, w.action, w.Cause)
}

// describeDown returns "n1 is down" or "n1, n2 are down".
func describeDown(members []ring.Member) string {
	return ring.NamesOf(members) + humanize.Plural(len(members), " is down", " are down")
}
