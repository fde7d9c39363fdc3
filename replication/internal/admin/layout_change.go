package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Stage appends to the staged layout steps (add, remove, replace or reconfigure a node) by consensus. No data moves
// until Apply. It returns request.ErrNoNode for an unknown name, and request.ErrUnsafe if the steps are invalid for
// this cluster.
func (op *Operator) Stage(ctx context.Context, steps []request.LayoutStep) error {
	op.waitForDiscovery(ctx, steps)
	return op.editLayout(ctx, "stage", func(state *ring.State) (*ring.State, error) {
		resolved := make([]ring.Step, len(steps))
		for i, s := range steps {
			var err error
			if resolved[i], err = op.resolveStep(state, s); err != nil {
				return nil, err
			}
		}

		pruned := withoutObsoleteSteps(state, resolved)
		if err := op.checkJoiningNodes(state, slices.Concat(pruned.Staged, resolved)); err != nil {
			return nil, err
		}
		return pruned.WithStaged(resolved...)
	})
}

// withoutObsoleteSteps returns the cluster state without the staged layout steps that no longer apply because the
// membership has changed. It also drops the staged graceful removal or replacement of a node if a step in added expels
// that node instead, as when the node has died since the first step was staged, the staged addition of a node that is
// now to replace another, and a staged replication factor if added has one.
func withoutObsoleteSteps(state *ring.State, added []ring.Step) *ring.State {
	left := slices.DeleteFunc(slices.Clone(state.Staged), func(s ring.Step) bool {
		if s.Verb == ring.VerbReplicas {
			return slices.ContainsFunc(added, func(n ring.Step) bool { return n.Verb == ring.VerbReplicas })
		}

		_, member := state.Member(s.Node)
		supersedes := func(n ring.Step) bool {
			if s.Verb == ring.VerbAdd {
				return n.Verb == ring.VerbReplace && n.Member.ID == s.Node
			}
			return n.Node == s.Node && n.Going == ring.Expelled && s.Going == ring.Leaves
		}
		taken := s.Verb == ring.VerbReplace && s.Member != nil && state.IsMember(s.Member.ID)
		return member == (s.Verb == ring.VerbAdd) || taken || slices.ContainsFunc(added, supersedes)
	})
	if len(left) == len(state.Staged) {
		return state
	}
	next := state.Clone()
	next.Staged = left
	return next
}

// Gossip announces a new node to all others within discoveryTimeout, and usually in a tenth of that.
const (
	discoveryTimeout      = 2 * time.Second
	discoveryPollInterval = 50 * time.Millisecond
)

// waitForDiscovery waits briefly until gossip lists every node that the layout steps add, since those nodes may only
// just have started.
func (op *Operator) waitForDiscovery(ctx context.Context, steps []request.LayoutStep) {
	ctx, cancel := op.withTimeout(ctx, discoveryTimeout)
	defer cancel()
	undiscovered := func(s request.LayoutStep) bool {
		_, err := op.findNonMember(op.opts.Agent.ClusterState(), joiningNodeName(s))
		return joiningNodeName(s) != "" && errors.Is(err, request.ErrNoNode)
	}
	for op.opts.Agent.ClusterState() != nil && slices.ContainsFunc(steps, undiscovered) && clock.Sleep(ctx, op.opts.Clock, discoveryPollInterval) == nil {
	}
}

// joiningNodeName returns the name of the node that a step adds, or "" if it adds none.
func joiningNodeName(s request.LayoutStep) string {
	if s.Verb == ring.VerbAdd {
		return s.Node
	}
	return s.With
}

// Unstage discards all layout steps that are staged but not yet applied.
func (op *Operator) Unstage(ctx context.Context) error {
	return op.editLayout(ctx, "unstage", (*ring.State).WithoutStaged)
}

