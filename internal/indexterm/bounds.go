package indexterm

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hengedb/henge/ring"
)

// BoundCheck detects the values that a query selects only because it compares numbers or times as text, as it does in a
// field without a type. Such a query cannot be rejected in advance, because it is right for numbers of one width.
type BoundCheck struct {
	index        *Index
	entries      Range
	position     int    // of the field to which the bounds apply
	kind         string // the type that this field lacks
	from, before typedBound
}

// typedBound is a bound as a component of its own type. It is zero if the bound is a string or absent.
type typedBound struct {
	encode    encoder
	component string
}

// NewBoundCheck returns the check for a query with the arguments of Select, whose bounds have the given types: "number",
// "time", or "" for any other. It returns nil if the query needs none.
func (ix *Index) NewBoundCheck(equal []string, next Range, fromKind, beforeKind string) (*BoundCheck, error) {
	if fromKind == "" && beforeKind == "" {
		return nil, nil
	}
	entries, err := ix.Select(equal, next)
	if err != nil || ix.fields[len(equal)].kind != kindString {
		return nil, err
	}

	c := &BoundCheck{index: ix, entries: entries, position: len(equal)}
	parse := func(text, kind string) typedBound {
		if kind == "" {
			return typedBound{}
		}
		c.kind = kind
		encode := encoderFor(kind, ring.Level) // nothing is stored, so the level of the index does not matter
		component, ok := encode(text)
		if !ok {
			err = fmt.Errorf("a bound of the type %s is not %s", kind, descriptions[kind])
		}
		return typedBound{encode, component}
	}
	c.from = parse(next.From, fromKind)
	c.before = parse(next.Before, beforeKind)
	return c, err
}

// Matches reports whether a value matches the query when its field is compared by the types of the bounds.
func (c *BoundCheck) Matches(key string, value []byte) bool {
	if !json.Valid(value) {
		return false
	}

	for entry := range c.index.valueEntries(key, value) {
		text := strings.Split(entry, componentEnd)[c.position] // numbers and times contain no byte that is escaped
		isBelow := c.from.isAbove(text, entry, c.entries.From)
		isBeforeEnd := c.entries.Before == "" || c.before.isAbove(text, entry, c.entries.Before)
		if strings.HasPrefix(entry, c.entries.Prefix) && !isBelow && isBeforeEnd {
			return true
		}
	}
	return false
}

// isAbove reports whether the bound is above the text of a field. If that does not have the bound's type, the order of the
// index decides, in which the field is at entry and the bound at boundEntry.
func (b typedBound) isAbove(text, entry, boundEntry string) bool {
	if b.encode != nil {
		if component, ok := b.encode(text); ok {
			return b.component > component
		}
	}
	return boundEntry > entry
}

// Explain says why the query fails at a value that does not match, without quoting it.
func (c *BoundCheck) Explain() string {
	name := c.index.fields[c.position].name
	remedy := fmt.Sprintf("create an index with the field %q", name+":"+c.kind)
	if name == ring.PartitionField { // it cannot have a type
		remedy = "pass the bounds as strings, written as in the keys"
	}
	return fmt.Sprintf("field %q has no type and is compared as text, which would list a %s outside the bounds; %s", name, c.kind, remedy)
}
