package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file simulates an operator, who makes one layout change at a time, retries it until it is accepted, and waits
// for it to complete.

// layoutChangeTimeout limits how long a layout change may take after all faults have ended.
const layoutChangeTimeout = 15 * time.Minute

// operatorInterval is the time between the operator's retries and status checks.
const operatorInterval = 2 * time.Second

// How long a permanently failed member may block a layout change (rebalance) before the simulated operator makes the
// change continue without it. The longer delay is for runs that test whether the cluster does so automatically
// (InterruptSilent).
const (
	amendDelay     = 20 * time.Second
	autoAmendDelay = 6 * time.Minute
)

// startChange runs a layout change in the background. It registers the change first, so that AwaitStableLayout waits for
// it even if its goroutine has not run yet.
func (l *Lab) startChange(change func()) {
	done := make(chan struct{})
	l.changesMu.Lock()
	l.changesDone = append(l.changesDone, done)
	l.changesMu.Unlock()

	l.background.Go(func() {
		defer close(done)
		change()
	})
}

// runLayoutChange performs the layout change s, unless an earlier change has made it impossible. It returns when the
// change is complete and permanently failed members have been removed, or when the lab closes.
func (l *Lab) runLayoutChange(s Step) {
	ctx := l.ctx
	node, spare := l.Node(s.Node), l.Node(s.To)
	if s.Do == ChangeAdd {
		node, spare = nil, node
	}
	if s.Do == ChangeSwap && node.isMember() {
		node.prepareExpulsion(s.Return)
	}
	select {
	case l.changeSem <- struct{}{}:
		defer func() { <-l.changeSem }()
	case <-ctx.Done():
		return
	}
	if !l.canApplyChange(s) {
		l.Sometimes.Saw("a layout change was skipped because of an earlier one")
		l.finishChange(ctx, amendDelay)
		return
	}
	if spare != nil {
		spare.setMembership(true, false)
		if err := spare.Start(ctx); err != nil {
			l.recordAsyncError(fmt.Errorf("%v: %w", s, err))
			return
		}
	}
	if s.Do == ChangeGo {
		node.setMembership(true, true)
	}
	amendAfter := amendDelay
	if s.Interruption == InterruptSilent {
		amendAfter = autoAmendDelay
	}
	if !l.applyWithRetry(ctx, layoutStepFor(s)) {
		return
	}
	var returning sync.WaitGroup
	if s.Return != "" {
		returning.Go(func() { l.returnExpelled(ctx, s) })
	}
	if l.interruptChange(ctx, s) && l.finishChange(ctx, amendAfter) {
		l.Sometimes.Saw("a layout change completed: " + string(s.Do))
	}
	returning.Wait()
}

// changeMembers performs a ChangeMembers step. It omits the nodes that an earlier, reverted change has left in another
// state than the plan expected, and keeps as many members as a key has replicas, because the cluster rejects fewer.
func (l *Lab) changeMembers(s Step) {
	ctx := l.ctx
	select {
	case l.changeSem <- struct{}{}:
		defer func() { <-l.changeSem }()
	case <-ctx.Done():
		return
	}

	leaving := slices.DeleteFunc(slices.Clone(s.Leaving), func(name string) bool { return !l.Node(name).isMember() })
	members := len(l.Members())
	setsReplicas := s.Replicas != 0 && s.Replicas <= members+len(s.Joining)
	needed := min(members, l.ReplicationFactor())
	if setsReplicas {
		needed = s.Replicas
	}
	leaving = leaving[:min(len(leaving), members+len(s.Joining)-needed)]

	// Each joining node replaces a leaving one, while there are any.
	var steps []henge.LayoutStep
	for _, name := range s.Joining {
		l.Node(name).setMembership(true, false)
		if err := l.Node(name).Start(ctx); err != nil {
			l.recordAsyncError(fmt.Errorf("%v: %w", s, err))
			return
		}

		step := henge.LayoutStep{Verb: ring.VerbAdd, Node: name}
		if len(leaving) > 0 {
			step = henge.LayoutStep{Verb: ring.VerbReplace, Node: leaving[0], With: name}
			leaving = leaving[1:]
		}
		steps = append(steps, step)
	}
	for _, name := range leaving {
		steps = append(steps, henge.LayoutStep{Verb: ring.VerbRemove, Node: name})
	}
	if setsReplicas {
		steps = append(steps, henge.LayoutStep{Verb: ring.VerbReplicas, Replicas: s.Replicas})
	}

	if len(steps) > 0 && l.applyWithRetry(ctx, steps...) && l.interruptChange(ctx, s) && l.finishChange(ctx, amendDelay) {
		l.Sometimes.Saw("a layout change completed: " + string(s.Do))
	}
}

