package henge

import "context"

// CheckJoined is the readiness probe for an orchestrator, and does not block. It returns nil once the node has reached a
// quorum for each of its partitions since it started, and the layout change that added it is complete. Until then the error wraps
// [ErrNotReady] and says what the node is waiting for. Unlike [Node.Ready], it has no timeout, so a rollout of nodes that
// cannot reach their peers stops at the first one.
//
// Once it has succeeded, it fails only if this node shuts down, fails or is removed, so that an outage of other nodes does
// not take the survivors out of service. [Node.Handler] serves it at /joinedz.
func (n *Node) CheckJoined() error { return n.coord.Gate.CheckJoined() }

// CheckSafeToStop returns nil if this node may be switched off now: requests of every kind would succeed without it, and
// no layout change or repair depends on it. Otherwise the error gives the reason. It queries all
// members, like [Node.View].
//
// It reserves nothing, so two nodes can pass at the same time. Stop one node at a time.
func (n *Node) CheckSafeToStop(ctx context.Context) error {
	return n.coord.Operator.CheckSafeToStop(ctx)
}

// AwaitSafeToStop blocks while the cluster needs this node because another member is down, is not ready or has begun
// to stop earlier. Call it at SIGTERM, before [Node.Drain], if your orchestrator continues a rolling update although a
// replica is down, as Kubernetes does. The node serves requests meanwhile. If ctx ends first, the error says why the node
// is still needed. After a success the other members no longer rely on this node, so it must then be stopped.
//
// It takes at least five seconds, so that the other members learn of the shutdown, and load balancers have time to
// remove this node. It also returns nil once all ready members have been waiting to stop for five seconds, or no other
// member has been ready for 30 seconds. With Options.LeaveOnShutdown it returns immediately, because Drain then waits
// until the node is no longer needed.
func (n *Node) AwaitSafeToStop(ctx context.Context) error {
	if err := n.Err(); err != nil || n.opts.LeaveOnShutdown {
		return err
	}

	ctx, cancel := n.whileRunning(ctx)
	defer cancel()
	if err := n.coord.Operator.AwaitSafeToStop(ctx); n.Err() == nil {
		return err
	}
	return n.Err()
}
