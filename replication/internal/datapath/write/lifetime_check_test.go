//go:build long

package write

import (
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the properties that every state of the search of lifetimes must have. They are stated for the object on
// which the nodes would converge without further writes, now and after each later expiry:
//
//  1. All orders of repairs lead to one readable result, which GC can collect once it has no value.
//  2. Collection changes no read: the result is that of a cluster that has never collected.
//  3. Writes that majorities have acknowledged in sequence have the same result as on a single server, if their contexts
//     come from replicas that had every acknowledged write.
//  4. Among concurrent writes, a removed value never returns, and the latest write or renewal is not lost. A key that has
//     only updates and renewals expires as the latest renewal has set.
//  5. A folded counter never returns. The replica that folds it has seen its actor's last entry, and every duplicate of
//     its increment.
//  6. An update with a causal context is applied only where every entry that its client has read is known.
//
// A linearizable key has property 1, and the results of a single server for some order of its concurrent requests.

// violation returns the property that a state lacks, or "".
func (s *lifetimeSearch) violation(st *lifetimeState) string {
	const afterAllExpiries = 100
	all := s.converge(st, lifetimeLeader)

	switch {
	case s.show(all.actual, st.now) == unreadableText:
		return "a document is unreadable"
	case all.actual != nil && s.show(all.actual, afterAllExpiries) == "" && !s.isDead(all.actual, afterAllExpiries):
		return "a key without a value is never collected"
	case s.bucket.Linearizable:
		return s.registerViolation(st)
	case !s.includesReplicas(st, all.actual):
		return "the replicas do not converge"
	case st.mayCountTwice(all.actual):
		return "an increment is stored both in a fold and in a counter"
	case st.hasMissedEntry:
		return "an update misses an entry that its client has read"
	}

	// The longest TTL ends within two ticks.
	inOtherOrder := s.converge(st, lifetimeReplicas-1).actual
	for tick := st.now; tick <= st.now+2; tick++ {
		shown := s.show(all.actual, tick)
		switch {
		case shown != s.show(inOtherOrder, tick):
			return "the result depends on the order of repairs"
		case shown != s.show(all.uncollected, tick):
			return "collection changes what is read"
		case !s.isSloppy && !st.hasUsedStaleRead && shown != s.show(st.serial, tick):
			return "sequential writes give another result than on a single server"
		case st.showsRemovedValue(shown):
			return "a removed value returns"
		case s.losesLatestRenewal(st, all, tick):
			return "the latest renewal is lost"
		case st.latestRenewal != nil && (shown == "") != (s.show(st.latestRenewal, tick) == ""):
			return "an update undoes a renewal"
		case s.losesLatestWrite(st, shown, tick):
			return "the latest write is lost"
		}
	}
	return ""
}

// converge merges the objects of all nodes, beginning with the given one, and the delayed message if any node accepts it.
// It does so twice, because a merge can create a tombstone or drop a fold, which then meets the other objects.
func (s *lifetimeSearch) converge(st *lifetimeState, first int) (all lifetimePair) {
	isMessageAccepted := slices.ContainsFunc(st.nodes[:], func(n lifetimeNode) bool { return s.acceptsEpoch(&n, st.message.epoch) })
	merge := func(nodes ...lifetimeNode) {
		for _, n := range nodes {
			all = s.joinPairs(all, n.readIn(st.generation()))
		}
	}

	for range 2 {
		merge(st.nodes[first:]...)
		merge(st.nodes[:first]...)
		if isMessageAccepted {
			merge(st.message)
		}
	}
	return all
}

// includesReplicas reports whether every replica would store exactly the given object after a repair with it.
func (s *lifetimeSearch) includesReplicas(st *lifetimeState, all *causal.Object) bool {
	return !slices.ContainsFunc(st.replicas(), func(n lifetimeNode) bool { return s.join(n.readIn(st.generation()).actual, all) != all })
}

// mayCountTwice checks property 5. A read would count an increment twice only once it has left an entry's list of
// recent increments, which takes more writes than a scope has.
func (st *lifetimeState) mayCountTwice(all *causal.Object) bool {
	if st.beforeFold == nil || all == nil {
		return false
	}

	for _, entry := range all.Siblings {
		if entry.ContentType != causal.Counter {
			continue
		}

		wasUnseen := !st.beforeFold.Context.Covers(entry.Dot)
		for _, old := range st.beforeFold.Siblings {
			isFolded := !slices.ContainsFunc(st.afterFold.Siblings, func(kept causal.Sibling) bool { return kept.Dot == old.Dot })
			hasSameIncrement := old.Dot.Actor == entry.Dot.Actor || [8]byte(old.Op[:]) == [8]byte(entry.Op[:]) // a renewal changes the rest
			if isFolded && (old.Dot == entry.Dot || wasUnseen && hasSameIncrement) {
				return true
			}
		}
	}
	return false
}

func (st *lifetimeState) showsRemovedValue(shown string) bool {
	for rank, name := range lifetimeNames {
		if st.removedNames&(1<<rank) != 0 && strings.Contains(shown, name) {
			return true
		}
	}
	return false
}

func (s *lifetimeSearch) hasOnlyRenewalsAndUpdates() bool {
	return !slices.ContainsFunc(s.kinds, func(w *lifetimeWrite) bool { return !w.isUpdate && w.op != datapath.OpRenew })
}

// losesLatestRenewal reports whether the value that the latest write has renewed is still stored, but expires earlier.
func (s *lifetimeSearch) losesLatestRenewal(st *lifetimeState, all lifetimePair, tick int8) bool {
	if st.latestObject == nil || st.latestKind.op != datapath.OpRenew || !all.uncollected.Shares(st.latestObject) {
		return false
	}
	return s.show(st.latestObject, tick) != "" && s.show(all.actual, tick) == ""
}

// losesLatestWrite reports whether the latest write's value disappears earlier than on its coordinator. An update without
// a TTL is exempt if it expires with its document, to which a concurrent write may have given another expiry. So is a put
// that copies an expiry.
func (s *lifetimeSearch) losesLatestWrite(st *lifetimeState, shown string, tick int8) bool {
	if st.latestObject == nil {
		return false
	}

	kind := st.latestKind
	inheritsExpiry := s.bucket.TTLScope == ring.TTLScopeDocument && kind.op == datapath.OpMerge && kind.ttl == 0
	if s.bucket.TTLScope == ring.TTLScopeAuto { // a coordinator that has missed a document's expiry does not renew it
		mayLackExpiry := s.bucket.TTLMillis == 0 || kind.hasTTLOfEdits() && st.latestObject.Lifetimes() == nil
		inheritsExpiry = kind.op == datapath.OpMerge && mayLackExpiry
	}
	name := nameOfWrite(st.written - 1)
	return !inheritsExpiry && !kind.isUpdate && strings.Contains(s.show(st.latestObject, tick), name) && !strings.Contains(shown, name)
}

// registerViolation also checks the value that a further read of each majority would choose.
func (s *lifetimeSearch) registerViolation(st *lifetimeState) string {
	for i, n := range st.replicas() {
		for _, peer := range st.nodes[:i] {
			shown := s.show(s.join(n.actual, peer.actual), st.now)
			if !slices.ContainsFunc(st.possible.list(), func(v serialValue) bool { return v.isShownAs(shown, st.now) }) {
				return "a result is not linearizable"
			}
		}
	}
	return ""
}
