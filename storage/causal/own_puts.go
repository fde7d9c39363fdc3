package causal

import (
	"encoding/binary"
	"slices"
)

// The receipt of a document's put has the context of its client's read, plus the dots of the puts that the client has made
// since. A version vector cannot express that if the same actor has written for another client in between:
//
//	a1 a2      a3               a4 a5
//	the read   another client   the client's put      the receipt has {a:2} and the span a4 to a5
//
// This file keeps the invariant:
//
//	The context of a receipt covers no write of another client that the read has not seen. It covers every stored entry of
//	its client's puts, or else is marked as incomplete.
//
// Only a client's context has spans. Join drops them, so they never enter a stored object.

// maxSpans limits the spans of a context, which take about 4 bytes each, and 9 more for each change of the actor.
const maxSpans = 64

// ownPuts is what the context of a receipt covers besides its version vector. It is immutable.
type ownPuts struct {
	spans        []span // oldest first
	isIncomplete bool
}

// A span has the dots of one actor from first to last.
type span struct {
	first Dot
	last  uint64
}

func (s span) covers(d Dot) bool {
	return d.Actor == s.first.Actor && s.first.Counter <= d.Counter && d.Counter <= s.last
}

func (s span) isIn(c Context) bool { return c.counterOf(s.first.Actor) >= s.last }

func (own *ownPuts) covers(d Dot) bool {
	return own != nil && slices.ContainsFunc(own.spans, func(s span) bool { return s.covers(d) })
}

// areIn reports whether the version vector of c covers all spans.
func (own *ownPuts) areIn(c Context) bool {
	return own == nil || !slices.ContainsFunc(own.spans, func(s span) bool { return !s.isIn(c) })
}

// HasOwnPuts reports whether c is a result of AfterPut.
func (c Context) HasOwnPuts() bool { return c.own != nil }

// IsIncomplete reports whether the client may know entries that c does not cover, and which a write with c would thus fail to
// remove.
func (c Context) IsIncomplete() bool { return c.own != nil && c.own.isIncomplete }

// IncompleteContext returns the context of a client that has read nothing, but may know any entry from a put without a context.
func IncompleteContext() Context { return Context{own: &ownPuts{isIncomplete: true}} }

// WithOwnPutsOf returns c with what another context covers besides its version vector.
func (c Context) WithOwnPutsOf(e Context) Context {
	c.own = e.own
	return c
}

// AfterPut returns the context of a client that has sent c with the put op, which has left the document o.
func (c Context) AfterPut(o *Object, op OpID) Context {
	own := &ownPuts{isIncomplete: c.IsIncomplete()}
	if c.own != nil {
		// A replica that lacks an earlier put cannot tell what remains of it.
		isObsolete := func(s span) bool { return s.isIn(o.Context) && !o.refersTo(s) }
		own.spans = slices.DeleteFunc(slices.Clone(c.own.spans), isObsolete)
	}
	own.spans = append(own.spans, o.spansOf(op)...)

	// The history names a put by its last dot, which need not have an entry. A late retry no longer finds that dot.
	record, isFound := o.Find(op)
	if !isFound {
		own.isIncomplete = true
	} else if !own.covers(record.Dot) {
		own.spans = append(own.spans, span{record.Dot, record.Dot.Counter})
	}

	if excess := len(own.spans) - maxSpans; excess > 0 {
		own.spans = own.spans[excess:]
		own.isIncomplete = true
	}
	c.own = own

	// A retry can follow writes that have derived entries from those of the put, and spansOf does not find these.
	if isFound && record != o.Ops[0] && o.hasUncoveredOrigin(c, record.Dot) {
		own.isIncomplete = true
	}
	return c
}

// hasUncoveredOrigin reports whether a derived entry or a removed element has an origin that c does not cover, and that may
// belong to the put with the given last dot.
func (o *Object) hasUncoveredOrigin(c Context, last Dot) bool {
	isUncovered := func(d Dot) bool { return d.Actor == last.Actor && d.Counter < last.Counter && !c.Covers(d) }
	for dot := range o.originDots() {
		if isUncovered(dot) {
			return true
		}
	}
	return slices.ContainsFunc(o.History.list(), func(r ReplacedEntry) bool {
		return r.Kind == ReplacedElement && r.IsElement() && isUncovered(r.Entry)
	})
}

// sharesExpiryWithUnseen reports whether a delete with the given context must keep the document's expiry entries. A receipt can
// cover the only one, which its put has written, and yet miss the fields of others that expire with it.
func (o *Object) sharesExpiryWithUnseen(seen Context) bool {
	return seen.HasOwnPuts() && slices.ContainsFunc(o.Siblings, func(s Sibling) bool {
		return !s.Tombstone && s.ContentType != ExpiryEntry && !o.IsSeenBy(seen, &s)
	})
}

// refersTo reports whether the document has a value that the dots have set, or the record of an element that they have set or
// removed. Otherwise it no longer matters whether a context covers them.
func (o *Object) refersTo(s span) bool {
	for i := range o.Siblings {
		if e := &o.Siblings[i]; s.covers(e.Dot) || s.covers(e.Source().Set) {
			return true
		}
	}
	return slices.ContainsFunc(o.History.list(), func(r ReplacedEntry) bool {
		return r.IsElement() && (s.covers(r.Entry) || s.covers(r.By))
	})
}

// spansOf returns the dots of the entries that a put has created. They are consecutive, unless a retry has applied it again.
func (o *Object) spansOf(op OpID) (spans []span) {
	for i := range o.Siblings {
		s := &o.Siblings[i]
		if [8]byte(s.Op[:]) != [8]byte(op[:]) { // a renewal changes the second half
			continue
		}

		last := len(spans) - 1
		if last >= 0 && spans[last].covers(o.Siblings[i-1].Dot) && spans[last].first.Actor == s.Dot.Actor {
			spans[last].last = s.Dot.Counter
		} else {
			spans = append(spans, span{s.Dot, s.Dot.Counter})
		}
	}
	return spans
}

// appendSpans appends the number of spans, and the first dot and the length of each.
func (own *ownPuts) appendSpans(dst []byte) []byte {
	if own == nil {
		return append(dst, 0)
	}

	dst = binary.AppendUvarint(dst, uint64(len(own.spans)))
	var previous Actor
	for _, s := range own.spans {
		dst = appendDotAfter(dst, previous, s.first)
		dst = binary.AppendUvarint(dst, s.last-s.first.Counter)
		previous = s.first.Actor
	}
	return dst
}

func (d *decoder) readSpans() []span {
	spans := make([]span, d.Uvarint(maxSpans))
	var previous Actor
	for i := range spans {
		first := d.readDotAfter(previous)
		spans[i] = span{first, first.Counter + d.Uint()}
		previous = first.Actor
	}
	return spans
}
