package model

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
)

// The exemptions from availability. Each is an inherent limit that depends on the faults, the layout, the request and an
// error's code. The last four apply only to single attempts.
const (
	missingNodes  allowance = "needed node does not respond"
	disputedTime  allowance = "no majority of correct clocks"
	steppedBack   allowance = "write in flight when the clocks stepped back"
	sharedHost    allowance = "processes on a shared host"
	unknownWinner allowance = "unknown winner"

	needsRetry    allowance = "more than one crash, pause or cut"
	clientFault   allowance = "faulty proxy"
	unseenContext allowance = "context from an unreachable node"
	overload      allowance = "overload"
)

// exemptionCitations is like citations, but for the requests that may fail.
func exemptionCitations() map[allowance]string {
	return map[allowance]string{
		missingNodes:  "once the nodes that it needs respond within 100 ms",
		disputedTime:  "unless a majority of the clocks outvotes it",
		steppedBack:   "A write that has failed over can time out",
		sharedHost:    "while one node is starved of CPU",
		unknownWinner: "with `write_conflict` that its outcome is unknown",
		needsRetry:    "A single attempt can fail",
		clientFault:   "The client must reach one of them",
		unseenContext: "covers writes that only an unreachable node has",
		overload:      "A call can still report [overload]",
	}
}

// findMissingNodes returns why a request has not had the nodes that it needs throughout its interval, or "" if it has.
func (m *Model) findMissingNodes(a attempt) allowance {
	isBeyondSkew := func(f evidence.Fault) bool { return f.Offset.Abs() > replication.DefaultMaxSkew }

	// One wrong clock is the median, or next to it, wherever a node samples only one correct clock.
	outvotesClock := func(s side, a attempt) bool { return s.canServe(a) && s.countMembers() >= 2 }

	switch {
	case m.isDisturbed(a.Began, a.Ended, isKind(HostStallFault)):
		return sharedHost
	case !m.findSide(a, side.canServe):
		return missingNodes
	case m.isDisturbed(a.Began, a.Ended, isBeyondSkew) && !m.findSide(a, outvotesClock):
		return disputedTime
	}
	return ""
}

// findAttemptExemption returns why a single attempt may fail, or "" if it must succeed.
func (m *Model) findAttemptExemption(a attempt) allowance {
	o := a.op
	dropsBucket := func(d *Operation) bool { return o.Began <= d.Ended && d.Began <= a.Ended }
	hasFault := m.isDisturbed(o.Began, a.Ended, causesFailover)

	switch {
	case o.HasProxyFault:
		return clientFault
	case !m.hasSimpleFault(a):
		return needsRetry
	case slices.ContainsFunc(a.key.drops, dropsBucket):
		return missingNodes
	case o.Removes != "" && o.HasContext && hasFault:
		return unseenContext
	case a.hasError(request.ErrOverload) && a.Node == AnyNode && hasFault: // stalled attempts fill the client's window
		return overload
	case a.Node == AnyNode && m.followsProxyFault(a):
		return clientFault
	case m.mayLoseRace(a):
		return unknownWinner
	}
	return m.findMissingNodes(a)
}

// hasSimpleFault reports whether an attempt has run in one region, and under at most one crash, pause or cut.
func (m *Model) hasSimpleFault(a attempt) bool {
	// A plain put needs no particular node, so by law 6 a layout change is no fault for it.
	isPlainPut := a.op.Feature == "puts" && !a.isStrict() && a.Node != AnyNode
	isChanging := slices.ContainsFunc(m.Changes, func(change evidence.Fault) bool { return change.From <= a.Ended && a.Began <= change.To })
	return (isPlainPut || !isChanging) && m.isUnderSimpleFault(a.Began, a.Ended, m.settleTimeOf)
}

// isUnderSimpleFault reports whether, in one region, an interval lies within a single crash, pause or cut, or has no
// fault. settle returns for how long after its end a fault counts.
func (m *Model) isUnderSimpleFault(from, to time.Duration, settle func(evidence.Fault) time.Duration) bool {
	isStepping := func(step time.Duration) bool { return step <= to && from <= step+clockProbeInterval }

	var single string // the links of one cut share their text
	for _, f := range m.Faults {
		switch {
		case to < f.From, f.To+settle(f) < from:
		case f.Kind == "clock":
			if causesFailover(f) || isStepping(f.From) || isStepping(f.To) {
				return false
			}
		case !isOutage(f) && !impairsNode(f) && f.Kind != ClientLinkFault:
		case !isSimple(f), from <= f.From, f.To <= to, single != "" && single != f.Text:
			return false
		default:
			single = f.Text
		}
	}
	return m.RoundTrip == 0
}

// mayLoseRace reports whether a write has failed because no node can determine whether it has won.
func (m *Model) mayLoseRace(a attempt) bool {
	o := a.op
	isRival := func(w *Operation) bool {
		return w != o && w.F != history.Get && w.Began <= a.Ended && o.Began <= w.latestEffect
	}
	hasRival := o.hasCondition() && slices.ContainsFunc(a.key.all, isRival)

	switch {
	case !a.hasError(request.ErrWriteConflict):
	case a.key.mayBeReordered(o) && (a.Began > o.Began || m.isDisturbed(o.Began, a.Ended, isAnyFault)):
		return true
	case o.isLinearizable:
		return m.mayForgetOutcome(a.Ended-o.Began, a.Ended, a.key.countWrites(o))
	default: // after a fault, the rival may be an earlier attempt of the same write
		return hasRival || m.isDisturbed(o.Began, a.Ended, isAnyFault)
	}

	// Rivals can also use up the timeout, if they have different coordinators.
	return hasRival && a.isUnavailable() && m.isDisturbed(o.Began, a.Ended, causesFailover)
}

// followsProxyFault reports whether the proxy has recently disturbed a call of the Go client. That shrinks the client's
// send window. It can also make the next attempt expire on arrival, because deadlines derive from the times in responses.
func (m *Model) followsProxyFault(a attempt) bool {
	return slices.ContainsFunc(m.ops, func(o *Operation) bool {
		return o.HasProxyFault && o.Node == AnyNode && o.Began <= a.Began && a.Began <= o.Ended+settleTime
	})
}
