package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Errors with which Force rejects an unsafe request, for use with errors.Is.
var (
	ErrHasMajority  = errors.New("a majority of the voters is reachable, so there is no need to force")
	ErrNodeAlive    = errors.New("a node listed as lost is reachable")
	ErrTooFewVoters = errors.New("too few of the remaining voters are reachable")
)

// probeTimeout is how long Force waits for a member to respond before it considers the member lost. It is far more than
// a live node needs, because bypassing consensus by mistake loses data.
const probeTimeout = 2 * time.Second

// Force recovers from the permanent loss of a majority of the Paxos voters. It applies edit, installs the resulting
// cluster state without a vote and broadcasts it. edit must increment the era, which counts such recoveries and takes
// precedence over the version. If edit returns nil, nothing changes. Decisions known only to the lost nodes are
// discarded; such a node archives its old state if it returns. Two concurrent calls on different nodes produce
// conflicting states, which disables cluster changes (see Alarm).
//
// Force first probes every member and adopts the newest state that it finds. It then returns
//   - ErrHasMajority if a majority of the voters responds,
//   - ErrNodeAlive if a node that edit newly lists as permanently failed responds, or
//   - ErrTooFewVoters if no majority of the remaining voters, or of the remaining members, responds.
//
// These checks are skipped while a conflict has disabled cluster changes, because only a state of a higher era resolves
// it.
//
// Force does not wait for local proposals, which cannot complete without a majority. They reapply their edits to the
// forced state, as they would after a force by another node.
func (a *Agent) Force(ctx context.Context, edit Edit) (*ring.State, error) {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	if err := a.forceMu.lock(ctx); err != nil {
		return nil, fmt.Errorf("waiting for an earlier force on this node: %w", err)
	}
	defer a.forceMu.unlock()

	base, responsive, err := a.probeCluster(ctx)
	if err != nil {
		return nil, err
	}

	value, err := edit(base)
	if err != nil || value == nil {
		return base, err
	}
	value, err = validateForced(base, value)
	if err != nil {
		return nil, err
	}

	if a.Alarm() == "" {
		if err := checkForceIsSafe(base, value, responsive); err != nil {
			return nil, err
		}
	}

	// A concurrent decision or another force can replace the state at any time, so check that ours is still current.
	if err := a.installAndWait(ctx, value, installIfForkPoint); err != nil {
		return nil, fmt.Errorf("force %s: %w", value.Name(), err)
	}
	current := a.ClusterState()
	if current.Name() != value.Name() {
		return nil, fmt.Errorf("%w: superseded by %s", ErrInvalidEdit, current.Name())
	}

	a.opts.Logger.Warn("cluster state forced", slog.String("document", current.Name().String()), slog.String("from", base.Name().String()))
	a.broadcastDecision(base.Name(), current)
	return current, nil
}

// validateForced checks value, the cluster state with which Force is to replace base without a Paxos vote. value must
// belong to the same cluster, have a later version, increment the era (the count of such forced recoveries), and name
// base as its origin. The result is value after an encode and decode, exactly as other nodes will see it.
func validateForced(base, value *ring.State) (*ring.State, error) {
	raw, err := value.Encode()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidEdit, err)
	}
	value, err = ring.Decode(raw)
	if err != nil {
		return nil, err
	}
	switch {
	case value.Cluster != base.Cluster:
		return nil, fmt.Errorf("%w: its cluster is %s, not %s", ErrInvalidEdit, value.Cluster, base.Cluster)
	case value.Era.Number != base.Era.Number+1 || value.Version <= base.Version:
		return nil, fmt.Errorf("%w: %s is not a later version in the era after %s", ErrInvalidEdit, value.Name(), base.Name())
	case value.Forced == nil || value.Forced.From != base.Name():
		return nil, fmt.Errorf("%w: %s is not marked as forced from %s", ErrInvalidEdit, value.Name(), base.Name())
	}
	return value, nil
}

