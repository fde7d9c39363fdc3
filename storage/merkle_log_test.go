package storage

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// smallMemTable makes the leaf log fill up after a few hundred writes.
var smallMemTable = Options{MemTableBytes: 64 << 10}

// discardLeafLog makes the next start ignore the leaf log of s.
func discardLeafLog(t testing.TB, s *Store) {
	t.Helper()
	must.Do(t, s.db.pebble.Delete(leafLogHeaderKey, pebble.Sync))
}

// crashed waits for background checkpoints, and returns the store as it starts after a crash. It needs synctest.
func crashed(t *testing.T, s *Store, fs *vfs.MemFS) *Store {
	t.Helper()
	synctest.Wait()
	must.Do(t, s.Commits.Barrier(t.Context()))
	return openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), smallMemTable)
}

func runWithStore(t *testing.T, f func(t *testing.T, s *Store, fs *vfs.MemFS)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		s := openTestStore(t, fs, smallMemTable)
		for i := range 100 {
			mustPut(t, s, testKey(i), encodeUint(1))
		}
		f(t, s, fs)
	})
}

// The trees are ready after a crash without a scan, and the log stays bounded however much is written.
func TestLeafLog_RestoresTreesAfterCrash(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		for i := range 3000 {
			must.Get(s.Write(t.Context(), testKey(i%200), KindPut, putTx(encodeUint(2))))(t)
		}
		s = crashed(t, s, fs)
		records := 0
		must.Do(t, s.db.iterate(t.Context(), leafRecordPrefix, prefixEnd(leafRecordPrefix), func(_, _ []byte) error { records++; return nil }))
		if records > 1000 {
			t.Errorf("the leaf log has %d records after 3,000 writes, so it was not truncated", records)
		}
		checkBuiltTrees(t, s, testPartitions)
	})
}

// dropAndReturn moves partition p away, deletes it and moves it back.
func dropAndReturn(t *testing.T, s *Store, p ring.Partition, version uint64) {
	t.Helper()
	d := clusterState(version, s.NodeID())
	d.Layout[p].Serving = []ring.NodeID{s.NodeID() + 1}
	must.Do(t, s.Install(d))
	must.Do(t, s.Partitions.Drop(t.Context(), p, version))
	installState(t, s, version+1, s.NodeID())
}

// quarantineAndLift empties partition p by moving it to a quarantine set, and returns it to service.
func quarantineAndLift(t *testing.T, s *Store, p ring.Partition) {
	t.Helper()
	quarantinePartition(t, s, p)
	set := must.Get(s.Quarantine.Open(t.Context(), p, "test"))(t)
	for !set.Moved {
		set = must.Get(s.Quarantine.Move(t.Context(), set.Set))(t)
	}
	must.Do(t, s.Quarantine.Lift(t.Context(), set.Set))
}

// A change that bypasses a built tree invalidates that partition's checkpoint, also after the record of the change has
// been truncated, until the tree has been built again.
func TestLeafLog_UnloggedChangeInvalidatesTree(t *testing.T) {
	k := testKey(1)
	p := k.Position().Partition(testPartitions)
	for name, change := range map[string]func(*testing.T, *Store){
		"drop":       func(t *testing.T, s *Store) { dropAndReturn(t, s, p, 2) },
		"quarantine": func(t *testing.T, s *Store) { quarantineAndLift(t, s, p) },
		"write to an unbuilt tree": func(t *testing.T, s *Store) {
			s.Partitions.resetTrees(k.Position(), k.Position())
			mustPut(t, s, k, encodeUint(2))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
				change(t, s)
				checkBuiltTrees(t, crashed(t, s, fs), testPartitions-1)
				s.Commits.leafLog.truncateSoon()
				checkBuiltTrees(t, crashed(t, s, fs), testPartitions-1)
				buildAllTrees(t, s)
				checkBuiltTrees(t, crashed(t, s, fs), testPartitions)
			})
		})
	}
}

