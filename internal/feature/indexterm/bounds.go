package indexterm

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hengedb/henge/ring"
)

// BoundCheck detects the values that a query selects only because it compares numbers or times as text. A field
// without a type does that with strings, and before formatlevel.CompleteIndexes also with JSON numbers. Such a query cannot
// be rejected in advance, because it is right for numbers of one width.
type BoundCheck struct {
	index        *Index
	selected     Selection
	unbounded    Selection // what the query would select without its bounds
	position     int       // of the field to which the bounds apply
	kind         string    // the type that this field lacks
	from, before typedBound
}

// typedBound is a bound as a component of its own type.
type typedBound struct {
	asText    string  // its component in the index, without a tag; empty if there is no bound
	encode    encoder // nil if the bound is a string
	component string
}

// NewBoundCheck returns the check for a query with the arguments of Select, whose bounds have the given types: "number",
// "time", or "" for any other. It returns nil if the query needs none.
func (ix *Index) NewBoundCheck(equal []string, next Range, fromKind, beforeKind string) (*BoundCheck, error) {
	if fromKind == "" && beforeKind == "" {
		return nil, nil
	}
	selected, err := ix.Select(equal, next)
	if err != nil || ix.fields[len(equal)].kind != kindString {
		return nil, err
	}

	c := &BoundCheck{index: ix, selected: selected, position: len(equal)}
	c.unbounded, err = ix.Select(equal, Range{Prefix: next.Prefix})
	parse := func(text, kind string) typedBound {
		asText, _ := ix.fields[c.position].encodeCondition(text) // Select has accepted it
		if kind == "" {
			return typedBound{asText: asText}
		}
		c.kind = kind
		encode := encoderFor(kind, ring.Level) // nothing is stored, so the level of the index does not matter
		component, ok := encode(text)
		if !ok {
			err = fmt.Errorf("a bound of the type %s is not %s", kind, descriptions[kind])
		}
		return typedBound{asText, encode, component}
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
		if c.isWithinBounds(entry) {
			return true
		}
	}
	return false
}

func (c *BoundCheck) isWithinBounds(entry string) bool {
	text := componentAt(entry, c.position) // numbers and times contain no byte that is escaped
	if c.index.fields[c.position].isTagged {
		var isString bool
		if text, isString = strings.CutPrefix(text, stringTag); !isString {
			return c.selected.Contains(entry)
		}
	}

	isBeforeEnd := c.before.asText == "" || c.before.isAbove(text)
	return c.unbounded.Contains(entry) && !c.from.isAbove(text) && isBeforeEnd
}

// isAbove reports whether the bound is above the text of a field. If that does not have the bound's type, the order of the
// index decides.
func (b typedBound) isAbove(text string) bool {
	if b.encode != nil {
		if component, ok := b.encode(text); ok {
			return b.component > component
		}
	}
	return b.asText > text+componentEnd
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
