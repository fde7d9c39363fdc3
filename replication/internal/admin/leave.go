package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// decommissionPollInterval is how often Decommission looks at the cluster state.
const decommissionPollInterval = 200 * time.Millisecond

// Decommission removes this node from the cluster, and waits until it has handed over its data. It first waits for any
// other layout change, so that several nodes can call it at once.
func (op *Operator) Decommission(ctx context.Context) error {
	return op.DecommissionWith(ctx, request.LeaveOptions{})
}

// DecommissionWith is Decommission with options.
func (op *Operator) DecommissionWith(ctx context.Context, o request.LeaveOptions) error {
	if _, err := op.clusterState(); err != nil {
		return err
	}
	op.catchUpWithMembers(ctx) // an operator may just have added this node again

	step := ring.Step{Verb: ring.VerbRemove, Node: op.self, Going: ring.Leaves, AllowFewerCopies: o.AllowFewerCopies}
	hasStarted := false
	for {
		state := op.opts.Agent.ClusterState()
		self, isMember := state.Member(op.self)
		switch {
		case slices.Contains(state.Left, op.self):
			return nil
		case !isMember:
			return fmt.Errorf("%w: this node is not a member of the cluster", request.ErrNoNode)
		case self.Going != "":
			hasStarted = true
		case hasStarted:
			return fmt.Errorf("%w: an operator has reverted the removal of this node", request.ErrNoChange)
		case state.Change == nil:
			err := op.applyStep(ctx, "leave", state, step, nil)
			hasLostRace := errors.Is(err, request.ErrChanging) || errors.Is(err, request.ErrStalePlan)
			if err != nil && !hasLostRace {
				return err
			}
			hasStarted = err == nil
		}

		if err := clock.Sleep(ctx, op.opts.Clock, decommissionPollInterval); err != nil {
			return fmt.Errorf("wait for the layout change, which continues (see henge layout): %w", context.Cause(ctx))
		}
	}
}

// applyStep starts a layout change that consists of one step, after the same checks as Apply. It stages and applies the
// step in one edit, so that a failure leaves nothing staged. recheck, if not nil, can reject the state that is edited.
func (op *Operator) applyStep(ctx context.Context, verb string, state *ring.State, step ring.Step, recheck func(*ring.State) error) error {
	staged, err := withOnlyStep(state, step)
	if err != nil {
		return err
	}
	plan, err := op.planStaged(ctx, staged)
	if err != nil {
		return err
	}
	if len(plan.Refusals) > 0 {
		return fmt.Errorf("%w: %s", request.ErrUnsafe, strings.Join(plan.Refusals, "; "))
	}

	return op.editLayout(ctx, verb, func(latest *ring.State) (*ring.State, error) {
		staged, err := withOnlyStep(latest, step)
		if err == nil && recheck != nil {
			err = recheck(latest)
		}
		if err != nil {
			return nil, err
		}
		return staged.Apply(plan.Hash)
	})
}

// withOnlyStep returns a copy of state in which step is the only staged step. It neither applies nor discards the steps
// of an operator.
func withOnlyStep(state *ring.State, step ring.Step) (*ring.State, error) {
	if len(withoutObsoleteSteps(state, nil).Staged) > 0 {
		return nil, fmt.Errorf("%w: other steps are staged; apply or discard them first (see henge layout)", request.ErrUnsafe)
	}

	staged := state.Clone()
	staged.Staged = []ring.Step{step}
	return staged.Seal()
}