// ReplicationFactor returns the cluster's replication factor at the end of the last layout change.
func (l *Lab) ReplicationFactor() int { return cmp.Or(int(l.replicas.Load()), l.opts.Replicas) }

// canApplyChange reports whether the layout change s is possible with the current members.
func (l *Lab) canApplyChange(s Step) bool {
	node := l.Node(s.Node)
	switch s.Do { // only layout changes get here
	case ChangeAdd:
		return !node.isMember() && !node.isLost()
	case ChangeGo:
		return node.isMember() && len(l.Members()) > 4
	default: // ChangeSwap: prepareExpulsion has already marked the node to replace as permanently failed
		to := l.Node(s.To)
		return node.isLost() && l.isInLayout(node) && !to.isMember() && !to.isLost()
	}
}

// layoutStepFor converts the fault plan step s to the membership change that the operator submits to the cluster.
func layoutStepFor(s Step) henge.LayoutStep {
	step := henge.LayoutStep{Verb: ring.VerbAdd, Node: s.Node}
	switch s.Do { // only layout changes get here
	case ChangeGo:
		step.Verb = ring.VerbRemove
	case ChangeSwap:
		step.Verb, step.With, step.Expel = ring.VerbReplace, s.To, true
	}
	return step
}

// finishChange waits for the current layout change to complete. If a permanently failed node blocks the change for
// longer than amendAfter, it makes the change continue without that node. It then stops the nodes that have left the
// layout and expels permanently failed members. It returns false if the lab was closed.
func (l *Lab) finishChange(ctx context.Context, amendAfter time.Duration) bool {
	for began := time.Now(); !l.isLayoutStable(); {
		if !sleep(ctx, operatorInterval) {
			return false
		}
		if time.Since(began) > amendAfter {
			l.amendLostNodes(ctx)
		}
	}
	for _, n := range l.Members() {
		if p := n.Process(); p != nil && l.isInLayout(n) {
			l.replicas.Store(int64(p.Status(ctx).Replicas))
			break
		}
	}

	var lost *Node
	for _, n := range l.nodes {
		member := l.isInLayout(n)
		switch {
		case n.isLost():
			if member {
				lost = n
			}
		case !member && n.isMember():
			n.setMembership(false, true)
			n.stop()
		case member:
			n.setMembership(true, false)
		}
	}
	if lost == nil {
		return true
	}
	l.Sometimes.Saw("a permanently failed node was removed later")
	return l.applyWithRetry(ctx, henge.LayoutStep{Verb: ring.VerbRemove, Node: lost.name, Expel: true}) && l.finishChange(ctx, amendDelay)
}

// amendLostNodes tries to drop each permanently failed node from the current layout change, through any member that
// accepts the request.
func (l *Lab) amendLostNodes(ctx context.Context) {
	for _, dead := range l.nodes {
		for _, n := range l.Members() {
			if p := n.Process(); p != nil && dead.isLost() && l.isInLayout(dead) && l.amendChange(ctx, p, dead) == nil {
				break
			}
		}
	}
}

func (l *Lab) amendChange(ctx context.Context, p *henge.Node, dead *Node) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := p.AmendChange(ctx, dead.name, "")
	l.Sometimes.SawIf(err == nil, "a layout change was amended")
	return err
}

// isInLayout reports whether the cluster's layout includes n. It consults the first running member, assuming that all
// members have the same cluster state.
func (l *Lab) isInLayout(n *Node) bool {
	for _, m := range l.Members() {
		if p := m.Process(); p != nil {
			return slices.ContainsFunc(p.Layout().Nodes, func(node request.LayoutNode) bool { return node.Name == n.name })
		}
	}
	return n.isMember() || n.isLost() // no running member can be queried for the layout, so use the lab's record of n's membership
}

// applyWithRetry starts a layout change that consists of the given steps, retrying until a member accepts it. It returns
// false if the lab was closed.
func (l *Lab) applyWithRetry(ctx context.Context, steps ...henge.LayoutStep) bool {
	return l.retryOnAnyNode(ctx, func(ctx context.Context, p *henge.Node) bool { return l.applyLayoutStep(ctx, p, steps...) == nil })
}

