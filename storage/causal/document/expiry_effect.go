package document

import (
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// An ExpiryEffect says what the Expiry of a Writer applies to. All but EffectOfScope require format level 12.
type ExpiryEffect int

// Values of ExpiryEffect.
const (
	// EffectOfScope applies it to the document if Writer.ExpiresWhole is set or the document has an expiry entry, and otherwise
	// to the fields.
	EffectOfScope ExpiryEffect = iota
	// SetDocumentExpiry sets the document's expiry outright. An update without an expiry keeps it.
	SetDocumentExpiry
	// ReplaceSeenExpiry replaces the document's expiry, but shortens none that the writer has missed.
	ReplaceSeenExpiry
	// ExtendDocumentExpiry shortens no expiry at all. The counters that the update increments then expire with the document.
	ExtendDocumentExpiry
	// SetOwnExpiry gives the fields that an update writes a TTL of their own, and keeps the document's expiry.
	SetOwnExpiry
	// SetFieldExpiry applies it as the scope "field" does, to a document that does not expire as a whole.
	SetFieldExpiry
	// ClearDocumentExpiry is like SetFieldExpiry, and also removes the document's expiry outright.
	ClearDocumentExpiry
)

// ExpiryState describes how a stored document expires.
type ExpiryState struct {
	Exists    bool  // it has a live entry
	Whole     int64 // when it expires as a whole, or 0 if it does not
	LastField int64 // otherwise when its last field expires, or 0 for never

	// IsAutomatic means that it was written with another effect than EffectOfScope.
	IsAutomatic bool
	// MayHaveHadExpiry means that another replica may still have an expiry of this document, or of one that was deleted.
	MayHaveHadExpiry bool
}

// ExpiryStateOf describes the document in o, given its live entries.
func ExpiryStateOf(o *causal.Object, live []causal.Sibling) ExpiryState {
	state := ExpiryState{
		Exists: len(live) > 0, Whole: WholeExpiry(o, live), IsAutomatic: hasBasis(o),
		MayHaveHadExpiry: o.Lifetimes() != nil || isDeleted(o, live),
	}
	if state.Whole == 0 {
		state.LastField = Expiry(o, live)
	}
	return state
}

func hasBasis(o *causal.Object) bool {
	siblings := siblingsOf(o)
	for i := range siblings {
		if siblings[i].HasBasis() {
			return true
		}
	}
	return false
}

func isDeleted(o *causal.Object, live []causal.Sibling) bool {
	return len(live) == 0 && slices.ContainsFunc(siblingsOf(o), func(s causal.Sibling) bool { return s.Tombstone })
}

// expiresWhole reports whether the document in o, given its live entries, has one expiry for all of them, which may be never. An
// expiry entry that only guards against a stale expiry does not count; see Writer.beginExpiry.
func expiresWhole(o *causal.Object, live []causal.Sibling) bool {
	if o.Lifetimes() == nil {
		return false
	}
	hasWriteTime := func(s causal.Sibling) bool { return s.HasWriteTime() }
	return slices.ContainsFunc(live, hasWriteTime) || WholeExpiry(o, live) != 0 || !hasBasis(o)
}

// beginExpiry derives w.ExpiresWhole and w.storesExpiry from the effect and the stored document, whose live entries are given.
func (w *Writer) beginExpiry(live []causal.Sibling) {
	hasEntry := w.stored.Lifetimes() != nil
	w.hasOnlyFieldExpiries = hasEntry && len(live) > 0 && !expiresWhole(w.stored, live)

	switch w.Effect {
	case EffectOfScope:
		// A document that has an expiry entry keeps expiring as a whole, whatever this node knows of the bucket's setting.
		w.ExpiresWhole = w.ExpiresWhole || hasEntry
		w.storesExpiry = w.ExpiresWhole
	case SetFieldExpiry:
		// A replica that has missed a delete can bring the old document's expiry back. An entry without an expiry overrides it.
		w.storesExpiry = hasEntry || isDeleted(w.stored, live)
	case ClearDocumentExpiry:
		w.storesExpiry = true
	case ExtendDocumentExpiry:
		w.Expiry = max(w.Expiry, WholeExpiry(w.stored, live))
		fallthrough
	default:
		w.ExpiresWhole = true
		w.storesExpiry = true
	}
}

// limitsExpiryToWrites reports whether w.Expiry applies only to what the update writes, even if that turns out to be nothing.
func (w *Writer) limitsExpiryToWrites(u *Update) bool {
	return (w.Effect == SetOwnExpiry || w.Effect == SetFieldExpiry) && !u.Empty()
}

// setsExpiryOutright reports whether the write overrides every earlier expiry of the document, including those that it has missed.
func (w *Writer) setsExpiryOutright() bool {
	isFromUpdate := w.Effect == ReplaceSeenExpiry || w.Effect == ExtendDocumentExpiry
	return w.Effect == ClearDocumentExpiry || w.documentExpiry != nil && !isFromUpdate
}
