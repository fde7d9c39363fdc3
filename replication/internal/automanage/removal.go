package automanage

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
)

// The layout leader expels a member that stays down while all others are healthy. An acknowledged write can be on any two
// nodes, including fallbacks, so one member is the most that may be lost. Only healthy time counts, because hinted
// handoff and anti-entropy need it to spread the writes whose second copy was on that member.

// minMembersAfterRemoval is the size of the smallest cluster that survives the next failure.
const minMembersAfterRemoval = 3

// removal is the expulsion of a member, possibly together with the addition of a node in its place.
type removal struct {
	gone ring.Member
	with *ring.Member
}

// isRebuild reports whether the member itself has returned, with an empty disk and therefore a new ID.
func (r removal) isRebuild() bool { return r.with != nil && r.with.Name == r.gone.Name }

func (r removal) step() ring.Step {
	step := ring.Step{Verb: ring.VerbRemove, Node: r.gone.ID, Going: ring.Expelled, Member: r.with}
	if r.with != nil {
		step.Verb = ring.VerbReplace
	}
	return step
}

func (r removal) action() string {
	switch {
	case r.isRebuild():
		return "rebuilt on its empty disk"
	case r.with != nil:
		return "replaced by " + r.with.Name
	}
	return "removed"
}

// MinDelay returns the healthy time that any removal needs.
func MinDelay(s ring.Settings) time.Duration { return min(s.Silence(), s.RemoveAfter()) }

// DelayDuringShutdown returns the healthy time that a removal needs while another member must leave before it shuts down.
// That leave cannot finish before the removal, and the cluster would lose a second disk at the end of the grace period.
// A delay above the default is kept, because an operator may have raised it for maintenance.
func DelayDuringShutdown(s ring.Settings) time.Duration {
	if s.RemoveAfter() > (ring.Settings{}).RemoveAfter() {
		return s.RemoveAfter()
	}
	return MinDelay(s)
}

func (c Cluster) isAnyStopping() bool {
	return slices.ContainsFunc(c.State.Members, func(m ring.Member) bool { return !c.Reports[m.ID].StoppingSince.IsZero() })
}

func (c Cluster) delayOf(r removal) time.Duration {
	switch {
	case r.isRebuild():
		return MinDelay(c.State.Settings)
	case c.isAnyStopping():
		return DelayDuringShutdown(c.State.Settings)
	}
	return c.State.Settings.RemoveAfter()
}

func (c Cluster) decideRemoval(r removal) Decision {
	// Poll the members only if the leader sees no obstacle itself, so that a large outage causes no extra traffic.
	obstacle := cmp.Or(c.checkOutage(r.gone), c.checkEditable())
	if obstacle == nil && c.Reports == nil {
		return Decision{NeedsReports: true}
	}
	if obstacle == nil {
		obstacle = cmp.Or(c.checkReports(r.gone), c.checkRedundancy(r))
	}

	delay := c.delayOf(r)
	effect := Pauses
	switch {
	case obstacle == nil && c.HealthyTime >= delay:
		return Decision{Steps: []ring.Step{r.step()}, Countdown: Advances}
	case obstacle == nil:
		obstacle = &Wait{Reason: Countdown, remaining: delay - c.HealthyTime}
		effect = Advances
	case obstacle.Reason == StillRunning:
		effect = Restarts
	case obstacle.Reason == TooFewMembers && c.isAnyStopping():
		// All others are healthy, and a grace period may be too short to begin counting when the replacement has started.
		effect = Advances
	}

	wait := obstacle.about(r.gone, r.action())
	wait.Delay = delay
	return Decision{Waits: []*Wait{wait}, Countdown: effect}
}

// findReplacement returns the node that should take a member's place, or nil. That is the latest process with its name.
// During a layout change it may also be a node with a new name, which cannot be added until the change is complete.
func (c Cluster) findReplacement(gone ring.Member) *ring.Member {
	waiting := filter(c.Candidates, func(node ring.Member) bool { return c.Refused[node.ID] == nil })
	i := slices.IndexFunc(waiting, func(node ring.Member) bool { return node.Name == gone.Name })
	if i < 0 && c.State.Change != nil {
		i = slices.IndexFunc(waiting, func(node ring.Member) bool {
			return !slices.ContainsFunc(c.State.Members, func(m ring.Member) bool { return m.Name == node.Name })
		})
	}
	if i < 0 {
		return nil
	}

	with := waiting[i]
	with.Weight = gone.Weight
	with.Zone = cmp.Or(with.Zone, gone.Zone)
	return &with
}

