package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The timeout and polling interval for a layout change.
const (
	layoutChangeTimeout = 90 * time.Second
	layoutPollInterval  = 250 * time.Millisecond
)

// replaceNode kills n permanently and replaces it with the standby node. It follows the operator's procedure: start the
// new node, stage the layout change, apply it and wait for the rebalance to complete.
func (f *Field) replaceNode(ctx context.Context, n *cluster.Node, with string) error {
	if f.spare == nil || f.spare.Name != with || f.spare.Running() {
		return fmt.Errorf("%s is not an unused spare node", with)
	}

	f.updateNode(n, func(p *nodeState) {
		p.up = false
		p.member = false
	})
	if err := n.Kill(); err != nil {
		return err
	}
	if err := f.spare.Launch(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, layoutChangeTimeout)
	defer cancel()
	step := request.LayoutStep{Verb: ring.VerbReplace, Node: n.Name, With: with, Expel: true}
	err := f.retryOnMembers(ctx, func(ctx context.Context, c *client.Client) (bool, error) { return true, stageAndApply(ctx, c, step) })
	if err != nil {
		return err
	}

	// The rebalance is complete once no change is in progress and the layout has the new node instead of the old one.
	err = f.retryOnMembers(ctx, func(ctx context.Context, c *client.Client) (bool, error) {
		layout, err := c.Layout(ctx)
		return err == nil && layout.Change == nil && layoutHasNode(layout, with) && !layoutHasNode(layout, n.Name), err
	})
	if err != nil {
		return err
	}

	if err := f.spare.Ready(ctx); err != nil {
		return err
	}
	f.updateNode(f.spare, func(p *nodeState) {
		p.member = true
		p.up = true
	})
	return nil
}

func layoutHasNode(l request.Layout, name string) bool {
	return slices.ContainsFunc(l.Nodes, func(n request.LayoutNode) bool { return n.Name == name })
}

// retryOnMembers calls the given function on each serving member in turn, until a call returns true without an error or
// ctx is done.
func (f *Field) retryOnMembers(ctx context.Context, do func(context.Context, *client.Client) (bool, error)) error {
	var last error
	for {
		for _, n := range f.Members() {
			if !f.Serving(n) {
				continue
			}
			done, err := f.withClient(ctx, n, do)
			if done && err == nil {
				return nil
			}
			if err != nil {
				last = fmt.Errorf("%s: %w", n.Name, err)
			}
		}
		if !sleep(ctx, layoutPollInterval) {
			return errors.Join(context.Cause(ctx), last)
		}
	}
}

// adminTimeout bounds each attempt of retryOnMembers.
const adminTimeout = 5 * time.Second

func (f *Field) withClient(ctx context.Context, n *cluster.Node, do func(context.Context, *client.Client) (bool, error)) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	c, err := n.Client(client.Options{})
	if err != nil {
		return false, err
	}
	done, err = do(ctx, c)
	return done, errors.Join(err, c.Close())
}

// stageAndApply starts a layout change: it stages step unless something is already staged, and applies the resulting
// plan. It is safe to retry.
func stageAndApply(ctx context.Context, c *client.Client, step request.LayoutStep) error {
	layout, err := c.Layout(ctx)
	if err != nil {
		return err
	}
	if layout.Change != nil || layoutHasNode(layout, step.With) && !layoutHasNode(layout, step.Node) {
		return nil // an earlier attempt has already started the layout change
	}
	if len(layout.Staged) == 0 {
		if err := c.Stage(ctx, []request.LayoutStep{step}); err != nil {
			return err
		}
	}
	plan, err := c.Plan(ctx)
	if err != nil {
		return err
	}
	return c.Apply(ctx, plan.Hash)
}
