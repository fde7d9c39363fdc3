package model

import (
	"slices"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// isOrdered reports whether a write follows the earlier ones that its quorum has found, whatever the clocks show, and
// whatever faults there are. The manual promises that unless it is retried, misses its deadline, or is followed by another
// write before it has replaced what its coordinator had missed.
func (m *Model) isOrdered(k *keyHistory, w *Operation) bool {
	if len(m.Views) == 0 || !w.isWrite() || !w.IsOK() || !w.isStrong {
		return false
	}
	if w.isExclusive || w.isLinearizable { // its ballot outranks the copies of a majority
		return true
	}

	// In an lww bucket, a replica reports no missed version for a write that it has already received. A resend or a hint can
	// deliver a write twice once a node is reachable again.
	hasJustEnded := func(f evidence.Fault) bool { return isOutage(f) && f.To <= w.Ended }
	if k.bucket == LWWBucket && m.isDisturbed(w.Began, w.Ended, hasJustEnded) {
		return false
	}

	isConcurrent := func(o *Operation) bool {
		return o != w && o.MayHaveEffect() && o.Began <= w.Ended && w.Began <= o.Ended
	}
	return w.IsBlind && m.isPrompt(w) && w.latestEffect == w.Ended && !slices.ContainsFunc(k.writes, isConcurrent)
}

// isPrompt reports whether a write has ended too soon to have left an attempt without a response. A failover from a
// silent node takes the replica timeout, as does the earliest deadline.
func (m *Model) isPrompt(w *Operation) bool {
	if len(m.Views) == 0 || w.Attempts > 1 || w.IsReplayed || w.mayHaveBallot() || w.Ended-w.Began >= replicaTimeout {
		return false
	}

	// A failover from a node that has crashed is immediate, and so is a retry under a new layout.
	interrupts := func(f evidence.Fault) bool { return w.Began <= f.From && f.From <= w.Ended }
	changesLayout := func(v *View) bool { return w.Began-replicaTimeout <= v.From && v.From <= w.Ended }
	return !slices.ContainsFunc(m.Faults, interrupts) && !slices.ContainsFunc(m.Views, changesLayout)
}

// countOrderedWrites counts the acknowledged writes of all buckets, and those that must replace their predecessors
// regardless of timestamps.
func (m *Model) countOrderedWrites(result *checker.Result) {
	for _, o := range m.ops {
		if !o.IsOK() || !o.isWrite() && o.F != history.Update {
			continue
		}

		result.Stats["acknowledged writes"]++
		if o.isOrdered || o.isWrite() && o.isStrong && m.isStable(o.Began, o.Ended) {
			result.Stats["ordered writes"]++
		}
	}
}
