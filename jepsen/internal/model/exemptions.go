package model

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// The allowances that exempt a request from the checker of availability.
const (
	clientFault     allowance = "fault between client and node"
	slowMessages    allowance = "slow or lossy links"
	impairedNode    allowance = "impaired node"
	faultInFlight   allowance = "fault began in flight"
	noQuorum        allowance = "no quorum"
	reconnection    allowance = "quorum is reconnecting"
	movingPartition allowance = "quorum of joining or leaving members"
	noPrimary       allowance = "no primary"
	competingWrites allowance = "competing writes"
	unseenContext   allowance = "context from an unreachable node"
	forgottenRetry  allowance = "retry after 30 seconds"
	clientBacklog   allowance = "backlog in the client"
	batchRead       allowance = "read in a batch of the Go client"
	manyRequests    allowance = "call of many requests"
	resentBatch     allowance = "conflict in a resent batch"
	staleRouting    allowance = "client routed to the other side"
	distantMove     allowance = "partition moved between regions"
	lostPromises    allowance = "promises lost in a restart"
	unknownBucket   allowance = "bucket created on the other side"
	slowCoordinator allowance = "coordinator with a slow disk"
	distantRivals   allowance = "competing coordinators between regions"
	unmeasuredStep  allowance = "clock step not measured yet"
	sharedHost      allowance = "processes on a shared host"
)

// exemptionCitations is like citations, but for the requests that may fail.
func exemptionCitations() map[allowance]string {
	return map[allowance]string{
		clientFault:     "The client must be able to reach a node of that side",
		slowMessages:    "Links that lose packets, or whose round trips take a large part of the timeout",
		impairedNode:    "That node forwards or rejects requests",
		faultInFlight:   "The request was in flight when",
		noQuorum:        "When too few nodes are up, a request fails immediately",
		reconnection:    "A node counts again once its connections have resumed",
		movingPartition: "A member that is being removed is no fallback",
		noPrimary:       "If none of a key's primaries is reachable",
		competingWrites: "they can also fail with `quorum` or the outcome `unknown`, and possibly none succeeds",
		unseenContext:   "covers writes that only an unreachable node has",
		forgottenRetry:  "If the key may have forgotten the write",
		clientBacklog:   "Requests can still fail under [overload]",
		batchRead:       "resends only the writes of a batch",
		manyRequests:    "The table applies to each request for one key",
		resentBatch:     "A batch was resent after later items of the same key had been applied",
		staleRouting:    "The Go client routes by a layout that can be 30 seconds old",
		distantMove:     "starts over at each step of its partition's move",
		lostPromises:    "A replica that has restarted votes against writes that are older",
		unknownBucket:   "The bucket was created on the other side",
		slowCoordinator: "A linearizable write stays with a coordinator that still completes other writes",
		distantRivals:   "two coordinators can keep preempting each other's ballots",
		unmeasuredStep:  "for up to 5 seconds after the cluster time has stepped back",
		sharedHost:      "while one node is starved of CPU",
	}
}

// findExemption returns why the manual does not promise that a request succeeds, or "" if it does.
func (m *Model) findExemption(a attempt) allowance {
	if len(m.Views) == 0 {
		return m.findExemptionBySize(a)
	}

	for _, find := range []func(attempt) allowance{m.findExemptionByFault, m.findExemptionBySide, m.findExemptionByError, m.findExemptionOfBallot} {
		if exemption := find(a); exemption != "" {
			return exemption
		}
	}
	return ""
}

