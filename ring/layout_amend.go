package ring

import (
	"fmt"
	"slices"
)

// WithPaused returns the next cluster state, with the layout change (rebalance) paused or resumed, or nil if it already
// is.
func (st *State) WithPaused(paused bool) (*State, error) {
	switch {
	case st.Change == nil:
		return nil, errNoActiveChange
	case st.Change.Paused == paused:
		return nil, nil
	}
	return st.nextVersion(func(next *State) { next.Change.Paused = paused })
}

// Reverted returns the next cluster state, in which the layout change (rebalance) in progress returns to the previous
// replica sets. It returns nil if the change is already reverting.
//
// Partitions that have not begun to move stay where they are, and nodes that received copies hand them back. If reads
// have switched to the new replica set, they switch back first. Partitions that the new set already serves alone are
// not moved again, unless the replication factor was changing (see Completed). Joining members that end up with no
// partition leave.
func (st *State) Reverted() (*State, error) {
	switch {
	case st.Change == nil:
		return nil, errNoActiveChange
	case st.Change.Reverting:
		return nil, nil
	}

	return st.nextVersion(func(next *State) {
		next.Change.Reverting = true
		next.Change.Paused = false
		for p := range next.Layout {
			e := &next.Layout[p]
			switch e.Phase {
			case PhaseWait:
				*e = Entry{Serving: e.Serving, Changed: next.Version}
			case PhaseCopy:
				next.serveAlone(e, e.Serving, e.Next)
			case PhaseSwitch:
				// Writes must reach both sets until every node reads from the old one again.
				*e = Entry{Serving: e.Former, Next: e.Serving, Phase: PhaseBack, Changed: next.Version}
			case PhaseSteady, PhaseDrop, PhaseBack:
			}
		}
		next.fixMembersAfterRevert()
	})
}

// fixMembersAfterRevert updates which members are leaving (Member.Going) after a layout change is reverted: joining
// members that serve no partition leave, and members that were leaving but still serve one stay. If the
// replication factor was changing, so do all that were leaving gracefully, since the old factor may need them.
func (st *State) fixMembersAfterRevert() {
	needed := make(map[NodeID]bool)
	for _, e := range st.Layout {
		for _, id := range e.Serving {
			needed[id] = true
		}
	}
	for i := range st.Members {
		m := &st.Members[i]
		wasMember := !st.IsJoining(m.ID) || st.IsLost(m.ID)
		mustStay := needed[m.ID] || m.Going == Leaves && st.isResizing()
		switch {
		case mustStay && wasMember:
			m.Going = ""
		case m.Going == "" && !needed[m.ID] && !wasMember:
			m.Going = Leaves
		}
	}
}

// Amended returns the next cluster state, in which the layout change (rebalance) continues without a member that has
// failed permanently. That member is expelled, and the change no longer waits for it. Its replicas are reassigned to
// the remaining members and to the replacement node, if the second argument specifies one.
//
// Partitions whose reads are switching between the old and new replica sets are left unchanged, so the caller must
// amend again after they have switched. Copies that were made for an abandoned replica set are cleaned up later.
// Amended returns nil if there is nothing to change, and ErrStep if too few members would remain.
func (st *State) Amended(gone NodeID, with *Member) (*State, error) {
	if st.Change == nil {
		return nil, errNoActiveChange
	}
	m, member := st.Member(gone)
	switch {
	case !member:
		return nil, fmt.Errorf("%w: %s is not a member", ErrStep, gone)
	case m.Going == Expelled && !slices.ContainsFunc(st.Layout, func(e Entry) bool { return e.canReplace(gone) }):
		return nil, nil
	}
	return st.replaceInChange(m, with, func(next *State) { next.expelInChange(m, with) })
}

// WithoutJoiner returns the next cluster state, in which the replicas meant for an unresponsive joining member are
// reassigned and that member leaves.
//
// The member may be alive behind a network partition and store writes that no other node has. The layout change
// therefore cannot complete until the member has handed them over or an operator expels it. WithoutJoiner returns nil
// if the member is already leaving, and fails in the same cases as Amended.
func (st *State) WithoutJoiner(id NodeID) (*State, error) {
	m, member := st.Member(id)
	switch {
	case st.Change == nil:
		return nil, errNoActiveChange
	case !member || !st.IsJoining(id):
		return nil, fmt.Errorf("%w: %s is not a joining member", ErrStep, id)
	case m.Going != "":
		return nil, nil
	}
	return st.replaceInChange(m, nil, func(next *State) {
		for i := range next.Members {
			if next.Members[i].ID == id {
				next.Members[i].Going = Leaves
			}
		}
		next.Change.Steps = append(next.Change.Steps, Step{Verb: VerbRemove, Node: id, Going: Leaves})
	})
}

