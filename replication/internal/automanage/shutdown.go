package automanage

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/ring"
)

const (
	// stopDelay is how long a node reports its shutdown before it may stop. It exceeds the time from a poll to its
	// decision, so that of two nodes at least one knows of the other. Load balancers also need time to remove the node.
	stopDelay = 5 * time.Second
	// A node that finds no other member ready for isolationTimeout stops waiting, because it keeps no quorum alive. It is
	// either cut off, or the last one of a cluster that is shutting down.
	isolationTimeout = 30 * time.Second
)

// Shutdown is what a node keeps between its decisions while it waits to stop. Unlike a node that leaves at shutdown, it
// remains a member.
type Shutdown struct {
	ID          ring.NodeID
	RequestedAt time.Time // see Report.StopRequestedAt

	waited          time.Duration
	sinceStaying    time.Duration // since another member was last seen ready and not shutting down; at most waited
	hasSeenStopping bool          // within that time, another member was ready and shutting down
}

// Decide returns why the node must keep serving, or nil if it may stop. v must have Reports, and elapsed is the time
// since the previous call. checkWithout returns an error if the cluster needs this node once the given members are gone.
func (s *Shutdown) Decide(v View, elapsed time.Duration, checkWithout func([]ring.Member) error) *Wait {
	var others []ring.Member
	if v.State != nil && v.State.IsMember(s.ID) {
		others = filter(v.State.Members, func(m ring.Member) bool { return m.ID != s.ID })
	}
	ready := filter(others, func(m ring.Member) bool { return v.Reports[m.ID].IsReady })
	stopping := filter(ready, func(m ring.Member) bool { return !v.Reports[m.ID].StopRequestedAt.IsZero() })
	ahead := filter(stopping, func(m ring.Member) bool { return s.isBehind(m.ID, v.Reports[m.ID]) })

	// Remember that the others were shutting down, because they may be gone when this node's delay ends.
	s.waited += elapsed
	s.sinceStaying += elapsed
	if len(stopping) < len(ready) {
		s.sinceStaying = 0
		s.hasSeenStopping = false
	} else if len(stopping) > 0 {
		s.hasSeenStopping = true
	}

	// A member that is slow, or has missed one poll, may be staying.
	isAnySlow := slices.ContainsFunc(others, func(m ring.Member) bool {
		_, hasResponded := v.Reports[m.ID]
		return v.isUp(m.ID) && !hasResponded
	})
	areAllStopping := s.hasSeenStopping && s.sinceStaying >= stopDelay && !isAnySlow

	switch {
	case s.waited < stopDelay:
		return Because(Countdown, "it serves for at least %v", stopDelay)
	case areAllStopping, s.sinceStaying >= isolationTimeout:
		return nil
	case len(ready) == len(others) && len(ahead) == 0:
		return nil // waiting cannot help, as in a cluster of two, which never passes the check
	}

	err := checkWithout(ahead)
	switch {
	case err == nil:
		return nil
	case len(ahead) > 0:
		return Because(EarlierStop, "%s %s first", ring.NamesOf(ahead), humanize.Plural(len(ahead), "stops", "stop"))
	}
	return Because(StillNeeded, "%v", err)
}

// isBehind reports whether another member that is shutting down stops before this node. The order is that of checkTurn,
// except that clock skew must not put this node ahead of a member whose wait has ended.
func (s *Shutdown) isBehind(id ring.NodeID, other Report) bool {
	return !other.IsWaitingToStop || cmp.Or(other.StopRequestedAt.Compare(s.RequestedAt), cmp.Compare(id, s.ID)) < 0
}
