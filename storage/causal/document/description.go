package document

import (
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// This file describes, for a causal context, the JSON that a client knows after a read or a put. "Puts with a context" in the
// package comment has the rule that uses the description.

// Describe returns the description of a read, given its live entries and the JSON that ForReads has rendered from them. That
// is nil for a read that has found no document.
func Describe(live []causal.Sibling, shown []byte) *causal.Description {
	return &causal.Description{Fields: causal.NewFingerprint(hashFields(shown)), Expiry: Expiry(nil, live)}
}

// A Put is a request that has stored a whole document.
type Put struct {
	Op     causal.OpID
	Value  []byte       // a JSON object
	Expiry int64        // Unix milliseconds; 0 means never
	Seen   *causal.Seen // the client's context, if it has sent one
}

// Receipt returns the context with which the client continues from its value, and reports whether the document is exactly that
// value. o is the object after the put or any later one, as a retry finds it, and live has its live entries.
func (p Put) Receipt(o *causal.Object, live []causal.Sibling) (next causal.Seen, isExact bool) {
	fields := hashFields(compactJSON(p.Value))
	d, err := Of(live) // a read reports the error
	isExact = err == nil && areEqualSets(d.hashFields(ForReads), fields)

	// The entries that a put without a context has left in place are known only if nothing has changed since.
	next.Context = causal.IncompleteContext()
	if p.Seen != nil {
		next = causal.Seen{Context: Knows(o, p.Seen.Context), Ops: p.Seen.Ops, HasCounters: p.Seen.HasCounters}
	}
	if !isExact || !next.Context.IsIncomplete() {
		next.Context = next.Context.AfterPut(o, p.Op)
	}

	// After a read that found nothing, the client knows only what it has put, so GC cannot have passed that yet.
	if record, isFound := o.Find(p.Op); isFound && p.followsMiss() {
		next.Context = next.Context.Join(causal.NewContext(record.Stamp)).WithOwnPutsOf(next.Context)
	}

	// A client that knows the whole document gets the context of a read, which ends the list of its puts.
	expiry := p.Expiry
	if isExact && (next.Context.IsIncomplete() || p.hasSameEntries(o, live, next.Context)) {
		next = o.Seen()
		expiry = Expiry(nil, live)
	}

	next.Description = &causal.Description{Fields: causal.NewFingerprint(fields), Expiry: expiry}
	return next, isExact
}

func (p Put) followsMiss() bool {
	return p.Seen != nil && p.Seen.Description != nil && p.Seen.Description.Fields.Len() == 0
}

// hasSameEntries reports whether the client's context covers all live entries, and o lacks none that the client knows. Below
// format level 12, the put would have been rejected if it did.
func (p Put) hasSameEntries(o *causal.Object, live []causal.Sibling, seen causal.Context) bool {
	if slices.ContainsFunc(live, func(s causal.Sibling) bool { return !seen.Covers(s.Dot) }) {
		return false
	}
	return p.Seen.Description == nil || o.HasEntriesOf(p.Seen)
}