// retryOnAnyNode calls the given function on each serving node in turn until it returns true. It returns false if ctx
// is done first.
func (l *Lab) retryOnAnyNode(ctx context.Context, do func(context.Context, *henge.Node) bool) bool {
	for try := 0; ; try++ {
		// Like an operator, prefer the nodes that can reach most others.
		first := try % len(l.nodes)
		nodes := slices.Concat(l.nodes[first:], l.nodes[:first])
		slices.SortStableFunc(nodes, func(a, b *Node) int { return l.countCutLinks(a) - l.countCutLinks(b) })

		for _, n := range nodes {
			if p := n.Process(); p != nil && n.Serving() && do(ctx, p) {
				return true
			}
		}
		if !sleep(ctx, operatorInterval) {
			return false
		}
		l.Sometimes.Saw("a layout change was retried")
	}
}

func (l *Lab) countCutLinks(n *Node) (count int) {
	for _, other := range l.Members() {
		if _, isUp := l.Net.Good(n.name, other.name); !isUp {
			count++
		}
	}
	return count
}

// applyLayoutStep starts a layout change through node, by staging its steps and applying the resulting plan. If an
// earlier attempt left steps staged, it applies those.
func (l *Lab) applyLayoutStep(ctx context.Context, node *henge.Node, steps ...henge.LayoutStep) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	layout, step := node.Layout(), steps[0]
	if layout.Change != nil {
		if slices.ContainsFunc(layout.Change.Steps, func(s henge.LayoutStep) bool { return s.Verb == step.Verb }) {
			return nil // only one layout change runs at a time, so the change in progress was started by our earlier attempt
		}
		return errors.New("another layout change is in progress")
	}

	// An attempt that timed out may have started the change, which may be complete by now.
	isListed := slices.ContainsFunc(layout.Nodes, func(n request.LayoutNode) bool { return n.Name == step.Node })
	isDone := isListed == (step.Verb == ring.VerbAdd)
	if step.Verb == ring.VerbReplicas {
		isDone = node.Status(ctx).Replicas == step.Replicas
	}
	if len(layout.Nodes) > 0 && isDone {
		return nil
	}

	if len(layout.Staged) == 0 {
		if err := node.Stage(ctx, steps...); err != nil {
			return err
		}
	}
	plan, err := node.Plan(ctx)
	if err != nil {
		return err
	}
	return node.Apply(ctx, plan.Hash)
}

// isLayoutStable reports whether all members are running and have the same cluster state, with no layout change in
// progress or about to begin.
func (l *Lab) isLayoutStable() bool {
	var version ring.Name
	for _, n := range l.Members() {
		p := n.Process()
		if p == nil {
			return false
		}
		layout := p.Layout()
		if layout.Change != nil || (version != ring.Name{} && version != layout.Document) {
			return false
		}
		version = layout.Document
	}
	return len(l.pendingJoins()) == 0
}

// AwaitStableLayout waits until all requested layout changes are complete.
func (l *Lab) AwaitStableLayout(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, layoutChangeTimeout)
	defer cancel()

	l.changesMu.Lock()
	requested := l.changesDone
	l.changesMu.Unlock()
	for _, done := range requested {
		select {
		case <-done:
		case <-ctx.Done():
			return fmt.Errorf("layout change did not complete: %w: %s", ctx.Err(), l.describeLayouts())
		}
	}

	for !l.isLayoutStable() {
		if !sleep(ctx, operatorInterval) {
			return fmt.Errorf("members did not converge on a stable layout: %w: %s", ctx.Err(), l.describeLayouts())
		}
	}
	return nil
}

// describeLayouts returns each member's cluster state version and what its layout change is waiting for, for error
// messages.
func (l *Lab) describeLayouts() string {
	lines := l.pendingJoins()
	for _, n := range l.Members() {
		p := n.Process()
		if p == nil {
			lines = append(lines, n.name+" is not running")
			continue
		}
		ctx, cancel := context.WithTimeout(l.ctx, 10*time.Second)
		layout := p.LayoutProgress(ctx)
		cancel()
		line := fmt.Sprintf("%s has cluster state %v", n.name, layout.Document)
		if layout.Change != nil {
			line += fmt.Sprintf(", with a layout change waiting for %q", layout.Change.Waiting)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}
