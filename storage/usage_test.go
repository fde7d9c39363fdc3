package storage

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

var fruit = BucketID{"fruit", 1}

func countUsage(t *testing.T, s *Store, pace func()) {
	t.Helper()
	for p := range ring.Partition(testPartitions) {
		must.Do(t, s.Usage.Count(t.Context(), p, func(context.Context, int) error { pace(); return nil }))
	}
}

// checkUsage compares the counts with a scan of the partitions below served.
func checkUsage(t *testing.T, s *Store, served ring.Partition) {
	t.Helper()
	checkUsageAt(t, s, served, 0)
}

// checkUsageAt is like checkUsage, but omits the values that have expired by now.
func checkUsageAt(t *testing.T, s *Store, served ring.Partition, now int64) {
	t.Helper()
	want := map[BucketID]BucketSize{}
	for r, err := range s.Scan(t.Context(), ScanFrom{}, ^ring.Position(0)) {
		if must.Do(t, err); r.Position.Partition(testPartitions) < served {
			addSize(want, BucketID{r.Key.Bucket, r.Object.Generation}, LiveSize(r.Key, r.Object, now), 1)
		}
	}
	if got, share := s.Usage.Sizes(); !maps.Equal(got, want) || share != float64(served)/testPartitions {
		t.Errorf("sizes are %v in %v of the ring, want %v in %d partitions", got, share, want, served)
	}
}

// writeRandomly overwrites, deletes or removes one of 200 keys, or recreates it in a new generation of its bucket.
// Most values expire in the first milliseconds of 1970.
func writeRandomly(t *testing.T, s *Store, r *rand.Rand) {
	t.Helper()
	_, err := s.Write(t.Context(), testKey(r.IntN(200)), KindPut, func(tx *Tx) error {
		dot, stamp, err := tx.NextDot(causal.Context{})
		w := causal.Write{Dot: dot, Stamp: stamp, Policy: causal.Siblings, Generation: 1, Value: make([]byte, r.IntN(300))}
		w.Expiry = r.Int64N(10)
		switch r.IntN(8) {
		case 0:
			tx.Discard()
			return err
		case 1:
			w.Tombstone, w.Value = true, nil
		case 2:
			w.Generation = 2
		case 3:
			w.Seen = &causal.Seen{} // adds a sibling
		}
		tx.SetObject(tx.Object().Put(w))
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestLiveSize_Cases(t *testing.T) {
	value, tombstone := causal.Sibling{Size: 100, Stripped: true, Meta: []causal.Pair{{Name: "a", Value: "bc"}}}, causal.Sibling{Tombstone: true}
	for bytes, siblings := range map[int64][]causal.Sibling{0: {tombstone}, 5: {{}}, 108: {value, tombstone}, 211: {value, value}} {
		if got := LiveSize(testKey(1), &causal.Object{Siblings: siblings}, 0); got.Bytes != bytes || got.Keys != min(bytes, 1) {
			t.Errorf("size of %+v is %+v, want %d bytes", siblings, got, bytes)
		}
	}
}

// A new store needs no scan, and its counts follow writes and ingestions.
func TestUsage_WritesAndIngestion(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		checkUsage(t, s, testPartitions)
		must.Get(s.Merge(t.Context(), remoteRecords(3, 1000, 5), mergeAll))(t)
		installState(t, s, 2, s.NodeID())
		r := rand.New(rand.NewPCG(1, 1))
		for range 500 {
			writeRandomly(t, s, r)
		}
		checkUsage(t, s, testPartitions)
		if sizes, _ := s.Usage.Sizes(); len(sizes) != 2 || s.Counters.Ingested.Load() == 0 {
			t.Errorf("sizes are %v after ingesting %d objects", sizes, s.Counters.Ingested.Load())
		}
	})
}

// A crash discards the counts, and they are exact again after a scan that races with writes.
func TestUsage_CountDuringWrites(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		s = crashed(t, s, fs)
		installState(t, s, 2, s.NodeID())
		checkUsage(t, s, 0)
		var writers sync.WaitGroup
		seed := uint64(0)
		countUsage(t, s, func() {
			seed++
			r := rand.New(rand.NewPCG(seed, 1))
			for range 5 {
				writeRandomly(t, s, r)
			}
			writers.Go(func() { writeRandomly(t, s, r) })
		})
		writers.Wait()
		checkUsage(t, s, testPartitions)
	})
}

// A clean shutdown keeps the counts, but only for the next run, which might be of a release that does not maintain them.
func TestUsage_Checkpoint(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		must.Do(t, s.Close())
		must.Do(t, vfs.Copy(fs, s.checkpointPath(), "stale"))
		s = openTestStore(t, fs, smallMemTable)
		checkUsage(t, s, testPartitions)
		mustPut(t, s, testKey(1), make([]byte, 999))
		checkUsage(t, s, testPartitions)
		must.Do(t, s.Close())
		must.Do(t, fs.Rename("stale", s.checkpointPath()))
		s = openTestStore(t, fs, smallMemTable)
		checkUsage(t, s, 0)
	})
}

