package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/replication/request"
)

// checkAvailability checks law 4: a request with a sloppy quorum succeeds on any side with enough nodes.
func (m *Model) checkAvailability(result *checker.Result) {
	for _, o := range m.ops {
		isPlain := o.Feature == "puts" || o.Feature == "gets"
		isSloppy := o.Quorums.Strict != henge.On && o.Quorums.R == henge.Quorum && o.Quorums.W == henge.Quorum
		isSlow := isKind("stall", "slowdisk", "full", "clock", "wipe", "restore")

		hasEnoughNodes := m.usableNodes(o.Side, o.Began, o.Ended) >= m.minSide(m.factorsDuring(o)...)
		if !isPlain || !isSloppy || !hasEnoughNodes || m.isDisturbed(o.Began, o.Ended, isSlow) {
			continue
		}

		result.Stats["judged"]++
		if o.Code == "quorum" && !m.lackedCoordinator(o) || o.Code == "timeout" {
			report(result, o.String()+" failed although its side of the network had enough nodes: "+o.Detail, o)
		}
	}
}

// lackedCoordinator reports whether a request's side may have had only replicas that do not serve the key, because its
// partition was moving (docs/limits.md, Availability).
func (m *Model) lackedCoordinator(o *Operation) bool {
	isMoving := slices.ContainsFunc(m.Changes, func(f evidence.Fault) bool { return f.From <= o.Ended && o.Began <= f.To })
	if !isMoving || o.Side > slices.Max(m.factorsDuring(o)) {
		return false
	}

	// A request that reached a coordinator lists that node, or a fallback.
	return len(o.Replicas) > 0 && !slices.ContainsFunc(o.Replicas, func(r henge.ReplicaResult) bool {
		return r.Role != request.Primary || r.Result != request.ResultDown
	})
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

// checkReceipts checks that a majority of the key's primaries has acknowledged a strict put. While a cluster grows, a
// receipt lists the larger replica set, which needs its own majority (rule R4). If a member leaves, the receipt lists
// the union of both sets, which does not show their sizes.
func (m *Model) checkReceipts(result *checker.Result) {
	for _, o := range m.ops {
		isStrictMajority := o.isExclusive || o.Quorums.Strict == henge.On && o.Quorums.W != 1
		if !o.IsOK() || o.F != history.Put || !isStrictMajority || len(o.Replicas) == 0 || m.isDisturbed(o.Began, o.Ended, m.removesMember) {
			continue
		}
		result.Stats["writes"]++

		var primaries, acks int
		for _, r := range o.Replicas {
			if r.Role == request.Primary {
				primaries++
			}
			if r.Result == request.ResultOK {
				acks++
			}
		}
		if acks <= min(primaries, slices.Min(m.factorsDuring(o)))/2 {
			report(result, fmt.Sprintf("%v succeeded with %d acks, but the key has %d primaries", o, acks, primaries), o)
		}
	}
}

// checkProgress guards against a run that passes because nothing succeeded. A rare feature may fail throughout a run,
// which the coverage of pairs shows.
func (m *Model) checkProgress(result *checker.Result) {
	for _, o := range m.ops {
		result.Stats[o.Feature+" "+string(o.Outcome)]++
	}
	if !slices.ContainsFunc(m.ops, func(o *Operation) bool {
		return (o.F == history.Put || o.F == history.Update || o.F == history.Lock) && o.IsOK()
	}) {
		result.Valid, result.Reason = checker.Unknown, "no write succeeded"
	}
}
