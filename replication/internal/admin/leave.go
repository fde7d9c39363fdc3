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
	if _, err := op.clusterState(); err != nil {
		return err
	}
	op.catchUpWithMembers(ctx) // an operator may just have added this node again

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
			err := op.startRemoval(ctx, state)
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

// startRemoval starts a layout change that removes this node, after the same checks as Apply. It stages and applies
// the step in one edit, so that a failure leaves nothing staged.
func (op *Operator) startRemoval(ctx context.Context, state *ring.State) error {
	staged, err := op.withOwnRemoval(state)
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

	return op.editLayout(ctx, "leave", func(latest *ring.State) (*ring.State, error) {
		staged, err := op.withOwnRemoval(latest)
		if err != nil {
			return nil, err
		}
		return staged.Apply(plan.Hash)
	})
}

// withOwnRemoval returns a copy of state in which the removal of this node is the only staged step. It neither applies
// nor discards the steps of an operator.
func (op *Operator) withOwnRemoval(state *ring.State) (*ring.State, error) {
	if len(withoutObsoleteSteps(state, nil).Staged) > 0 {
		return nil, fmt.Errorf("%w: other steps are staged; apply or discard them first (see henge layout)", request.ErrUnsafe)
	}

	staged := state.Clone()
	staged.Staged = []ring.Step{{Verb: ring.VerbRemove, Node: op.self, Going: ring.Leaves}}
	return staged.Seal()
}
