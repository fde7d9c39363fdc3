package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// The known omissions of a query.
const (
	hiddenByProposal allowance = "query misses the value before a proposal"
	unmergedUpdates  allowance = "query misses unmerged updates"
)

// buildTime is how long nodes without faults take to learn of an index and build it.
const buildTime = 2 * time.Second

// checkIndexes checks that a query lists only keys that match, in order, and exactly once if their term cannot have
// changed meanwhile. Each listed value is also a strict read, which the other checkers check.
func (m *Model) checkIndexes(result *checker.Result) {
	for _, o := range m.ops {
		if o.Query == nil {
			continue
		}
		m.checkQueryOrder(result, o)

		if m.mustServeQuery(o) {
			result.Stats["had to succeed"]++
			if !o.IsOK() {
				report(result, fmt.Sprintf("%v (%v) failed, although the index was ready: %s", o, o.Query, o.Detail), o)
			}
		}
		if o.IsOK() {
			m.countJudged(result, o)
			for _, k := range m.keysOf(o.Bucket) {
				m.checkQueriedKey(result, k, o)
			}
		}
	}
}

func (m *Model) checkQueryOrder(result *checker.Result, o *Operation) {
	var previous string
	for _, read := range o.Query.Listed {
		result.Stats["listed"]++
		term := o.Query.termOfRead(read)
		entry := term + read.Key
		switch {
		case term == "":
			report(result, fmt.Sprintf("%v (%v) listed %v, which does not match", o, o.Query, idsOf(read.Shown)), read)
		case previous != "" && o.Query.first(previous, entry) == entry:
			report(result, fmt.Sprintf("%v (%v) listed %q after %q", o, o.Query, entry, previous), read)
		}
		previous = entry
	}
}

// mustServeQuery reports whether every node had built the index of a query, and at most one had been killed.
func (m *Model) mustServeQuery(o *Operation) bool {
	if o.IsFinal {
		return true
	}
	createdAt := o.Query.CreatedAt
	isBuilt := createdAt > 0 && createdAt+buildTime < o.Began && !m.isDisturbed(createdAt, createdAt+buildTime, causesFailover)
	mayBeDropped := slices.ContainsFunc(m.drops[o.Bucket], func(d *Operation) bool { return d.Began <= o.Ended && createdAt <= d.Ended })

	toleratesKill := min(m.Nodes, slices.Min(m.factorsDuring(o))) >= 3 && o.Quorums.R == henge.Quorum
	kills := 0
	isSimulated := len(m.Views) > 0 // on a shared host, only CheckLiveness judges queries
	return isSimulated && isBuilt && !mayBeDropped && !m.isDisturbed(o.Began, o.Ended, func(f evidence.Fault) bool {
		kills++
		return f.Kind != "kill" || !toleratesKill || kills > 1 || f.From >= o.Began || slices.Contains(f.Nodes, o.Node)
	})
}

func (m *Model) checkQueriedKey(result *checker.Result, k *keyHistory, o *Operation) {
	q := o.Query
	listings := 0
	for _, read := range q.Listed {
		if read.Key == k.key {
			listings++
		}
	}

	// The query is a read of every key of its bucket.
	read := *o
	read.Key = k.key
	read.derived = derived{latestEffect: o.Ended}
	m.classify(k, &read)
	term := m.findStableTerm(k, &read)
	if term == "" {
		return
	}
	result.Stats["required in "+k.bucket]++

	switch {
	case listings == 1:
	case listings == 0 && m.isHiddenByProposal(k, &read, term) && m.allows(hiddenByProposal):
		result.Stats[string(hiddenByProposal)]++
	case listings == 0 && m.hasUnmergedUpdates(k, &read, term) && m.allows(unmergedUpdates):
		result.Stats[string(unmergedUpdates)]++
	default:
		report(result, fmt.Sprintf("%v (%v) listed the key %d times, although it had the term %q throughout", o, q, listings, term), &read)
	}
}

// findStableTerm returns the first matching term of a key if that is the same for everything that a strict get may have
// returned during a query, and otherwise "".
func (m *Model) findStableTerm(k *keyHistory, read *Operation) string {
	switch {
	case k.bucket == DocumentBucket && strings.HasPrefix(k.key, ExpiringPrefix):
		return ""
	case read.IsFinal:
		return m.findFinalTerm(k, read)
	case !read.isStrong:
		return ""
	case k.bucket == DocumentBucket:
		return findDocumentTerm(k, read)
	}
	return cmp.Or(m.findPlainTerm(k, read), m.findRegisterTerm(k, read))
}

