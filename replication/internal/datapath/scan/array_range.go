package scan

import (
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/feature/indexterm"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
)

// The limits of arrayRange.excluded, which is part of every request. Further keys are read once per page.
const (
	maxExcludedKeys  = 8192
	maxExcludedBytes = 256 << 10
)

// arrayRange is the state of a query whose range can have many entries of one value. Reading the value for each would
// take quadratic time, so a page has one row per key, and later pages exclude the keys that the query has passed.
//
// Only the coordinator knows at which entry a key is listed, because a merged document can lack the first element of
// every replica's copy. A key whose row precedes that entry is therefore deferred. None of this state is needed to resume
// at a cursor, because the next page nominates such a key again.
//
// The methods do nothing if the receiver is nil, as it is for all other scans.
type arrayRange struct {
	entries       indexterm.Selection
	excluded      [][]byte
	excludedBytes int

	pageEnd  []byte      // the last entry of the current page; nil for the last page
	deferred []listedKey // of the current page, in order
}

// newArrayRange returns nil unless one of the fields that the query has left open has a wildcard.
func newArrayRange(openFields []string, entries indexterm.Selection) *arrayRange {
	if !slices.ContainsFunc(openFields, func(field string) bool { return strings.Contains(field, "*") }) {
		return nil
	}
	return &arrayRange{entries: entries}
}

// beginPage returns the first row of each key. There are others if replicas differ.
func (a *arrayRange) beginPage(rows []message.Row, end []byte) []message.Row {
	if a == nil {
		return rows
	}

	a.pageEnd = end
	seen := make(map[string]bool, len(rows))
	return slices.DeleteFunc(rows, func(row message.Row) bool {
		key := indexterm.KeyOf(string(row.Pos.Key))
		isRepeated := seen[key]
		seen[key] = true
		return isRepeated
	})
}

// deferOrExclude handles a row that is not at first, its value's first entry in the range, or "" if it has none.
func (a *arrayRange) deferOrExclude(row message.Row, key string, value request.Value, first string) {
	switch {
	case a == nil:
	case first == "" || a.entries.Compare(first, string(row.Pos.Key)) < 0:
		if len(a.excluded) < maxExcludedKeys && a.excludedBytes < maxExcludedBytes {
			a.excluded = append(a.excluded, []byte(key))
			a.excludedBytes += len(key)
		}
	case a.pageEnd == nil || a.entries.Compare(first, string(a.pageEnd)) <= 0:
		a.deferred = slices.Insert(a.deferred, a.countBefore(first), listedKey{key, value, []byte(first)})
	}
}

func (a *arrayRange) countBefore(entry string) int {
	n, _ := slices.BinarySearchFunc(a.deferred, entry, func(k listedKey, entry string) int { return a.entries.Compare(string(k.at), entry) })
	return n
}

// takeDeferred removes and returns the deferred keys that precede an entry, or all if that is nil.
func (a *arrayRange) takeDeferred(before []byte) (due []listedKey) {
	if a == nil {
		return nil
	}

	n := len(a.deferred)
	if before != nil {
		n = a.countBefore(string(before))
	}
	due, a.deferred = a.deferred[:n], a.deferred[n:]
	return due
}
