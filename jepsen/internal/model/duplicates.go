package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
)

// This file decides when a key recognizes the second copy of a write, and when it may keep that as a sibling.

// RecentOperations is how many operations a key remembers, apart from those that a retry has pinned.
const RecentOperations = 8

// checkLateCopies checks that no version was created after its put had been acknowledged, or after the deadlines of all
// its attempts. Its timestamp shows that even if no later write happens to be undone.
func (m *Model) checkLateCopies(k *keyHistory, result *checker.Result) {
	for _, read := range k.reads {
		for _, v := range read.Shown {
			put := k.byID[v.ID]
			if put == nil || v.Modified <= 0 || read.Feature == "backups" { // a restore writes the value again
				continue
			}
			result.Stats["values"]++
			m.countJudged(result, put)

			bounded := *put
			if put.LastDeadline > 0 && !put.mayHaveBallot() { // a write with a ballot checks its deadline only on arrival
				bounded.latestEffect = min(put.latestEffect, put.LastDeadline+m.clockOffset(put.Began, put.latestEffect))
			}
			if v.Modified <= bounded.latestEffect+estimateError {
				continue
			}
			if _, latest := m.findTimestamps(k, &bounded); v.Modified > latest+estimateError && !m.mayRewriteValue(k, v.Modified) {
				report(result, fmt.Sprintf("%v returned a version from %.3fs of %v, whose attempts had ended by %.3fs",
					read, v.Modified.Seconds(), put, bounded.latestEffect.Seconds()), put, read)
			}
		}
	}
}

// mayRewriteValue reports whether an atomic update may have written a contested value again at the given time, which it
// does before it reports that its condition is false.
func (m *Model) mayRewriteValue(k *keyHistory, at time.Duration) bool {
	return m.allows(contestedValue) && slices.ContainsFunc(k.all, func(o *Operation) bool {
		isAtomicUpdate := o.IsAtomic || o.Feature == "redis" && o.IsConditional && !o.IsOK() // such as SET NX
		return isAtomicUpdate && !o.isLinearizable && o.earliestStamp-estimateError <= at && at <= o.latestStamp && !m.isStable(o.Began, o.Ended)
	})
}

// isPinnedBefore reports whether w has seen the pin of a retried write. No late attempt of that write can then replace w,
// because every copy of the key that has w also has the pin.
func (m *Model) isPinnedBefore(k *keyHistory, retried, w *Operation) bool {
	isPinned := retried.Attempts > 1 && !retried.IsReplayed && retried.latestEffect-retried.Began < cmp.Or(m.Grace, Never)
	return isPinned && len(k.drops) == 0 && mustSee(w, retried) && w.IsBlind
}

// mayForgetCopy reports whether the nodes on which w has replaced a write may have lacked the pin of its retry, and have
// forgotten the operation since.
func (m *Model) mayForgetCopy(k *keyHistory, replaced, w *Operation) bool {
	later := slices.DeleteFunc(slices.Clone(k.writes), func(o *Operation) bool {
		return o == replaced || !o.MayHaveEffect() || o.latestEffect < replaced.Began
	})
	isEvicted := len(later) >= RecentOperations || slices.ContainsFunc(k.updates, func(o *Operation) bool { return o.RemovesMany })
	keepsCopies := k.bucket == SiblingsBucket || k.bucket == DocumentBucket

	// The acknowledgement does not wait for a proxy's replay, which can fail over and leave its pin on an isolated node.
	mayLackPin := !mustSee(w, replaced) || replaced.IsReplayed && !m.isStable(replaced.Began, m.latestArrival(replaced))
	return m.allows(unseenRetry) && keepsCopies && isEvicted && m.mayBeSentTwice(replaced) && mayLackPin
}

// isUnseenRepeat reports whether v is a coordinator's repeat of a put, and w has its context from a stale read that
// returned the first version during a fault.
func (m *Model) isUnseenRepeat(k *keyHistory, w *Operation, v Version) bool {
	isFirst := func(seen Version) bool {
		return seen.ID == v.ID && slices.ContainsFunc(w.Seen, func(s Version) bool { return s.Dot == seen.Dot }) && precedes(seen.Dot, v.Dot)
	}
	mayBeUnlinked := k.bucket == SiblingsBucket && k.byID[v.ID].Began < m.LevelRaised
	return mayBeUnlinked && m.allows(missedSibling) && slices.ContainsFunc(k.reads, func(read *Operation) bool {
		mayBeStale := !mustSee(read, k.byID[v.ID]) && !m.isStable(read.Began, read.Ended)
		return mayBeStale && read.Ended <= w.Began && slices.ContainsFunc(read.Shown, isFirst)
	})
}

// hasSeenOriginal reports whether v is a coordinator's copy of a put whose first version w has replaced. From format level
// 8 that hides the copy, even before the put is acknowledged. The same coordinator creates an unrelated second version only
// if it has forgotten the first, and concurrent writes can take two of its records each.
func (m *Model) hasSeenOriginal(k *keyHistory, w *Operation, v Version) bool {
	put := k.byID[v.ID]
	isOriginal := func(seen Version) bool { return seen.ID == v.ID && precedes(seen.Dot, v.Dot) }
	if k.bucket != SiblingsBucket || put.Began < m.LevelRaised || !slices.ContainsFunc(w.Seen, isOriginal) {
		return false
	}

	concurrent := slices.DeleteFunc(slices.Clone(k.writes), func(o *Operation) bool {
		return o.latestStamp < put.earliestStamp || o.Began > put.latestEffect
	})
	return len(concurrent) <= RecentOperations/2 && !put.mayBeAppliedAsNew
}

// precedes reports whether two dots have the same actor, and a has the lower counter.
func precedes(a, b string) bool {
	actor, _, _ := strings.Cut(a, "-")
	return strings.HasPrefix(b, actor+"-") && cmp.Or(len(a)-len(b), strings.Compare(a, b)) < 0
}