// runOlderRelease does to a stopped store what a release without the leaf log does: it increments the start count and
// changes an object.
func runOlderRelease(t *testing.T, fs vfs.FS, k Key) {
	t.Helper()
	db := must.Get(pebble.Open("store/db", &pebble.Options{FS: fs, Logger: silentLogger{}}))(t)
	starts, closer, err := db.Get(metaKey(metaStarts))
	must.Do(t, err)
	must.Do(t, errors.Join(db.Set(metaKey(metaStarts), encodeUint(decodeUint(starts)+1), nil), closer.Close()))
	must.Do(t, db.Delete(appendKey(nil, sectionObject, k.Position(), k), pebble.Sync))
	must.Do(t, db.Close())
}

type silentLogger struct{ pebble.Logger }

func (silentLogger) Infof(string, ...any) {}

func TestLeafLog_IgnoredAfterOlderRelease(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		mustClose(t, s)
		runOlderRelease(t, fs, testKey(1))
		s = openTestStore(t, fs, smallMemTable)
		checkBuiltTrees(t, crashed(t, s, fs), 0) // the start that rejects the log must not revalidate it
		checkBuiltTrees(t, s, 0)
		checkBuiltTrees(t, crashed(t, s, fs), testPartitions)
	})
}

// A repair can lose objects and records of the log, so no tree is restored until it has been marked as complete.
func TestLeafLog_InvalidDuringRepair(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		must.Get(s.Repair.Rebuild(t.Context(), Span{lower: leafRecordPrefix, upper: prefixEnd(leafRecordPrefix)}, func() []Record { return nil }, 1))(t)
		checkBuiltTrees(t, crashed(t, s, fs), 0)
		must.Do(t, s.Repair.MarkRepaired(t.Context(), Corruption{first: leafRecordPrefix, last: leafRecordPrefix}))
		checkBuiltTrees(t, crashed(t, s, fs), testPartitions)
	})
}

func TestLeafLog_MalformedRecordIsDiscarded(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		must.Do(t, s.db.pebble.Set(leafRecordKey(1<<40), []byte{2, 1, 2, 3}, nil))
		checkBuiltTrees(t, crashed(t, s, fs), 0)
	})
}

func FuzzDecodeLeafEntries(f *testing.F) {
	f.Add((&leafEntry{leafValue, 3, 7, merkleLeaf{1, 2, 3, 4, 2}}).appendTo([]byte{1}))
	f.Fuzz(func(_ *testing.T, raw []byte) {
		_ = decodeLeafEntries(raw, func(e leafEntry) { _ = [ring.SegmentsPerPartition]bool{}[e.segment] })
	})
}

// churn changes a store in every way that affects the Merkle trees, from several goroutines.
func churn(t *testing.T, s *Store, rng *rand.Rand) {
	t.Helper()
	var wg sync.WaitGroup
	for range 3 {
		rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
		wg.Go(func() {
			for range 150 {
				k, change := testKey(rng.IntN(600)), putTx(encodeUint(rng.Uint64())) // no write waits for its fsync
				if rng.IntN(3) == 0 {
					change = func(tx *Tx) error { tx.Purge(nil); return nil }
				}
				if _, err := s.Write(t.Context(), k, KindPut, change); err != nil && !errors.Is(err, ErrQuarantined) && !errors.Is(err, ErrNotHeld) {
					t.Error(err)
				}
			}
		})
	}
	for version := uint64(2); version < 14; version += 2 {
		switch p := ring.Partition(rng.Uint32N(testPartitions)); rng.IntN(6) {
		case 0:
			dropAndReturn(t, s, p, version)
		case 1:
			quarantineAndLift(t, s, p)
		case 2:
			must.Do(t, s.Trees.Build(t.Context(), p, noThrottle))
		default:
			must.Get(s.Merge(t.Context(), remoteRecords(p, 600, causal.Actor(rng.Uint64()|1)), mergeAll))(t)
		}
	}
	wg.Wait()
}

