package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

// checkCounters checks that increments are atomic: no result repeats, and the final value counts each acknowledged command
// and no rejected one.
func (m *Model) checkCounters(result *checker.Result) {
	for _, k := range m.keysOf(CounterBucket) {
		var acknowledged, possible int64
		byResult := make(map[int64]*Operation)
		for _, o := range k.updates {
			if o.EditsField {
				continue
			}
			if o.IsOK() || o.MayHaveEffect() && m.allows(unknownOutcome) {
				possible++
			}
			if !o.IsOK() || !o.isExclusive {
				continue
			}

			acknowledged++
			result.Stats["increments"]++
			m.countJudged(result, o)
			if other := byResult[o.Number]; other != nil {
				report(result, fmt.Sprintf("two increments returned %d", o.Number), other, o)
			}
			byResult[o.Number] = o
		}

		for _, read := range k.reads {
			if read.IsFinal && (read.Number < acknowledged || read.Number > possible) {
				report(result, fmt.Sprintf("%v returned %d, but %d to %d increments took effect", read, read.Number, acknowledged, possible), read)
			}
		}
	}
}

// checkHashes checks that a hash has the fields that were set and not deleted, whatever happened to its other fields.
func (m *Model) checkHashes(result *checker.Result) {
	for _, k := range m.keysOf(CounterBucket) {
		for _, o := range k.updates {
			for _, read := range k.reads {
				if o.EditsField && o.Removes == "" && read.Ended < k.rolledBackAt {
					result.Stats["fields"]++
					m.countJudged(result, read)
					m.checkElement(result, k, read, o)
				}
			}
		}
	}
}

// checkDocuments checks that every increment counts once, and that a set has what was added and not removed.
func (m *Model) checkDocuments(result *checker.Result) {
	for _, k := range m.keysOf(DocumentBucket) {
		for _, read := range k.reads {
			result.Stats["reads"]++
			m.countJudged(result, read)
			if strings.HasPrefix(k.key, ExpiringPrefix) && m.checkDocumentExpiry(result, k, read) {
				continue
			}

			var required, possible int64
			for _, o := range k.updates {
				// An update increments the counter if and only if it adds its element, whatever its outcome.
				isShown := hasID(read.Shown, o.ID)
				if isShown || k.mayBeRemoved(o, read) {
					possible++
				}
				if isShown || mustSee(read, o) {
					required++
				}
				m.checkElement(result, k, read, o)
				if o.TTL > 0 {
					m.checkField(result, read, o)
				}
			}

			if read.Number < required || read.Number > possible {
				report(result, fmt.Sprintf("%v returned the count %d, but %d to %d increments took effect", read, read.Number, required, possible), read)
			}
		}
	}
}

// checkElement checks whether a read is right about the element that one update has added.
func (m *Model) checkElement(result *checker.Result, k *keyHistory, read, add *Operation) {
	isShown := slices.ContainsFunc(read.Shown, func(v Version) bool { return v.ID == add.ID })
	if isShown && !add.MayHaveEffect() {
		report(result, fmt.Sprintf("%v returned the element of %v, which was rejected", read, add), add, read)
	}

	for _, o := range k.updates {
		if o.Removes != add.ID {
			continue
		}
		isRemoved := (o.HasContext || mustSee(o, add)) && mustSee(read, o)
		mayBeAddedAgain := m.mayOutliveRecord(add) && read.Ended > add.Began+m.Grace
		if isShown && isRemoved && !mayBeAddedAgain && !m.mayForgetCopy(k, add, o) && !m.mayReturn(k, add) {
			report(result, fmt.Sprintf("%v returned an element that %v had removed", read, o), add, o, read)
		}
	}

	if !isShown && mustSee(read, add) && !k.mayBeRemoved(add, read) {
		report(result, fmt.Sprintf("%v lacks the element of %v", read, add), add, read)
	}
}

// mayBeRemoved reports whether the element of an update may have been removed before a read ended.
func (k *keyHistory) mayBeRemoved(add, read *Operation) bool {
	return slices.ContainsFunc(k.updates, func(o *Operation) bool { return o.Removes == add.ID && o.MayHaveEffect() && o.Began <= read.Ended })
}

// checkField checks that a read returns the field of an update until its TTL ends, and no longer.
func (m *Model) checkField(result *checker.Result, read, set *Operation) {
	result.Stats["fields"]++
	earliest, latest := m.expiryRange(set)
	judgedAt := max(read.Ended, read.AsOf)

	// A feed consumer keeps a document as its last event had it, because expiry produces no event.
	hasExpired := latest+m.clockError(read.Began, judgedAt) < read.Began && read.Feature != "feeds"
	isLive := judgedAt < earliest-m.clockError(set.Began, judgedAt)
	switch isShown := read.Fields[set.ID]; {
	case isShown && hasExpired:
		report(result, fmt.Sprintf("%v returned the field of %v, which had expired by %v", read, set, latest), set, read)
	case !isShown && isLive && mustSee(read, set):
		report(result, fmt.Sprintf("%v lacks the field of %v, which expires after %v", read, set, earliest), set, read)
	}
}
