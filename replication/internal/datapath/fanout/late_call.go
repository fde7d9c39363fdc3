package fanout

import (
	"time"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/request"
)

// This file has the rules that keep an overload from multiplying work. Every reaction to a late response, such as a
// fallback, a hint or the admission of another request, delays the responses further if its cause was load. The rules
// perform no I/O; busy_nodes.go gathers their evidence.

const (
	// busyTimeout is how long a node that has been responding may pause during an overload. It exceeds a memtable flush
	// or a garbage collection on a saturated machine.
	busyTimeout = 3 * health.MinTimeout
	// progressTimeout is the longest pause between the writes of a coordinator that is making progress. A write can wait
	// for two fsyncs, so with slower ones it would miss the default timeout anyway.
	progressTimeout = request.DefaultTimeout / 2
)

// nodeLoad is the evidence about the load of a call's node, and of this one.
type nodeLoad struct {
	isSaturated   bool          // see Dispatcher.IsSaturated
	isLarge       bool          // the call is a bulk transfer
	isQueueing    bool          // see Dispatcher.isQueueing
	sinceResponse time.Duration // since the node last responded to any request
	timeout       time.Duration // see health.Health.Timeout
}

// isBusy reports whether the node is responding to other requests. We allow it a longer pause while this node is
// saturated, because leaving it costs more then.
func (l nodeLoad) isBusy() bool {
	period := health.MinTimeout
	if l.isSaturated {
		period = max(busyTimeout, 2*l.timeout)
	}
	return l.sinceResponse < period
}

// hasBacklog reports whether the node is busy, and further requests would slow it down. That is not so if small writes
// wait for slow fsyncs, which any number of them can share. Round trips show the difference, because they include no
// disk.
func (l nodeLoad) hasBacklog() bool {
	return (l.isLarge || l.isQueueing) && l.isBusy()
}

// LateCall is the evidence about a call that has not been answered in time.
type LateCall struct {
	nodeLoad
	age           time.Duration // since the call started
	isProbing     bool          // the node has yet to respond to a probe
	wasJustUp     bool          // the node is up, or only briefly unresponsive
	peersHaveRoom bool          // see Round.peersHaveRoom
	expectsSlow   bool          // see Options.ExpectSlow

	IsOverdue   bool             // the silence is long enough to be evidence of a failure; see Round.IsOverdue
	Coordinator *LateCoordinator // nil unless the caller may extend its wait for a forwarded request
}

// LateCoordinator is the further evidence about a forwarded request.
type LateCoordinator struct {
	HasAccepted   bool          // the coordinator itself, and not a relay, has begun to respond
	SinceWrite    time.Duration // since it last completed a forwarded write
	RoundTrip     time.Duration
	UntilFailover time.Duration
	UntilDeadline time.Duration
}

// Report is what the failure detector is told about a late node.
type Report int

// Values of Report.
const (
	ReportNothing Report = iota
	ReportSuspect        // it probes the node
	ReportDown
)

// Decision is the reaction to a LateCall.
type Decision struct {
	Report     Report
	YieldsSlot bool          // if the request keeps waiting, it does so without its admission slot
	MaxWait    time.Duration // how much longer a coordinator may be awaited; not positive if its time is up
}

// Decide returns the reaction to the call.
func (c LateCall) Decide() Decision {
	// A request that waits for a backlog keeps its slot, because the next one would only add to the backlog.
	decision := Decision{Report: c.report(), YieldsSlot: !c.mayHaveBacklog()}
	coordinator := c.Coordinator
	if coordinator == nil {
		return decision
	}

	// A coordinator that has accepted the write and is completing others is making progress. In the little time that is
	// left, a second one would only turn its success into an unknown outcome.
	isProgressing := coordinator.HasAccepted && coordinator.SinceWrite < progressTimeout
	switch {
	case isProgressing:
		decision.MaxWait = coordinator.UntilDeadline
	case coordinator.HasAccepted: // over a long link, its response may already be on the way
		decision.MaxWait = min(coordinator.UntilFailover+coordinator.RoundTrip, coordinator.UntilDeadline)
	default:
		decision.MaxWait = coordinator.UntilFailover
	}

	if hasStalled := !isProgressing && c.age >= progressTimeout; hasStalled {
		decision.YieldsSlot = true
	}
	return decision
}

// report marks an overdue node down, unless it is only as busy as the others.
func (c LateCall) report() Report {
	switch {
	case c.expectsSlow:
		return ReportNothing
	case c.IsOverdue && (!c.isBusy() || c.peersHaveRoom):
		return ReportDown
	}
	return ReportSuspect
}

// mayHaveBacklog is like hasBacklog, but also true while a probe has yet to show why the node is late. After a stall or
// an idle period, a burst delays the first responses, so there is no other evidence.
func (c LateCall) mayHaveBacklog() bool {
	if c.hasBacklog() {
		return true
	}

	isEarlyInBurst := c.isSaturated && c.wasJustUp && c.age < busyTimeout
	return c.isProbing && (c.isBusy() || isEarlyInBurst)
}
