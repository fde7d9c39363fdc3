// Package indexterm derives the entries of secondary indexes from objects, and evaluates queries on values. It has no I/O,
// clocks or locks. Its results are stored, so they are part of the format on disk; see testdata/entries.txt.
//
// A term is the encoded fields of one value, and an entry is a term with the object's key:
//
//	entry      +-----------+---+-----+-----------+---+---+-----+
//	           | component | 1 | ... | component | 1 | 0 | key |
//	           +-----------+---+-----+-----------+---+---+-----+
//	overflow   +---+-----+
//	entry      | 0 | key |
//	           +---+-----+
//
// A component contains no byte below 2, so entries sort by their fields and then by key.
//
// From formatlevel.CompleteIndexes on, an index has two more rules. A later field without a value of its type has the
// empty component, which sorts first and lies in no range. And the component of a field without a type begins with a tag,
// so that it is never empty, and JSON numbers sort numerically before all strings:
//
//	number     "n" | encodeNumber(text) | " " | text
//	other      "s" | encodeString(text)
//
// From formatlevel.NumberSpellings on, a number's component ends before the space, so 42, 42.0 and 4.2e1 have the same.
package indexterm

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"iter"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

const (
	componentEnd = "\x01"
	termEnd      = "\x00"
	wildcard     = "*"

	// maxEntryBytes bounds the entries of one object in one index, and thus the batch of a write.
	maxEntryBytes = 1 << 20
	// maxRendered bounds the document entries that are rendered to find the terms that a document has at different times.
	maxRendered = 20_000

	// OverflowPrefix begins the only entry of an object that exceeds these bounds. Every query examines such objects.
	OverflowPrefix = termEnd
	// MaxEntry is an upper bound on the length of an entry.
	MaxEntry = 4096
)

// Index is a parsed ring.Index.
type Index struct {
	ring.Index
	// ID names the index on disk and in messages, and is never 0. It changes with the era, because a forced layout can
	// reuse generations and reinterpret objects.
	ID uint64

	fields   []field
	repeated int // the only field that can have several components
}

type field struct {
	name   string // the path, as in the definition
	path   []string
	kind   string
	encode encoder

	isOptional      bool // a value has entries even without this field
	isTagged        bool // it has no type, and sorts JSON numbers as numbers
	ignoresSpelling bool // if it is tagged, equal JSON numbers have the same component
}

var pathUnescaper = strings.NewReplacer("~1", "/", "~0", "~")

// Parse parses a definition that the cluster state has accepted.
func Parse(era ring.Era, def ring.Index) *Index {
	id := fnv.New64a()
	_, _ = fmt.Fprintf(id, "%d %d %d %s %s", era.Number, era.Random, def.Generation, def.Bucket, def.Name) // cannot fail
	ix := &Index{Index: def, ID: max(id.Sum64(), 1)}

	for i, text := range def.Fields {
		path, kind, _ := strings.Cut(text, ":")
		kind = cmp.Or(kind, kindString)
		f := field{name: path, kind: kind, encode: encoderFor(kind, def.Level)}
		if def.Level >= formatlevel.CompleteIndexes && path != ring.PartitionField {
			f.isOptional = i > 1 || i == 1 && def.Fields[0] != ring.PartitionField // every key has a partition key
			f.isTagged = kind == kindString
			f.ignoresSpelling = def.Level >= formatlevel.NumberSpellings
		}
		for name := range strings.SplitSeq(path, "/") {
			f.path = append(f.path, pathUnescaper.Replace(name))
		}
		if slices.Contains(f.path, wildcard) {
			ix.repeated = i
		}
		ix.fields = append(ix.fields, f)
	}
	return ix
}

// IsOutdated reports whether the index can omit or misplace ordinary values, unlike a new one with the same fields.
//
// An index of formatlevel.CompleteIndexes is not outdated. It differs from a new one only for a number with several JSON
// spellings, which does not justify advising every user to rebuild every index that has a field without a type.
func (ix *Index) IsOutdated() bool {
	if ix.Level >= formatlevel.CompleteIndexes {
		return false
	}
	current := Parse(ring.Era{}, ring.Index{Fields: ix.Fields, Level: formatlevel.CompleteIndexes})
	return slices.ContainsFunc(current.fields, func(f field) bool {
		return f.isOptional || f.isTagged || f.kind == kindTime && ix.Level < formatlevel.TimeLayouts
	})
}