// findFinalTerm returns the term of a key's final read, which precedes the final queries.
func (m *Model) findFinalTerm(k *keyHistory, read *Operation) string {
	mayExpire := func(v Version) bool { return v.Expires <= read.Ended+m.clockError(read.Began, read.Ended) }
	for _, final := range k.reads {
		if final.Feature == FinalRead && !slices.ContainsFunc(final.Shown, mayExpire) {
			return read.Query.termOfRead(final)
		}
	}
	return ""
}

func (m *Model) findPlainTerm(k *keyHistory, read *Operation) string {
	required := slices.DeleteFunc(slices.Clone(k.writes), func(w *Operation) bool { return !mustSee(read, w) })
	slices.Reverse(required) // the latest has replaced most others

	// Collect the values that the key may have had.
	other := *read
	for _, put := range k.writes {
		v := Version{ID: put.ID}
		replacesPut := func(w *Operation) bool { return w != put && m.replaces(k, w, v) }
		mayBeVisible := put.F == history.Put && put.MayHaveEffect() && put.Began <= read.Ended
		if mayBeVisible && !slices.ContainsFunc(required, replacesPut) {
			other.Shown = append(other.Shown, v)
		}
	}
	term := read.Query.termOfRead(&other)
	if term == "" {
		return ""
	}

	// The first of their terms is stable if a read without it would have lost a write, even with all the other values.
	other.Shown = slices.DeleteFunc(other.Shown, func(v Version) bool { return read.Query.termOf(k.key, v.ID) == term })
	explained := m.explain(k, &other)
	if slices.ContainsFunc(required, func(w *Operation) bool { return w.F == history.Put && !explained[w] }) {
		return term
	}
	return ""
}

// findRegisterTerm returns the term of a value that was acknowledged before a query, and that the next linearizable get
// still returned. No write with an unknown outcome can have taken effect in between.
func (m *Model) findRegisterTerm(k *keyHistory, read *Operation) string {
	i := slices.IndexFunc(k.reads, func(get *Operation) bool { return get.isLinearizable && get.isStrong && get.Began > read.Ended })
	if i < 0 || len(k.reads[i].Shown) != 1 {
		return ""
	}
	put := k.byID[k.reads[i].Shown[0].ID]
	if put == nil || !mustSee(read, put) || put.mayBeAppliedAsNew || m.mayHaveExpired(k, put, read) {
		return ""
	}
	return read.Query.termOf(k.key, put.ID)
}

func findDocumentTerm(k *keyHistory, read *Operation) (term string) {
	q := read.Query
	updates := slices.DeleteFunc(slices.Clone(k.updates), func(o *Operation) bool { return !o.MayHaveEffect() || o.Began > read.Ended })
	if q.Index == CountIndex {
		if slices.ContainsFunc(updates, func(o *Operation) bool { return !mustSee(read, o) }) {
			return ""
		}
		return q.termOfCount(int64(len(updates)))
	}

	isStable := false
	for _, add := range updates {
		if first := q.first(term, q.termOf(k.key, add.ID)); first != term {
			term = first
			isStable = mustSee(read, add) && !k.mayBeRemoved(add, read)
		}
	}
	if !isStable {
		return ""
	}
	return term
}

// isHiddenByProposal reports whether a replica may have had an undecided proposal with another term, while a second one
// had missed the value before it.
func (m *Model) isHiddenByProposal(k *keyHistory, read *Operation, term string) bool {
	q := read.Query
	return !read.IsFinal && slices.ContainsFunc(k.writes, func(w *Operation) bool {
		isUndecided := w.isLinearizable && w.Began <= read.Ended && (w.Outcome == history.Info || read.Began <= w.Ended)
		changesTerm := w.F == history.Delete || q.termOf(k.key, w.ID) != term

		current := 0
		for _, stored := range q.Copies[k.key] {
			if q.termOfRead(stored) == term || hasID(stored.Shown, w.ID) {
				current++
			}
		}
		return isUndecided && changesTerm && current < slices.Max(m.factorsDuring(read))
	})
}

// hasUnmergedUpdates reports whether no majority of the replicas had all increments of a counter, although each increment
// had one. That takes two coordinators.
func (m *Model) hasUnmergedUpdates(k *keyHistory, read *Operation, term string) bool {
	q := read.Query
	if q.Index != CountIndex || read.IsFinal || term == q.termOfCount(1) {
		return false
	}

	complete := 0
	for _, stored := range q.Copies[k.key] {
		if q.termOfRead(stored) == term {
			complete++
		}
	}
	return complete <= slices.Max(m.factorsDuring(read))/2
}
