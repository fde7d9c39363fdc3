package storage

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/internal/feature/indexterm"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// secondaryIndex is the definition of a secondary index, with what this store knows of its own copy.
type secondaryIndex struct {
	*indexterm.Index
	reservedName string // its entries are stored in the key index, as the keys of a bucket with this name

	builtIn      atomic.Uint64 // the Index.generation in which it was last found complete
	keysVisited  atomic.Int64  // see indexProgress
	hasOverflows atomic.Bool
	writes       atomic.Int64 // counts the changes to objects of its bucket, which outdate sample
	sample       atomic.Pointer[cachedSample]
}

// reservedPrefix begins the reserved names. No bucket's name contains it.
const reservedPrefix = "\x00"

func reservedName(id uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte(reservedPrefix), id))
}

// entryKey returns the Pebble key of an entry.
func (index *secondaryIndex) entryKey(entry string) []byte {
	return appendIndexKey(make([]byte, 0, indexHeaderSize+len(index.reservedName)+len(entry)), index.reservedName, entry)
}

// progressKey returns the Pebble key of the indexProgress, which is also the prefix of all entries.
func (index *secondaryIndex) progressKey() []byte { return index.entryKey("") }

// indexSet holds the secondary indexes of a cluster state. It is immutable, and nil until a state is installed.
type indexSet struct {
	all      []*secondaryIndex
	byBucket map[string][]*secondaryIndex
}

// under returns the set of the cluster state d, which is the same set if the definitions have not changed.
func (set *indexSet) under(d *ring.State) *indexSet {
	next := &indexSet{byBucket: map[string][]*secondaryIndex{}}
	for _, def := range d.Indexes {
		parsed := indexterm.Parse(d.Era, def)
		index := set.find(def.Bucket, parsed.ID)
		if index == nil {
			index = &secondaryIndex{Index: parsed, reservedName: reservedName(parsed.ID)}
		}
		next.all = append(next.all, index)
		next.byBucket[def.Bucket] = append(next.byBucket[def.Bucket], index)
	}

	if set != nil && slices.Equal(set.all, next.all) {
		return set
	}
	return next
}

func (set *indexSet) of(bucket string) []*secondaryIndex {
	if set == nil {
		return nil
	}
	return set.byBucket[bucket]
}

func (set *indexSet) covers(bucket string) bool { return len(set.of(bucket)) > 0 }

func (set *indexSet) find(bucket string, id uint64) *secondaryIndex {
	for _, index := range set.of(bucket) {
		if index.ID == id {
			return index
		}
	}
	return nil
}

// updateEntries adds to b the changes that turn the index entries of one object of k into those of another. Either may be
// nil. It returns the growth of the secondary indexes in bytes. Every path that adds or removes objects calls it; the
// package comment lists them.
func (set *indexSet) updateEntries(b *pebble.Batch, k Key, before, after *causal.Object) (grown int, err error) {
	var stack [128]byte
	switch {
	case after == nil:
		err = b.Delete(appendIndexKey(stack[:0], k.Bucket, k.Key), nil)
	case before == nil:
		err = b.Set(appendIndexKey(stack[:0], k.Bucket, k.Key), nil, nil)
	}

	for _, index := range set.of(k.Bucket) {
		index.writes.Add(1)
		old := index.Entries(k.Key, before)
		current := index.Entries(k.Key, after)
		for _, entry := range old {
			if _, isKept := slices.BinarySearch(current, entry); !isKept {
				err = errors.Join(err, b.Delete(index.entryKey(entry), nil))
				grown -= len(entry)
			}
		}
		for _, entry := range current {
			if _, exists := slices.BinarySearch(old, entry); !exists {
				err = errors.Join(err, b.Set(index.entryKey(entry), nil, nil))
				grown += len(entry)
			}
		}
	}
	return grown, err
}

// deleteEntries is updateEntries for the removal of an object that has not been decoded.
func (ps *Partitions) deleteEntries(b *pebble.Batch, k Key, raw []byte) error {
	indexes := ps.indexes.Load()
	var o *causal.Object
	if indexes.covers(k.Bucket) {
		o, _ = ps.decodeObject(k.Bucket, raw, causal.Epoch{}) // the entries of an unreadable object become stale
	}
	_, err := indexes.updateEntries(b, k, o, nil)
	return err
}
