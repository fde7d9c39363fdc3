package document

import (
	"hash"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/storage/causal"
)

// This file records what a write has replaced (causal.Object.History), and the origins of derived entries (causal.Origin).

// editLog has the changes of a write that a comparison of the objects before and after it does not show.
type editLog struct {
	continued []causal.Dot           // the counters that an increment has continued under a new dot
	elements  []causal.ReplacedEntry // the elements that were removed from registers, or whose removal a put confirms
	cut       []entry                // of the counters that outlast a reset, the parts that it has cancelled
	removals  map[path]bool          // the subtrees whose entries are removed finally; see causal.ReplacedEntry.IsFinal
	context   causal.ContextTag      // set if the history must record the write's context; see ErrNoChange
}

// noteRemoval records that the write is meant to remove what it does at or below p.
func (w *Writer) noteRemoval(p path) {
	if w.log == nil {
		return
	}
	if w.log.removals == nil {
		w.log.removals = make(map[path]bool)
	}
	w.log.removals[p] = true
}

// isRemoval reports whether noteRemoval was called for p or an ancestor.
func (log *editLog) isRemoval(p path) bool {
	for ; p != ""; p = p[:strings.LastIndexByte(string(p), '/')] {
		if log.removals[p] {
			return true
		}
	}
	return log.removals[""]
}

// noteContinued records that an increment has replaced the given counter.
func (w *Writer) noteContinued(counter *entry) {
	if w.log != nil {
		w.log.continued = append(w.log.continued, counter.Dot)
	}
}

// noteCutCounters records the counters of which the write has reset only the increments that its client has read.
func (w *Writer) noteCutCounters() {
	isNoted := make(map[causal.Dot]bool) // several edits can remove one counter
	for _, s := range *w.resetCounters {
		if e, err := decodeEntry(s); err == nil && !isNoted[s.Dot] && !w.mayReplace(&e) {
			isNoted[s.Dot] = true
			if part, ok := w.seenPart(&e); ok {
				w.log.cut = append(w.log.cut, part)
			}
		}
	}
}

// noteRemovedElements records those of an array's elements that are in the given set.
func (w *Writer) noteRemovedElements(array *entry, elements [][]byte, removed *jsonSet) {
	if w.log == nil {
		return
	}
	for _, element := range elements {
		if removed.has(element) {
			w.log.elements = append(w.log.elements, causal.ReplacedEntry{
				Kind: causal.ReplacedElement, Entry: array.Source().Set, Written: array.Stamp,
				Path: array.path.hash(), Hash: hashValue(array.path, element),
			})
		}
	}
}

// deriveFrom records that the new entry e has the value of old in another form, or a part of it.
func (w *Writer) deriveFrom(e, old *entry) {
	origin := old.Source()
	origin.Content = e.Dot
	e.Origin = &origin
}

// RecordDelete returns next, which the given delete has made of the document before, with the deleted entries in its history.
// read is zero for a delete without a context, and now is in Unix milliseconds.
func RecordDelete(before, next *causal.Object, write *causal.Write, read ReadState, now int64) *causal.Object {
	w := &Writer{stored: before, log: &editLog{removals: map[path]bool{"": true}}}
	if read.Description != nil && !read.IsCurrent {
		w.log.context = read.Context.Tag()
	}
	if write.Resets != nil && write.Seen != nil {
		w.Seen = &write.Seen.Context
		w.resetCounters = &before.Siblings
		w.noteCutCounters()
	}
	return recordReplaced(before, next, write, w.log, now)
}

func recordReplaced(before, next *causal.Object, write *causal.Write, log *editLog, now int64) *causal.Object {
	if before == nil || before == next || before.Generation != next.Generation {
		return next
	}

	gone := &Document{}
	isKnown := make(map[causal.Dot]bool)
	for _, dot := range log.continued {
		isKnown[dot] = true
	}
	for _, part := range log.cut {
		n := gone.nodeAt(part.path)
		n.entries = append(n.entries, part)
		isKnown[part.Dot] = true
	}
	for s := range before.EntriesNotIn(next) {
		if s.ContentType == causal.ExpiryEntry || isKnown[s.Dot] {
			continue
		}

		// A delete must succeed even if the document is corrupt.
		if e, err := decodeEntry(*s); err == nil {
			n := gone.nodeAt(e.path)
			n.entries = append(n.entries, e)
		}
	}

	r := recorder{log: log, records: log.elements, now: now}
	if !gone.root.isEmpty() {
		r.lifetimes = before.Lifetimes()
		r.noteDerived(next)
		gone.root.forEachNode(r.recordNode)
	}
	if log.context != 0 {
		r.records = append(r.records, log.context.Record(write))
	}
	for i := range r.records {
		r.records[i].By = write.Dot
		r.records[i].At = write.Stamp
	}
	return next.WithReplaced(r.records)
}

