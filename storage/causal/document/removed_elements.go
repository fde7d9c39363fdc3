package document

import (
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// A put writes a changed array as a whole, but must not bring back an element that its client has read and that has since been
// removed or has expired. The description of the read has only the whole array, so this relies on the history.

// withoutRemovedElements returns a compact array without the elements that are gone from n according to the given results of
// causal.Object.ReplacedSince.
func (n *node) withoutRemovedElements(array []byte, records []causal.ReplacedEntry, r Renderer) []byte {
	at := n.path.hash()
	records = slices.DeleteFunc(slices.Clone(records), func(record causal.ReplacedEntry) bool { return record.Path != at })
	if len(records) == 0 {
		return array
	}

	// A write that has replaced a member may have written the same element again.
	shown := newJSONSet(elementsOfNode(n, r))
	return joinArray(slices.DeleteFunc(splitArray(array), func(element []byte) bool {
		return isRemovedElement(records, n.path, element) && !shown.has(element)
	}))
}

// confirmRemovals records that a put has removed the elements which others had removed already, and which its array lacks too.
// The context of its receipt then covers a removal of each, so that its client's next put can add them again.
func (w *Writer) confirmRemovals(at path, array []byte, records []causal.ReplacedEntry) {
	pathHash := at.hash()
	isCandidate := func(r causal.ReplacedEntry) bool { return r.Path == pathHash && r.IsElement() }
	if !slices.ContainsFunc(records, isCandidate) {
		return
	}

	isWritten := make(map[uint32]bool)
	for _, element := range splitArray(array) {
		isWritten[hashValue(at, element)] = true
	}
	for _, r := range records {
		if isCandidate(r) && !isWritten[r.Hash] {
			w.log.elements = append(w.log.elements, causal.ReplacedEntry{Kind: r.Kind, Entry: r.Entry, Written: r.Written, Path: r.Path, Hash: r.Hash})
		}
	}
}

func isRemovedElement(records []causal.ReplacedEntry, at path, element []byte) bool {
	hash := hashValue(at, element)
	return slices.ContainsFunc(records, func(r causal.ReplacedEntry) bool { return r.Hash == hash && r.IsElement() })
}

// elementsOfNode returns the elements of the array at n, even if a value of another type hides it.
func elementsOfNode(n *node, r Renderer) [][]byte { return splitArray(n.appendArray(nil, r)) }

// mayRestoreElement reports whether the elements that a result of withoutRemovedElements adds to n may include one that the
// client has read and that is gone. The array at n must differ from that read.
func (w *Writer) mayRestoreElement(n *node, added [][]byte) bool {
	// Of two values that were set as a whole, the later is shown, whatever has become of the elements.
	if slices.ContainsFunc(n.entries, func(e entry) bool { return e.ContentType == kindRegister && !w.mayReplace(&e) }) {
		return false
	}

	if len(added) == 0 {
		return false
	}

	mayLackRecord := w.Read.MayBeCollected || w.stored.MayHaveEvictedSince(*w.Seen)
	return mayLackRecord || w.stored.HasDroppedExpired(*w.Seen, n.path.hash()) || w.hasExpiredMember(n.path, newJSONSet(added))
}

// hasExpiredMember reports whether one of the elements is an expired member of the set at a path, and the context covers it.
// node.expired would not do, because it lacks the members that no renewal can bring back.
func (w *Writer) hasExpiredMember(at path, elements *jsonSet) bool {
	lifetimes := w.stored.Lifetimes()
	return slices.ContainsFunc(w.stored.Siblings, func(s causal.Sibling) bool {
		isExpiredMember := s.ContentType == kindMember && causal.IsExpired(lifetimes.EntryExpiry(&s), w.Now)
		if !isExpiredMember || !w.stored.IsSeenBy(*w.Seen, &s) {
			return false
		}
		e, err := decodeEntry(s)
		return err == nil && e.path == at && elements.has(e.json)
	})
}
