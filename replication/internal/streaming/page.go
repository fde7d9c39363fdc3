package streaming

import (
	"errors"
	"fmt"
	"iter"
	"math/bits"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// ErrMalformed is returned for a message that no correct node would send.
var ErrMalformed = errors.New("malformed message between replicas")

// Limits on one Page of objects or digests that a replica sends. A page with a single object may exceed MaxPageBytes.
const (
	MaxPageRows  = 512
	MaxPageBytes = 256 << 10
	MaxPageScale = 16 // the largest Request.Scale
)

// Row is one key in a page, with its digest or its object.
type Row struct {
	Key    storage.Key
	Digest causal.Digest
	Object *causal.Object // nil in a page of digests, or if the replica does not have the key
}

// Size returns the row's approximate encoded size.
func (r Row) Size() int { return 32 + len(r.Key.Bucket) + len(r.Key.Key) + r.Object.Size() }

// Page is a batch of a replica's objects or digests, in ring order.
type Page struct {
	Rows           []Row
	More           bool   // more pages follow
	Unreadable     bool   // the replica's data in the requested key range is corrupt, or quarantined after a rollback
	PartitionBytes uint64 // the partition's approximate size, sent only in the first page; 0 if unknown
}

// Size returns the approximate encoded size of all rows.
func (p *Page) Size() (n int) {
	for _, r := range p.Rows {
		n += r.Size()
	}
	return n
}

// Request is a page request. It selects the objects of a partition, or their digests, by range or by key.
type Request struct {
	Partition   ring.Partition
	First, Last ring.Position // the inclusive range of ring positions; the whole partition if Last is 0
	Segments    *Segments     // the Merkle leaves whose key ranges to read; nil selects all
	After       storage.Key   // resume after this key; zero for the first page
	Digests     bool
	Keys        []storage.Key // if set, read these keys instead of a range; a page may cover only a prefix of them

	// These fields only save work, so a replica may ignore them.
	Leaves []uint64 // the requester's Merkle leaves; segments in which the replica has the same leaf are skipped
	Scale  int      // a page of a range may have this multiple of MaxPageRows and MaxPageBytes
}

// containsKey reports whether k is a valid key within the requested partition, range and segments.
func (req *Request) containsKey(k storage.Key, partitions int) bool {
	pos := k.Position()
	return k.Bucket != "" && k.Key != "" && pos.Partition(partitions) == req.Partition &&
		(req.Last == 0 || req.First <= pos && pos <= req.Last) && (req.Segments == nil || req.Segments.Has(pos.Segment(partitions)))
}

// ValidatePage checks that a page matches the request and makes progress. An empty page with More set, or keys that go
// backwards, would make the caller loop forever. For a request by key, it also fills in the rows' keys, which are not
// sent.
func (req *Request) ValidatePage(p *Page, partitions int) error {
	if req.Keys != nil {
		if n := len(p.Rows); n == 0 || n > len(req.Keys) {
			return fmt.Errorf("%w: got %d objects for %d keys", ErrMalformed, n, len(req.Keys))
		}
		for i := range p.Rows {
			p.Rows[i].Key = req.Keys[i]
		}
		return nil
	}

	if p.More && len(p.Rows) == 0 {
		return fmt.Errorf("%w: empty page with more to follow", ErrMalformed)
	}
	// Each key must lie in the requested range and follow its predecessor, starting with the cursor.
	after := req.After
	for _, r := range p.Rows {
		if !req.containsKey(r.Key, partitions) {
			return fmt.Errorf("%w: key outside the requested range", ErrMalformed)
		}
		if after != (storage.Key{}) && after.Compare(r.Key) >= 0 {
			return fmt.Errorf("%w: keys out of order", ErrMalformed)
		}
		after = r.Key
	}
	return nil
}

// keySpan is an inclusive range of ring positions to read, with the last key that has already been read, if any.
type keySpan struct {
	first, last ring.Position
	after       storage.Key
}

// remainingSpans yields the ranges of ring positions that the request selects and that earlier pages have not covered.
func (req *Request) remainingSpans(partitions int) iter.Seq[keySpan] {
	return func(yield func(keySpan) bool) {
		s := keySpan{req.First, req.Last, req.After}
		if s.last == 0 {
			s.first, s.last = req.Partition.Range(partitions)
		}
		if req.Segments == nil {
			yield(s)
			return
		}

		// Resume in the segment of the last key that was read. That key does not apply to later segments.
		next := ring.Segment(0)
		if req.After != (storage.Key{}) {
			next = req.After.Position().Segment(partitions)
		}
		for ; next < ring.SegmentsPerPartition; next++ {
			if !req.Segments.Has(next) {
				continue
			}
			s.first, s.last = req.Partition.SegmentRange(next, partitions)
			if s.after.Position() < s.first {
				s.after = storage.Key{}
			}
			if !yield(s) {
				return
			}
		}
	}
}

// Segments is a bitmap of a partition's segments, the hash ranges that correspond to the leaves of its Merkle tree.
type Segments [ring.SegmentsPerPartition / 8]byte

// DiffLeaves returns the segments in which two Merkle trees differ. If one is unknown, that is, nil, it returns all.
func DiffLeaves(a, b []uint64) *Segments {
	var differ Segments
	known := len(a) == ring.SegmentsPerPartition && len(b) == ring.SegmentsPerPartition
	for i := range ring.Segment(ring.SegmentsPerPartition) {
		if !known || a[i] != b[i] {
			differ.Add(i)
		}
	}
	return &differ
}

// Add adds a segment to the set.
func (s *Segments) Add(i ring.Segment) { s[i/8] |= 1 << (i % 8) }

// Has reports whether a segment is in the set.
func (s *Segments) Has(i ring.Segment) bool { return s[i/8]&(1<<(i%8)) != 0 }

// Union adds all segments of t to the set.
func (s *Segments) Union(t *Segments) {
	for i := range s {
		s[i] |= t[i]
	}
}

// Len returns the number of segments in the set.
func (s *Segments) Len() (n int) {
	for _, b := range s {
		n += bits.OnesCount8(b)
	}
	return n
}
