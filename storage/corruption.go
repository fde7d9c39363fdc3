package storage

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/ring"
)

// Corruption describes corrupt data that a read, a compaction or a Merkle tree build has detected. It is tracked in
// memory until Repair.MarkRepaired is called. After a restart, the next read detects it again.
type Corruption struct {
	Table string // sstable file name; empty if the block is intact but a value in it cannot be decoded
	Cause string
	Found time.Time

	first, last []byte // inclusive bounds of the affected Pebble keys
	actorSeq    uint64 // sequence number of the newest version vector actor that may have lost writes
}

// span returns the key range that may be corrupt.
func (c Corruption) span() Span { return Span{lower: c.first, upper: successor(c.last)} }

func (c Corruption) equal(other Corruption) bool {
	return c.Table == other.Table && bytes.Equal(c.first, other.first) && bytes.Equal(c.last, other.last)
}

// maxCorruptions bounds the corruption list. Reports beyond it are dropped, and are detected again after the listed
// ones have been repaired.
const maxCorruptions = 1024

// corruptionList tracks corruption that has been detected but not repaired.
type corruptionList struct {
	found semaphore // signalled when an entry is added
	onAdd func()    // called when an entry is added; must not block

	mu   sync.Mutex
	list []Corruption
}

func (l *corruptionList) add(c Corruption) {
	l.mu.Lock()
	known := len(l.list) >= maxCorruptions || slices.ContainsFunc(l.list, c.equal)
	if !known {
		l.list = append(l.list, c)
	}
	l.mu.Unlock()
	if !known {
		l.found.tryAcquire()
		l.onAdd()
	}
}

func (l *corruptionList) any() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.list) > 0
}

// actorSeqFor returns the sequence number of the newest version vector actor that can have written to a corrupt
// sstable, and so may have lost writes. Since sstables are immutable, an actor that was created after the corruption
// was first detected has no versions there.
func (l *corruptionList) actorSeqFor(table string) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := uint64(maxActorSeq)
	for _, d := range l.list {
		if d.Table == table {
			first = min(first, d.actorSeq)
		}
	}
	return first
}

// successor returns the smallest key greater than key.
func successor(key []byte) []byte { return append(bytes.Clone(key), 0) }

// Span is a range of Pebble keys that contains corruption. It can extend over several key sections, and so include
// hints and meta records as well as objects.
type Span struct {
	lower, upper []byte // upper is exclusive
	table        string // if set, a corrupt sstable in which only the span's first key is readable
}

func (sp Span) contains(key []byte) bool {
	return bytes.Compare(key, sp.lower) >= 0 && bytes.Compare(key, sp.upper) < 0
}

// union returns the union of two spans that overlap or abut, and otherwise sp.
func (sp Span) union(other Span) Span {
	if bytes.Compare(other.lower, sp.upper) > 0 || bytes.Compare(other.upper, sp.lower) < 0 {
		return sp
	}
	// Leave table unset: a corrupt sstable may have readable keys in the combined range.
	both := Span{lower: sp.lower, upper: sp.upper}
	if bytes.Compare(other.lower, both.lower) < 0 {
		both.lower = other.lower
	}
	if bytes.Compare(other.upper, both.upper) > 0 {
		both.upper = other.upper
	}
	return both
}

// overlapsSection reports whether the span can contain keys of the given section.
func (sp Span) overlapsSection(section keySection) bool {
	return bytes.Compare(sp.lower, []byte{byte(section) + 1}) < 0 && bytes.Compare(sp.upper, []byte{byte(section)}) > 0
}

// withoutIndex returns the parts of the key range that lie below and above the entries of the secondary index of keys.
// The record of the index's build progress is not an entry, and belongs to the lower part.
func (sp Span) withoutIndex() (parts []Span) {
	below := sp
	above := sp
	if first := successor(indexProgressKey); bytes.Compare(first, sp.upper) < 0 {
		below.upper = first
	}
	if end := []byte{byte(sectionIndex) + 1}; bytes.Compare(end, sp.lower) > 0 {
		above.lower = end
	}
	for _, part := range []Span{below, above} {
		if bytes.Compare(part.lower, part.upper) < 0 {
			parts = append(parts, part)
		}
	}
	return parts
}

// Objects returns the inclusive range of ring positions of the objects in the span. ok is false if the span cannot
// contain objects.
func (sp Span) Objects() (first, last ring.Position, ok bool) { return sp.positionRange(sectionObject) }

// positionRange returns the inclusive range of ring positions of the span's object keys or hint keys, as selected by
// section. ok is false if the span cannot contain such keys.
func (sp Span) positionRange(section keySection) (first, last ring.Position, ok bool) {
	if !sp.overlapsSection(section) {
		return 0, 0, false
	}
	last = ^ring.Position(0)
	if sp.lower[0] == byte(section) {
		first = ring.Position(keyPosition(sp.lower))
	}
	if sp.upper[0] == byte(section) {
		last = ring.Position(keyPosition(sp.upper))
	}
	return first, last, true
}

// keyPosition returns the ring position in an object or hint key, padding a short key with zeros.
func keyPosition(key []byte) uint64 {
	var eight [8]byte
	copy(eight[:], key[1:])
	return binary.BigEndian.Uint64(eight[:])
}

// lockSet returns the key lock stripes that must be held to keep writers out of the span.
func (sp Span) lockSet(partitions int) *[ring.SegmentsPerPartition]bool {
	var needed [ring.SegmentsPerPartition]bool
	// A write to any key can add a change record or an index entry.
	if sp.overlapsSection(sectionChange) || sp.overlapsSection(sectionIndex) {
		for i := range needed {
			needed[i] = true
		}
		return &needed
	}

	for _, section := range []keySection{sectionHint, sectionObject} {
		first, last, ok := sp.positionRange(section)
		if !ok {
			continue
		}
		// A key's lock stripe is given by its offset within its partition, so the stripe numbers wrap around to 0 at
		// each partition boundary.
		at := first.Segment(partitions)
		end := last.Segment(partitions)
		span := uint64(last.Partition(partitions)-first.Partition(partitions))*ring.SegmentsPerPartition + uint64(end) - uint64(at)
		for range min(span+1, ring.SegmentsPerPartition) {
			needed[at] = true
			at = (at + 1) % ring.SegmentsPerPartition
		}
	}
	return &needed
}