// resolveStep resolves the node names in a layout step: members from the cluster state, and joining nodes from gossip.
func (op *Operator) resolveStep(state *ring.State, s request.LayoutStep) (ring.Step, error) {
	step := ring.Step{Verb: s.Verb, Replicas: s.Replicas, AllowFewerCopies: s.AllowFewerCopies}
	switch {
	case s == request.LayoutStep{Verb: ring.VerbReplicas, Replicas: s.Replicas}:
		return step, nil
	case s.Verb == ring.VerbReplicas, s.Replicas != 0:
		return step, fmt.Errorf("%w: the replication factor applies to the whole cluster; set it in a step with only the verb replicas and the field replicas", request.ErrUnsafe)
	}
	if !slices.Contains([]ring.Verb{ring.VerbAdd, ring.VerbRemove, ring.VerbReplace, ring.VerbSet}, s.Verb) {
		return step, fmt.Errorf("%w: verb %.20q: want add, remove, replace, set or replicas", request.ErrUnsafe, s.Verb)
	}
	var old ring.Member
	if s.Verb != ring.VerbAdd {
		var err error
		if old, err = op.findMember(state, s.Node); err != nil {
			return step, err
		}
		step.Node = old.ID
	}
	switch s.Verb {
	case ring.VerbSet:
		step.Weight = s.Weight
		step.Zone = s.Zone
		return step, nil
	case ring.VerbRemove, ring.VerbReplace:
		step.Going = ring.Leaves
		if s.Expel {
			step.Going = ring.Expelled
		}
	case ring.VerbAdd:
	}
	if s.Verb == ring.VerbRemove {
		return step, nil
	}
	peer, err := op.findNonMember(state, joiningNodeName(s))
	if err == nil {
		err = checkFormatLevel(state, peer)
	}
	if err != nil {
		return step, err
	}
	m := MemberFromPeer(peer)
	if s.Verb == ring.VerbReplace { // a replacement node inherits the ring weight of the node that it replaces
		m.Weight = old.Weight
		// A replacement node inherits the zone of the node that it replaces if it is the same node with a new disk, or
		// if it has no zone of its own.
		if m.Name == old.Name || m.Zone == "" {
			m.Zone = old.Zone
		}
	}
	m.Weight = cmp.Or(s.Weight, m.Weight)
	if s.Zone != nil {
		m.Zone = *s.Zone
	}
	step.Member = &m
	if s.Verb == ring.VerbAdd {
		step.Node = m.ID
	}
	return step, nil
}

const defaultWeight = 100

// MemberFromPeer returns the member entry for a gossip peer, with the default weight.
func MemberFromPeer(p ring.Peer) ring.Member {
	return ring.Member{ID: p.ID, Name: p.Name, Zone: p.Zone, Weight: defaultWeight, HTTP: p.HTTP, RPC: p.RPC, Gossip: p.Gossip}
}

// findMember looks up a member by ID or name.
func (op *Operator) findMember(state *ring.State, name string) (ring.Member, error) {
	var found []ring.Member
	for _, m := range state.Members {
		if m.ID.String() == name {
			return m, nil
		}
		if m.Name == name {
			found = append(found, m)
		}
	}

	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return ring.Member{}, fmt.Errorf("%w: no member is named %q; the members are %s", request.ErrNoNode, name, ring.NamesOf(state.Members))
	}

	var choices []string
	for _, m := range found {
		choices = append(choices, fmt.Sprintf("%s (%s)", m.ID, op.opts.Health.State(m.ID)))
	}
	return ring.Member{}, fmt.Errorf("%w: %d members are named %q; specify one by its id: %s", request.ErrBadValue, len(found), name, strings.Join(choices, " or "))
}

// findNonMember looks up a live peer that is not a member, by ID or name.
func (op *Operator) findNonMember(state *ring.State, name string) (ring.Peer, error) {
	var found []ring.Peer
	for _, p := range op.opts.Members.Peers() {
		if p.ID.String() != name && p.Name != name {
			continue
		}
		if _, member := state.Member(p.ID); !member {
			found = append(found, p)
		}
	}
	switch {
	case len(found) > 1:
		var choices []string
		for _, p := range found {
			choices = append(choices, fmt.Sprintf("%s (at %s)", p.ID, p.RPC))
		}
		return ring.Peer{}, fmt.Errorf("%w: %d nodes are named %q; specify one by its id: %s", request.ErrBadValue, len(found), name, strings.Join(choices, " or "))
	case len(found) == 1:
		return found[0], nil
	}
	if m, err := op.findMember(state, name); err == nil {
		return ring.Peer{}, fmt.Errorf("%w: %q is already a member (id %s)", request.ErrUnsafe, name, m.ID)
	}
	return ring.Peer{}, fmt.Errorf("%w: no running node named %q has found the cluster; start it with the address of a member in --join (Options.Join), and with an empty directory if it was in another cluster",
		request.ErrNoNode, name)
}

