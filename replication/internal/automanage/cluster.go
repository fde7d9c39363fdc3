package automanage

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
)

// Liveness is what a node's failure detector knows about a member.
type Liveness int

// The values of Liveness. Only a member that is StoreFailed or Absent can be expelled.
const (
	Up           Liveness = iota
	Unresponsive          // it is down, but gossip lists it, so it may be acknowledging writes
	StoreFailed           // it is running, but acknowledges nothing until it restarts
	Absent                // it is down, and gossip does not list it
)

// View is what a node knows about the members.
type View struct {
	State    *ring.State
	Liveness map[ring.NodeID]Liveness // members that are up may be omitted
	// Reports is nil until the members have been polled, and then omits those that did not respond.
	Reports map[ring.NodeID]Report
}

// Report is what a member says about itself and the others.
type Report struct {
	StateName     ring.Name
	SeesDown      []ring.NodeID
	StoppingSince time.Time // by its own clock; zero unless it is shutting down and must leave first
	IsRebuilding  bool
	IsLowOnDisk   bool
	IsReady       bool

	StopRequestedAt time.Time // by its own clock; zero unless it is shutting down and remains a member
	IsWaitingToStop bool      // it has yet to decide that it may stop
}

func (v View) isUp(id ring.NodeID) bool { return v.Liveness[id] == Up }

// Down returns the members that are down and not being expelled.
func (v View) Down() []ring.Member {
	return filter(v.State.Members, func(m ring.Member) bool { return m.Going != ring.Expelled && !v.isUp(m.ID) })
}

// Cluster is what the layout leader knows.
type Cluster struct {
	View
	HasStagedSteps bool // not counting those that no longer apply

	// Candidates are the nodes that may become members, the latest process first.
	Candidates []ring.Member
	// Refused has the candidates for which the steps of a recent decision have failed their checks, with the reason.
	Refused map[ring.NodeID]*Wait

	Outage      ring.NodeID   // the member of Down whose countdown is running, or 0 if none is down
	HealthyTime time.Duration // the time on that countdown, if the decision is that it Advances

	// Downtime is how long each member has been down. Only the setting auto_join uses it.
	Downtime map[ring.NodeID]time.Duration
}

// Decision has at most one of Steps, NeedsReports and Waits. None means that the cluster is as it should be.
type Decision struct {
	Steps        []ring.Step // for Apply
	NeedsReports bool        // poll the members, and decide again
	Waits        []*Wait     // that of the removal comes first
	Countdown    CountdownEffect
}

// CountdownEffect is what a decision does to the countdown of a removal.
type CountdownEffect int

// The values of CountdownEffect.
const (
	Pauses CountdownEffect = iota
	Advances
	Restarts
)

// Decide returns what the layout leader should do now.
func (c Cluster) Decide() Decision {
	settings := c.State.Settings
	if !settings.AutoManage && !settings.AutoJoin {
		return Decision{}
	}

	steps, joinWaits := c.decideJoins()
	if len(steps) > 0 {
		return Decision{Steps: steps}
	}

	gone, isAnyDown := c.State.Member(c.Outage)
	if !isAnyDown || !settings.AutoManage {
		return Decision{Waits: joinWaits}
	}

	r := removal{gone: gone, with: c.findReplacement(gone)}
	d := c.decideRemoval(r)
	if d.Waits != nil {
		isUnexplained := func(w *Wait) bool { return r.with == nil || w.Subject.ID != r.with.ID }
		d.Waits = append(d.Waits, filter(joinWaits, isUnexplained)...)
	}
	return d
}

// Apply returns the next cluster state, in which the steps of a Decision have started a layout change or amended the
// one in progress.
func Apply(state *ring.State, steps []ring.Step) (*ring.State, error) {
	if state.Change != nil {
		return state.Amended(steps[0].Node, steps[0].Member)
	}
	return state.ApplySteps(steps...)
}

// decideJoins returns the steps that add candidates, and the reasons why the others wait.
func (c Cluster) decideJoins() (steps []ring.Step, waits []*Wait) {
	members := slices.Clip(c.State.Members)
	for _, node := range c.Candidates {
		obstacle := cmp.Or(c.Refused[node.ID], c.checkEditable())
		if obstacle == nil && c.State.Change != nil {
			obstacle = Because(ChangeInProgress, "a layout change is in progress")
		}
		if obstacle != nil {
			waits = append(waits, obstacle.about(node, "added"))
			continue
		}

		i := slices.IndexFunc(members, func(m ring.Member) bool { return Displaces(c.State.Settings, node, m, c.isUp) })
		switch {
		case i < 0:
			steps = append(steps, ring.Step{Verb: ring.VerbAdd, Node: node.ID, Member: &node})
			members = append(members, node)
		case c.State.Settings.AutoManage:
			waits = append(waits, Because(DuplicateName, "a member has the same name").about(node, "added"))
		case c.canReplaceEmptyDisk(members[i], node):
			// Replace only one member per change, because expelling two could cost a partition its majority.
			node.Weight, node.Zone = members[i].Weight, members[i].Zone
			return []ring.Step{removal{gone: members[i], with: &node}.step()}, nil
		}
	}
	return steps, waits
}

// checkEditable returns the obstacle to any automatic edit of the layout, or nil.
func (c Cluster) checkEditable() *Wait {
	switch change := c.State.Change; {
	case c.HasStagedSteps:
		return Because(StepsStaged, "layout steps are staged")
	case change != nil && (change.Paused || change.Reverting):
		return Because(ChangePaused, "an operator has paused or reverted the layout change")
	case !c.State.HasVoterMajority(c.isUp):
		return Because(NoMajority, "the other voters are not a majority")
	}
	return nil
}

// Displaces reports whether a new node has taken the place of a member, for which a layout change that added it would
// wait forever. With auto_manage only names matter, because a new pod may get the address of a dead one, whose removal
// ends the wait. Otherwise, if both name and address are the same, we need not wait for the failure detector.
func Displaces(settings ring.Settings, node, member ring.Member, isUp func(ring.NodeID) bool) bool {
	sameName := node.Name == member.Name
	sameAddress := node.RPC == member.RPC
	switch {
	case settings.AutoManage:
		return sameName
	case isUp(member.ID):
		return sameName && sameAddress
	}
	return sameName || sameAddress
}

// canReplaceEmptyDisk is the only rule by which the setting auto_join expels a member: a node with an empty store has its
// name and address. The member must have been down for silent_ms, in case it is only cut off, and a majority of the
// replicas of each of its partitions must be up without it.
func (c Cluster) canReplaceEmptyDisk(old, node ring.Member) bool {
	isSameNode := node.Name == old.Name && node.RPC == old.RPC
	if !isSameNode || c.isUp(old.ID) || c.Downtime[old.ID] < c.State.Settings.Silence() {
		return false
	}
	return !slices.ContainsFunc(c.State.Layout, func(e ring.Entry) bool {
		return slices.Contains(e.Serving, old.ID) && len(filter(e.Serving, c.isUp)) <= len(e.Serving)/2
	})
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, item := range all {
		if keep(item) {
			kept = append(kept, item)
		}
	}
	return kept
}
