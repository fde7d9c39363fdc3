package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// MaxResolveAttempts is the number of attempts after which the outcome of a linearizable write must be known.
const MaxResolveAttempts = 5

// checkDefinite checks that a write to a linearizable bucket has a known outcome: at once if there is no fault, and
// after retries while a minority of its replicas is killed. Under any faults, it reports a conflict only once its key may
// have forgotten it.
func (m *Model) checkDefinite(k *keyHistory, result *checker.Result) {
	for _, o := range k.all {
		if !o.isLinearizable || o.F == history.Get || !o.isStrong {
			continue
		}
		if m.MayFailOver && len(m.Views) == 0 {
			m.countExempt(result, sharedHost, o)
			continue
		}
		isConflict := o.Code == request.CodeOf(request.ErrWriteConflict)
		if o.HasProxyFault && !isConflict {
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
		isExempt := !isRetried && m.isDisturbed(o.Began, o.Ended, isAnyFault)
		if isConflict {
			mayBeResent := o.Attempts > 1 || o.HasProxyFault || m.isDisturbed(o.Began, o.Ended, isAnyFault)
			isExempt = mayBeResent && k.mayBeReordered(o) || m.mayForgetOutcome(o.Ended-o.Began, o.Ended, k.countWrites(o))
		}
		if isExempt {
			m.countExempt(result, unknownOutcome, o)
			continue
		}

		m.countJudged(result, o)
		if o.Outcome == history.Info {
			report(result, fmt.Sprintf("%v has an unknown outcome although it could be resolved: %s", o, o.Detail), o)
		}
	}
}

// mayForgetOutcome reports whether a linearizable key may have forgotten a write that has the given age at the given time,
// and so fail its retry with write_conflict. writes is how many the key has had meanwhile.
func (m *Model) mayForgetOutcome(age, at time.Duration, writes int) bool {
	// One clock dates the write, and another judges its age. An eviction by a wrong clock outlasts that fault.
	clockError := 2 * m.clockError(at-age-causal.HistoryWindow, at)
	return age+clockError >= causal.HistoryWindow || writes >= causal.MaxHistory
}

// countWrites returns how many writes of the key may have taken effect during an operation.
func (k *keyHistory) countWrites(during *Operation) (count int) {
	for _, o := range k.all {
		if o.F != history.Get && o.Began <= during.Ended && during.Began <= o.latestEffect {
			count++
		}
	}
	return count
}

// mayBeReordered reports whether o is one of several items for its key in a batch that may have run twice. The second run
// reports a conflict unless it can verify that the first run applied those items in order.
func (k *keyHistory) mayBeReordered(o *Operation) bool {
	mayHaveRunTwice := o.Attempts > 1 || o.IsReplayed || o.Node == AnyNode
	return mayHaveRunTwice && slices.ContainsFunc(k.all, func(item *Operation) bool {
		isInBatch := item.follows(o) || o.follows(item) || o.EditsLabel && item.EditsLabel && item.Began == o.Began
		return isInBatch && item != o && item.F != history.Get
	})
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
