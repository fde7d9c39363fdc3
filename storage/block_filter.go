package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// This file keeps iterators from loading the large values of other keys.
//
// An sstable's index has only a separator between two blocks, so an iterator must load a block to find that its first key
// is out of bounds. If that block holds 16 MiB, it takes 30 ms and does not stay in the cache. Two rules avoid that:
//
//  1. A record that would take a block beyond blockBytes begins a new one, so a large value is alone in its block.
//  2. The index entry of a block with a single record has a Pebble block property that describes its key, and iterators
//     skip the block if they do not want that key.
//
// The property is:
//
//	+--------------------------------------+-----------------------------+
//	| the first 9 bytes of the key at most | low half of the bucket's    |
//	| (the section and the ring position)  | CRC-32: 2; 0 without bucket |
//	+--------------------------------------+-----------------------------+
//
// A filter depends only on the key, so it hides no version of a key that the iterator wants. Releases without this property
// ignore it, and their sstables are not filtered until a compaction rewrites them.
//
// Ending sstables between sections would cost each flush more files, and would not help the neighbours of a large object.
// Value separation would, but see pebbleOptions.

const (
	// blockBytes is the most that a block of several records holds. Compactions invalidate cached blocks that are read
	// again soon, and small blocks are cheaper to reload: over 100,000 keys of 1 KiB, a put took 4% less CPU with four
	// of them in a block than with 16 KiB.
	blockBytes = 5 << 10

	singleKeyProperty = "henge.single-key" // part of the format on disk
	keyPrefixSize     = 1 + 8
	bucketHashSize    = 2
)

func hashBucket(name []byte) uint16 { return uint16(crc32.ChecksumIEEE(name)) }

// bucketOf returns the bucket in the Pebble key of an object or a hint, or nil for any other key.
func bucketOf(key []byte) []byte {
	if len(key) <= keyHeaderSize || key[0] != byte(sectionObject) && key[0] != byte(sectionHint) {
		return nil
	}
	return key[keyHeaderSize:min(len(key), keyHeaderSize+int(key[keyHeaderSize-1]))]
}

// singleKeyCollector is the pebble.BlockPropertyCollector of singleKeyProperty. Index blocks, sstables and data blocks of
// several records get the empty property, which passes every filter.
type singleKeyCollector struct {
	records  int    // in the current data block
	firstKey []byte // likewise
}

func newSingleKeyCollector() pebble.BlockPropertyCollector { return &singleKeyCollector{} }

// Name implements pebble.BlockPropertyCollector.
func (*singleKeyCollector) Name() string { return singleKeyProperty }

// AddPointKey implements pebble.BlockPropertyCollector.
func (c *singleKeyCollector) AddPointKey(key sstable.InternalKey, _ []byte) error {
	if c.records == 0 {
		c.firstKey = append(c.firstKey[:0], key.UserKey...)
	}
	c.records++
	return nil
}

// FinishDataBlock implements pebble.BlockPropertyCollector.
func (c *singleKeyCollector) FinishDataBlock(property []byte) ([]byte, error) {
	if c.records == 1 {
		property = append(property, keyPrefix(c.firstKey)...)
		property = binary.BigEndian.AppendUint16(property, hashBucket(bucketOf(c.firstKey)))
	}
	c.records = 0
	return property, nil
}

func keyPrefix(key []byte) []byte { return key[:min(len(key), keyPrefixSize)] }

// AddRangeKeys implements pebble.BlockPropertyCollector.
func (*singleKeyCollector) AddRangeKeys(sstable.Span) error { return nil }

// AddPrevDataBlockToIndexBlock implements pebble.BlockPropertyCollector.
func (*singleKeyCollector) AddPrevDataBlockToIndexBlock() {}

// FinishIndexBlock implements pebble.BlockPropertyCollector.
func (*singleKeyCollector) FinishIndexBlock(property []byte) ([]byte, error) { return property, nil }

// FinishTable implements pebble.BlockPropertyCollector.
func (*singleKeyCollector) FinishTable(property []byte) ([]byte, error) { return property, nil }

// SupportsSuffixReplacement implements pebble.BlockPropertyCollector. The store's keys have no suffixes.
func (*singleKeyCollector) SupportsSuffixReplacement() bool { return false }

// AddCollectedWithSuffixReplacement implements pebble.BlockPropertyCollector.
func (*singleKeyCollector) AddCollectedWithSuffixReplacement(_, _, _ []byte) error {
	return errors.ErrUnsupported
}

// singleKeyFilter is the pebble.BlockPropertyFilter that skips a block whose only key is outside [lower, upper), or in
// another bucket than the selected one.
type singleKeyFilter struct {
	lower, upper []byte
	hasBucket    bool
	bucketHash   uint16
}

// filteredIterOptions returns the options for an iterator over [lower, upper) that loads no large value outside that range.
//
// If bucket is not empty, the range must consist of objects or hints, and the iterator also skips the large values of other
// buckets. It may then return outdated versions of their keys.
func filteredIterOptions(lower, upper []byte, bucket string) *pebble.IterOptions {
	filters := make([]pebble.BlockPropertyFilter, 1, 2) // Pebble appends one of its own
	filters[0] = &singleKeyFilter{
		lower: bytes.Clone(keyPrefix(lower)), upper: bytes.Clone(upper), // like Pebble, we let the caller reuse the bounds
		hasBucket: bucket != "", bucketHash: hashBucket([]byte(bucket)),
	}
	return &pebble.IterOptions{LowerBound: lower, UpperBound: upper, PointKeyFilters: filters}
}

// Name implements pebble.BlockPropertyFilter.
func (*singleKeyFilter) Name() string { return singleKeyProperty }

// Intersects implements pebble.BlockPropertyFilter. Truncation preserves the order of keys, so a key in [lower, upper) has
// a prefix that is at least that of lower, and below upper.
func (f *singleKeyFilter) Intersects(property []byte) (bool, error) {
	if len(property) <= bucketHashSize {
		return true, nil
	}

	prefix := property[:len(property)-bucketHashSize]
	if f.hasBucket && binary.BigEndian.Uint16(property[len(prefix):]) != f.bucketHash {
		return false, nil
	}
	isBelowUpper := f.upper == nil || bytes.Compare(prefix, f.upper) < 0
	return isBelowUpper && bytes.Compare(prefix, f.lower) >= 0, nil
}

// SyntheticSuffixIntersects implements pebble.BlockPropertyFilter.
func (f *singleKeyFilter) SyntheticSuffixIntersects(property, _ []byte) (bool, error) {
	return f.Intersects(property)
}
