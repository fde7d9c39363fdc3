package causal

import (
	"bytes"
	"cmp"
	"hash/fnv"
	"slices"
	"sync"
)

// From format level 11, a document has a history: the entries that its latest writes have replaced or removed, as hashes.
// It lets a put with a causal context tell which fields its client has left as it read them (package document), and a merge
// drop the entries that are derived from a removed value (origin.go).
//
// The history is bounded, and GC discards it. A put therefore relies on it only if the entries that remain of its client's
// read, together with those that the history shows to have been replaced since, have the checksum in its context.

// MaxReplaced limits a History, which keeps the latest replacements at about 10 to 25 bytes each. recordTable relies on this
// value.
const MaxReplaced = 128

// History has what the latest writes of a document have replaced. It is immutable, and nil if it has no records. Most writes
// decode, hash and encode it several times without using it, so it keeps its encoding (history_codec.go).
type History struct {
	encoded     []byte
	written     []Stamp // of each record
	firstByDate recordTable

	undecoded  []byte // the end of encoded, which has the rest of the records
	decodeOnce sync.Once
	records    []ReplacedEntry // use list
}

// list returns the records, newest first. The caller must not modify them.
func (h *History) list() []ReplacedEntry {
	if h == nil {
		return nil
	}
	h.decodeOnce.Do(h.decodeRecords)
	return h.records
}

func (h *History) equal(other *History) bool {
	return h == other || h != nil && other != nil && bytes.Equal(h.encoded, other.encoded)
}

// ReplacedKind is what a ReplacedEntry stands for. It is a stored format.
type ReplacedKind uint8

// The values of ReplacedKind. Of one write's records, the later kinds are evicted first, so that the record of an array
// implies those of its elements.
const (
	ReplacedElement  ReplacedKind = iota // an element that was removed from an array in a register
	ReplacedMember                       // a member of a set
	ReplacedRegister                     // a register
	ReplacedCounter                      // a counter or a fold, or the part of one that a reset has cancelled
)

// ReplacedEntry is a record in the history of a document.
type ReplacedEntry struct {
	By      Dot   // the write that has replaced the entry
	At      Stamp // the timestamp of that write
	Entry   Dot   // the entry's Origin.Content; for an element, the Origin.Set of its array; for a counter, its LastIncrement
	Written Stamp // the timestamp of the entry
	Removed Dot   // the entry's Origin.Set if the write has left no entry that is derived from it, or else zero
	Sum     int64 // only for a counter
	Path    uint64
	Hash    uint32 // of the path and the value; 0 if the entry had expired
	Kind    ReplacedKind

	// IsFinal means that the write has named the value as one to remove, or has a causal context; see origin.go.
	IsFinal bool
}

// compareReplaced orders a history, newest first.
func compareReplaced(a, b ReplacedEntry) int {
	if a.At != b.At {
		return cmp.Compare(b.At, a.At)
	}
	return cmp.Or(a.By.Compare(b.By), cmp.Compare(a.Kind, b.Kind), a.Entry.Compare(b.Entry), cmp.Compare(a.Hash, b.Hash),
		cmp.Compare(a.Path, b.Path), cmp.Compare(a.Written, b.Written), a.Removed.Compare(b.Removed), cmp.Compare(a.Sum, b.Sum),
		cmp.Compare(a.encodedFlags(), b.encodedFlags()))
}

// joinHistories returns the newest records of both.
func joinHistories(a, b *History) *History {
	if a == nil {
		return b
	}
	if b == nil || a.equal(b) {
		return a
	}
	return a.with(b.list())
}

// with returns the newest of h's records and the given ones, which may be in any order.
func (h *History) with(records []ReplacedEntry) *History {
	all := slices.Concat(records, h.list())
	slices.SortFunc(all, compareReplaced)
	all = slices.Compact(all)
	return newHistory(all[:min(len(all), MaxReplaced)])
}

// WithReplaced returns the document o with further records in its history. They must be those of the write that has created o.
func (o *Object) WithReplaced(records []ReplacedEntry) *Object {
	if len(records) == 0 {
		return o
	}
	next := *o
	next.History = o.History.with(records)
	return &next
}

