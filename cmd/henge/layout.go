package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func (a *app) layoutCommand() *cobra.Command {
	return withCommands(&cobra.Command{
		Use:   "layout",
		Short: "Add, remove and replace nodes, or change the replication factor",
		Long: `To change membership, stage one or more steps, review the plan and apply it. The cluster
rebalances while it continues to serve reads and writes.

A live node is decommissioned: it hands off its data before it leaves. A dead node is
expelled: the others re-replicate its data, and its data directory can never rejoin the
cluster.`,
		Example: `  henge layout stage add n4
  henge layout plan
  henge layout apply --wait`,
	}, a.layoutShow(), a.layoutStage(), a.layoutPlan(), a.layoutApply(), a.layoutWaitCommand(), a.layoutAmend(), a.layoutForce(),
		a.layoutActionCommand("unstage", "Remove all staged steps", "staged steps removed", (*client.Client).Unstage),
		a.layoutActionCommand("pause", "Pause the layout change", "layout change paused; continue with henge layout resume", (*client.Client).PauseChange),
		a.layoutActionCommand("resume", "Resume a paused layout change", "layout change resumed", (*client.Client).ResumeChange),
		a.layoutActionCommand("revert", "Cancel the layout change; partitions that have already moved stay",
			"reverting the layout change; partitions that have already moved stay, unless the replication factor was changing",
			(*client.Client).RevertChange),
	)
}

// layoutActionCommand builds a "henge layout" subcommand that takes no arguments, makes one client call and prints a
// confirmation message.
func (a *app) layoutActionCommand(name, short, done string, do func(*client.Client, context.Context) error) *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use: name, Short: short, Example: "  henge layout " + name, Args: noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		if err := do(c, ctx); err != nil {
			return fmt.Errorf("layout %s: %w", name, err)
		}
		return a.printDecision(done)
	})
}

// printDecision prints the confirmation of an administrative change.
func (a *app) printDecision(text string) error {
	return a.printResult(map[string]string{"decided": text}, text)
}

func (a *app) layoutShow() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:   "show",
		Short: "Show the nodes, staged steps and rebalancing progress",
		Long: `Shows the number of partitions on each node, and the staged steps. During a layout change it
also shows each node's progress, what the change is waiting for, and which nodes must stay
up. It takes about a second if some nodes do not respond.`,
		Example: `  henge layout show`,
		Args:    noArgs,
	}, fetchAndPrint(a, "layout", (*client.Client).LayoutProgress, output.Layout))
}

func (a *app) layoutPlan() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:     "plan",
		Short:   "Show what the staged steps would do",
		Example: `  henge layout plan`,
		Args:    noArgs,
	}, fetchAndPrint(a, "layout plan", (*client.Client).Plan, output.Plan))
}

type applyFlags struct {
	clusterFlags
	plan      string
	wait, yes bool
}

