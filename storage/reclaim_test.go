package storage

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// openShortOfSpace opens a store with 1,000 free bytes, whose least reclaim step is 1 MiB. Only Reclaim
// compacts it, because automatic compactions are not divided into steps.
func openShortOfSpace(t *testing.T, fs vfs.FS) *Store {
	t.Helper()
	space := &fakeSpace{}
	space.free.Store(1000)
	return openTestStore(t, fs, Options{Space: space.usage, LowWater: 100, FullWater: 20, BallastBytes: -1, manualCompactions: true})
}

// A partition that is larger than the free space is compacted in several steps, which lose no data.
func TestReclaim_LargePartitionTakesSteps(t *testing.T) {
	must.SkipUnlessLong(t)
	const last = testPartitions - 1
	fs := newFaultyFS(vfs.NewMem())
	s, value := openShortOfSpace(t, fs), make([]byte, 32<<10)
	must.Get(rand.NewChaCha8([32]byte{}).Read(value))(t)
	records := remoteRecords(last, 256*testPartitions, 5)
	for batch := range slices.Chunk(records, 32) { // a few memtables at a time, or writes would stall on L0 forever
		for _, r := range batch {
			mustPut(t, s, r.Key, value)
		}
		must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	}
	for i := 0; i < len(records); i += 2 {
		mustPut(t, s, records[i].Key, encodeUint(1)) // Pebble would compact deletions by itself
	}
	var tooLarge atomic.Bool
	fs.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") && s.db.pebble.Metrics().Compact.InProgressBytes > 2<<20 {
			tooLarge.Store(true)
		}
		return nil
	})
	left := must.Get(s.Partitions.Reclaim(t.Context(), last, last))(t)
	fs.stopInjecting()
	if written := int64(len(records) * len(value)); tooLarge.Load() || left > written*2/3 {
		t.Errorf("%d of %d bytes are left; one compaction wrote over 2 MiB: %v", left, written, tooLarge.Load())
	}
	for i := 1; i < len(records); i += 2 {
		if !bytes.Equal(readValue(t, s, records[i].Key), value) {
			t.Fatalf("%v was lost", records[i].Key)
		}
	}
}

// Reclaim returns although an excise that cannot write the manifest blocks forever.
func TestReclaim_ManifestError(t *testing.T) {
	fs := newFaultyFS(vfs.NewMem())
	s := openShortOfSpace(t, fs)
	for i := range 100 {
		mustPut(t, s, testKey(i), encodeUint(1))
	}
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	fs.inject(func(op errorfs.Op) error {
		if strings.Contains(op.Path, "MANIFEST") && bytes.Contains(debug.Stack(), []byte("Excise")) {
			return syscall.EIO
		}
		return nil
	})
	if _, err := s.Partitions.Reclaim(t.Context(), 3, 3); !errors.Is(err, ErrFailed) {
		t.Errorf("got %v, want ErrFailed", err)
	}
}

// While space is short no sstable spans two ring slices, which bounds the size of Pebble's own compactions.
func TestSplit_OnlyIfShortOfSpace(t *testing.T) {
	for free, wantSplit := range map[uint64]bool{shortOfSpaceBytes - 1: true, shortOfSpaceBytes: false} {
		s := openTestStore(t, vfs.NewMem(), Options{Space: func(string) (uint64, uint64, error) { return free, 1 << 40, nil }})
		for i := range 200 {
			mustPut(t, s, testKey(i), encodeUint(1))
			must.Do(t, s.WriteSynced(t.Context(), testKey(i), KindHint, valueHintTx(1)))
		}
		must.Do(t, s.db.pebble.Flush())
		isSplit := true
		for _, table := range slices.Concat(must.Get(s.db.pebble.SSTables())(t)...) {
			first, last := table.Smallest.UserKey, table.Largest.UserKey
			if bytes.Equal(last, []byte{first[0] + 1}) { // the exclusive end of a range tombstone that covers a section
				continue
			}
			hasPositions := keySection(first[0]) == sectionObject || keySection(first[0]) == sectionHint
			isSplit = isSplit && first[0] == last[0] && (!hasPositions || first[1]/(256/ringSlices) == last[1]/(256/ringSlices))
		}
		if isSplit != wantSplit {
			t.Errorf("with %d bytes free, all sstables lie within one slice: %v", free, isSplit)
		}
	}
}

