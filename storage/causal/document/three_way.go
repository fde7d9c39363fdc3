package document

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// A put with a causal context is a three-way merge of its value, the document that its client has read, and the current one.
// It keeps this invariant:
//
//	A put writes no field or element that its client has left as it read it.
//
// Proof. Every entry of the read is either still stored, itself or as a derived entry with the same contents, or has been
// replaced by a write that the context does not cover. node.replaceObject compares the put with the former, and this file with
// the hashes of the latter in the history. The checksum in the context shows that together they are the whole read, and the put
// is rejected otherwise. The same comparison would succeed for a value that the client has not read, so only the records of
// entries that the context covers are used, and none whose replacement it covers too. read_sums.go does the same for counters.
//
// The converse, that a put writes whatever its client has changed, needs those entries to determine what the read has shown. The
// checksums therefore cover only live entries, and no longer match once one of them has expired. A read in which a value hid one
// of another type is ambiguous, and a put with its context uses no records: it is rejected if there are any.
//
// A coordinator that has missed a part of the read cannot complete it. To reject the put would keep a client from changing
// sides in a network partition, so it writes the fields that it lacks, and those that it has again (see Writer.rewrite).

// ErrOldContext means that a node cannot determine which fields a put has changed.
var ErrOldContext = errors.New("the document has changed too much, or a part of it has expired, since the read that returned the context")

