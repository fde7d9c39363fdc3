package document

import (
	"errors"
	"fmt"
	"math"
	"math/big"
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
// entries that the context covers are used, and none whose replacement it covers too.
//
// A coordinator that has missed a part of the read cannot complete it. To reject the put would keep a client from changing
// sides in a network partition, so it writes the fields that it lacks, and those that it has again (see Writer.rewrite).

// ErrOldContext means that the history of a document does not show which fields a put has changed.
var ErrOldContext = errors.New("the document has changed too much since the read that returned the context")

// ReadState is what the coordinator of a put knows of its client's read.
type ReadState struct {
	Summary causal.Summary
	// IsMissing means that the coordinator may lack writes that the client has read, other than those that GC has collected.
	IsMissing bool
}

// loadReplaced finds the entries that others have replaced since the read of a put's client.
func (w *Writer) loadReplaced() error {
	if w.Seen == nil {
		return nil
	}

	seen := &causal.Seen{Context: *w.Seen, Summary: w.Read.Summary}
	records := w.stored.ReplacedSince(*w.Seen)
	counters := slices.DeleteFunc(slices.Clone(records), func(r causal.ReplacedEntry) bool { return r.Kind != causal.ReplacedCounter })
	switch {
	case w.stored.AccountsFor(seen, counters):
		// The other records are from a replica that has missed the GC round which pruned the client's context.
		records = counters
	case w.stored.AccountsFor(seen, records):
	case w.Read.IsMissing && w.RecordsHistory:
		w.RewritesBefore = math.MaxUint64
	case !w.Read.IsMissing && w.Read.Summary != causal.Summary{}:
		return ErrOldContext
	}

	w.replaced = make(map[uint32][]causal.ReplacedEntry)
	for _, r := range records {
		if r.Hash != 0 {
			w.replaced[r.Path] = append(w.replaced[r.Path], r)
		}
	}
	return nil
}

// isAsRead reports whether a put has a field as its client read it, although others have replaced it or a part of it since.
// had is what remains of that field. If it cannot tell, it records that in w.err.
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

	if typeOf(value) == typeInteger {
		if i := slices.IndexFunc(records, w.mayHaveReadCounter); i >= 0 {
			return w.isResetNumberAsRead(had, at, value, records[i])
		}
		value = had.withoutCounters(value) // the client has read the sum of these and the register
	}
	return slices.Contains(w.shownRegisters(had, records), hashValue(at, value))
}

// mayHaveReadCounter reports whether r is the record of a counter that can have contributed to the client's read. A counter that
// began after that read must not count, even if its sum happens to be the number that the put sets.
func (w *Writer) mayHaveReadCounter(r causal.ReplacedEntry) bool {
	hasReadNoCounter := w.Read.Summary != causal.Summary{} && w.Read.Summary.Numbers == 0
	if r.Kind != causal.ReplacedCounter || hasReadNoCounter {
		return false
	}
	return r.Removed == causal.Dot{} || w.Seen.Covers(r.Removed)
}

// hasLostPartOfNumber reports whether a put has an integer at a path where others have replaced a part of what its client has
// read. had, which is what remains of that read, then does not show whether the client has changed the number.
func (w *Writer) hasLostPartOfNumber(had *node, at path, value []byte) bool {
	if len(w.replaced) == 0 || typeOf(value) != typeInteger {
		return false
	}
	records := w.replaced[at.hash()]
	return slices.ContainsFunc(records, w.mayHaveReadCounter) || w.shownRegisters(had, records) != nil
}

// isResetNumberAsRead is isAsRead for a number that others have reset, wholly or in part, since the client read its counters.
// reset is the record of one of those counters.
//
// The client has read the sum of the counters that remain and of what the reset has removed, provided that it has read all of
// the latter, and that no other write has removed anything else of it. Otherwise no record has its number, and an equal hash
// is a coincidence: a client that has read 1 may put 2, while others increment the counter and then reset it.
func (w *Writer) isResetNumberAsRead(had *node, at path, value []byte, reset causal.ReplacedEntry) bool {
	removed := slices.DeleteFunc(slices.Clone(w.stored.History), func(r causal.ReplacedEntry) bool { return r.By != reset.By || r.Path != reset.Path })
	isUnread := func(r causal.ReplacedEntry) bool { return !w.Seen.Covers(r.Entry) }
	isOtherLoss := func(r causal.ReplacedEntry) bool {
		isRead := r.Kind != causal.ReplacedCounter || w.mayHaveReadCounter(r)
		return isRead && !slices.ContainsFunc(removed, func(other causal.ReplacedEntry) bool { return other.Entry == r.Entry })
	}

	if had.latestRegister() == nil && !slices.ContainsFunc(removed, isUnread) && !slices.ContainsFunc(w.replaced[reset.Path], isOtherLoss) {
		return hashValue(at, had.withoutCounters(value)) == reset.Hash
	}
	if w.Read.Summary.Numbers > 0 && w.err == nil {
		w.err = fmt.Errorf("%w: %q has been incremented and reset", ErrOldContext, at)
	}
	return false
}

// withoutCounters subtracts the counters at n from an integer.
func (n *node) withoutCounters(integer []byte) []byte {
	counters := &node{entries: slices.DeleteFunc(slices.Clone(n.entries), func(e entry) bool { return !e.isCounter() })}
	rest, ok := new(big.Int).SetString(string(integer), 10)
	if !ok || len(counters.entries) == 0 {
		return integer
	}
	return rest.Sub(rest, counters.counterTotal()).Append(nil, 10)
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