// isAbandonedJoiner reports whether a member is being removed because it became unresponsive while joining the cluster.
// The layout change (rebalance) that adds such a member also has a step that removes it gracefully. Only
// WithoutJoiner creates that combination, because operators can remove only established members.
func (st *State) isAbandonedJoiner(id NodeID) bool {
	return st.IsJoining(id) && !st.IsLost(id) &&
		slices.ContainsFunc(st.Change.Steps, func(s Step) bool { return s.Verb == VerbRemove && s.Node == id && s.Going == Leaves })
}

// replaceInChange returns the next cluster state, in which the layout change (rebalance) in progress reassigns the
// replicas of a failed member to the other members and to an optional replacement node.
func (st *State) replaceInChange(gone Member, with *Member, extraEdit func(next *State)) (*State, error) {
	members, sets, err := st.assignWithout(gone, with)
	if err != nil {
		return nil, err
	}
	return st.nextVersion(func(next *State) {
		next.Members = members
		extraEdit(next)
		for p := range next.Layout {
			e := &next.Layout[p]
			if e.Phase == PhaseSteady || e.Phase == PhaseWait || e.canReplace(gone.ID) {
				next.setTarget(Partition(p), sets[p])
			}
		}
	})
}

// targetSet returns the replica set that will serve the partition when the layout change is complete.
func (e Entry) targetSet() []NodeID {
	if e.Phase == PhaseWait || e.Phase == PhaseCopy {
		return e.Next
	}
	return e.Serving
}

// targetSets returns the targetSet of every partition.
func (st *State) targetSets() [][]NodeID {
	sets := make([][]NodeID, len(st.Layout))
	for p, e := range st.Layout {
		sets[p] = e.targetSet()
	}
	return sets
}

// canReplace reports whether the given failed node is meant to be a replica of the partition after the layout change
// (rebalance), and can be replaced now. No replica can be replaced while reads are switching between the old and new
// replica sets.
func (e Entry) canReplace(gone NodeID) bool {
	return e.Phase != PhaseSwitch && e.Phase != PhaseBack && slices.Contains(e.targetSet(), gone)
}

// expelInChange marks a member as expelled during a layout change, so that the change stops waiting for it to hand over
// and delete its former partitions.
func (st *State) expelInChange(gone Member, with *Member) {
	for p := range st.Layout {
		if e := &st.Layout[p]; e.Phase == PhaseDrop && slices.Contains(e.Former, gone.ID) {
			e.Former = slices.DeleteFunc(e.Former, func(id NodeID) bool { return id == gone.ID })
			e.Changed = st.Version
			if len(e.Former) == 0 {
				e.Former = nil
				e.Phase = PhaseSteady
			}
		}
	}

	// A member that is already expelled has its step, so only a replacement needs one.
	if gone.Going == Expelled {
		if with != nil { // IsJoining recognizes a new member by its step
			st.Change.Steps = append(st.Change.Steps, Step{Verb: VerbAdd, Node: with.ID, Member: with})
		}
		return
	}

	for i := range st.Members {
		if st.Members[i].ID == gone.ID {
			st.Members[i].Going = Expelled
		}
	}
	step := Step{Verb: VerbRemove, Node: gone.ID, Going: Expelled}
	if with != nil {
		step.Verb = VerbReplace
		step.Member = with
	}
	st.Change.Steps = append(st.Change.Steps, step)
}

// assignWithout computes the members and the replica set of each partition after a failed member is removed and an
// optional replacement node is added.
func (st *State) assignWithout(gone Member, with *Member) (members []Member, sets [][]NodeID, err error) {
	members = slices.Clone(st.Members)
	if with != nil {
		if _, member := st.Member(with.ID); member || slices.Contains(st.Expelled, with.ID) {
			return nil, nil, fmt.Errorf("%w: %s is already a member, or was expelled", ErrStep, with.Name)
		}
		members = append(members, *with)
		slices.SortFunc(members, compareMembers)
	}

	staying := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Going != "" || m.ID == gone.ID })
	if len(staying) < min(len(st.Layout[0].Serving), st.MinReplicas()) {
		return nil, nil, fmt.Errorf("%w: only %d members would remain without %s; specify a replacement node", ErrStep, len(staying), gone.Name)
	}

	// Start from the sets that the change is moving to, so that finished copies are not wasted.
	sets, err = Assign(AssignOptions{Current: st.targetSets(), Members: staying, Replicas: st.targetReplicas()})
	return members, sets, err
}