// checkOutage returns an obstacle unless gone has stopped, and every write that it has is also on a member that is up.
func (c Cluster) checkOutage(gone ring.Member) *Wait {
	if liveness := c.Liveness[gone.ID]; liveness != Absent && liveness != StoreFailed {
		return Because(StillRunning, "it is still running")
	}
	if others := filter(c.Down(), func(m ring.Member) bool { return m.ID != gone.ID }); len(others) > 0 {
		return Because(OtherMemberDown, "%s too", describeDown(others))
	}

	expelled := filter(c.State.Members, func(m ring.Member) bool { return m.Going == ring.Expelled })
	if len(expelled) > 0 && !hasJoinedSinceExpulsion(c.State.Change, gone.ID) {
		return Because(ExpulsionInProgress, "the data of %s, which was expelled, is still being copied", expelled[0].Name)
	}
	return nil
}

// hasJoinedSinceExpulsion reports whether a layout change added a member in or after its last expulsion. No write can
// be on only that member and an expelled one, because the two never served at the same time.
func hasJoinedSinceExpulsion(change *ring.Change, id ring.NodeID) bool {
	for _, step := range slices.Backward(change.Steps) {
		if step.Member != nil && step.Member.ID == id {
			return true
		}
		if step.Going == ring.Expelled {
			break
		}
	}
	return false
}

// checkReports returns an obstacle unless every other member responds, is healthy, and sees exactly gone as down. One
// that restarts the countdown takes precedence.
func (c Cluster) checkReports(gone ring.Member) (obstacle *Wait) {
	witnesses := filter(c.State.Members, func(m ring.Member) bool { return m.ID != gone.ID && m.Going != ring.Expelled })
	for _, m := range witnesses {
		report, hasResponded := c.Reports[m.ID]
		unreachable := filter(report.SeesDown, func(id ring.NodeID) bool { return id != gone.ID && !c.State.IsExpelled(id) })
		switch {
		case !hasResponded:
			obstacle = Because(OtherMemberDown, "%s does not respond", m.Name)
		case !slices.Contains(report.SeesDown, gone.ID):
			return Because(StillRunning, "it is still running, as seen from %s", m.Name)
		case len(unreachable) > 0:
			obstacle = Because(OtherMemberDown, "%s cannot reach %s", m.Name, c.State.NameOf(unreachable[0]))
		case report.IsRebuilding:
			obstacle = Because(MemberUnhealthy, "%s is rebuilding damaged data", m.Name)
		case report.IsLowOnDisk:
			obstacle = Because(MemberUnhealthy, "%s is low on disk space", m.Name)
		}
	}
	return obstacle
}

// checkRedundancy returns an obstacle if the removal would lose data, or leave too few members or zones.
func (c Cluster) checkRedundancy(r removal) *Wait {
	state := c.State
	isSurvivor := func(id ring.NodeID) bool { return id != r.gone.ID && !state.IsExpelled(id) }
	lacksSurvivor := func(e ring.Entry) bool { return !slices.ContainsFunc(e.Serving, isSurvivor) }
	if state.MinReplicas() < 2 || slices.ContainsFunc(state.Layout, lacksSurvivor) {
		return Because(OnlyCopy, "it may have the only copy of some keys")
	}

	staying := filter(state.Members, func(m ring.Member) bool { return m.Going == "" && m.ID != r.gone.ID })
	if r.with != nil {
		staying = append(staying, *r.with)
	} else if needed := max(state.Replicas, minMembersAfterRemoval); len(staying) < needed {
		return Because(TooFewMembers, "fewer than %d members would remain; start a new node", needed)
	}
	if r.gone.Zone == "" || r.gone.Going != "" || r.isRebuild() {
		return nil
	}

	// The loss of a zone's only member looks like an outage of that zone, whose copies no other zone can replace.
	zones := make(map[string]bool)
	for _, m := range staying {
		zones[cmp.Or(m.Zone, m.ID.String())] = true
	}
	if !zones[r.gone.Zone] && len(zones) < state.Replicas {
		return Because(LastInZone, "it is the last member in zone %s; start a new node there", r.gone.Zone)
	}
	return nil
}