// Apply starts the layout change whose plan has the given hash. It returns request.ErrStalePlan if the plan for the
// staged steps has changed since, request.ErrChanging if another change is in progress, and request.ErrUnsafe if the
// plan fails a safety check, such as that for free disk space.
func (op *Operator) Apply(ctx context.Context, hash string) error {
	if plan, err := op.Plan(ctx); err == nil && plan.Hash == hash && len(plan.Refusals) > 0 {
		return fmt.Errorf("%w: %s", request.ErrUnsafe, strings.Join(plan.Refusals, "; "))
	}
	return op.editLayout(ctx, "apply", func(state *ring.State) (*ring.State, error) {
		return withoutObsoleteSteps(state, nil).Apply(hash)
	})
}

// PauseChange suspends the layout change in progress until ResumeChange is called.
func (op *Operator) PauseChange(ctx context.Context) error {
	return op.editChange(ctx, "pause", func(state *ring.State) (*ring.State, error) { return state.WithPaused(true) })
}

// ResumeChange resumes a paused layout change.
func (op *Operator) ResumeChange(ctx context.Context) error {
	return op.editChange(ctx, "resume", func(state *ring.State) (*ring.State, error) { return state.WithPaused(false) })
}

// RevertChange moves partitions back to the nodes that served them before the layout change in progress. Partitions
// that are already served only by their new replicas stay there.
func (op *Operator) RevertChange(ctx context.Context) error {
	return op.editChange(ctx, "revert", (*ring.State).Reverted)
}

// AmendChange continues the layout change in progress without a member that has failed permanently. It expels the
// member named by the parameter gone, and reassigns its partitions. The parameter with, if not empty, names a new node
// as the replacement.
//
// It returns request.ErrNoChange if no change is in progress, request.ErrNoNode for an unknown name, and
// request.ErrUnsafe if the member is up or too few nodes would remain.
func (op *Operator) AmendChange(ctx context.Context, gone, with string) error {
	return op.editChange(ctx, "amend", func(state *ring.State) (*ring.State, error) {
		if state.Change == nil {
			return nil, ring.ErrNoChange
		}
		m, err := op.findMember(state, gone)
		if err != nil {
			return nil, err
		}
		switch {
		case m.Going == ring.Expelled:
			return nil, nil // the member is already expelled, so there is nothing to change
		case op.opts.Health.Up(m.ID):
			return nil, fmt.Errorf("%w: %s is up, and expelling it would lose the writes that it has accepted; undo the change with henge layout revert, or switch the node off first",
				request.ErrUnsafe, m.Name)
		}
		if with == "" {
			return state.Amended(m.ID, nil)
		}
		peer, err := op.findNonMember(state, with)
		if err != nil {
			return nil, err
		}
		other := MemberFromPeer(peer)
		other.Weight, other.Zone = m.Weight, cmp.Or(other.Zone, m.Zone)
		return state.Amended(m.ID, &other)
	})
}

// editChange is editLayout for a command that acts on the layout change in progress. It requires the current cluster
// state, because a node that has missed the start or the pause of a change would report that there is nothing to do.
func (op *Operator) editChange(ctx context.Context, verb string, edit func(*ring.State) (*ring.State, error)) error {
	if err := op.catchUpWithMajority(ctx); err != nil {
		return err
	}
	return op.editLayout(ctx, verb, edit)
}

// editLayout proposes an edit of the cluster layout to consensus, and logs it with the given verb.
func (op *Operator) editLayout(ctx context.Context, verb string, edit func(*ring.State) (*ring.State, error)) error {
	state, err := op.proposeEdit(ctx, func(state *ring.State) (*ring.State, error) {
		next, err := edit(state)
		if err != nil || next == nil {
			return nil, err
		}
		return op.restartLogsIfSkewed(ctx, state, next)
	})
	if err != nil {
		return err
	}

	op.opts.Logger.Info("layout edited", slog.String("verb", verb), slog.String("document", state.Name().String()))
	return nil
}
