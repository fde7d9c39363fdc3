package forward

import (
	"slices"

	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A candidate is a node to which a request can be forwarded: a coordinator, or a relay if RelayTo is set.
type candidate = quorum.Member

func newCandidate(node, relayTo ring.NodeID) candidate {
	return candidate{Node: node, RelayTo: relayTo, Role: request.Primary, In: quorum.InServing}
}

// candidateList owns the order in which a forwarded request tries its candidates. It performs no I/O. The untried ones are
// the spares of the round's plan, which takes them from the front.
type candidateList struct {
	plan            *quorum.Round
	hasRequeuedLate bool
}

// newCandidateList fills the plan with the coordinators, in their order. detour is the result of findDetour. It follows the
// first coordinator if it is a second route to that node, and otherwise leads to a preferred one, and so comes first.
func newCandidateList(plan *quorum.Round, coordinators []ring.NodeID, detour candidate) candidateList {
	l := candidateList{plan: plan}
	spares := plan.Spares
	for _, id := range coordinators {
		spares = append(spares, newCandidate(id, 0))
	}

	switch {
	case detour.Node == 0:
	case len(coordinators) > 0 && detour.RelayTo == coordinators[0]:
		spares = slices.Insert(spares, 1, detour)
	default:
		spares = slices.Insert(spares, 0, detour)
	}
	l.setUntried(spares)
	return l
}

// setUntried also limits the plan's calls, so that it never looks for candidates of its own.
func (l *candidateList) setUntried(untried []candidate) {
	l.plan.Spares = untried
	l.plan.MaxCalls = len(l.plan.Calls) + len(untried)
}

func (l *candidateList) hasNext() bool { return len(l.plan.Spares) > 0 }

// retryNext makes a candidate that has been tried the next one.
func (l *candidateList) retryNext(c candidate) {
	l.setUntried(slices.Insert(l.plan.Spares, 0, c))
}

// missedDeadline gives a coordinator that has missed its deadline a second attempt after the other candidates, which may
// all be unreachable. It has usually spent the first on a read from those silent nodes. One such attempt suffices, and
// more would multiply the work in an overload.
func (l *candidateList) missedDeadline(c candidate) {
	if l.hasRequeuedLate || !l.hasNext() || c.RelayTo != 0 {
		return
	}
	l.hasRequeuedLate = true
	l.setUntried(append(l.plan.Spares, c))
}

// dropRelayTo removes the relay to a coordinator that cannot store the write.
func (l *candidateList) dropRelayTo(coordinator ring.NodeID) {
	l.setUntried(slices.DeleteFunc(l.plan.Spares, func(c candidate) bool { return c.RelayTo == coordinator }))
}

// tryDownNodesLast moves the candidates that are down behind the others. A relay among them becomes a coordinator, because
// the request will have failed over by its turn.
func (l *candidateList) tryDownNodesLast(isUp func(ring.NodeID) bool) {
	l.plan.TryDownNodesLast(isUp)
	for i, c := range l.plan.Spares {
		if c.IsDown {
			l.plan.Spares[i].RelayTo = 0
		}
	}
}
