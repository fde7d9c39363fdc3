package admin

import (
	"context"
	"slices"

	"github.com/hengedb/henge/ring"
)

// layoutLeader returns the member that drives layout changes and auto-join: the live member with the lowest ID. There
// is no election. If several nodes consider themselves the leader, they propose the same edits and consensus picks one.
func (op *Operator) layoutLeader(state *ring.State) ring.NodeID {
	for _, m := range state.Members { // sorted by id
		if m.Going != ring.Expelled && op.opts.Health.Up(m.ID) {
			return m.ID
		}
	}
	return 0
}

// canLeadEdit reports whether this node is the layout leader, and an edit of the cluster state can be decided now.
func (op *Operator) canLeadEdit(state *ring.State) bool {
	return op.layoutLeader(state) == op.self && state.HasVoterMajority(op.opts.Health.Up) && op.opts.Agent.Alarm() == ""
}

// addsNodes reports whether the cluster adds new nodes without an operator.
func addsNodes(state *ring.State) bool { return state.Settings.AutoJoin || state.Settings.AutoManage }

// AutoJoin adds the given gossip peers to the cluster, if the setting auto_join or auto_manage is on and no layout change
// is staged or in progress. A node that has lost its disk, and so has a new ID, replaces the member that it used to be;
// with auto_manage, that is left to AutoRemove and its stricter conditions. A node that has left is not added again. The
// caller should pass only peers that have been up for a while.
func (op *Operator) AutoJoin(ctx context.Context, seen []ring.Peer) error {
	state := op.opts.Agent.ClusterState()
	if state == nil {
		return nil
	}
	if !addsNodes(state) || state.Change != nil || len(state.Staged) > 0 || op.layoutLeader(state) != op.self {
		return nil
	}
	if len(op.autoJoinSteps(state, seen)) == 0 {
		return nil
	}
	return op.editLayout(ctx, "auto-join", func(state *ring.State) (*ring.State, error) {
		steps := op.autoJoinSteps(state, seen)
		if len(steps) == 0 || state.Change != nil || len(state.Staged) > 0 {
			return nil, nil
		}
		return state.ApplySteps(steps...)
	})
}

// autoJoinSteps returns the layout steps that make the given peers members.
func (op *Operator) autoJoinSteps(state *ring.State, seen []ring.Peer) (steps []ring.Step) {
	for _, p := range seen {
		if !canAutoJoin(state, p) {
			continue
		}
		m := MemberFromPeer(p)
		old, lost := findFormerSelf(state, p)
		switch {
		case !lost && !op.displacesMember(state, p):
			steps = append(steps, ring.Step{Verb: ring.VerbAdd, Node: m.ID, Member: &m})
		case lost && !state.Settings.AutoManage && op.canAutoReplace(state, old):
			// This peer is a member that has restarted with an empty disk, so replace its old node ID. Replace only one
			// such member per layout change, because expelling two could leave a partition without a majority of its
			// replicas.
			m.Weight, m.Zone = old.Weight, old.Zone
			return []ring.Step{{Verb: ring.VerbReplace, Node: old.ID, Going: ring.Expelled, Member: &m}}
		}
	}
	return steps
}

// canAutoReplace reports whether a member may be expelled automatically because a process with an empty store now has
// its name and address. The member must have been down for the duration Settings.Silence, in case it is only cut off by
// a network partition, and a majority of the replicas of each of its partitions must be up without it.
func (op *Operator) canAutoReplace(state *ring.State, old ring.Member) bool {
	since := op.opts.Health.Node(old.ID).Since
	if op.opts.Health.Up(old.ID) || since.IsZero() || op.opts.Clock.Now().Sub(since) < state.Settings.Silence() {
		return false
	}
	for _, e := range state.Layout {
		if !slices.Contains(e.Serving, old.ID) {
			continue
		}
		up := slices.DeleteFunc(slices.Clone(e.Serving), func(id ring.NodeID) bool { return id == old.ID || !op.opts.Health.Up(id) })
		if len(up) <= len(e.Serving)/2 {
			return false
		}
	}
	return true
}

// findFormerSelf returns the member that p was before it lost its disk: one with p's name and RPC address but a different
// ID. With the setting auto_manage, names are unique and so suffice. That member may still count as up, because failure
// detection takes time.
func findFormerSelf(state *ring.State, p ring.Peer) (ring.Member, bool) {
	i := slices.IndexFunc(state.Members, func(m ring.Member) bool {
		isSameNode := m.Name == p.Name && (m.RPC == p.RPC || state.Settings.AutoManage)
		return m.ID != p.ID && m.Going == "" && isSameNode
	})
	if i < 0 || p.Name == "" || p.RPC == "" {
		return ring.Member{}, false
	}
	return state.Members[i], true
}

func hasMemberNamed(state *ring.State, name string) bool {
	return slices.ContainsFunc(state.Members, func(m ring.Member) bool { return m.Name == name })
}

func canAutoJoin(state *ring.State, p ring.Peer) bool {
	_, member := state.Member(p.ID)
	return !member && !p.Leaving && checkFormatLevel(state, p) == nil && (p.Cluster == "" || p.Cluster == state.Cluster) &&
		!slices.Contains(state.Expelled, p.ID) && !slices.Contains(state.Left, p.ID)
}