// A recorder collects the history records of one write.
type recorder struct {
	log       *editLog
	records   []causal.ReplacedEntry
	lifetimes causal.Lifetimes
	now       int64

	// The origins of the derived entries that remain after the write.
	keptValues, keptContents map[causal.Dot]bool
}

func (r *recorder) noteDerived(o *causal.Object) {
	r.keptValues = make(map[causal.Dot]bool)
	r.keptContents = make(map[causal.Dot]bool)
	for i := range o.Siblings {
		if origin := o.Siblings[i].Origin; origin != nil {
			r.keptValues[origin.Set] = true
			r.keptContents[origin.Content] = true
		}
	}
}

// recordNode records the entries of n, which are the ones that the write has removed at that path.
func (r *recorder) recordNode(n *node) {
	for i := range n.entries {
		e := &n.entries[i]
		origin := e.Source()
		if r.keptContents[origin.Content] {
			continue
		}

		record := causal.ReplacedEntry{Kind: causal.ReplacedRegister, Entry: origin.Content, Written: e.Stamp, Path: n.path.hash()}
		if !e.isCounter() && !r.keptValues[origin.Set] {
			record.Removed = origin.Set
			record.IsFinal = r.log.isRemoval(n.path)
		}
		value := e.json
		if e.isCounter() {
			record.Kind = causal.ReplacedCounter
			record.Entry = e.LastIncrement()
			record.Sum = sumCounters(n.entries[:i+1]) - sumCounters(n.entries[:i]) // counts a retried increment once
			value = strconv.AppendInt(nil, record.Sum, 10)
		} else if e.ContentType == kindMember {
			record.Kind = causal.ReplacedMember
		}

		// A put must not be compared with a value that had expired. If its client has read that, it may be rejected.
		isExpired := causal.IsExpired(r.lifetimes.EntryExpiry(&e.Sibling), r.now)
		if !isExpired {
			record.Hash = hashValue(n.path, value)
		}
		r.records = append(r.records, record)

		// A client may have read what concurrent removals have left of an array, instead of one of its parts.
		if !isExpired && e.Origin != nil && e == n.latestRegister() && typeOf(e.json) == typeArray {
			record.Hash = hashValue(n.path, joinArray(n.registerElements()))
			r.records = append(r.records, record)
		}
	}
}

// sumCounters returns the sum of those entries that are counters, modulo 2^64.
func sumCounters(entries []entry) int64 {
	counters := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return !e.isCounter() })
	if len(counters) == 1 && counters[0].ContentType == kindCounter { // a fold can list an increment twice
		return counters[0].sum
	}
	return (&node{entries: counters}).counterTotal().Int64()
}

// intersectParts removes from the elements of register r those that concurrent writes have removed from the same array.
func (n *node) intersectParts(r *entry, elements [][]byte) [][]byte {
	for i := range n.entries {
		if e := &n.entries[i]; e != r && e.hasOriginOf(r) && e.Stamp > r.Origin.SetAt {
			kept := newJSONSet(splitArray(e.json))
			elements = slices.DeleteFunc(elements, func(element []byte) bool { return !kept.has(element) })
		}
	}
	return elements
}

// hasOriginOf reports whether both entries are derived from the same value.
func (e *entry) hasOriginOf(other *entry) bool {
	return e.Origin != nil && other.Origin != nil && e.Origin.Set == other.Origin.Set
}

// registerValue returns what n's latest register, which must exist, contributes to a read.
func (n *node) registerValue() []byte {
	r := n.latestRegister()
	if r.Origin == nil || typeOf(r.json) != typeArray {
		return n.effectiveJSON(r)
	}
	return joinArray(n.registerElements())
}

func (p path) hash() uint64 { return causal.HashPath([]byte(p)) }

// A valueHasher computes causal.ReplacedEntry.Hash, which is the same for all spellings of a value. Records are stored, so a
// change of canonicalEncoder would make puts rewrite the fields that were replaced before it.
type valueHasher struct {
	state   hash.Hash64
	encoder canonicalEncoder
}

func newValueHasher(p path) *valueHasher {
	h := &valueHasher{state: fnv.New64a()}
	h.write(append([]byte(p), endOfScalar))
	return h
}

func (h *valueHasher) write(b []byte) { _, _ = h.state.Write(b) } // hash writes never fail

// beginArray is followed by an add of each element. Nothing ends an array, so that one pass hashes all its prefixes.
func (h *valueHasher) beginArray() { h.write([]byte{'['}) }

func (h *valueHasher) add(value []byte) { h.write(h.encoder.encode(value)) }

func (h *valueHasher) sum() uint32 {
	sum := h.state.Sum64()
	return max(uint32(sum>>32^sum), 1)
}

func hashValue(p path, value []byte) uint32 {
	h := newValueHasher(p)
	if typeOf(value) != typeArray {
		h.add(value)
		return h.sum()
	}

	h.beginArray()
	for _, element := range children(value) {
		h.add(element)
	}
	return h.sum()
}
