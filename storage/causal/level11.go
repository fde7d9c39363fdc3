package causal

import (
	"encoding/binary"
	"slices"
)

// This file has the checksums in the contexts of format level 11, in whose place later ones have a Description. A put relies on
// the history only if the entries that remain of its client's read, together with those that the history shows to have been
// replaced since, have the checksum in its context. Only the files level11*.go of package document need them.

// A Summary identifies the live entries that a read of a document has found. The zero value means that they are unknown.
type Summary struct {
	Checksum uint64 // of the registers and members, by their Origin.Content
	Sums     uint64 // the checksum of the counters, by their paths and sums; 0 if there are none, or their values were omitted

	// IsAmbiguous means that records of those entries would not show what the read has returned; see package document.
	IsAmbiguous bool
}

// EntryChecksum returns Summary.Checksum for a read of the document o, given its live entries.
func (o *Object) EntryChecksum(live []Sibling) uint64 { return o.checksumOfRead(o.Context, live, nil) }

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

// appendTo appends Checksum (8 bytes), then Sums (8 bytes) unless that is 0, and then the byte 1 if the read is ambiguous. It
// appends nothing for the zero Summary.
func (s Summary) appendTo(dst []byte) []byte {
	if s.Checksum != 0 {
		dst = binary.BigEndian.AppendUint64(dst, s.Checksum)
	}
	if s.Sums != 0 {
		dst = binary.BigEndian.AppendUint64(dst, s.Sums)
	}
	if s.IsAmbiguous {
		dst = append(dst, 1)
	}
	return dst
}

// readSummary reads to the end of the input.
func (d *decoder) readSummary() (s Summary) {
	if d.Err() == nil && d.More() {
		s.Checksum = d.Uint64()
		d.Check(s.Checksum != 0)
	}
	if d.Err() == nil && d.Len() > 1 {
		s.Sums = d.Uint64()
		d.Check(s.Sums != 0)
	}
	if d.Err() == nil && d.More() {
		s.IsAmbiguous = true
		d.Check(d.Byte() == 1)
	}
	return s
}
