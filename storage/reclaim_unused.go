package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/ring"
)

// This file frees the disk space that Reclaim does not, because it belongs to no partition.

// unreferencedDivisor sets the share of the sstables' bytes that may be unreferenced before they are rewritten.
const unreferencedDivisor = 32

// ReclaimDiscarded compacts the quarantine sets if one has been dropped since the last call.
func (ps *Partitions) ReclaimDiscarded(ctx context.Context) error {
	if !ps.hasDiscardedSets.Swap(false) {
		return nil
	}

	err := ps.runReclaim(func() error { return ps.compactRange(ctx, sectionQuarantine, 0, ^ring.Position(0)) })
	if err != nil {
		ps.hasDiscardedSets.Store(true)
		return fmt.Errorf("compact discarded quarantine sets: %w", err)
	}
	return nil
}

// ReclaimUnreferenced rewrites the virtual sstables that Reclaim leaves while space is short. Pebble keeps a whole file
// for as long as one of them refers to a part of it, and rewrites them only when new writes arrive in their range.
func (ps *Partitions) ReclaimUnreferenced(ctx context.Context) error {
	err := ps.runReclaim(func() error {
		m := ps.db.pebble.Metrics()
		if m.Table.BackingTableSize <= m.VirtualSize()+uint64(m.Total().TablesSize)/unreferencedDivisor {
			return nil
		}

		levels, err := ps.db.pebble.SSTables()
		if err != nil {
			return err
		}
		for _, table := range slices.Concat(levels...) {
			if !table.Virtual {
				continue
			}
			if err := ps.rewriteTable(ctx, table.Smallest.UserKey); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("rewrite virtual sstables: %w", err)
	}
	return nil
}

// rewriteTable rewrites the sstable that begins with the given key. A compaction leaves a table in the last level alone
// unless something above overlaps it, so we first delete a key inside it that is too long to exist.
func (ps *Partitions) rewriteTable(ctx context.Context, smallest []byte) error {
	absent := slices.Concat(smallest, make([]byte, 2*(MaxBucket+MaxKey)))
	b := ps.db.pebble.NewBatch()
	if err := b.Delete(absent, nil); err != nil {
		return errors.Join(err, b.Close())
	}
	if err := ps.commits.applyBatch(b, pebble.NoSync); err != nil {
		return err
	}

	return ps.db.compact(ctx, absent, successor(absent))
}
