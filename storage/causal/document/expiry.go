package document

import (
	"math"

	"github.com/hengedb/henge/storage/causal"
)

// Never is the Writer.Expiry of an update that removes the document's expiry, which 0 would keep.
const Never = math.MaxInt64

// Expiry returns the expiry that reads report for the document in o, given its live entries, or 0 for never. Without an
// expiry entry, that is when the last entry expires.
func Expiry(o *causal.Object, live []causal.Sibling) (last int64) {
	lifetimes := o.Lifetimes()
	for i := range live {
		expiry := live[i].Expiry
		if lifetimes != nil {
			expiry = lifetimes.DocumentExpiry(&live[i])
		}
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
	var setAt causal.Stamp
	for _, old := range siblingsOf(w.stored) {
		isCurrent := !old.Tombstone && len(live) > 0 && !causal.IsExpired(lifetimes.EntryExpiry(&old), w.Now)
		if isCurrent {
			since = min(since, old.WriteTime())
		}
		if isCurrent && old.ContentType == causal.ExpiryEntry || old.Tombstone && len(live) == 0 {
			setAt = max(setAt, old.Stamp)
		}
	}
	s.SetWriteTime(since)

	if w.documentExpiry != nil {
		s.Expiry = *w.documentExpiry
	} else {
		s.Stamp = setAt
		s.Op = causal.OpID{} // a pin must not mistake setAt for the time of this operation
		if lifetimes != nil {
			s.Expiry = Expiry(w.stored, live)
		}
	}

	// An entry that was written while the clocks were ahead would pass for part of a later document.
	d.root.forEachEntry(func(e *entry) {
		if causal.IsExpired(s.Expiry, e.WriteTime()) {
			w.renew(e, e.Expiry)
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