// The counts follow the clock in both directions, while writes race with the scans and across a restart.
func TestUsage_ExpireDuringWrites(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		installState(t, s, 2, s.NodeID())
		r := rand.New(rand.NewPCG(1, 1))
		expire := func(now int64, pace func()) {
			for p := range ring.Partition(testPartitions) {
				must.Do(t, s.Usage.Expire(t.Context(), p, now, func(context.Context, int) error { pace(); return nil }))
			}
		}

		s.Usage.Watch(map[BucketID]bool{fruit: true, {"fruit", 2}: true})
		for range 300 {
			writeRandomly(t, s, r)
		}
		for _, now := range []int64{3, 5, 9, 2, 7} {
			var writers sync.WaitGroup
			expire(now, func() {
				seed := r.Uint64()
				writers.Go(func() { writeRandomly(t, s, rand.New(rand.NewPCG(seed, 1))) })
			})
			writers.Wait()
			expire(now, func() {}) // for the values that had already expired when they were written
			checkUsageAt(t, s, testPartitions, now)
		}
		expire(7, func() { t.Error("scanned a segment in which nothing has expired") })

		must.Do(t, s.Close())
		s = must.Get(Open("store", Options{FS: fs}))(t)
		defer s.Close() //nolint:errcheck // the test has ended
		installState(t, s, 2, s.NodeID())
		checkUsage(t, s, testPartitions)
		s.Usage.Watch(map[BucketID]bool{fruit: true, {"fruit", 2}: true})
		expire(9, func() {})
		checkUsageAt(t, s, testPartitions, 9)
	})
}

// A partition leaves the counts when it moves away, and is counted again when it returns or has been repaired.
func TestUsage_PartitionMoves(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		const last = testPartitions - 1
		d := clusterState(2, s.NodeID())
		for _, entry := range []ring.Entry{{Former: []ring.NodeID{s.NodeID()}, Phase: ring.PhaseSwitch}, {Changed: 2}} {
			d.Layout[last] = entry
			must.Do(t, s.Install(d))
			checkUsage(t, s, last)
		}
		must.Do(t, s.Partitions.Drop(t.Context(), last, 2))
		installState(t, s, 3, s.NodeID())
		countUsage(t, s, func() {})
		checkUsage(t, s, testPartitions)
		s.Partitions.resetTrees(0, ^ring.Position(0))
		checkUsage(t, s, 0)
		if len(s.Usage.byTree) != 0 {
			t.Errorf("%d discarded counts are still in memory", len(s.Usage.byTree))
		}
	})
}

// The estimate is close for many values, and one large value in a small sample is not extrapolated.
func TestUsage_MinClusterBytes(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		for i := range 2000 {
			must.Get(s.Write(t.Context(), testKey(i), KindPut, putTx(make([]byte, 200))))(t)
		}
		large := Key{"large", "k"}
		mustPut(t, s, large, make([]byte, 1<<20))
		sizes, _ := s.Usage.Sizes()
		truth := sizes[fruit].Bytes
		if got := s.Usage.MinClusterBytes(fruit); got != truth {
			t.Errorf("estimate from all partitions is %d, want %d", got, truth)
		}
		d := clusterState(2, s.NodeID())
		for p := range ring.Partition(testPartitions) {
			if p%4 != large.Position().Partition(testPartitions)%4 {
				d.Layout[p] = ring.Entry{}
			}
		}
		must.Do(t, s.Install(d))
		s.Usage.Sizes()
		if got := s.Usage.MinClusterBytes(fruit); got > truth || got < truth*8/10 {
			t.Errorf("estimate from a quarter of the partitions is %d, want a little below %d", got, truth)
		}
		if got := s.Usage.MinClusterBytes(BucketID{"large", 1}); got != 1<<20+1 {
			t.Errorf("estimate for one value of 1 MiB is %d", got)
		}
	})
}

// BenchmarkUsage_Overwrite measures what the counts add to a write.
func BenchmarkUsage_Overwrite(b *testing.B) {
	s := openTestStore(b, vfs.NewMem(), Options{})
	s.Usage.Sizes()
	k, o, id := testKey(1), &causal.Object{Generation: 1, Siblings: []causal.Sibling{{Size: 100}}}, s.Partitions.treeOf(0).id.Load()
	s.Usage.add(id, 0, k, o, 2)
	for b.Loop() {
		s.Usage.add(id, 0, k, o, -1)
		s.Usage.add(id, 0, k, o, 1)
	}
}
