package fanout

import (
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// This file keeps an overload from multiplying work. Every reaction to a late response, such as a fallback, a hint or
// the admission of another request, delays the responses further if its cause was load.

const (
	// busyTimeout is how long a node that has been responding may pause during an overload. It exceeds a memtable flush
	// or a garbage collection on a saturated machine.
	busyTimeout = 3 * health.MinTimeout
	// minBacklogDelay is the least queueing in a round trip that shows saturated CPUs or a saturated link.
	minBacklogDelay = 5 * time.Millisecond
)

// isBusy reports whether a call's node is responding to other requests. We allow it a longer pause while this node is
// saturated, because leaving it costs more then.
func (r *Round) isBusy(call *Call) bool {
	period := health.MinTimeout
	if r.Dispatcher.HasQueued(health.MinTimeout) {
		period = max(busyTimeout, 2*r.Dispatcher.Health.Timeout(call.Node))
	}
	return r.Dispatcher.Health.IsActive(call.Node, health.Responded, period)
}

// hasBacklog reports whether a call's node is busy, and further requests would slow it down. That is not so if small
// writes wait for slow fsyncs, which any number of them can share. Round trips show the difference, because they include
// no disk.
func (r *Round) hasBacklog(call *Call) bool {
	return (r.Class == rpc.Bulk || r.Dispatcher.isQueueing(call.Node)) && r.isBusy(call)
}

// MayHaveBacklog is like hasBacklog, but also true while a probe has yet to show why the node is late. After a stall or
// an idle period, a burst delays the first responses, so there is no other evidence.
func (r *Round) MayHaveBacklog(call *Call) bool {
	d := r.Dispatcher
	if r.hasBacklog(call) {
		return true
	}

	wasJustUp := d.Health.Up(call.Node) || d.Health.IsBrieflyUnresponsive(call.Node)
	isEarlyInBurst := d.HasQueued(health.MinTimeout) && d.Clock.Now().Sub(call.Started) < busyTimeout
	return (r.isBusy(call) || wasJustUp && isEarlyInBurst) && d.Health.IsProbing(call.Node)
}

// isQueueing reports whether round trips to a node take well longer than its distance explains.
func (d *Dispatcher) isQueueing(id ring.NodeID) bool {
	roundTrip, _ := d.RPC.RoundTrip(id)
	unloaded := d.Peers.UnloadedDistance(id)
	return roundTrip-unloaded >= max(minBacklogDelay, unloaded/2)
}

// HasClearLongLink reports whether a wait for the distant replicas is due to their distance, and not to a queue.
func (d *Dispatcher) HasClearLongLink(p *placement.List) bool {
	return slices.ContainsFunc(p.Distant, func(id ring.NodeID) bool { return !d.isQueueing(id) })
}

// busyAllowance returns how much longer than usual a new call may take. If requests are queueing on this node too, no
// other is likely to have room, so there is no point in leaving a busy one.
func (r *Round) busyAllowance(call *Call) time.Duration {
	if r.Dispatcher.HasQueued(health.MinTimeout) && r.hasBacklog(call) {
		return busyTimeout
	}
	return 0
}

// waitsForBacklog reports whether the round waits for a node with a backlog. Such a request keeps its admission slot,
// because the next one would only add to the backlog.
func (r *Round) waitsForBacklog() bool {
	return slices.ContainsFunc(r.Calls, func(call *Call) bool {
		isOutstanding := call.State == quorum.Pending || call.State == quorum.Unresponsive
		return isOutstanding && r.MayHaveBacklog(call)
	})
}

// peersHaveRoom reports whether another node has responded to the round's request promptly. A late node is then not
// merely sharing the cluster's load. It has fallen behind, and catches up only if requests avoid it for a while.
func (r *Round) peersHaveRoom() bool {
	return slices.ContainsFunc(r.Calls, func(call *Call) bool {
		return call.Node != r.Dispatcher.Self && call.State == quorum.OK && call.Elapsed < health.MinTimeout/4
	})
}
