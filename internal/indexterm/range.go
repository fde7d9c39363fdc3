package indexterm

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// Range selects the strings that begin with Prefix and lie in [From, Before). An empty field sets no condition.
type Range struct {
	Prefix, From, Before string
	Reverse              bool // the highest comes first
}

// Compare orders two entries in the direction of the range.
func (r Range) Compare(a, b string) int {
	if r.Reverse {
		return strings.Compare(b, a)
	}
	return strings.Compare(a, b)
}

func (r Range) contains(entry string) bool {
	return strings.HasPrefix(entry, r.Prefix) && entry >= r.From && (r.Before == "" || entry < r.Before)
}

// Select returns the range of the entries whose first fields have the given values, and whose next field is in next. Its
// errors do not quote the values, which can be as secret as keys.
func (ix *Index) Select(equal []string, next Range) (r Range, err error) {
	hasBounds := next != Range{Reverse: next.Reverse}
	switch n := len(equal); {
	case n > len(ix.fields) || n == len(ix.fields) && hasBounds:
		return r, fmt.Errorf("it has conditions on more fields than the index has: %q", ix.Fields)
	case next.Prefix != "" && ix.fields[n].kind != kindString:
		return r, fmt.Errorf("field %q is a %s, which has no prefix; use from and before", ix.fields[n].name, ix.fields[n].kind)
	}

	encode := func(i int, text string) string {
		f := &ix.fields[i]
		component, ok := f.encode(text)
		space := strings.LastIndexByte(text, ' ')
		switch {
		case len(text) >= maxTextBytes:
			err = fmt.Errorf("the value for field %q has %d bytes: want at most %d", f.name, len(text), maxTextBytes-1)
		case !ok && space >= 0 && f.encode.accepts(text[:space]+"+"+text[space+1:]):
			err = fmt.Errorf("the value for field %q is not %s; in a URL, write + as %%2B", f.name, descriptions[f.kind])
		case !ok:
			err = fmt.Errorf("the value for field %q %s", f.name, f.describeMismatch(text))
		}

		// A slash ends a partition key, as in the parts that kv.KeyString and kv.KeyInt return.
		if whole, hasSlash := strings.CutSuffix(component, "/"); hasSlash && f.name == ring.PartitionField {
			return whole + componentEnd
		}
		return component
	}

	r = Range{From: componentEnd, Reverse: next.Reverse} // above the overflow entries
	for i, text := range equal {
		r.Prefix += strings.TrimSuffix(encode(i, text), componentEnd) + componentEnd
	}
	if next.From != "" {
		r.From = r.Prefix + encode(len(equal), next.From)
	}
	if next.Before != "" {
		r.Before = r.Prefix + encode(len(equal), next.Before)
	}
	if next.Prefix != "" {
		r.Prefix += encode(len(equal), next.Prefix)
	}
	return r, err
}

// FirstEntry returns the first of a value's entries in r, or "" if the value does not match.
func (ix *Index) FirstEntry(r Range, key string, value []byte) (first string) {
	if !json.Valid(value) {
		return ""
	}
	for entry := range ix.valueEntries(key, value) {
		if r.contains(entry) && (first == "" || r.Compare(entry, first) < 0) {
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
