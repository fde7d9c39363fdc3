package henge

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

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

const (
	// minStopDelay is how long AwaitSafeToStop takes at least.
	minStopDelay = 5 * time.Second
	// A node that finds no other member ready for isolationTimeout stops waiting, because it keeps no quorum alive. It is
	// either cut off, or the last one of a cluster that is shutting down.
	isolationTimeout  = 30 * time.Second
	stopCheckInterval = time.Second
)

// AwaitSafeToStop blocks while another member is down or not ready, and [Node.CheckSafeToStop] fails. Call it at SIGTERM,
// before [Node.Drain], if your orchestrator continues a rolling update although a replica is down, as Kubernetes does. The
// node serves requests meanwhile. If ctx ends first, the error says why the node is still needed.
//
// It takes at least five seconds, so that nodes that are stopped together do not wait for each other, and load balancers
// have time to remove this one. It gives up, and returns nil, once no other member has been ready for 30 seconds. With
// Options.LeaveOnShutdown it returns immediately, because Drain then waits until the node is no longer needed.
func (n *Node) AwaitSafeToStop(ctx context.Context) error {
	if err := n.Err(); err != nil || n.opts.LeaveOnShutdown {
		return err
	}
	clk := n.opts.Seams.Clock
	began := clk.Now()
	lastContact := began

	for attempt := 0; n.Err() == nil; attempt++ {
		ready, others, err := n.countReadyPeers(ctx)
		if err != nil {
			return fmt.Errorf("wait until the node may stop: %w", err)
		}
		if ready > 0 {
			lastContact = clk.Now()
		}

		// Waiting cannot help if all are ready, as in a cluster of two, which never passes the check.
		reason := n.CheckSafeToStop(ctx)
		if reason == nil || ready == others || clk.Now().Sub(lastContact) >= isolationTimeout {
			return clock.Sleep(ctx, clk, max(0, minStopDelay-clk.Now().Sub(began)))
		}

		if attempt == 0 {
			n.log.Warn("delaying shutdown until the other members are ready", slog.String("reason", reason.Error()))
		}
		if err := clock.Sleep(ctx, clk, stopCheckInterval); err != nil {
			return fmt.Errorf("the node is still needed (%w): %w", reason, err)
		}
	}
	return n.Err()
}

// countReadyPeers returns how many of the other members are ready, and how many there are. An expelled member counts as
// not ready until its data has been copied.
func (n *Node) countReadyPeers(ctx context.Context) (ready, others int, err error) {
	view, err := n.View(ctx)
	if err != nil {
		return 0, 0, err
	}
	for _, peer := range view.Nodes[1:] {
		if peer.Status != nil && peer.Status.Ready {
			ready++
		}
	}
	return ready, max(0, len(view.Nodes[0].Status.Members)-1), nil
}
