package document

import (
	"math"

	"github.com/hengedb/henge/storage/causal"
)

// Never is the Writer.Expiry of an update that removes the document's expiry, which 0 would keep.
const Never = math.MaxInt64

// Expiry returns the expiry that reads report for the document in o, given its live entries, or 0 for never. Unless the
// document expires as a whole, that is when the last entry expires.
func Expiry(o *causal.Object, live []causal.Sibling) int64 {
	if expiresWhole(o, live) {
		return WholeExpiry(o, live)
	}
	return lastExpiry(live, func(s *causal.Sibling) int64 { return s.Expiry })
}

// WholeExpiry returns when the document in o expires as a whole, given its live entries, or 0 if it does not.
func WholeExpiry(o *causal.Object, live []causal.Sibling) int64 {
	return lastExpiry(live, o.Lifetimes().DocumentExpiry)
}

// lastExpiry returns the latest expiry of the entries, or 0 if one of them has none.
func lastExpiry(entries []causal.Sibling, expiryOf func(*causal.Sibling) int64) (last int64) {
	for i := range entries {
		expiry := expiryOf(&entries[i])
		if expiry == 0 {
			return 0
		}
		last = max(last, expiry)
	}
	return last
}

// latestExpiry returns the latest of the entries' own expiries, or 0 if some entry has none.
func (d *Document) latestExpiry() int64 { return Expiry(nil, d.Siblings()) }

// takeExpiry interprets w.Expiry for a write that sets an expiry or removes it. Afterwards, w.Expiry is the expiry of
// new entries, which is 0 if they expire with their document.
func (w *Writer) takeExpiry() {
	if w.Expiry == Never {
		w.Expiry = 0
	}
	if w.ExpiresWhole {
		w.documentExpiry = new(w.Expiry)
		w.Expiry = 0
	}
}

// extendInheritedExpiry revises the result of takeExpiry; see Writer.InheritsExpiry.
func (w *Writer) extendInheritedExpiry() {
	inherited := *w.documentExpiry
	renewed := w.Now + w.DefaultTTL.Milliseconds()
	switch {
	case inherited != 0 && renewed > inherited:
		w.documentExpiry = &renewed
	case w.hasOnlyFieldExpiries: // the inherited expiry is not that of the expiry entry
	case w.stored.Lifetimes() != nil:
		// Copy the expiry entry. To set the same expiry again would undo a renewal that this replica has missed.
		w.documentExpiry = nil
	}
}

// renewEntries gives w.Expiry to the selected entries that w has seen. It skips those that were written for a document
// that expires as a whole, because an expiry of theirs is an explicit field TTL.
func (d *Document) renewEntries(w *Writer, isSelected func(*entry) bool) {
	d.root.forEachEntry(func(e *entry) {
		if w.mayReplace(e) && !e.HasWriteTime() && e.Expiry != w.Expiry && isSelected(e) {
			w.renew(e, w.Expiry)
		}
	})
}

// renew changes an entry's expiry. The entry keeps its dot, timestamp and value, so a concurrent write replaces or
// removes it exactly as if it had not been renewed.
func (w *Writer) renew(e *entry, expiry int64) {
	e.RenewAt(expiry, w.Now)
	if w.ExpiresWhole {
		e.SetWriteTime(w.Now)
	}
}

// newExpiryEntry returns the expiry entry that replaces those of the document, whose entries were live before the write.
//
// A write that keeps the expiry copies it, so that its entries still expire if they survive a concurrent delete. The
// copy has the original's timestamp, and so loses against any renewal that this replica has missed.
func (d *Document) newExpiryEntry(w *Writer, live []causal.Sibling) causal.Sibling {
	s := w.newEntry(entry{ContentType: causal.ExpiryEntry}).Sibling

	// Find when the document began, and when its expiry was set. A new document has had none since the key was deleted.
	lifetimes := w.stored.Lifetimes()
	since := w.Now
	var setAt, basis causal.Stamp
	for _, old := range siblingsOf(w.stored) {
		// An entry that guards against a stale expiry must go on doing so after all fields have expired; see beginExpiry.
		isGuard := w.Effect == SetFieldExpiry && old.HasBasis() && old.Expiry == 0
		isCurrent := !old.Tombstone && (len(live) > 0 || isGuard) && !causal.IsExpired(lifetimes.EntryExpiry(&old), w.Now)
		if isCurrent {
			since = min(since, old.WriteTime())
		}
		if isCurrent && old.ContentType == causal.ExpiryEntry || old.Tombstone && len(live) == 0 {
			setAt = max(setAt, old.Stamp)
			basis = max(basis, old.Basis())
		}
	}
	s.SetWriteTime(since)

	switch {
	case w.Effect == ClearDocumentExpiry:
	case w.documentExpiry != nil:
		s.Expiry = *w.documentExpiry
	default:
		s.Stamp = setAt
		s.Op = causal.OpID{} // a pin must not mistake setAt for the time of this operation
		s.Expiry = WholeExpiry(w.stored, live)
	}

	switch {
	case w.Effect == EffectOfScope && !hasBasis(w.stored):
	case w.setsExpiryOutright():
		s.SetBasis(s.Stamp)
	case w.Effect == ReplaceSeenExpiry && len(live) == 0: // a delete may have been followed by a document that we have missed
		s.SetBasis(0)
	default:
		s.SetBasis(basis)
	}

	// An entry without a write time is dated by its coordinator's clock. If that was ahead, the entry would pass for part of a
	// later document, and if it is behind, for part of one that has expired.
	d.root.forEachEntry(func(e *entry) {
		if causal.IsExpired(s.Expiry, e.WriteTime()) {
			w.renew(e, e.Expiry)
		} else if !e.HasWriteTime() && causal.IsExpired(lifetimes.DocumentExpiry(&e.Sibling), w.Now) {
			e.SetWriteTime(w.Now)
		}
	})
	return s
}

func siblingsOf(o *causal.Object) []causal.Sibling {
	if o == nil {
		return nil
	}
	return o.Siblings
}