// checkForceIsSafe returns an error unless replacing the cluster state base by value without a Paxos vote is justified.
// The responsive nodes must include a majority of value's voters, no majority of base's voters, and none of the nodes
// that the operator has newly listed as permanently failed.
func checkForceIsSafe(base, value *ring.State, responsive []ring.NodeID) error {
	countResponsive := func(ids []ring.NodeID) int {
		return len(slices.DeleteFunc(slices.Clone(ids), func(id ring.NodeID) bool { return !slices.Contains(responsive, id) }))
	}

	if n := countResponsive(base.Voters); n >= majority(base.Voters) {
		return fmt.Errorf("%w (%d of %d responded)", ErrHasMajority, n, len(base.Voters))
	}
	for _, id := range value.Forced.Lost {
		if slices.Contains(responsive, id) && !base.IsLost(id) {
			return fmt.Errorf("%w: %s", ErrNodeAlive, id)
		}
	}
	if n := countResponsive(value.Voters); n < majority(value.Voters) {
		return fmt.Errorf("%w: %d of %d responded, %d needed", ErrTooFewVoters, n, len(value.Voters), majority(value.Voters))
	}

	// Without this check, a few nodes that are cut off from a healthy cluster could override it by listing its voters.
	var remaining []ring.NodeID
	for _, m := range value.Members {
		if !value.IsLost(m.ID) && !value.IsJoining(m.ID) && m.Going != ring.Expelled {
			remaining = append(remaining, m.ID)
		}
	}
	if n := countResponsive(remaining); value.LimitsVoters() && n < majority(remaining) {
		return fmt.Errorf("%w: %d of the %d members not listed as lost responded, %d needed", ErrTooFewVoters, n, len(remaining), majority(remaining))
	}
	return nil
}

// probeCluster fetches the cluster state from all members, and repeats with the new member list whenever that yields a
// newer state. It returns the newest state and the members that responded, including this node.
func (a *Agent) probeCluster(ctx context.Context) (base *ring.State, responsive []ring.NodeID, err error) {
	for {
		base = a.ClusterState()
		if base == nil {
			return nil, nil, ErrNoState
		}
		responsive = a.probeMembers(ctx, base.Members)
		if ctx.Err() != nil {
			return nil, nil, context.Cause(ctx)
		}
		if a.ClusterState().Name() == base.Name() {
			return base, responsive, nil
		}
	}
}

// probeMembers probes the members in parallel and returns those that responded.
func (a *Agent) probeMembers(ctx context.Context, members []ring.Member) []ring.NodeID {
	ctx, cancel := clock.WithTimeout(ctx, a.opts.Clock, probeTimeout)
	defer cancel()

	// Each probe sends exactly one response: the member's ID, or zero if it failed.
	responses := make(chan ring.NodeID, len(members))
	for _, m := range members {
		a.spawn(func() {
			if m.ID != a.opts.Self && a.probeMember(ctx, m.ID) != nil {
				responses <- 0
				return
			}
			responses <- m.ID
		})
	}

	var responsive []ring.NodeID
	for range members {
		if id := <-responses; id != 0 {
			responsive = append(responsive, id)
		}
	}
	return responsive
}

// probeMember fetches a member's state and adopts it if it is newer. It returns nil whenever the member responds, even
// if its state cannot be adopted.
func (a *Agent) probeMember(ctx context.Context, id ring.NodeID) error {
	m, err := a.send(ctx, id, Message{Kind: KindFetch, Base: a.currentName()})
	if err != nil {
		return err
	}
	switch m.Kind {
	case KindState:
		err = a.adoptEncoded(ctx, m.State)
	case KindConflict:
		err = a.reportConflict(ctx, m.Current, id)
	default:
	}
	if err != nil {
		a.opts.Logger.Warn("cannot adopt a member's cluster state before forcing", slog.String("from", id.String()), slog.Any("error", err))
	}
	return nil
}

// DiscardedStates returns the names of this node's former cluster states that were replaced in a recovery from a lost
// majority (see Force), and whose latest changes may thus have been lost. The Log archives these states.
func (a *Agent) DiscardedStates() []string { return *a.discarded.Load() }

// archiveDiscardedLocked archives the current cluster state if replacing it with the given one may lose decided
// changes. That can happen only after a recovery from a lost majority (see Force), which bypasses Paxos. The caller
// holds stepMu.
func (a *Agent) archiveDiscardedLocked(ctx context.Context, state *ring.State) error {
	current := a.local.Current
	if current == nil || !state.MayDiscard(current.Name()) {
		return nil
	}
	name := current.Name().String()
	if slices.Contains(a.DiscardedStates(), name) {
		return nil
	}
	if err := a.opts.Log.SaveDiscarded(ctx, name, current.Raw()); err != nil {
		return fmt.Errorf("archive discarded cluster state: %w", err)
	}
	names := append(slices.Clone(a.DiscardedStates()), name)
	a.discarded.Store(&names)
	a.opts.Logger.Warn("cluster state discarded and archived: a forced state forked from an earlier version", slog.String("document", name), slog.String("forced", state.Name().String()))
	return nil
}
