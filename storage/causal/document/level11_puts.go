package document

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// The files level11*.go serve the contexts that have no causal.Description, because a cluster has issued them below format level
// 12. Nothing else depends on them but newBaseline and read.ContextToken.
//
// A put with such a context is a three-way merge of its value, the document that its client has read, and the current one.
// It keeps this invariant:
//
//	A put writes no field or element that its client has left as it read it.
//
// Proof. Every entry of the read is either still stored, itself or as a derived entry with the same contents, or has been
// replaced by a write that the context does not cover. node.replaceObject compares the put with the former, and this file with
// the hashes of the latter in the history. The checksum in the context shows that together they are the whole read, and the put
// is rejected otherwise. The same comparison would succeed for a value that the client has not read, so only the records of
// entries that the context covers are used, and none whose replacement it covers too. level11_sums.go does the same for counters.
//
// The converse, that a put writes whatever its client has changed, needs those entries to determine what the read has shown. The
// checksums therefore cover only live entries, and no longer match once one of them has expired. A read in which a value hid one
// of another type is ambiguous, and a put with its context uses no records: it is rejected if there are any.

var errBeyondHistory = fmt.Errorf("%w: the document has changed too much, a part of it has expired, or this node lacks a part", ErrOldContext)

// historyBaseline is the baseline of a put whose context has no description.
type historyBaseline struct {
	w       *Writer
	summary causal.Summary

	replaced   map[uint64][]causal.ReplacedEntry // by path, what others have replaced since the read
	resetSums  pathSums                          // what they have cancelled of the counters in that read
	hasAllSums bool                              // the context confirms resetSums

	// The latest of the own expiries of the entries that remain of the read, and of all entries.
	remainingExpiry, storedExpiry int64
}

// newHistoryBaseline reconstructs the read of a put's client. seen is what remains of that read in the document d.
func newHistoryBaseline(w *Writer, d, seen *Document) (*historyBaseline, error) {
	b := &historyBaseline{w: w, summary: w.Read.Summary, remainingExpiry: seen.latestExpiry(), storedExpiry: d.latestExpiry()}
	hasRead := w.stored != nil && w.stored.Context.Includes(w.Read.Context)
	isMissing := !hasRead && !w.Read.MayBeCollected

	// A read that has found no document has no summary. The entries that this replica still has may have been deleted.
	if isMissing && b.summary == (causal.Summary{}) {
		w.RewritesBefore = math.MaxUint64
	}

	// An ETag that matches shows that no field has changed, whatever has become of the expired ones.
	if w.Read.IsCurrent && !isMissing {
		b.summary = causal.Summary{}
	}

	err := b.loadReplaced(seen)
	d.dropExpired(w)
	return b, err
}

// Summarize returns the summary of a read of the document o, given its live entries.
func Summarize(o *causal.Object, live []causal.Sibling) causal.Summary {
	summary := causal.Summary{Checksum: o.EntryChecksum(live)}
	if slices.ContainsFunc(live, func(s causal.Sibling) bool { return s.Stripped }) {
		return summary
	}

	if d, err := Of(live); err == nil { // a read reports the error
		summary.Sums = d.counterSums().checksum()
		summary.IsAmbiguous = d.root.isAmbiguous()
	}
	return summary
}

// isAmbiguous reports whether the records of the entries in the subtree at n could misrepresent what a read shows. A record does
// not say that a counter, a set or an object has hidden its entry, or that a sum has exceeded 64 bits. Registers can hide each
// other, because their timestamps show which.
func (n *node) isAmbiguous() bool {
	typ := typeNone
	if r := n.latestRegister(); r != nil {
		typ = typeOf(n.effectiveJSON(r))
	}

	for s := typeInteger; s <= typeObject; s++ {
		isEmptyObject := s == typeObject && slices.ContainsFunc(n.entries, func(e entry) bool { return e.isObject() })
		if !isEmptyObject && !n.hasMergeable(s) {
			continue
		}
		if typ != typeNone && typ != s {
			return true
		}
		typ = s
	}

	overflows := typ == typeInteger && len(n.entries) > 1 && !n.counterTotal().IsInt64()
	return overflows || slices.ContainsFunc(n.children, (*node).isAmbiguous)
}

// loadReplaced finds the entries that others have replaced since the read of a put's client. seen is what remains of that read.
func (b *historyBaseline) loadReplaced(seen *Document) error {
	w := b.w

	// If the whole document has expired and nothing else has happened to it, the put begins a new one.
	live := w.stored.Live(w.Now)
	if w.stored != nil && len(live) == 0 && Summarize(w.stored, w.stored.Live(0)) == b.summary {
		return nil
	}

	read := &causal.Seen{Context: *w.Seen, Summary: b.summary}
	records := w.stored.ReplacedSince(*w.Seen)
	counters := slices.DeleteFunc(slices.Clone(records), func(r causal.ReplacedEntry) bool { return !isCounterRecord(r) })
	b.resetSums, b.hasAllSums = b.findResetSums(seen, counters)

	hasAllEntries := w.stored.AccountsFor(read, live, nil)
	if hasAllEntries {
		// The other records are from a replica that has missed the GC round which pruned the client's context.
		records = counters
	} else {
		hasAllEntries = w.stored.AccountsFor(read, live, records)
	}

	switch {
	case b.summary.IsAmbiguous && len(records) > 0:
		return errBeyondHistory
	case hasAllEntries && b.hasAllSums:
	case b.summary != causal.Summary{}:
		return errBeyondHistory
	}

	b.replaced = make(map[uint64][]causal.ReplacedEntry)
	for _, r := range records {
		b.replaced[r.Path] = append(b.replaced[r.Path], r)
	}
	return nil
}