// ReadState is what the coordinator of a put knows of its client's read.
type ReadState struct {
	Summary causal.Summary
	// IsMissing means that the coordinator may lack writes that the client has read, other than those that GC has collected.
	IsMissing bool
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
func (w *Writer) loadReplaced(seen *Document) error {
	if w.Seen == nil {
		return nil
	}

	// If the whole document has expired and nothing else has happened to it, the put begins a new one.
	live := w.stored.Live(w.Now)
	if w.stored != nil && len(live) == 0 && Summarize(w.stored, w.stored.Live(0)) == w.Read.Summary {
		return nil
	}

	read := &causal.Seen{Context: *w.Seen, Summary: w.Read.Summary}
	records := w.stored.ReplacedSince(*w.Seen)
	counters := slices.DeleteFunc(slices.Clone(records), func(r causal.ReplacedEntry) bool { return !isCounterRecord(r) })
	w.resetSums, w.hasAllSums = w.findResetSums(seen, counters)

	hasAllEntries := w.stored.AccountsFor(read, live, nil)
	if hasAllEntries {
		// The other records are from a replica that has missed the GC round which pruned the client's context.
		records = counters
	} else {
		hasAllEntries = w.stored.AccountsFor(read, live, records)
	}

	switch {
	case w.Read.Summary.IsAmbiguous && len(records) > 0:
		return ErrOldContext
	case hasAllEntries && w.hasAllSums:
	case w.Read.IsMissing:
		w.RewritesBefore = math.MaxUint64
	case w.Read.Summary != causal.Summary{}:
		return ErrOldContext
	}

	w.replaced = make(map[uint64][]causal.ReplacedEntry)
	for _, r := range records {
		w.replaced[r.Path] = append(w.replaced[r.Path], r)
	}
	return nil
}

// hasLostPart reports whether a put has a value at or below a path where others have replaced a part of what its client has
// read. had, which is what remains of that read, can then equal a value that the client has changed.
func (w *Writer) hasLostPart(had *node, at path, value []byte) bool {
	if w.Seen == nil || len(w.replaced) == 0 && w.hasAllSums {
		return false
	}

	if !isLeaf(value) {
		for name, field := range children(value) {
			if w.hasLostPart(cmp.Or(had.find(name), &node{}), at.childPath(name), field) {
				return true
			}
		}
		return false
	}

	records := w.replaced[at.hash()]
	if _, isWhole := wholeNumber(value); isWhole {
		return w.hasLostPartOfNumber(had, at, records)
	}

	// The register that remains may have lost a conflict against the one that the client was shown.
	remaining := had.latestRegister()
	return slices.ContainsFunc(records, func(r causal.ReplacedEntry) bool {
		return r.Kind == causal.ReplacedRegister && (remaining == nil || r.Written > remaining.Stamp)
	})
}

// isAsRead reports whether a put has a field as its client read it, although others have replaced it or a part of it since.
// had is what remains of that field.
func (w *Writer) isAsRead(had *node, at path, value []byte) bool {
	if len(w.replaced) == 0 || !isLeaf(value) {
		return false
	}
	records := w.replaced[at.hash()]
	if records == nil {
		return false
	}

	var isAsRead bool
	if typeOf(value) == typeArray {
		isAsRead = w.isArrayAsRead(had, at, splitArray(value), records)
	} else {
		isAsRead = w.isScalarAsRead(had, at, value, records)
	}
	w.hasKeptChanges = w.hasKeptChanges || isAsRead
	return isAsRead
}

// isScalarAsRead is isAsRead for any value but an array.
func (w *Writer) isScalarAsRead(had *node, at path, value []byte, records []causal.ReplacedEntry) bool {
	if typeOf(value) == typeObject && had.hasFields() { // the client has removed them all
		return false
	}

	if number, isWhole := wholeNumber(value); isWhole {
		return w.isNumberAsRead(had, at, number, records)
	}
	return slices.Contains(w.shownRegisters(had, records), hashValue(at, value))
}

// isArrayAsRead is isAsRead for an array, which a read assembles from a register and the members that follow it.
func (w *Writer) isArrayAsRead(had *node, at path, elements [][]byte, records []causal.ReplacedEntry) bool {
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
	if registers := w.shownRegisters(had, records); registers != nil {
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
	shown := newJSONSet(elementsOfNode(had, w.Renderer))
	rest := slices.DeleteFunc(slices.Clone(elements), func(element []byte) bool { return isRemoved(element) && !shown.has(element) })
	if len(rest) == 0 {
		return len(elements) > 0 && had.isEmpty()
	}
	return len(rest) < len(elements) && equalJSON(had.appendJSON(nil, w.Renderer), joinArray(rest))
}

// shownRegisters returns the hashes of the register that the client has read at one path, if that has been replaced since. It
// returns nil if the client has read a later register instead, which is still among the entries of had.
func (w *Writer) shownRegisters(had *node, records []causal.ReplacedEntry) (hashes []uint32) {
	var latest causal.Stamp
	for i := range had.entries {
		if e := &had.entries[i]; e.ContentType == kindRegister && w.stored.HasContentSeenBy(*w.Seen, &e.Sibling) {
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

// withoutRemovedElements returns the value that a put writes at n. That is the given one, except that an array loses the
// elements that the client has read and others have removed since.
func (w *Writer) withoutRemovedElements(n *node, value []byte) []byte {
	if len(w.replaced) == 0 || typeOf(value) != typeArray {
		return value
	}
	records := w.replaced[n.path.hash()]
	if records == nil {
		return value
	}

	// A write that has replaced a member may have written the same element again.
	shown := newJSONSet(elementsOfNode(n, w.Renderer))
	elements := splitArray(value)
	count := len(elements)
	elements = slices.DeleteFunc(elements, func(element []byte) bool { return isRemovedElement(records, n.path, element) && !shown.has(element) })
	w.hasKeptChanges = w.hasKeptChanges || len(elements) < count
	return joinArray(elements)
}

func isRemovedElement(records []causal.ReplacedEntry, at path, element []byte) bool {
	hash := hashValue(at, element)
	return slices.ContainsFunc(records, func(r causal.ReplacedEntry) bool {
		return r.Hash == hash && (r.Kind == causal.ReplacedElement || r.Kind == causal.ReplacedMember)
	})
}

// elementsOfNode returns the elements of the array at n, even if a value of another type hides it.
func elementsOfNode(n *node, r Renderer) [][]byte { return splitArray(n.appendArray(nil, r)) }

// HasKeptChanges reports whether a put has left out a part of its value, because others have changed that since its read.
func (w *Writer) HasKeptChanges() bool { return w.hasKeptChanges }