// A Summary identifies the live entries that a read of a document has found. The zero value means that they are unknown.
type Summary struct {
	Checksum uint64 // of the registers and members, by their Origin.Content
	Sums     uint64 // the checksum of the counters, by their paths and sums; 0 if there are none, or their values were omitted

	// IsAmbiguous means that records of those entries would not show what the read has returned; see package document.
	IsAmbiguous bool
}

// EntryChecksum returns Summary.Checksum for a read of the document o, given its live entries.
func (o *Object) EntryChecksum(live []Sibling) uint64 { return o.checksumOfRead(o.Context, live, nil) }

// ReplacedSince returns the records of what a client with the given context has read, and others have replaced since. Those of
// counters may also stand for later increments. It omits the entries that had expired when they were replaced.
func (o *Object) ReplacedSince(seen Context) (records []ReplacedEntry) {
	if o == nil {
		return nil
	}

	for _, r := range o.History.list() {
		if r.Hash == 0 || seen.Covers(r.By) || r.Kind != ReplacedCounter && !seen.Covers(r.Entry) {
			continue
		}

		// Concurrent writes can replace one entry, and the client may have read the result of one of them.
		isSeenReplacement := func(other ReplacedEntry) bool {
			isSame := other.Entry == r.Entry && other.Kind == r.Kind && (r.Kind != ReplacedElement || other.Hash == r.Hash)
			return isSame && seen.Covers(other.By)
		}
		if !slices.ContainsFunc(o.History.list(), isSeenReplacement) {
			records = append(records, r)
		}
	}
	return records
}

// AccountsFor reports whether the registers and members that a client has read are exactly those that its context covers among
// the live entries of the document o, and the given results of ReplacedSince.
func (o *Object) AccountsFor(seen *Seen, live []Sibling, replaced []ReplacedEntry) bool {
	return o.checksumOfRead(seen.Context, live, replaced) == seen.Summary.Checksum
}

// HasContentSeenBy reports whether a client with the given context has read sibling s of o, or an entry that s only repeats.
func (o *Object) HasContentSeenBy(seen Context, s *Sibling) bool {
	return seen.Covers(s.Source().Content) && o.IsSeenBy(seen, s)
}

func (o *Object) checksumOfRead(seen Context, live []Sibling, replaced []ReplacedEntry) uint64 {
	// Only derived and replaced entries can be listed twice, so the others need no sorting.
	checksum := uint64(1)
	var repeatable []Dot
	for i := range live {
		switch s := &live[i]; {
		case s.ContentType == Counter || s.ContentType == Fold: // their dots change with every increment
		case s.Origin == nil && seen.Covers(s.Dot):
			checksum += hashDot(s.Dot)
		case s.Origin != nil && o.HasContentSeenBy(seen, s):
			repeatable = append(repeatable, s.Origin.Content)
		}
	}

	for _, r := range replaced {
		if r.Kind == ReplacedRegister || r.Kind == ReplacedMember {
			repeatable = append(repeatable, r.Entry)
		}
	}

	slices.SortFunc(repeatable, Dot.Compare)
	for _, dot := range slices.Compact(repeatable) {
		checksum += hashDot(dot)
	}
	return max(checksum, 1)
}

func hashDot(d Dot) uint64 { return HashPair(uint64(d.Actor), d.Counter) }

// HashPair mixes the bits of two numbers, so that the sums of the hashes of two sets of pairs differ. Contexts contain the
// result, so it must never change.
func HashPair(a, b uint64) uint64 {
	const odd = 0x9e3779b97f4a7c15
	h := a*odd + b
	for range 3 {
		h = (h ^ h>>32) * odd
	}
	return h
}

// HashPath returns the ReplacedEntry.Path of a JSON Pointer. A put confuses two fields with equal hashes, so 32 bits would not
// do: about one in a hundred documents of 10,000 fields would have such a pair.
func HashPath(path []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(path) // hash writes never fail
	return h.Sum64()
}