// findExemptionByFault looks for a fault that has struck the request itself.
func (m *Model) findExemptionByFault(a attempt) allowance {
	cutsClient := func(f evidence.Fault) bool {
		return f.Kind == ClientLinkFault && (a.Node == AnyNode || slices.Contains(f.Nodes, a.Node))
	}

	// The timeout covers the round trips of a plain put or get over any slow link, but not those of every request.
	isPlain := (a.op.Feature == "puts" || a.op.Feature == "gets") && !a.isStrict()
	delaysMessages := func(f evidence.Fault) bool {
		isTooSlow := f.Loss > 0 || !isPlain && 2*f.Delay > replicaTimeout/2
		return f.Kind == "slow" && isTooSlow || f.Kind == "reorder" || f.Kind == "keyisolation"
	}

	isInFlight := func(t time.Duration) bool { return a.Began <= t && t <= a.Ended }
	interrupts := func(f evidence.Fault) bool {
		if f.Kind == "clock" { // the cluster time steps once the node has measured its peers' clocks again
			mayStepInFlight := func(t time.Duration) bool { return a.Began <= t+m.RoundTrip+replicaTimeout && t <= a.Ended }
			return mayStepInFlight(f.From) || mayStepInFlight(f.To)
		}
		return isInFlight(f.From) && (isOutage(f) || f.Kind == "swap")
	}

	switch {
	case a.op.HasProxyFault, m.isDisturbed(a.Began, a.Ended, cutsClient):
		return clientFault
	case m.isDisturbed(a.Began, a.Ended, delaysMessages):
		return slowMessages
	case a.Node != AnyNode && !m.isHealthy(a.Node, a, resumeTimeOf):
		return impairedNode
	case slices.ContainsFunc(m.Faults, interrupts):
		return faultInFlight
	case slices.ContainsFunc(a.key.drops, func(d *Operation) bool { return a.op.Began <= d.Ended && d.Began <= a.Ended }):
		return bucketDrop
	}
	return ""
}

// findExemptionBySide returns which nodes the side of a request has lacked.
func (m *Model) findExemptionBySide(a attempt) allowance {
	switch {
	case m.findSide(a, m.settleTimeOf, side.hasSteadyQuorum):
		return ""
	case m.findSide(a, m.settleTimeOf, side.hasQuorum):
		return movingPartition
	case m.findSide(a, func(evidence.Fault) time.Duration { return 0 }, side.hasQuorum):
		return reconnection
	}
	return noQuorum
}

// findExemptionByError returns why a request may have failed although it had its quorum.
func (m *Model) findExemptionByError(a attempt) allowance {
	if !a.isUnavailable() {
		return ""
	}

	o := a.op
	hasFault := m.isDisturbed(o.Began, a.Ended, causesFailover)
	isConflict := a.hasError(request.ErrWriteConflict)

	// A condition that an earlier write has made false is reported as a conflict if a fault has caused a resend.
	mayBeResent := isConflict && m.isDisturbed(o.Began, a.Ended, isAnyFault)
	isRival := func(w *Operation) bool {
		return w != o && w.F != history.Get && w.Began <= a.Ended && (o.Began <= w.latestEffect || mayBeResent)
	}

	// The two phases of a ballot take longer than the longest backoff of its rival.
	canDuel := o.isLinearizable && hasFault && m.RoundTrip > replicaTimeout/2

	// A batch repeats a delete that finds no primary until its client gives up. The Go client goes on to the primary
	// itself, and reports that node's error.
	mayHideError := a.Node == AnyNode && o.F == history.Update && !o.HasContext
	needsPrimary := a.hasError(request.ErrNoReplica) || mayHideError || o.F == history.Delete && o.IsBlind && o.Bucket == SiblingsBucket

	switch {
	case needsPrimary && !m.findSide(a, m.settleTimeOf, side.hasPrimary):
		return noPrimary
	case m.mayLackBucket(a) && !m.findSide(a, m.settleTimeOf, side.isMajority):
		return unknownBucket
	case m.hasWaitedForReconnection(a):
		return reconnection
	case m.hasTooManyRoundTrips(a):
		return slowMessages
	case m.hasStayedWithSlowDisk(a):
		return slowCoordinator
	case o.hasCondition() && (hasFault || isConflict) && slices.ContainsFunc(a.key.all, isRival):
		return competingWrites
	case canDuel && slices.ContainsFunc(a.key.all, isRival):
		return distantRivals
	case isConflict && strings.Contains(a.Detail, " of the batch "):
		return resentBatch
	case strings.Contains(a.Detail, "batch was sent twice") && m.followsProxyFault(a):
		return batchRead
	case o.Removes != "" && o.HasContext && hasFault:
		return unseenContext
	case o.isLinearizable && isConflict && a.Ended-o.Began > causal.HistoryWindow-estimateError:
		return forgottenRetry
	case strings.Contains(a.Detail, "the request was not sent, because") && (hasFault || m.followsProxyFault(a)):
		return clientBacklog
	case o.Feature == "range deletes" && a.IsCanceled: // because another delete has failed
		return manyRequests
	case a.Node == AnyNode && hasFault:
		return cmp.Or(m.findExemptionByClock(a), m.findExemptionOfClient(a))
	}
	return m.findExemptionByClock(a)
}

