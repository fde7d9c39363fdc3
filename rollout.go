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
