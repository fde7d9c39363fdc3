package storage

import (
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

const deferredKeys = 20

// storeDeferred stores large values that each have the given number of obsolete actors.
func storeDeferred(t *testing.T, s *Store, obsolete int) {
	t.Helper()
	for i := range deferredKeys {
		o := sizedObject(1, 1000)
		for actor := range causal.Actor(obsolete) {
			o.Context = o.Context.Join(causal.NewContext(0, causal.Dot{Actor: actor + 2, Counter: 1}))
		}
		must.Do(t, setObject(t, s, testKey(1000+i), o))
	}
}

func countWide(s *Store) (wide int) {
	for p := range ring.Partition(testPartitions) {
		residue, _ := s.Trees.Residue(p)
		wide += residue.Wide
	}
	return wide
}

// Values that are not worth pruning stay out of GC's scans after a crash and after a clean shutdown, without a rebuild.
func TestDeferred_SurvivesRestart(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		storeDeferred(t, s, 1)
		checkTrees(t, s)
		checkTrees(t, crashed(t, s, fs))

		closeWithoutLeafLog(t, s)
		s = openTestStore(t, fs, smallMemTable)
		checkTrees(t, s)

		storeDeferred(t, s, causal.MinActorsToPrune)
		checkTrees(t, s)
		if wide := countWide(s); wide != deferredKeys {
			t.Errorf("%d objects are worth pruning, want %d", wide, deferredKeys)
		}
	})
}

// The trees of release 0.12.0 count no deferred objects. GC then scans too many leaves, but misses no object that becomes
// worth pruning, and the next build corrects the counts without reporting a wrong leaf.
func TestDeferred_TreesOfOlderRelease(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		storeDeferred(t, s, 1)
		for p := range ring.Partition(testPartitions) {
			tree := s.Partitions.treeOf(p)
			for i := range ring.Segment(ring.SegmentsPerPartition) {
				tree.applyDelta(i, merkleLeaf{deferred: -tree.leafAt(i).deferred})
			}
		}
		closeWithoutLeafLog(t, s)

		s = openTestStore(t, fs, smallMemTable)
		if wide := countWide(s); wide != deferredKeys {
			t.Errorf("after the upgrade, GC would scan %d objects, want %d", wide, deferredKeys)
		}

		// The lower bound is negative now, and is saved as zero.
		storeDeferred(t, s, causal.MinActorsToPrune)
		closeWithoutLeafLog(t, s)
		s = openTestStore(t, fs, smallMemTable)
		checkTrees(t, s)

		storeDeferred(t, s, 1)
		s.Partitions.treeOf(0).applyDelta(0, merkleLeaf{deferred: -1})
		checkBuiltTrees(t, s, testPartitions)
	})
}

// Release 0.12.0 reads the count of deferred objects in the leaf log as the reset of a partition that no cluster has.
func TestDeferred_IgnoredByOlderRelease(t *testing.T) {
	const maxPartitions = 1 << 16
	entry := leafEntry{leafValue, 3, 7, merkleLeaf{1, 5, 0, 4, 0}}
	known := entry.appendTo(nil)
	entry.leaf.deferred = 4
	suffix := entry.appendTo(nil)[len(known):]

	index, size := binary.Uvarint(suffix)
	isReset := size == len(suffix) && index&1 == 1 && index < 1<<32
	if partition := index / 2 / ring.SegmentsPerPartition; !isReset || partition < maxPartitions {
		t.Errorf("the suffix %x is not the reset of a partition that cannot exist", suffix)
	}
}