// mayLackBucket reports whether a write has waited for its bucket to be created. Its client may give up before it gets that error.
func (m *Model) mayLackBucket(a attempt) bool {
	hasGivenUp := strings.Contains(a.Detail, "i/o timeout") || strings.Contains(a.Detail, "no response after")
	return strings.Contains(a.Detail, "cannot create bucket") || hasGivenUp && !m.findSide(a, m.settleTimeOf, side.knowsBucket)
}

// hasWaitedForReconnection reports whether a conditional write has used up its timeout on two coordinators and a relay,
// just after a network partition has healed. Nodes can then respond to probes while their other connections are stalled.
func (m *Model) hasWaitedForReconnection(a attempt) bool {
	hasHealed := func(f evidence.Fault) bool { return len(cutLinks(f)) > 0 && f.To < a.Began }
	hasTriedThree := strings.Contains(a.Detail, "0 of 1 needed") && strings.Count(a.Detail, "did not respond in time") >= 3
	return a.op.hasCondition() && hasTriedThree && m.isDisturbed(a.Began, a.Ended, hasHealed)
}

// hasTooManyRoundTrips reports whether a client has given up on a batch before the items of one key, which run one after
// another, could have finished.
func (m *Model) hasTooManyRoundTrips(a attempt) bool {
	const roundTripsPerWrite = 4 // to a relay, to the coordinator, for its read, and to the replicas
	var needed time.Duration
	for _, o := range a.key.all {
		if slices.ContainsFunc(o.Requests, func(r Request) bool { return r.Session == a.Session && r.Began == a.Began }) {
			needed += roundTripsPerWrite * m.RoundTrip
		}
	}
	return a.isInBatch && strings.Contains(a.Detail, "no response after") && needed > a.Ended-a.Began
}

// hasStayedWithSlowDisk reports whether a linearizable write has failed on a coordinator with slow fsyncs, without a failover.
func (m *Model) hasStayedWithSlowDisk(a attempt) bool {
	return a.op.isLinearizable && m.isDisturbed(a.Began, a.Ended, func(f evidence.Fault) bool {
		if f.Kind != "slowdisk" || f.Delay < request.DefaultTimeout/2 {
			return false
		}
		wasOnlyCoordinator := strings.Contains(a.Detail, "acknowledged: "+f.Nodes[0]+" did not respond in time; the bucket")
		return wasOnlyCoordinator || strings.Contains(a.Detail, "too many writes are waiting")
	})
}

// followsProxyFault reports whether the proxy has recently disturbed a call of the Go client. That shrinks the client's
// send window. It can also make the next attempt expire on arrival, because deadlines derive from the times in responses.
func (m *Model) followsProxyFault(a attempt) bool {
	return slices.ContainsFunc(m.ops, func(o *Operation) bool {
		return o.HasProxyFault && o.Node == AnyNode && o.Began <= a.Began && a.Began <= o.Ended+settleTime
	})
}

// findExemptionOfBallot returns why the move of its partition or a restart may have failed a request with a ballot.
func (m *Model) findExemptionOfBallot(a attempt) allowance {
	if !a.isUnavailable() {
		return ""
	}

	placements := m.placementsDuring(a)
	isMoving := slices.ContainsFunc(placements, func(p Placement) bool { return len(p.Second) > 0 })
	hasChanged := slices.ContainsFunc(placements, func(p Placement) bool {
		return !slices.Equal(p.Serving, placements[0].Serving) || !slices.Equal(p.Second, placements[0].Second)
	})
	mayStartOver := hasChanged || isMoving && m.isDisturbed(a.Began, a.Ended, causesFailover)
	hasTimedOut := a.Ended-a.Began >= request.DefaultTimeout
	hasLostVote := a.op.hasCondition() && !a.op.isLinearizable && a.hasError(request.ErrWriteConflict)
	followsFirstAttempt := func(f evidence.Fault) bool {
		return a.op.Attempts > 1 && isCrash(f) && a.op.Began <= f.From && f.From <= a.Ended
	}

	switch {
	case a.op.isLinearizable && hasTimedOut && mayStartOver && m.RoundTrip > replicaTimeout/2:
		return distantMove
	case hasLostVote && isMoving && m.mayHaveFutureBallotBound(a.Began), hasLostVote && slices.ContainsFunc(m.Faults, followsFirstAttempt):
		return lostPromises
	}
	return ""
}

