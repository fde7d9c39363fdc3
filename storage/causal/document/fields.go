package document

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hengedb/henge/storage/causal"
)

// Field is a leaf of a document, as a read shows it.
type Field struct {
	Path string // in the syntax of updates, such as "lines/a"
	Type string // "counter" or "set" if it merges as one, and otherwise the JSON type
	JSON []byte

	// FirstExpiry and Expiry are when the first and the last of its entries expire, in Unix milliseconds, or 0 for never.
	FirstExpiry, Expiry int64
}

// Fields lists the leaves of the JSON that Show renders from the live entries of o, in the same order.
func (r Renderer) Fields(o *causal.Object, live []causal.Sibling) ([]Field, error) {
	d, err := Of(live)
	if err != nil {
		return nil, err
	}
	return d.root.appendFields(nil, r, o.Lifetimes()), nil
}

func (n *node) appendFields(fields []Field, r Renderer, lifetimes causal.Lifetimes) []Field {
	typ, _ := n.visibleType()
	if typ == typeObject && n.hasFields() {
		for _, sub := range slices.SortedFunc(slices.Values(n.children), func(a, b *node) int { return strings.Compare(a.name, b.name) }) {
			fields = sub.appendFields(fields, r, lifetimes)
		}
		return fields
	}
	if typ == typeNone || n.path == "" {
		return fields
	}

	field := Field{Path: n.path.String(), JSON: n.appendAs(typ, nil, r)}
	field.Type = jsonTypeName(field.JSON)

	// Values that have lost to a concurrent write determine neither the type nor the expiry.
	var expiries []int64
	register := n.latestRegister()
	for i := range n.entries {
		e := &n.entries[i]
		switch {
		case typ == typeInteger && e.isCounter():
			field.Type = "counter"
		case typ == typeArray && e.ContentType == kindMember:
			field.Type = "set"
		case e != register || typeOf(n.effectiveJSON(e)) != typ:
			continue
		}
		expiries = append(expiries, cmp.Or(lifetimes.EntryExpiry(&e.Sibling), Never))
	}

	if first := slices.Min(expiries); first != Never {
		field.FirstExpiry = first
	}
	if last := slices.Max(expiries); last != Never {
		field.Expiry = last
	}
	return append(fields, field)
}

func jsonTypeName(value []byte) string {
	switch value[0] {
	case '{':
		return "object"
	case '[':
		return "array"
	case '"':
		return "string"
	case 't', 'f':
		return "boolean"
	case 'n':
		return "null"
	}
	return "number"
}
