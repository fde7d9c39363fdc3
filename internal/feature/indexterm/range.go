package indexterm

import (
	"encoding/json"
	"strings"

	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// Range selects the strings that begin with Prefix and lie in [From, Before). An empty field sets no condition.
type Range struct {
	Prefix, From, Before string
	Reverse              bool // the highest comes first
}

// IsEmpty reports whether no string can be in the range.
func (r Range) IsEmpty() bool { return !r.contains(max(r.Prefix, r.From)) }

func (r Range) contains(entry string) bool {
	return strings.HasPrefix(entry, r.Prefix) && entry >= r.From && (r.Before == "" || entry < r.Before)
}

// FirstEntry returns the first of a value's entries in s, or "" if the value does not match.
func (ix *Index) FirstEntry(s Selection, key string, value []byte) (first string) {
	if !json.Valid(value) {
		return ""
	}
	for entry := range ix.valueEntries(key, value) {
		if s.Contains(entry) && (first == "" || s.Compare(entry, first) < 0) {
			first = entry
		}
	}
	return first
}

// LiveValues returns the values that a read of o returns at the given time, in Unix milliseconds.
func LiveValues(o *causal.Object, now int64) (values [][]byte) {
	live := o.Live(now)
	if len(live) > 0 && o.Policy == causal.Merge {
		value, _ := document.Show(live) // a malformed document cannot be read either
		return [][]byte{value}
	}

	for i := range live {
		values = append(values, live[i].Value)
	}
	return values
}
