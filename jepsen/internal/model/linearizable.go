package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
)

// MaxResolveAttempts is the number of attempts after which the outcome of a linearizable write must be known.
const MaxResolveAttempts = 5

// checkDefinite checks that a write to a linearizable bucket has a known outcome: at once if there is no fault, and
// after retries while a minority of its replicas is killed.
func (m *Model) checkDefinite(result *checker.Result) {
	for _, o := range m.ops {
		if !o.isLinearizable || o.F == history.Get || !o.isStrong {
			continue
		}
		if m.MayFailOver && len(m.Views) == 0 {
			m.countExempt(result, sharedHost, o)
			continue
		}
		if o.HasProxyFault {
			m.countExempt(result, clientFault, o)
			continue
		}
		if o.IsCanceled {
			result.Stats["canceled"]++
			continue
		}
		result.Stats["writes"]++

		toleratesKill := min(m.Nodes, slices.Min(m.factorsDuring(o))) >= 3
		isOtherThanKill := func(f evidence.Fault) bool { return f.Kind != "kill" || !toleratesKill }
		isRetried := o.Attempts >= MaxResolveAttempts && !m.isDisturbed(o.Began, o.Ended, isOtherThanKill)
		if !isRetried && m.isDisturbed(o.Began, o.Ended, isAnyFault) {
			m.countExempt(result, unknownOutcome, o)
			continue
		}

		m.countJudged(result, o)
		if o.Outcome == history.Info {
			report(result, fmt.Sprintf("%v has an unknown outcome although a majority was reachable: %s", o, o.Detail), o)
		}
	}
}

// markLinearizable selects the operations for checker.Linearizable. Scans, feeds, near caches and backups have only the
// guarantees that they have in other buckets, and the other checkers hold them to those.
func (m *Model) markLinearizable(o *Operation) {
	isCopy := o.IsScan || slices.Contains([]string{"feeds", "near caches", "backups"}, o.Feature)
	o.IsOnRegister = o.Bucket == RegisterBucket || m.Linearizable && MayBeLinearizable(o.Bucket)
	o.isLinearizable = o.IsOnRegister && o.Key != "" && !isCopy && !o.EditsField
	if o.isLinearizable && o.F != history.Get {
		o.clockError = 2 * m.clockError(o.Began, Never) // one clock starts a TTL, and another ends it
	}
}

// mayShowProposal reports whether a read that is not linearizable may return a write in progress, which a second
// coordinator then outranks. Once the write has been rejected, a majority has the higher ballot. A backup confirms its
// values, so it never has such a write.
func (m *Model) mayShowProposal(read, write *Operation) bool {
	isInProgress := !read.IsFinal && read.Began <= write.Ended && !m.isStable(write.Began, write.Ended)
	isUnconfirmed := !read.isLinearizable && !read.IsConfirmed && read.Feature != "backups"
	return write.isLinearizable && isUnconfirmed && isInProgress && m.allows(lostProposal)
}

// checkLinearizable checks each key until a rolled-back disk voids the guarantee, or an attempt without a deadline that
// is older than the grace period. A dropped bucket and the one that replaces it are checked separately.
func (m *Model) checkLinearizable(h history.History) checker.Result {
	counts := checker.Result{Checker: "linearizable", Valid: checker.Valid, Stats: make(map[string]int)}
	original, recreated := slices.Clone(h), slices.Clone(h)
	for _, k := range m.keys {
		dropBegan, dropEnded := Never, Never
		for _, d := range k.drops {
			dropBegan, dropEnded = min(dropBegan, d.Began), d.Ended
		}

		validUntil := k.rolledBackAt
		for _, o := range k.all {
			if m.mayOutliveRecord(o) {
				validUntil = min(validUntil, m.endOfGrace(o))
			}
		}

		for _, o := range k.all {
			restrict(original, o, -1, min(dropBegan, validUntil))
			restrict(recreated, o, dropEnded, validUntil)
			if o.latestEffect < dropBegan {
				recreated[o.index].Linearizable = false
			}

			switch {
			case !o.isLinearizable:
			case o.Ended >= k.rolledBackAt:
				m.countExempt(&counts, rolledBackDisk, o)
			case o.Ended >= validUntil:
				m.countExempt(&counts, noDeadline, o)
			case o.Ended >= dropBegan && o.Began <= dropEnded:
				m.countExempt(&counts, bucketDrop, o)
			default:
				m.countJudged(&counts, o)
			}
		}
	}

	results := MergeResults(checker.Report{checker.Linearizable(original)}, "recreated ", checker.Linearizable(recreated))
	return MergeResults(results, "", counts)[0]
}

// restrict adapts the entries of o to a check of the given period. If o is not entirely within it, its response says
// nothing about the key, but it may still have changed it.
func restrict(h history.History, o *Operation, from, to time.Duration) {
	switch {
	case from < o.Began && o.Ended < to:
	case o.Began >= to || !o.MayHaveEffect():
		h[o.index].Linearizable = false
	default:
		h[o.endIndex].Type = history.Info
	}
}
