package automanage

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
)

// A node that cannot begin to leave at shutdown keeps trying, because its successor may be waiting for a machine or an
// image. If all members are shutting down, no successor is coming.
const (
	leaveTimeout            = 10 * time.Minute // unless the caller has a deadline
	allStoppingLeaveTimeout = 30 * time.Second
)

// Self is what a node knows about its own membership.
type Self struct {
	View
	ID ring.NodeID

	WantsToLeave bool          // this process has called Leave, or is stopping
	Refusal      *Wait         // why the BeginLeave of the previous decision has failed, or nil
	BlockedFor   time.Duration // how long it has wanted to leave, since the last layout change

	StoppingSince     time.Time // see Report
	HasDeadline       bool      // its shutdown has a deadline, which replaces leaveTimeout
	AreOthersStopping bool      // every other member is shutting down, or was when it was last seen

	LeavesOnShutdown  bool // the option is set
	WasLeavingAtStart bool // its leave began before this process did
	HasHandedOver     bool // this process has taken part in its leave
}

// Action is what a node should do about its own membership.
type Action int

// The values of Action.
const (
	Serve       Action = iota
	PollMembers        // and decide again
	BeginLeave
	KeepWaiting
	GiveUp      // stop trying to leave
	FinishLeave // its directory is no longer needed
	StartOver   // like FinishLeave, and then restart and join as a new node
)

// Decide returns what the node should do now, with the reason if that is KeepWaiting or GiveUp.
func (s Self) Decide() (Action, *Wait) {
	isStopping := !s.StoppingSince.IsZero()
	switch {
	case slices.Contains(s.State.Left, s.ID):
		return s.decideAfterLeave()
	case !s.WantsToLeave:
		return Serve, nil
	case s.State.Change != nil:
		return KeepWaiting, &Wait{Reason: ChangeInProgress, Cause: "the layout change continues (see henge layout)"}
	case isStopping && s.Reports == nil:
		return PollMembers, nil
	}

	staying := filter(s.State.Members, func(m ring.Member) bool { return m.ID != s.ID })
	obstacle := cmp.Or(s.Refusal, s.CheckLeave(staying), s.checkTurn())
	switch {
	case obstacle == nil:
		return BeginLeave, nil
	case isStopping && s.hasTimedOut(), !isStopping && s.Refusal != nil:
		return GiveUp, obstacle
	}
	return KeepWaiting, obstacle
}

func (s Self) hasTimedOut() bool {
	if s.AreOthersStopping {
		return s.BlockedFor >= allStoppingLeaveTimeout
	}
	return !s.HasDeadline && s.BlockedFor >= leaveTimeout
}

// CheckLeave returns an obstacle if a leave after which the given members stay would wait for one that is down, and also
// prevent its automatic removal. Any other leave may begin, because each partition that it moves is safer for that.
func (v View) CheckLeave(staying []ring.Member) *Wait {
	down := filter(staying, func(m ring.Member) bool { return !v.isUp(m.ID) })
	isBelowReplicas := len(staying) < v.State.Replicas // the plan refuses that, unless an operator has allowed it
	if !v.State.Settings.AutoManage || len(down) == 0 || isBelowReplicas {
		return nil
	}
	if len(staying)-len(down) >= max(v.State.Replicas, minMembersAfterRemoval) {
		return nil
	}
	return Because(OtherMemberDown, "%s, and too few members would remain for an automatic removal", describeDown(down))
}

// checkTurn lets the member that began to shut down first also leave first, because its grace period ends first. All
// members compare the same timestamps, so clock skew can change the order but cannot make two wait for each other.
func (s Self) checkTurn() *Wait {
	for _, m := range s.State.Members {
		since := s.Reports[m.ID].StoppingSince
		isEarlier := cmp.Or(since.Compare(s.StoppingSince), cmp.Compare(m.ID, s.ID)) < 0
		if !since.IsZero() && isEarlier {
			return Because(EarlierLeave, "%s has been waiting longer to leave", m.Name)
		}
	}
	return nil
}

func (s Self) decideAfterLeave() (Action, *Wait) {
	if s.Reports == nil {
		return PollMembers, nil
	}

	// The nodes that have left may be the only ones that know so. They are needed until every majority of the remaining
	// voters includes one that has the decision.
	informed := filter(s.State.Voters, func(id ring.NodeID) bool { return s.Reports[id].StateName.Compare(s.State.Name()) >= 0 })
	if 2*len(informed) < len(s.State.Voters) {
		return KeepWaiting, Because(LeaveUnconfirmed, "the remaining members have not confirmed that this node has left")
	}

	// A node that was started after its leave is meant to run, and so is one that left only because it was being
	// restarted. One that happened to restart during "henge leave" must stay away.
	isMeantToRun := !s.HasHandedOver || s.LeavesOnShutdown && s.WasLeavingAtStart
	if s.State.Settings.AutoManage && !s.WantsToLeave && isMeantToRun {
		return StartOver, nil
	}
	return FinishLeave, nil
}
