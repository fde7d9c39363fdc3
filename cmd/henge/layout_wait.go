package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// layoutPollInterval is short enough for a live display. Each poll costs one small request to every member.
const layoutPollInterval = 500 * time.Millisecond

func (a *app) layoutWaitCommand() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:   "wait",
		Short: "Show rebalancing progress until the layout change is complete",
		Long: `Shows the progress of the current layout change until it is complete, like layout apply
--wait, and returns immediately if there is none. Interrupting the command does not stop the
change. With --output json, it prints the final layout.`,
		Example: `  henge layout wait`,
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		layout, err := c.Layout(ctx)
		if err != nil {
			return asReadError(fmt.Errorf("layout: %w", err))
		}
		done := "no layout change in progress"
		var revertErr error
		if layout.Change != nil {
			if layout, done, err = a.waitForChange(ctx, c, previousState(layout.Document), layout.Change.Steps); err != nil && done == "" {
				return err
			}
			revertErr = err
		}
		return errors.Join(revertErr, a.printResult(layout, done))
	})
}

// waitForChange shows the progress of a layout change (rebalance) until it ends. The change consists of the given
// membership steps, and was applied to the given version of the cluster state. Failed polls are retried, because the
// polled node may itself be leaving the cluster.
//
// It returns the final layout and a summary. If any step was reverted, it returns both a summary and an error.
func (a *app) waitForChange(ctx context.Context, c *client.Client, from ring.Name, steps []request.LayoutStep) (request.Layout, string, error) {
	var departing []request.ChangeNode
	var latest atomic.Pointer[request.ChangeStatus]
	display := a.startProgress(func() []progressLine { return changeProgress(latest.Load()) })
	defer display.finish()

	ticker := time.NewTicker(layoutPollInterval)
	defer ticker.Stop()
	lastWarning := time.Now()
	for {
		layout, err := c.LayoutProgress(ctx)
		switch {
		case err == nil && layout.Document.Compare(from) <= 0: // the polled node has not seen the layout change yet
		case err == nil && layout.Change == nil:
			text, revertErr := summarizeChange(layout, steps, departing)
			if revertErr != nil {
				revertErr = exit.With(exit.Conflict, fmt.Errorf("the layout change ended, but some steps were not completed: %w", revertErr))
			}
			return layout, text, revertErr
		case err == nil:
			steps = layout.Change.Steps // an operator may have amended the change
			departing = departingNodes(layout.Change)
			from = previousState(layout.Document) // from now on, ignore responses with an older cluster state
			if latest.Swap(layout.Change) == nil {
				display.refresh()
			}
		case ctx.Err() != nil:
			return layout, "", fmt.Errorf("the layout change continues in the background: %w", context.Cause(ctx))
		case time.Since(lastWarning) >= logInterval:
			display.printAbove(fmt.Sprintf("cannot get the progress of the layout change: %v; retrying", err))
			lastWarning = time.Now()
		}

		select {
		case <-ctx.Done():
			return layout, "", fmt.Errorf("the layout change continues in the background: %w", context.Cause(ctx))
		case <-ticker.C:
		}
	}
}

// previousState returns the cluster state version just before n. waitForChange ignores versions up to and including the
// version that it is given, so callers use this to make it accept n itself.
func previousState(n ring.Name) ring.Name {
	n.Version--
	return n
}

func departingNodes(c *request.ChangeStatus) []request.ChangeNode {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n request.ChangeNode) bool { return n.Going == "" })
}

// summarizeChange describes the result of each step of a finished layout change, and returns an error that lists the
// steps that did not take effect, for example after a revert. Nodes in departing are matched by ID, because a
// replacement may reuse their name.
func summarizeChange(l request.Layout, steps []request.LayoutStep, departing []request.ChangeNode) (text string, revertErr error) {
	departed := func(id ring.NodeID) bool {
		return slices.ContainsFunc(departing, func(n request.ChangeNode) bool { return n.ID == id })
	}
	isMember := func(name string, wantDeparted bool) bool {
		seen := slices.ContainsFunc(departing, func(n request.ChangeNode) bool { return n.Name == name })
		return slices.ContainsFunc(l.Nodes, func(n request.LayoutNode) bool {
			return (n.Name == name || n.ID.String() == name) && (!seen || departed(n.ID) == wantDeparted)
		})
	}

	var results []string
	recordFailure := func(result string) {
		results = append(results, result)
		revertErr = errors.Join(revertErr, errors.New(result))
	}
	checkJoined := func(name string) {
		if isMember(name, false) {
			results = append(results, name+" is a member")
		} else {
			recordFailure(name + " did not become a member")
		}
	}

	for _, s := range steps {
		switch s.Verb {
		case ring.VerbAdd:
			checkJoined(s.Node)
		case ring.VerbRemove, ring.VerbReplace:
			switch {
			case isMember(s.Node, true):
				recordFailure(s.Node + " is still a member")
			case s.Expel:
				results = append(results, s.Node+" was expelled")
			default:
				results = append(results, s.Node+" may be switched off")
			}
			if s.With != "" {
				checkJoined(s.With)
			}
		case ring.VerbReplicas:
			if i := slices.IndexFunc(l.Replicas, func(set []int) bool { return len(set) != s.Replicas }); i >= 0 {
				recordFailure(fmt.Sprintf("the number of replicas is %d, not %d", len(l.Replicas[i]), s.Replicas))
			} else {
				results = append(results, fmt.Sprintf("the replication factor is %d", s.Replicas))
			}
		case ring.VerbSet:
		}
	}

	text = fmt.Sprintf("complete: cluster state version %d", l.Document.Version)
	if len(results) > 0 {
		text += "; " + strings.Join(results, ", ")
	}
	return text, revertErr
}

// changeProgress returns the progress lines of a layout change: the total, one line per node, and what the change is
// waiting for.
func changeProgress(c *request.ChangeStatus) []progressLine {
	if c == nil {
		return nil
	}
	lines := []progressLine{{"change", int64(c.Phases[ring.PhaseSteady]), int64(c.Partitions), output.ChangeText(c)}}
	for _, n := range c.Nodes {
		s := progressLine{n.Name, int64(n.Done), int64(n.Partitions), output.NodeText(n)}
		if n.Bytes > 0 {
			s.done = n.Moved
			s.total = n.Bytes
		}
		if n.Partitions > 0 || n.Silent {
			lines = append(lines, s)
		}
	}
	for _, reason := range c.Waiting {
		lines = append(lines, progressLine{text: reason})
	}
	return lines
}
