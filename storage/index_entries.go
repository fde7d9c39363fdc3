package storage

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/storage/causal"
)

// updateEntries adds to b the changes that turn the index entries of one object of k into those of another. Either may be
// nil. Every path that adds or removes objects calls it; the package comment lists them.
func updateEntries(b *pebble.Batch, k Key, before, after *causal.Object) error {
	var stack [128]byte
	switch {
	case after == nil:
		return b.Delete(appendIndexKey(stack[:0], k.Bucket, k.Key), nil)
	case before == nil:
		return b.Set(appendIndexKey(stack[:0], k.Bucket, k.Key), nil, nil)
	}
	return nil
}