// Whenever the machine crashes, and whichever unsynced data survives, each restored tree equals a full rebuild and every
// object is indexed. Each round continues from a crash of the previous one, sometimes after a run of an older release.
func TestLeafLog_MatchesRebuildAfterRandomCrashes(t *testing.T) {
	restored, duringIngestion := 0, 0
	seeds.Over(t, time.Second, 2, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			rng, fs := rand.New(rand.NewPCG(seed, 0)), vfs.NewCrashableMem()
			for range 3 {
				clones, ingesting := churnAndCrash(t, fs, rng)
				duringIngestion += ingesting
				for _, clone := range clones {
					restored += checkRestored(t, clone.CrashClone(vfs.CrashCloneCfg{}))
				}
				if fs = clones[rng.IntN(len(clones))]; rng.IntN(4) == 0 {
					runOlderRelease(t, fs, testKey(rng.IntN(600)))
				}
			}
		})
	})
	if t.Logf("%d trees restored, %d crashes during an ingestion", restored, duringIngestion); restored == 0 || duringIngestion == 0 {
		t.Error("want both")
	}
}

// lockedLinkFS holds mu during Link. MemFS.Link takes a read lock twice, so it deadlocks with a concurrent CrashClone.
type lockedLinkFS struct {
	vfs.FS
	mu *sync.Mutex
}

func (f lockedLinkFS) Link(oldname, newname string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.FS.Link(oldname, newname)
}

// churnAndCrash runs churn on fs, and returns crash clones from random file operations and from the end. The number of
// operations depends on the scheduler, so one of the first few during an ingestion is always among them.
func churnAndCrash(t *testing.T, fs *vfs.MemFS, rng *rand.Rand) (clones []*vfs.MemFS, duringIngestion int) {
	t.Helper()
	var mu sync.Mutex
	faulty := newFaultyFS(lockedLinkFS{fs, &mu})
	crashRNG := rand.New(rand.NewPCG(rng.Uint64(), 1))
	untilIngestionCrash := 1 + crashRNG.IntN(8)
	s := openTestStore(t, faulty, smallMemTable)
	for _, p := range s.Epochs.Quarantined() { // the previous crash interrupted these
		quarantineAndLift(t, s, p)
	}
	buildAllTrees(t, s)
	var stopped atomic.Bool
	faulty.inject(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if stopped.Load() || op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
			return nil
		}

		crash := crashRNG.IntN(250) == 0
		if s.Partitions.layout.Load().reserved.Load() != nil {
			untilIngestionCrash--
			crash = untilIngestionCrash == 0 || crashRNG.IntN(40) == 0
			if crash {
				duringIngestion++
			}
		}
		if crash {
			clones = append(clones, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * crashRNG.IntN(3), RNG: crashRNG}))
		}
		return nil
	})
	churn(t, s, rng)
	checkBuiltTrees(t, s, s.Trees.Stats().Known)
	mu.Lock()
	stopped.Store(true)
	mu.Unlock()
	clones = append(clones, fs.CrashClone(vfs.CrashCloneCfg{}))
	mustClose(t, s)
	return clones, duringIngestion
}

// checkRestored opens a crashed store, verifies its trees and its key index, and returns the number of restored trees.
func checkRestored(t *testing.T, fs vfs.FS) (restored int) {
	t.Helper()
	s := openTestStore(t, fs, smallMemTable)
	defer mustClose(t, s)
	restored = s.Trees.Stats().Known
	buildAllTrees(t, s)
	if wrong := s.Counters.WrongLeaves.Load(); wrong != 0 {
		t.Errorf("%d restored leaves did not match the objects", wrong)
	}
	if !s.Index.Ready() {
		return restored
	}
	indexed, _, err := s.Index.Page(t.Context(), testKey(0).Bucket, "", "", 1000)
	must.Do(t, err)
	for r, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
		if _, found := slices.BinarySearch(indexed, r.Key.Key); err != nil || !found {
			t.Fatalf("%v is not indexed: %v", r.Key, err)
		}
	}
	return restored
}
