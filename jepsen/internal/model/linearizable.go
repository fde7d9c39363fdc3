package model

import (
	"fmt"
	"slices"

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
		if !o.isLinearizable || o.F == history.Get || !o.isStrong || m.MayFailOver {
			continue
		}
		result.Stats["writes"]++

		toleratesKill := min(m.Nodes, slices.Min(m.factorsDuring(o))) >= 3
		isOtherThanKill := func(f evidence.Fault) bool { return f.Kind != "kill" || !toleratesKill }
		isRetried := o.Attempts >= MaxResolveAttempts && !m.isDisturbed(o.Began, o.Ended, isOtherThanKill)
		if o.Outcome == history.Info && (isRetried || !m.isDisturbed(o.Began, o.Ended, isAnyFault)) {
			report(result, fmt.Sprintf("%v has an unknown outcome although a majority was reachable: %s", o, o.Detail), o)
		}
	}
}

// markLinearizable selects the operations for checker.Linearizable. Scans, feeds, near caches and backups have only the
// guarantees that they have in other buckets, and the other checkers hold them to those.
func (m *Model) markLinearizable(o *Operation) {
	isCopy := o.IsScan || slices.Contains([]string{"feeds", "near caches", "backups"}, o.Feature)
	o.isLinearizable = m.Linearizable && MayBeLinearizable(o.Bucket) && !isCopy && !o.EditsField
	if o.isLinearizable && o.F != history.Get {
		o.clockError = 2 * m.clockError(Never) // one clock starts a TTL, and another ends it
	}
}

// checkLinearizable checks the history up to the first event that the guarantee excludes: the rollback of a disk, or
// the drop of the operation's bucket.
func (m *Model) checkLinearizable(h history.History) checker.Result {
	droppedAt := make(map[string]*Operation)
	for _, o := range m.ops {
		if o.Feature == "bucket drops" {
			droppedAt[o.Bucket] = o
		}
	}

	return checker.Linearizable(slices.DeleteFunc(slices.Clone(h), func(op history.Op) bool {
		drop := droppedAt[op.Bucket]
		return m.isRolledBack(op.T) || drop != nil && op.T >= drop.Began
	}))
}