func (a *app) layoutApply() *cobra.Command {
	var f applyFlags
	cmd := f.withClient(&cobra.Command{
		Use:   "apply",
		Short: "Apply the staged steps",
		Long: `Shows the plan, asks for confirmation and starts the layout change. With --plan, it applies
only the plan that you reviewed, and does nothing if the staged steps have changed since.
With --wait, it shows progress until the change is complete; interrupting the command does
not stop the change.`,
		Example: `  henge layout apply --wait
  henge layout apply --plan 5f2c --yes`,
		Args: noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error { return a.runLayoutApply(ctx, c, &f) })
	flags := cmd.Flags()
	flags.StringVar(&f.plan, "plan", "", "apply only if the plan has this hash")
	flags.BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
	flags.BoolVar(&f.wait, "wait", false, "show progress until the change is complete")
	return cmd
}

func (a *app) runLayoutApply(ctx context.Context, c *client.Client, f *applyFlags) error {
	if err := a.checkCanPrompt(f.yes, "layout apply"); err != nil {
		return err
	}
	plan, err := c.Plan(ctx)
	if err != nil {
		return asReadError(fmt.Errorf("layout plan: %w", err))
	}

	// If --plan names another plan than the current one, nothing is shown, and Apply rejects it.
	hash := cmp.Or(f.plan, plan.Hash)
	if hash == plan.Hash && a.format != output.JSON {
		if err := output.Plan(a.std.out, plan); err != nil {
			return err
		}
	}
	if hash == plan.Hash && len(plan.Refusals) > 0 {
		return fmt.Errorf("layout apply: %w: %s", request.ErrUnsafe, strings.Join(plan.Refusals, "; "))
	}

	if err := a.confirm(f.yes, "layout apply", "apply this plan? [y/N] ", "yes", "y"); err != nil {
		return err
	}
	if err := c.Apply(ctx, hash); err != nil {
		return fmt.Errorf("layout apply: %w", err)
	}

	if f.wait {
		_, done, err := a.waitForChange(ctx, c, plan.Document, plan.Steps)
		if done != "" {
			err = errors.Join(err, a.printDecision(done))
		}
		return err
	}
	return a.printDecision("layout change started; follow it with henge layout wait. Do not switch off any node until it is complete.")
}

// completeNode completes arguments with member names.
func (t *clusterFlags) completeNode(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return t.completeFromStatus(cmd, func(s request.Status) []string {
		var names []string
		for _, m := range s.Members {
			names = append(names, m.Name)
		}
		return names
	})
}

func (a *app) layoutStage() *cobra.Command {
	const node = "a node name or ID"
	var verbs []*cobra.Command
	for _, s := range []*stageCommand{
		{verb: ring.VerbAdd, use: "add NODE", short: "Add a node that was started with --join", args: []string{node}, canSetPlacement: true},
		{verb: ring.VerbRemove, use: "remove NODE", short: "Decommission a member, or expel a dead one", args: []string{node}, canExpel: true},
		{verb: ring.VerbReplace, use: "replace NODE NEW", short: "Replace a member with a new node", args: []string{node, "the new node's name or ID"}, canExpel: true, canSetPlacement: true},
		{verb: ring.VerbSet, use: "set NODE", short: "Change a member's weight or zone", args: []string{node}, canSetPlacement: true},
	} {
		verbs = append(verbs, s.buildCommand(a))
	}
	verbs = append(verbs, a.layoutStageReplicas())
	return withCommands(&cobra.Command{Use: "stage", Short: "Stage a step of a layout change: add, remove, replace, set or replicas"}, verbs...)
}

func (a *app) layoutStageReplicas() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:   "replicas N",
		Short: "Change the replication factor",
		Long: `Changes the number of copies of each key. The cluster needs at least N members, so stage new
nodes before this step, and removals after it. The plan shows the disk use and the tolerated
failures. Reverting the change returns every partition to the old factor, which can mean
copying partitions again.

The step is rejected if a default r or w exceeds N, or would be a minority in a linearizable
bucket. If the cluster has such a bucket, lowering N makes the remaining replicas read all
their data once, and rewrite that bucket's keys. The first get or backup of each of those keys
then costs as much as a write.`,
		Example: "  henge layout stage replicas 3",
		Args:    exactArgs("the replication factor"), ValidArgsFunction: cobra.NoFileCompletions,
	}, func(ctx context.Context, c *client.Client, args []string) error {
		n, err := strconv.Atoi(args[0])
		if err != nil || n < 1 {
			return usageErrorf("replication factor %q: want a number, 1 or more", args[0])
		}
		return a.stageStep(ctx, c, request.LayoutStep{Verb: ring.VerbReplicas, Replicas: n}, args[0])
	})
}

// stageStep stages one step. arg is the command's argument, for the error.
func (a *app) stageStep(ctx context.Context, c *client.Client, step request.LayoutStep, arg string) error {
	if err := c.Stage(ctx, []request.LayoutStep{step}); err != nil {
		return fmt.Errorf("layout stage %s %s: %w", step.Verb, arg, err)
	}
	return a.printDecision("staged; next: henge layout plan, then henge layout apply")
}

// stageCommand is one subcommand of "layout stage".
type stageCommand struct {
	clusterFlags
	verb            ring.Verb
	use, short      string
	args            []string
	canExpel        bool // accepts --expel
	canSetPlacement bool // accepts --weight and --zone

	expel  bool
	weight int
	zone   string
}

func (s *stageCommand) buildCommand(a *app) *cobra.Command {
	cmd := s.withClient(&cobra.Command{
		Use: s.use, Short: s.short, Args: exactArgs(s.args...), ValidArgsFunction: s.completeNode,
		Example: map[ring.Verb]string{
			ring.VerbAdd: "  henge layout stage add n4", ring.VerbRemove: "  henge layout stage remove n1 --expel",
			ring.VerbReplace: "  henge layout stage replace n1 n5", ring.VerbSet: "  henge layout stage set n2 --weight 200",
		}[s.verb],
	}, func(ctx context.Context, c *client.Client, args []string) error { return s.run(ctx, a, c, args) })
	if s.canExpel {
		cmd.Flags().BoolVar(&s.expel, "expel", false, "the node is dead: do not wait for its data, and never let it rejoin")
	}
	if s.canSetPlacement {
		cmd.Flags().IntVar(&s.weight, "weight", 0, "relative share of the partitions: 1 to 1000, normally 100")
		cmd.Flags().StringVar(&s.zone, "zone", "", "failure domain, such as a rack")
	}
	return cmd
}

