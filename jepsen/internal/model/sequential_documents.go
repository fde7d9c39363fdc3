package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// DocumentEdit is the effect of a write on a single server. It describes a document by its leaves: the path and value of
// each number, and of each element of a set, whose value is 1. A document that is absent has none.
type DocumentEdit struct {
	Drops            []string // the prefixes of the paths to remove first
	Sets, Increments map[string]int64
	KeepsExpiry      bool // it is a delete that leaves a part of the document
}

func (e *DocumentEdit) applyTo(leaves map[string]int64) {
	for _, prefix := range e.Drops {
		maps.DeleteFunc(leaves, func(path string, _ int64) bool { return strings.HasPrefix(path, prefix) })
	}
	maps.Copy(leaves, e.Sets)
	for path, delta := range e.Increments {
		leaves[path] += delta
	}
}

// paths returns the leaves that the edit writes.
func (e *DocumentEdit) paths() []string {
	return slices.AppendSeq(slices.Sorted(maps.Keys(e.Sets)), maps.Keys(e.Increments))
}

// replaces reports whether the edit sets or removes a leaf.
func (e *DocumentEdit) replaces(path string) bool {
	_, isSet := e.Sets[path]
	return isSet || slices.ContainsFunc(e.Drops, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// sets reports whether the edit writes a leaf with the value that a read has returned.
func (e *DocumentEdit) sets(leaf Version) bool { return hasID(LeafVersions(e.Sets, 0), leaf.ID) }

func pathOf(leaf Version) string { return strings.Split(leaf.ID, "=")[0] }

// LeafVersions returns the Operation.Shown of a read that has returned a document with the given leaves and expiry.
func LeafVersions(leaves map[string]int64, expires time.Duration) []Version {
	var shown []Version
	for _, path := range slices.Sorted(maps.Keys(leaves)) {
		shown = append(shown, Version{ID: fmt.Sprint(path, "=", leaves[path]), Expires: expires})
	}
	return shown
}

// checkSequentialDocuments checks that a document with one client behaves as on a single server, for as long as the
// quorums of its writes intersect, and that each write renews it.
func (m *Model) checkSequentialDocuments(result *checker.Result) {
	for _, k := range m.keysOf(BasketBucket) {
		if !strings.HasPrefix(k.key, OverlapPrefix) {
			m.checkSequentialDocument(k, result)
		}
	}
}

func (m *Model) checkSequentialDocument(k *keyHistory, result *checker.Result) {
	leaves := make(map[string]int64)
	var writes []*Operation
	var lastRead *Operation // from which a context comes
	replayedAt := Never     // from when an earlier write may have been applied again
	for i, o := range k.all {
		if o.F == history.Get {
			lastRead = o
		}

		switch {
		case o.Ended >= replayedAt:
			m.countExempt(result, revivedReplay, o)
		case o.F == history.Get && o.IsOK() && (o.isStrong || o.IsFinal):
			result.Stats["reads"]++
			m.countJudged(result, o)
			if !m.checkSequentialRead(k, result, o, writes, leaves) {
				return // later reads would only repeat the anomaly
			}
		case o.F == history.Get, !o.MayHaveEffect():
		case !m.isSequential(o), o.HasContext && !lastRead.isStrong:
			result.Stats["sequences cut short"]++
			for _, skipped := range k.all[i:] {
				m.countExempt(result, m.whyNotSequential(k, o), skipped)
			}
			return
		default:
			result.Stats["writes"]++
			m.countJudged(result, o)
			o.Edit.applyTo(leaves)
			writes = append(writes, o)
			if m.isRevivedReplay(k, o) {
				replayedAt = min(replayedAt, o.LastSent)
			}
		}
	}
}

// isSequential reports whether a write has seen all earlier strong ones, and precedes all later ones. An attempt whose
// deadline a wrong clock has extended is harmless, because it reads first, and finds the pin of the attempt that succeeded.
// A proxy's replay has no pin to find, and garbage collection may have removed the record of its write.
func (m *Model) isSequential(write *Operation) bool {
	mayBeForgotten := write.IsReplayed && m.Grace > 0 && write.latestEffect > write.Began+m.Grace
	mayBeAppliedLate := (write.LacksDeadline || mayBeForgotten) && write.latestEffect > write.Ended
	return write.IsOK() && write.isStrong && !mayBeAppliedLate
}

// whyNotSequential returns the allowance under which a write ends the check of its document.
func (m *Model) whyNotSequential(k *keyHistory, write *Operation) allowance {
	switch {
	case !write.IsOK():
		return unknownOutcome
	case write.Ended >= k.rolledBackAt:
		return rolledBackDisk
	case !write.isStrong || m.isSequential(write):
		return sloppyQuorum
	case write.LacksDeadline:
		return noDeadline
	}
	return wrongClock
}

// checkSequentialRead reports whether a read has returned the given leaves, which are the result of the writes.
func (m *Model) checkSequentialRead(k *keyHistory, result *checker.Result, read *Operation, writes []*Operation, leaves map[string]int64) bool {
	involved := append(slices.Clone(writes), read)
	want := LeafVersions(leaves, 0)
	if !slices.EqualFunc(read.Shown, want, func(a, b Version) bool { return a.ID == b.ID }) {
		if m.differsByReturnedLeaves(k, read, writes, want) {
			return false
		}

		var edits []string
		for _, o := range writes {
			edits = append(edits, fmt.Sprintf("%s %+v", o.ID, *o.Edit))
		}
		report(result, fmt.Sprintf("%v returned %v, but a single server would have %v after %q", read, read.Shown, leaves, edits), involved...)
		return false
	}
	if len(want) == 0 {
		return true
	}

	last := writes[len(writes)-1]
	if last.Edit.KeepsExpiry {
		last = writes[len(writes)-2]
	}
	if earliest := last.Began + LongTTL - m.clockError(last.Began, last.Ended); read.Shown[0].Expires < earliest {
		report(result, fmt.Sprintf("%v returned the expiry %v, although %v had renewed the document until %v", read, read.Shown[0].Expires, last, earliest), involved...)
		return false
	}
	return true
}

// differsByReturnedLeaves reports whether a read has returned the wanted leaves, apart from replaced ones that may return.
func (m *Model) differsByReturnedLeaves(k *keyHistory, read *Operation, writes []*Operation, want []Version) bool {
	for _, leaf := range read.Shown {
		path := pathOf(leaf)
		isCounter := slices.ContainsFunc(writes, func(w *Operation) bool { return w.Edit.Increments[path] != 0 })
		mayHaveReturned := func(w *Operation) bool {
			_, isSet := w.Edit.Sets[path]
			return (w.Edit.sets(leaf) || isSet && isCounter) && m.mayReturn(k, w)
		}
		if !hasID(want, leaf.ID) && !slices.ContainsFunc(writes, mayHaveReturned) {
			return false
		}
		want = slices.DeleteFunc(slices.Clone(want), func(v Version) bool { return pathOf(v) == path })
	}
	return len(want) == 0
}