func (b *historyBaseline) isUnchanged(n, had *node, value []byte) bool {
	if had.isUnchangedBy(value, b.w) && !b.hasLostPart(had, n.path, value) {
		return true
	}
	return n.path != "" && b.isAsRead(had, n.path, value) // a put of {} creates a document that was deleted
}

func (b *historyBaseline) arrayToWrite(n, _ *node, array []byte) []byte {
	return n.withoutRemovedElements(array, b.replaced[n.path.hash()], b.w.Renderer)
}

// changesExpiry lets a put without a TTL remove the expiries only if all stored fields have one, because others may have
// replaced the permanent fields of the read.
func (b *historyBaseline) changesExpiry(requested int64) bool {
	return requested != b.remainingExpiry && (requested != 0 || b.storedExpiry != 0)
}

// hasLostPart reports whether a put has a value at or below a path where others have replaced a part of what its client has
// read. had, which is what remains of that read, can then equal a value that the client has changed.
func (b *historyBaseline) hasLostPart(had *node, at path, value []byte) bool {
	if len(b.replaced) == 0 && b.hasAllSums {
		return false
	}

	if !isLeaf(value) {
		for name, field := range children(value) {
			if b.hasLostPart(cmp.Or(had.find(name), &node{}), at.childPath(name), field) {
				return true
			}
		}
		return false
	}

	records := b.replaced[at.hash()]
	if _, isWhole := wholeNumber(value); isWhole {
		return b.hasLostPartOfNumber(had, at, records)
	}

	// The register that remains may have lost a conflict against the one that the client was shown.
	remaining := had.latestRegister()
	return slices.ContainsFunc(records, func(r causal.ReplacedEntry) bool {
		return r.Kind == causal.ReplacedRegister && (remaining == nil || r.Written > remaining.Stamp)
	})
}

// isAsRead reports whether a put has a field as its client read it, although others have replaced it or a part of it since.
// had is what remains of that field.
func (b *historyBaseline) isAsRead(had *node, at path, value []byte) bool {
	if len(b.replaced) == 0 || !isLeaf(value) {
		return false
	}
	records := b.replaced[at.hash()]
	if records == nil {
		return false
	}

	if typeOf(value) == typeArray {
		return b.isArrayAsRead(had, at, splitArray(value), records)
	}
	return b.isScalarAsRead(had, at, value, records)
}

// isScalarAsRead is isAsRead for any value but an array.
func (b *historyBaseline) isScalarAsRead(had *node, at path, value []byte, records []causal.ReplacedEntry) bool {
	if typeOf(value) == typeObject && had.hasFields() { // the client has removed them all
		return false
	}

	if number, isWhole := wholeNumber(value); isWhole {
		return b.isNumberAsRead(had, at, number, records)
	}
	return slices.Contains(b.shownRegisters(had, records), hashValue(at, value))
}

// isArrayAsRead is isAsRead for an array, which a read assembles from a register and the members that follow it.
func (b *historyBaseline) isArrayAsRead(had *node, at path, elements [][]byte, records []causal.ReplacedEntry) bool {
	isRemoved := func(element []byte) bool { return isRemovedElement(records, at, element) }

	// The client has changed the array if it has left out a member that is still there.
	var members [][]byte
	for i := range had.entries {
		if e := &had.entries[i]; e.ContentType == kindMember {
			members = append(members, e.json)
		}
	}
	if inPut := newJSONSet(elements); slices.ContainsFunc(members, func(member []byte) bool { return !inPut.has(member) }) {
		return false
	}

	// If the register has been replaced, it must equal a prefix that only members follow.
	if registers := b.shownRegisters(had, records); registers != nil {
		isMember := newJSONSet(members).has
		shortest := len(elements)
		for shortest > 0 && (isMember(elements[shortest-1]) || isRemoved(elements[shortest-1])) {
			shortest--
		}

		h := newValueHasher(at)
		h.beginArray()
		for i := 0; i <= len(elements); i++ {
			if i >= shortest && slices.Contains(registers, h.sum()) {
				return true
			}
			if i < len(elements) {
				h.add(elements[i])
			}
		}
		return false
	}

	// Otherwise the array must equal what remains, apart from the members that are gone.
	shown := newJSONSet(elementsOfNode(had, b.w.Renderer))
	rest := slices.DeleteFunc(slices.Clone(elements), func(element []byte) bool { return isRemoved(element) && !shown.has(element) })
	if len(rest) == 0 {
		return len(elements) > 0 && had.isEmpty()
	}
	return len(rest) < len(elements) && equalJSON(had.appendJSON(nil, b.w.Renderer), joinArray(rest))
}

// shownRegisters returns the hashes of the register that the client has read at one path, if that has been replaced since. It
// returns nil if the client has read a later register instead, which is still among the entries of had.
func (b *historyBaseline) shownRegisters(had *node, records []causal.ReplacedEntry) (hashes []uint32) {
	var latest causal.Stamp
	for i := range had.entries {
		if e := &had.entries[i]; e.ContentType == kindRegister && b.w.stored.HasContentSeenBy(*b.w.Seen, &e.Sibling) {
			latest = max(latest, e.Stamp)
		}
	}
	for _, r := range records {
		if r.Kind == causal.ReplacedRegister {
			latest = max(latest, r.Written)
		}
	}

	for _, r := range records {
		if r.Kind == causal.ReplacedRegister && r.Written == latest {
			hashes = append(hashes, r.Hash)
		}
	}
	return hashes
}