func (s *stageCommand) run(ctx context.Context, a *app, c *client.Client, args []string) error {
	step := request.LayoutStep{Verb: s.verb, Node: args[0], Expel: s.expel, Weight: s.weight}
	if len(args) > 1 {
		step.With = args[1]
	}
	isWeightValid := 1 <= s.weight && s.weight <= 1000
	if s.canSetPlacement && s.isSet("weight") && !isWeightValid {
		return usageErrorf("--weight %d: want 1 to 1000", s.weight)
	}
	if s.canSetPlacement && s.isSet("zone") {
		step.Zone = &s.zone
	}
	if s.verb == ring.VerbSet && step.Weight == 0 && step.Zone == nil {
		return usageErrorf("layout stage set needs --weight or --zone")
	}
	return a.stageStep(ctx, c, step, args[0])
}

func (a *app) layoutAmend() *cobra.Command {
	var f clusterFlags
	var with string
	cmd := f.withClient(&cobra.Command{
		Use:   "amend NODE",
		Short: "Continue a layout change without a permanently lost node",
		Long: `Continues the current layout change without a node that is permanently lost. Its partitions
go to the other nodes, or to the new node named by --with. A joining node that does not
serve any partition yet is dropped automatically after it has been unresponsive for five
minutes (the setting silent_ms).`,
		Example: "  henge layout amend n5\n  henge layout amend n5 --with n6",
		Args:    exactArgs("the name or ID of the lost node"), ValidArgsFunction: f.completeNode,
	}, func(ctx context.Context, c *client.Client, args []string) error {
		if err := c.AmendChange(ctx, args[0], with); err != nil {
			return fmt.Errorf("layout amend %s: %w", args[0], err)
		}

		// Amending does not resume a paused change.
		layout, err := c.Layout(ctx)
		switch {
		case err != nil: // the amendment has been decided, so the command must not fail
			return a.printDecision(fmt.Sprintf("the layout change no longer waits for %s; cannot check whether it is paused: %v", args[0], err))
		case layout.Change != nil && layout.Change.Paused:
			return a.printDecision("the layout change no longer waits for " + args[0] + ", but it is paused: to continue, run henge layout resume")
		}
		return a.printDecision("the layout change continues without " + args[0])
	})
	cmd.Flags().StringVar(&with, "with", "", "name or ID of a new node that replaces the lost one")
	return cmd
}

// forceWarning is shown in the help text of "layout force" and before its confirmation prompt.
const forceWarning = `This declares a majority of the voters lost, bypassing consensus. It can lose data:
- Acknowledged writes that only the lost nodes hold are lost with them.
- Layout, bucket and settings changes that only the lost nodes know are discarded. If those
  nodes return, henge status lists the changes, and stored values are merged.
- If the lost nodes are still running and are also forced, one side's writes are lost.
Use it only if the nodes are permanently lost. If they are merely down, start them instead.`

type forceFlags struct {
	clusterFlags
	lost []string
	yes  string
}

func (a *app) layoutForce() *cobra.Command {
	var f forceFlags
	cmd := f.withClient(&cobra.Command{
		Use:   "force",
		Short: "Recover from the permanent loss of a majority",
		Long: forceWarning + `

You must confirm by typing the cluster ID. The lost nodes remain members but no longer vote,
so replace or remove them next. The command fails if a majority is reachable. henge status
permanently records that the layout was forced.`,
		Example: `  henge layout force --lost n2,n3
  henge layout stage replace n2 n4 --expel`,
		Args: noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error { return a.runLayoutForce(ctx, c, &f) })
	flags := cmd.Flags()
	flags.StringSliceVar(&f.lost, "lost", nil, "names or IDs of the lost nodes")
	flags.StringVar(&f.yes, "yes-i-lost", "", "the cluster ID, to confirm without a prompt")
	return cmd
}

func (a *app) runLayoutForce(ctx context.Context, c *client.Client, f *forceFlags) error {
	if len(f.lost) == 0 {
		return usageErrorf("layout force needs --lost and the names of the lost nodes")
	}
	if a.format == output.JSON && f.yes == "" {
		return usageErrorf("layout force requires confirmation: with --output json, pass --yes-i-lost with the cluster ID")
	}

	// The confirmation is the cluster ID, so that the command cannot be run on the wrong cluster by habit.
	if f.yes == "" {
		s, err := c.Status(ctx)
		if err != nil {
			return asReadError(fmt.Errorf("status: %w", err))
		}
		question := fmt.Sprintf("%s\n\nto declare %s lost, type the cluster ID (%s): ", forceWarning, strings.Join(f.lost, ", "), s.Cluster)
		if err := a.confirm(false, "layout force", question, s.Cluster); err != nil {
			return err
		}
		f.yes = s.Cluster
	}

	if err := c.ForceLayout(ctx, f.lost, f.yes); err != nil {
		return fmt.Errorf("layout force: %w", err)
	}
	return a.printDecision("forced: " + strings.Join(f.lost, ", ") + " can no longer vote; replace or remove them with henge layout stage, and never force the other side as well")
}
