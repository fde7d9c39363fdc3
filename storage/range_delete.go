package storage

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/storage/internal/disk"
)

// maxMemTableRangeDeletes is the number of range tombstones after which a memtable is flushed, however little it holds.
// Pebble fragments all of them again after each new one, and iterators step through the keys that they cover. A quiet
// store can take months to fill a memtable, while it truncates its change logs every minute.
const maxMemTableRangeDeletes = 256

// deleteRange adds to b the deletion of [lower, upper), and counts it towards maxMemTableRangeDeletes.
func (d *database) deleteRange(b *pebble.Batch, lower, upper []byte) error {
	d.rangeDeletes.Add(1)
	return b.DeleteRange(lower, upper, nil)
}

// flushRangeDeletes starts a flush if maxMemTableRangeDeletes has been reached, unless the disk has no room for one.
//
// Pebble's FlushDelayDeleteRange would bound the tombstones' age instead of their number, and its timer would rotate the
// WAL on a full disk, and without the commitLocker.
func (s *Committer) flushRangeDeletes() error {
	count := s.db.rangeDeletes.Load()
	if count < maxMemTableRangeDeletes || s.engine.space.State().Level == disk.SpaceFull {
		return nil
	}
	if !s.db.rangeDeletes.CompareAndSwap(count, 0) {
		return nil // another batch has started the flush, or will
	}

	_, err := s.db.pebble.AsyncFlush()
	return err
}
