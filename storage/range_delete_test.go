package storage

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// openQuietStore opens a store with a change log that retains a minute, and a memtable that its tests never fill.
func openQuietStore(t *testing.T) *Store {
	t.Helper()
	s := openTestStore(t, vfs.NewMem(), Options{manualCompactions: true})
	state := stateWithChangeLog(2, 2, s.NodeID())
	state.Buckets = append(state.Buckets, ring.Bucket{Name: "unused", Generation: 1, Changes: 3})
	state.Settings.FeedKeepMillis = time.Minute.Milliseconds()
	must.Do(t, s.Install(state))
	return s
}

// truncateOneRecord writes a key, and truncates the change log once the record is older than the retention period.
func truncateOneRecord(t *testing.T, s *Store) {
	t.Helper()
	mustPut(t, s, testKey(0), encodeUint(0))
	time.Sleep(s.Changes.retention() + time.Second)
	must.Do(t, s.Changes.Truncate(t.Context()))

	if left, err := s.db.hasKeyIn(sectionChange.bounds()); err != nil || left {
		t.Fatalf("records remain after the truncation: %v, %v", left, err)
	}
}

// flushedRangeDeletes returns the number of range tombstone fragments in the store's sstables.
func flushedRangeDeletes(t *testing.T, s *Store) (n uint64) {
	t.Helper()
	levels, err := s.db.pebble.SSTables(pebble.WithProperties())
	must.Do(t, err)
	for _, table := range slices.Concat(levels...) {
		n += table.Properties.NumRangeDeletions
	}
	return n
}

// Each truncation adds one range tombstone that overlaps no earlier one, and none for a log without old records.
func TestRangeDelete_TruncationsAreDisjoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openQuietStore(t)
		must.Do(t, s.Partitions.flush(t.Context()))
		before := flushedRangeDeletes(t, s)

		// The snapshots make the flush keep every fragment that the memtable has.
		const truncations = 20
		for range truncations {
			truncateOneRecord(t, s)
			snapshot := s.db.pebble.NewSnapshot()
			t.Cleanup(func() { must.Do(t, snapshot.Close()) })
		}

		must.Do(t, s.Partitions.flush(t.Context()))
		if got := flushedRangeDeletes(t, s) - before; got != truncations {
			t.Errorf("%d truncations left %d range tombstone fragments", truncations, got)
		}
	})
}

// A store that never fills its memtable flushes it once for every maxMemTableRangeDeletes range tombstones.
func TestRangeDelete_QuietStoreFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openQuietStore(t)
		before := s.db.pebble.Metrics().Flush.Count
		for range 2 * maxMemTableRangeDeletes {
			truncateOneRecord(t, s)
		}

		synctest.Wait()
		if got := s.db.pebble.Metrics().Flush.Count - before; got != 2 {
			t.Errorf("%d truncations caused %d flushes, want 2", 2*maxMemTableRangeDeletes, got)
		}
	})
}