// Only a net loss of values is garbage, because Pebble compacts the rest without help.
func TestGarbage_CountsOnlyShrinkage(t *testing.T) {
	const size = 10 << 10
	s, records := openTestStore(t, vfs.NewMem(), Options{}), remoteRecords(3, 20*testPartitions, 5)[:6]
	check := func(after string, values int64) {
		t.Helper()
		if got := s.Partitions.Garbage(3); got < values*size || got > values*size*11/10 {
			t.Errorf("%d bytes of garbage after %s, want those of %d values", got, after, values)
		}
	}
	for _, n := range []int{size, 1, size, size} {
		for _, r := range records[:3] {
			mustPut(t, s, r.Key, make([]byte, n))
		}
	}
	check("overwrites", 0)
	for _, r := range records[:3] {
		must.Do(t, s.WriteSynced(t.Context(), r.Key, KindDelete, func(tx *Tx) error {
			tx.SetObject(tx.Metadata().Reclaimed())
			return nil
		}))
	}
	check("three deletes", 3)
	mustPut(t, s, records[3].Key, make([]byte, size/2))
	mustPut(t, s, records[0].Key, make([]byte, size/4))
	mustPut(t, s, records[4].Key, make([]byte, size/8))
	check("new values", 2)
	mustPut(t, s, records[5].Key, make([]byte, 5*size))
	check("growth", 0)
	mustPut(t, s, records[5].Key, make([]byte, size-100))
	check("a smaller value", 4)
}

func TestTakeExpiry_IngestedValues(t *testing.T) {
	const expiry = 1000
	s, records := openTestStore(t, vfs.NewMem(), smallMemTable), remoteRecords(3, 1000, 5)
	s.Partitions.TakeExpiry(3, math.MaxInt64)
	records[0].Object = sizedObject(1, MinReclaimBytes)
	records[0].Object.Siblings[0].Expiry = expiry
	must.Get(s.Merge(t.Context(), records, mergeAll))(t)
	if n := s.Counters.Ingested.Load(); int(n) != len(records) || s.Partitions.TakeExpiry(3, expiry-1) || !s.Partitions.TakeExpiry(3, expiry) {
		t.Errorf("%d of %d objects were ingested, and their expiry is not reported on time", n, len(records))
	}
}

// A node that has left a preference list accepts no new hints, but can reclaim the values of those that it still has.
func TestExcluded_ReclaimsOldHint(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	must.Do(t, s.WriteSynced(t.Context(), testKey(1), KindHint, valueHintTx(1)))
	state := clusterState(2, 1)
	state.Replicas, state.Settings.LimitFallbacks = 1, true
	state.Members = append(state.Members, ring.Member{ID: 2}, ring.Member{ID: 3}, ring.Member{ID: s.NodeID()})
	must.Do(t, s.Install(state))
	if err := s.WriteSynced(t.Context(), testKey(2), KindHint, valueHintTx(1)); !errors.Is(err, ErrExcluded) {
		t.Errorf("new hint: got %v, want ErrExcluded", err)
	}
	must.Do(t, s.WriteSynced(t.Context(), testKey(1), KindDelete, func(tx *Tx) error {
		hint := *tx.Hint()
		hint.Object = hint.Object.Reclaimed()
		tx.SetHint(&hint)
		return nil
	}))
}

// The files of a quarantine set are deleted without further writes once it has been discarded.
func TestReclaimDiscarded_FreesFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s, value := openTestStore(t, fs, Options{MemTableBytes: 4 << 20}), make([]byte, 16<<10)
		must.Get(rand.NewChaCha8([32]byte{}).Read(value))(t)
		for _, r := range remoteRecords(3, 60*testPartitions, 5) {
			mustPut(t, s, r.Key, value)
		}
		quarantinePartition(t, s, 3)
		set := moveToQuarantine(t, s, 3)
		must.Do(t, s.Quarantine.Lift(t.Context(), set.Set))
		must.Do(t, s.Partitions.flush(t.Context()))
		if garbage := s.Partitions.Garbage(3); garbage != set.Bytes {
			t.Errorf("%d bytes of garbage after %d were moved", garbage, set.Bytes)
		}

		must.Do(t, s.Quarantine.Drop(t.Context(), set.Set))
		must.Do(t, s.Partitions.ReclaimDiscarded(t.Context()))
		synctest.Wait()

		var left int64
		for _, name := range must.Get(fs.List("store/db"))(t) {
			if strings.HasSuffix(name, ".sst") {
				left += must.Get(fs.Stat("store/db/" + name))(t).Size()
			}
		}
		if left > set.Bytes/10 {
			t.Errorf("%d bytes of sstables are left of a set of %d", left, set.Bytes)
		}
	})
}