// findExemptionByClock exempts the errors that another node's clock can cause, unless a majority outvotes that clock.
func (m *Model) findExemptionByClock(a attempt) allowance {
	isSkewed := a.op.timeError > replication.DefaultMaxSkew && strings.Contains(a.Detail, "clock skew exceeds the limit")
	seemsForgotten := a.op.timeError > causal.HistoryWindow && a.op.isLinearizable && a.hasError(request.ErrWriteConflict)
	if isSkewed || seemsForgotten {
		return wrongClock
	}

	// The sender has adopted the new cluster time before its coordinator, or while another copy of the write was live.
	seemsLate := a.isStrict() && strings.Contains(a.Detail, "deadline exceeded before the write was applied")
	hasAwaitedCopy := strings.HasPrefix(a.Detail, "timed out; an earlier attempt")
	if (seemsLate || hasAwaitedCopy) && a.op.timeError > replicaTimeout && m.followsStepBack(a) {
		return unmeasuredStep
	}
	return ""
}

// followsStepBack reports whether a clock has stepped back so recently that some node may not have measured it yet.
func (m *Model) followsStepBack(a attempt) bool {
	const clockProbeInterval = 5 * time.Second
	return slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool {
		step := f.From
		if f.Offset > 0 {
			step = f.To
		}
		return f.Kind == "clock" && step <= a.Ended && a.Began <= step+clockProbeInterval
	})
}

// findExemptionOfClient returns why the Go client may not have reached the side that had a quorum.
func (m *Model) findExemptionOfClient(a attempt) allowance {
	const maxLayoutAge = 30 * time.Second
	isRecent := func(change evidence.Fault) bool { return change.From <= a.Ended && a.Began <= change.To+maxLayoutAge }

	// Its layout may be outdated, or come from a side that lists the primaries as down.
	needsMinority := !m.findSide(a, m.settleTimeOf, side.isMajority)
	mayBeMisled := slices.ContainsFunc(m.Changes, isRecent) || needsMinority
	hasNoFallback := a.isStrict() || strings.Contains(a.Detail, "0 of 1 needed replicas responded")
	lacksPrimaries := a.hasError(request.ErrNoReplica) || hasNoFallback && a.hasError(request.ErrQuorum)

	switch {
	case a.op.F == history.Get && a.hasError(request.ErrNoReplica): // it is a final response
		return noPrimary
	case a.op.F == history.Get && a.isInBatch:
		return batchRead
	case lacksPrimaries && mayBeMisled && m.isDisturbed(a.Began, a.Ended, isKind("split", "oneway")):
		return staleRouting
	}
	return ""
}

// findExemptionBySize is findExemption for real processes, of which only the size of a side is known. They share a host,
// so only the cheapest requests can be expected to meet their timeouts.
func (m *Model) findExemptionBySize(a attempt) allowance {
	o, q := a.op, a.Quorums
	isPlain := o.Feature == "puts" || o.Feature == "gets"
	isSloppy := q.Strict != henge.On && q.R == henge.Quorum && q.W == henge.Quorum
	isSlow := isKind("stall", "slowdisk", "full", "clock", "wipe", "restore")

	switch {
	case !isPlain, !isSloppy, len(o.Requests) > 1, m.isDisturbed(o.Began, o.Ended, isSlow):
		return sharedHost
	case a.isUnavailable() && o.Code != "quorum" && o.Code != "timeout":
		return sharedHost
	case m.usableNodes(o.Side, o.Began, o.Ended) < m.minSide(m.factorsDuring(o)...):
		return noQuorum
	}
	return ""
}

// minSide returns how many nodes a side needs: a majority of the replicas, plus those that a preference list may omit.
// It takes the worst case of the given replication factors.
func (m *Model) minSide(factors ...int) int {
	return slices.Max(factors)/2 + 1 + max(0, m.Nodes+m.Spares-3*slices.Min(factors))
}

// usableNodes returns how many nodes of a side a request can rely on. A member that is being removed counts towards its
// side, although it is no fallback.
func (m *Model) usableNodes(side int, from, to time.Duration) int {
	if !m.isDisturbed(from, to, m.removesMember) {
		return side
	}

	return side - m.MaxLeaving
}
