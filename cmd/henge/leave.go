package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

type leaveFlags struct {
	clusterFlags
	allowFewerCopies bool
}

func (a *app) leaveCommand() *cobra.Command {
	var f leaveFlags
	cmd := f.withClient(&cobra.Command{
		Use:   "leave NODE...",
		Short: "Decommission running nodes, and wait until they may be switched off",
		Long: `Makes the given nodes hand over their data and leave the cluster, without asking for
confirmation. Run it before you scale down. It first waits for a layout change in progress,
and fails if other steps are staged. Interrupting the command does not stop a removal that
has started; run it again to wait for that.

The command also fails if a default r or w exceeds the number of members that would remain.`,
		Example: `  henge leave henge-3 henge-4
  henge leave henge-1 henge-2 --allow-fewer-copies`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return fmt.Errorf("%s takes the names or IDs of nodes", cmd.CommandPath())
			}
			return nil
		},
		ValidArgsFunction: f.completeNode,
	}, func(ctx context.Context, c *client.Client, names []string) error {
		if err := a.runLeave(ctx, c, &f, names); err != nil {
			return fmt.Errorf("leave: %w", err)
		}
		return a.printDecision(humanize.List(names) + " may be switched off")
	})
	cmd.Flags().BoolVar(&f.allowFewerCopies, "allow-fewer-copies", false, "leave even if fewer members remain than the replication factor; the copies return when the cluster grows")
	return cmd
}

func (a *app) runLeave(ctx context.Context, c *client.Client, f *leaveFlags, names []string) error {
	layout, err := c.Layout(ctx)
	if err != nil {
		return asReadError(err)
	}
	leaving, err := findLeavingNodes(layout, names)
	if err != nil {
		return err
	}

	// Each pass starts the removal or waits for a layout change, which may be another one.
	for hasStarted := false; ; {
		leaving = slices.DeleteFunc(leaving, func(n request.LayoutNode) bool {
			return !slices.ContainsFunc(layout.Nodes, func(member request.LayoutNode) bool { return member.ID == n.ID })
		})
		if len(leaving) == 0 {
			return a.waitForVoters(ctx, c, layout.Document)
		}
		if hasStarted {
			return fmt.Errorf("%w: %s is still a member, because the removal was reverted", request.ErrNoChange, leaving[0].Name)
		}

		before := previousState(layout.Document)
		if layout.Change == nil {
			before, err = f.startRemoval(ctx, c, layout, leaving)
			hasStarted = err == nil
			if errors.Is(err, request.ErrChanging) {
				before = layout.Document
			} else if err != nil {
				return err
			}
		}

		// A summary means that the change has ended. The next pass checks its outcome.
		var summary string
		layout, summary, err = a.waitForChange(ctx, c, before, nil)
		if summary == "" {
			return err
		}
	}
}

// waitForVoters waits until half of the remaining voters have the given cluster state, as Node.Leave does. Until then,
// the cluster may be able to learn of the removal only from the nodes that have left.
func (a *app) waitForVoters(ctx context.Context, c *client.Client, final ring.Name) error {
	display := a.startProgress(func() []progressLine { return nil })
	defer display.finish()

	lastWarning := time.Now()
	for {
		view, err := c.View(ctx)
		if err == nil && haveVotersAdopted(view, final) {
			return nil
		}
		reason := cmp.Or(err, errors.New("the remaining members have not confirmed the removal"))
		if time.Since(lastWarning) >= logInterval {
			display.printAbove(fmt.Sprintf("%v; retrying", reason))
			lastWarning = time.Now()
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("%w, so keep the nodes running: %w", reason, context.Cause(ctx))
		case <-time.After(layoutPollInterval):
		}
	}
}

func haveVotersAdopted(view request.View, final ring.Name) bool {
	hasAdopted := make(map[ring.NodeID]bool)
	for _, n := range view.Nodes {
		hasAdopted[n.ID] = n.Status != nil && n.Status.Document.Compare(final) >= 0
	}
	if len(view.Nodes) == 0 || !hasAdopted[view.Nodes[0].ID] {
		return false // its list of voters is out of date
	}

	voters := slices.DeleteFunc(slices.Clone(view.Nodes[0].Status.Members), func(m request.MemberStatus) bool { return !m.Votes })
	informed := slices.DeleteFunc(slices.Clone(voters), func(m request.MemberStatus) bool { return !hasAdopted[m.ID] })
	return 2*len(informed) >= len(voters)
}

// findLeavingNodes returns the members with the given names or IDs. It skips nodes that have already left.
func findLeavingNodes(layout request.Layout, names []string) (leaving []request.LayoutNode, err error) {
	for _, name := range names {
		found := slices.DeleteFunc(slices.Clone(layout.Nodes), func(n request.LayoutNode) bool { return n.Name != name && n.ID.String() != name })
		switch {
		case len(found) > 1:
			return nil, usageErrorf("%d members are named %q; specify one by its id", len(found), name)
		case len(found) == 0 && !slices.Contains(slices.Concat(layout.Left, layout.LeftNames), name):
			return nil, fmt.Errorf("%w: no member is named %q", request.ErrNoNode, name)
		case len(found) == 1 && !slices.Contains(leaving, found[0]):
			leaving = append(leaving, found[0])
		}
	}
	return leaving, nil
}

// startRemoval stages and applies the removal of the nodes, and returns the cluster state on which it was planned.
func (f *leaveFlags) startRemoval(ctx context.Context, c *client.Client, layout request.Layout, leaving []request.LayoutNode) (ring.Name, error) {
	// An interrupted run of this command may have left its own steps staged.
	isOtherStep := func(s request.LayoutStep) bool {
		return s.Verb != ring.VerbRemove || s.Expel || !slices.ContainsFunc(leaving, func(n request.LayoutNode) bool { return n.Name == s.Node })
	}
	errOtherSteps := fmt.Errorf("%w: other steps are staged; apply or discard them first (see henge layout show)", request.ErrUnsafe)
	if slices.ContainsFunc(layout.Staged, isOtherStep) {
		return ring.Name{}, errOtherSteps
	}

	var steps []request.LayoutStep
	for _, n := range leaving {
		steps = append(steps, request.LayoutStep{Verb: ring.VerbRemove, Node: n.ID.String(), AllowFewerCopies: f.allowFewerCopies})
	}
	if err := c.Stage(ctx, steps); err != nil {
		return ring.Name{}, err
	}

	plan, err := c.Plan(ctx)
	switch {
	case err != nil:
	case slices.ContainsFunc(plan.Steps, isOtherStep):
		return ring.Name{}, errOtherSteps
	case len(plan.Refusals) > 0:
		err = fmt.Errorf("%w: %s", request.ErrUnsafe, strings.Join(plan.Refusals, "; "))
	default:
		err = c.Apply(ctx, plan.Hash)
	}
	if err != nil {
		// Staged steps would keep the cluster from adding and removing members by itself.
		return ring.Name{}, errors.Join(err, c.Unstage(context.WithoutCancel(ctx)))
	}
	return plan.Document, nil
}
