package causal

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// From format level 12, an expiry entry can have a basis: the timestamp of the last write, among those that its writer had
// seen, that has set the document's expiry outright. An entry that sets it outright is its own basis. The TTL of an update with
// edits does not, and so only competes by its length with the expiries that its coordinator has missed:
//
//	n1:  put, until 100 ── renewal, until 900 ────────────────────┐
//	n2:  put, until 100 ──────────────────── update, until 150 ───┴─▶ merged: until 900

// basisName is the name of the metadata that has an expiry entry's basis.
const basisName = "b"

// SetBasis gives an expiry entry a basis, which is 0 if no write has set the document's expiry outright. It must be called after
// SetWriteTime.
func (s *Sibling) SetBasis(basis Stamp) {
	s.Meta = append(slices.Clip(s.Meta), Pair{basisName, string(binary.AppendUvarint(nil, uint64(basis)))})
}

// HasBasis reports whether s is an expiry entry for which SetBasis was called.
func (s *Sibling) HasBasis() bool {
	return s.ContentType == ExpiryEntry && len(s.Meta) > 1 && s.Meta[1].Name == basisName
}

// Basis returns the value given to SetBasis, or otherwise the entry's timestamp.
func (s *Sibling) Basis() Stamp {
	if !s.HasBasis() {
		return s.Stamp
	}
	basis, _ := binary.Uvarint([]byte(s.Meta[1].Value))
	return Stamp(basis)
}

// endOfDocument returns the expiry that results from the expiry entries of one document, which follows the earlier ones.
func (o *Object) endOfDocument(entries []*Sibling, earlier Lifetimes) int64 {
	end := slices.MaxFunc(entries, func(s, t *Sibling) int {
		return cmp.Or(cmp.Compare(s.Stamp, t.Stamp), cmp.Compare(s.Expiry, t.Expiry))
	}).Expiry
	if !slices.ContainsFunc(entries, (*Sibling).HasBasis) {
		return end
	}

	// The last write that has set the expiry outright overrides those before it. Of the others, the longest wins.
	var setAt Stamp
	for _, s := range entries {
		setAt = max(setAt, s.Basis())
	}
	for _, s := range entries {
		if s.Stamp >= setAt {
			end = latestExpiry(end, s.Expiry)
		}
	}
	if setAt != 0 {
		return end
	}

	// Only updates have given the document an expiry, and the first of them has found no document. Fields without a write time
	// belong to one that it has missed, and that did not expire as a whole.
	requested := end
	for i := range o.Siblings {
		s := &o.Siblings[i]
		isMissed := !s.Tombstone && !s.HasWriteTime()
		if isMissed && earlier.DocumentExpiry(s) == 0 && !IsExpired(requested, s.WriteTime()) {
			end = latestExpiry(end, s.Expiry)
		}
	}
	return end
}

// latestExpiry returns the later of two expiries, of which 0 means never.
func latestExpiry(a, b int64) int64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}
