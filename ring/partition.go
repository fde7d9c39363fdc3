package ring

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"iter"
	"math/bits"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Position is a point on the ring, derived from the 64-bit xxhash of bucket and key.
type Position uint64

// Partition numbers one of the ring's Q equal, contiguous hash ranges, from 0 to Q-1.
type Partition uint32

// SegmentsPerPartition is the number of leaves in a partition's Merkle tree. At 8 bytes per leaf a tree takes 8 KiB,
// and in a partition of a million keys each leaf covers about a thousand.
const SegmentsPerPartition = 1024

// Segment numbers one of a partition's SegmentsPerPartition equal hash ranges, from 0 to 1023. Each is one Merkle tree
// leaf.
type Segment uint16

// PositionOf returns the position of a key. In a bucket with partition keys (see HasPartitionKeys), the top 16 bits are
// those of the key's partition key.
func PositionOf(bucket, key string) Position {
	position := hashKey(bucket, key)
	if !HasPartitionKeys(bucket) {
		return position
	}

	partitionKey, _, _ := strings.Cut(key, "/")
	return hashKey(bucket, partitionKey)&partitionKeyBits | position&^partitionKeyBits
}

// hashKey hashes a key. The hashed bytes start with the length of the bucket name, so that different pairs of bucket
// and key never produce the same input.
func hashKey(bucket, key string) Position {
	var stack [128]byte
	b := binary.AppendUvarint(stack[:0], uint64(len(bucket)))
	b = append(b, bucket...)
	b = append(b, key...)
	return Position(xxhash.Sum64(b))
}

// Partition returns the partition of p, if the ring has q partitions. q is a power of two.
func (p Position) Partition(q int) Partition {
	return Partition(bits.RotateLeft64(uint64(p), bits.Len(uint(q))-1) & uint64(q-1))
}

// Segment returns the segment (Merkle tree leaf) of p within its partition, if the ring has q partitions.
func (p Position) Segment(q int) Segment {
	return Segment(bits.RotateLeft64(uint64(p), bits.Len(uint(q))-1+10) & (SegmentsPerPartition - 1))
}

// SegmentRange returns the first and the last ring position of segment (Merkle tree leaf) s of partition n, if the ring
// has q partitions.
func (n Partition) SegmentRange(s Segment, q int) (first, last Position) {
	first, last = n.Range(q)
	width := (uint64(last-first) >> 10) + 1
	first += Position(uint64(s) * width)
	return first, first + Position(width-1)
}

// Range returns the first and the last position of partition n, if the ring has q partitions.
func (n Partition) Range(q int) (first, last Position) {
	width := 64 - (bits.Len(uint(q)) - 1)
	if width == 64 {
		return 0, ^Position(0)
	}
	first = Position(uint64(n) << width)
	return first, first + Position(uint64(1)<<width-1)
}

// PartitionSet is a bitmap of partitions. The zero value is empty and has no capacity.
type PartitionSet []uint64

// NewPartitionSet returns an empty set for a ring of q partitions.
func NewPartitionSet(q int) PartitionSet { return make(PartitionSet, (q+63)/64) }

// Add inserts a partition, which must be within the set's capacity.
func (s PartitionSet) Add(p Partition) { s[p/64] |= 1 << (p % 64) }

// Remove deletes a partition from the set.
func (s PartitionSet) Remove(p Partition) {
	if int(p/64) < len(s) {
		s[p/64] &^= 1 << (p % 64)
	}
}

// Has reports whether a partition is in the set.
func (s PartitionSet) Has(p Partition) bool { return int(p/64) < len(s) && s[p/64]&(1<<(p%64)) != 0 }

// Len returns the number of partitions in the set.
func (s PartitionSet) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// All yields the partitions in ascending order.
func (s PartitionSet) All() iter.Seq[Partition] {
	return func(yield func(Partition) bool) {
		for i, word := range s {
			for ; word != 0; word &= word - 1 {
				if !yield(Partition(i*64 + bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}

// Shared returns the size of the intersection of s and t.
func (s PartitionSet) Shared(t PartitionSet) (n int) {
	for i := range min(len(s), len(t)) {
		n += bits.OnesCount64(s[i] & t[i])
	}
	return n
}

// With returns the union of s and t.
func (s PartitionSet) With(t PartitionSet) PartitionSet {
	if len(s) < len(t) {
		s, t = t, s
	}
	all := slices.Clone(s)
	for i := range t {
		all[i] |= t[i]
	}
	return all
}

// Without returns the partitions of s that are not in t.
func (s PartitionSet) Without(t PartitionSet) PartitionSet {
	left := slices.Clone(s)
	for i := range min(len(s), len(t)) {
		left[i] &^= t[i]
	}
	return left
}

// MarshalText encodes the bitmap in base64.
func (s PartitionSet) MarshalText() ([]byte, error) {
	raw := make([]byte, 0, 8*len(s))
	for _, word := range s {
		raw = binary.BigEndian.AppendUint64(raw, word)
	}
	return base64.RawStdEncoding.AppendEncode(nil, raw), nil
}

// UnmarshalText is the inverse of MarshalText.
func (s *PartitionSet) UnmarshalText(text []byte) error {
	raw, err := base64.RawStdEncoding.AppendDecode(nil, text)
	if err != nil || len(raw)%8 != 0 {
		return errors.New("invalid partition set")
	}
	*s = make(PartitionSet, len(raw)/8)
	for i := range *s {
		(*s)[i] = binary.BigEndian.Uint64(raw[8*i:])
	}
	return nil
}
