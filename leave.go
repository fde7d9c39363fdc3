package henge

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hengedb/henge/replication/request"
)

// LeaveOptions configure [Node.LeaveWith]. See [request.LeaveOptions] for its fields.
type LeaveOptions = request.LeaveOptions

// Leave decommissions this node: it hands its data to the other members, and returns once its directory is no longer
// needed. Call it before [Node.Drain] when you scale down, but not for a restart. The node serves requests meanwhile.
// If several nodes call Leave at once, they take turns. A member that is down delays it until that member returns or is
// removed.
//
// Leave requires a majority of the voters. It returns [ErrUnsafe] if fewer members than the replication factor or too
// little disk space would remain, or if other steps are staged. If ctx ends first, a removal that has started continues,
// and another call waits for it. With Options.AutoManage, a node that has left joins as a new node at its next start.
// Otherwise it does not join again by itself, even with AutoJoin.
func (n *Node) Leave(ctx context.Context) error { return n.LeaveWith(ctx, LeaveOptions{}) }

// LeaveWith is [Node.Leave] with options, which can allow the cluster to shrink below its replication factor.
func (n *Node) LeaveWith(ctx context.Context, o LeaveOptions) error {
	return n.runLeave(ctx, func(ctx context.Context) error { return n.coord.Operator.DecommissionWith(ctx, o) })
}

// runLeave calls leave with a context that ends if the node stops.
func (n *Node) runLeave(ctx context.Context, leave func(context.Context) error) error {
	if err := n.Err(); err != nil {
		return err
	}

	// A node that has stopped receives no further cluster states, and would wait forever.
	ctx, cancel := n.whileRunning(ctx)
	defer cancel()

	if err := leave(ctx); err != nil {
		return fmt.Errorf("leave the cluster: %w", cmp.Or(n.Err(), err)) // a stop can fail a proposal before it ends ctx
	}
	n.member.MarkIfLeft() // the caller may close the node before the membership loop would do this
	return nil
}

// leaveOnShutdown leaves the cluster if Options.LeaveOnShutdown is set and the node is a member.
func (n *Node) leaveOnShutdown(ctx context.Context) error {
	if state := n.clusterState(); !n.opts.LeaveOnShutdown || state == nil || !state.IsMember(n.ID()) {
		return nil
	}
	n.log.Info("leaving the cluster before shutdown")
	return n.runLeave(ctx, n.coord.Operator.LeaveAtShutdown)
}