// KeyOf returns the key in an entry.
func KeyOf(entry string) string {
	_, key, _ := strings.Cut(entry, termEnd)
	return key
}

// Entries returns the sorted entries of an object, which may be nil. They cover every value that a read of this copy can
// return at any time, so they do not depend on a clock, and a later write can derive them again in order to delete them.
func (ix *Index) Entries(key string, o *causal.Object) (entries []string) {
	seen := map[string]bool{}
	size := 0
	isComplete := ix.visitValues(o, func(value []byte) bool {
		for entry := range ix.valueEntries(key, value) {
			if seen[entry] {
				continue
			}
			seen[entry] = true
			entries = append(entries, entry)
			size += len(entry)
			if size > maxEntryBytes {
				return false
			}
		}
		return true
	})
	if !isComplete {
		return []string{OverflowPrefix + key}
	}

	slices.Sort(entries)
	return entries
}

// visitValues calls visit with each value that o can show, of which a document has only the indexed fields. It returns
// false if visit does, or if a document needs too much rendering.
func (ix *Index) visitValues(o *causal.Object, visit func(value []byte) bool) bool {
	if o == nil {
		return true
	}
	if o.Policy != causal.Merge { // hidden duplicates have entries too, as in the indexes that older releases have built
		return !slices.ContainsFunc(o.Siblings, func(s causal.Sibling) bool { return !s.Tombstone && !visit(s.Value) })
	}

	var live []causal.Sibling
	for _, s := range o.EffectiveSiblings() {
		isIndexed := slices.ContainsFunc(ix.fields, func(f field) bool { return f.path[0] == wildcard || document.IsInField(&s, f.path[0]) })
		if isIndexed && !s.Tombstone {
			live = append(live, s)
		}
	}

	// An expiry can change a counter or reveal a concurrent value, so render the document again after each.
	for rendered := len(live); len(live) > 0; rendered += len(live) {
		if rendered > maxRendered {
			return false
		}
		value, _ := document.Show(live) // a malformed document cannot be read either
		if !visit(value) {
			return false
		}
		next := slices.MinFunc(live, compareExpiries).Expiry
		live = slices.DeleteFunc(live, func(s causal.Sibling) bool { return s.Expiry == next })
	}
	return true
}

// compareExpiries sorts the expiry 0, which means never, last.
func compareExpiries(s, t causal.Sibling) int {
	return cmp.Compare(uint64(s.Expiry-1), uint64(t.Expiry-1))
}

// valueEntries yields the entries of one value, which has none if it lacks a field that is not optional. A large array has
// millions, so they are not collected. The value is not validated, which would cost a write more than a surplus entry costs
// a query.
func (ix *Index) valueEntries(key string, value []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		parts := make([]string, 0, 8)
		for i, f := range ix.fields {
			component, ok := "", true
			if i != ix.repeated {
				component, ok = f.firstComponent(key, value)
			}
			if !ok {
				return
			}
			parts = append(parts, component)
		}
		parts = append(parts, termEnd+key)

		ix.fields[ix.repeated].visitComponents(key, value, func(component string) bool {
			parts[ix.repeated] = component
			return yield(strings.Join(parts, componentEnd))
		})
	}
}

// visitComponents calls visit with each of the field's values that has its type, until visit returns false. If an optional
// field has none, it visits absentComponent.
func (f *field) visitComponents(key string, value []byte, visit func(component string) bool) {
	if f.name == ring.PartitionField {
		partitionKey, _, _ := strings.Cut(key, "/")
		component, _ := f.encode(partitionKey) // the field has no type, so any text is accepted
		visit(component)
		return
	}

	isAbsent := true
	visitPath(value, f.path, func(found []byte) bool {
		component, ok := f.encodeJSON(found)
		isAbsent = isAbsent && !ok
		return !ok || visit(component)
	})
	if isAbsent && f.isOptional {
		visit(absentComponent)
	}
}

func (f *field) firstComponent(key string, value []byte) (first string, ok bool) {
	f.visitComponents(key, value, func(component string) bool {
		first, ok = component, true
		return false
	})
	return first, ok
}
