package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// noThrottle is a pace function that never delays.
func noThrottle(ctx context.Context, _ int) error { return context.Cause(ctx) }

func buildAllTrees(t testing.TB, s *Store) {
	t.Helper()
	for p := range ring.Partition(testPartitions) {
		if err := s.Trees.Build(t.Context(), p, noThrottle); err != nil {
			t.Fatalf("build: %v", err)
		}
	}
}

// checkTrees blocks all writers, compares every leaf and count with the stored objects, and returns the number of
// objects.
func checkTrees(t testing.TB, s *Store) int {
	t.Helper()
	for i := range s.Partitions.locks {
		must.Do(t, s.Partitions.locks[i].acquire(t.Context(), s.engine.fault))
		defer s.Partitions.locks[i].release()
	}
	var want [testPartitions][ring.SegmentsPerPartition]uint64
	var residue [testPartitions]Residue
	remains := map[ring.Position]bool{} // first position of each segment with GC candidates
	objects := 0
	for r, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
		if err != nil {
			t.Fatal(err)
		}
		p := r.Position.Partition(testPartitions)
		want[p][r.Position.Segment(testPartitions)] ^= leafFor(r.Object, r.Object.Digest(s.Partitions.treeOf(p).secret, r.Key.Bucket, r.Key.Key)).hash
		residue[p].Objects++
		if r.Object.IsDeletedOrExpiring() {
			residue[p].Mortal++
		}
		if r.Object.IsWorthPruning() {
			residue[p].Wide++
		}
		if r.Object.IsDeletedOrExpiring() || r.Object.IsWorthPruning() {
			first, _ := p.SegmentRange(r.Position.Segment(testPartitions), testPartitions)
			remains[first] = true
		}
		objects++
	}
	for p := range want {
		if got, known := s.Trees.Residue(ring.Partition(p)); known && got != residue[p] {
			t.Errorf("partition %d has counts %+v, want %+v", p, got, residue[p])
		}
		leaves, known := s.Trees.Leaves(ring.Partition(p))
		root, _ := s.Trees.Root(ring.Partition(p))
		if !known {
			t.Errorf("the tree of partition %d is not built", p)
			continue
		}
		sum := uint64(0)
		for i, leaf := range leaves {
			if sum ^= leaf; leaf != want[p][i] {
				t.Errorf("leaf %d of partition %d is %x, want %x", i, p, leaf, want[p][i])
			}
		}
		if root != sum {
			t.Errorf("the root of partition %d is %x, want %x", p, root, sum)
		}
	}
	for p := range ring.Partition(testPartitions) {
		parts, _ := s.Trees.Remains(p)
		for _, part := range parts {
			for first := part.First; first <= part.Last && first >= part.First; {
				if !remains[first] {
					t.Errorf("Remains of partition %d includes %x, which has no GC candidate", p, first)
				}
				delete(remains, first)
				_, last := p.SegmentRange(first.Segment(testPartitions), testPartitions)
				first = last + 1
			}
		}
	}
	if len(remains) > 0 {
		t.Errorf("Remains omits %d segments with GC candidates", len(remains))
	}
	return objects
}

// The trees match the objects at random moments, while writers put, join and delete, and trees are built and verified
// concurrently.
func TestMerkle_MatchesObjectsUnderConcurrency(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{MemTableBytes: 64 << 10})
	for n := range 200 {
		mustPut(t, s, testKey(n), encodeUint(uint64(n)))
	}
	installState(t, s, 2, s.NodeID()+1)
	installState(t, s, 3, s.NodeID()) // gives the existing objects new, unbuilt trees

	ctx, cancel := context.WithCancel(t.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	for w := range 4 {
		working.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 1))
			for ctx.Err() == nil {
				if err := randomWrite(ctx, s, rng); err != nil && ctx.Err() == nil {
					t.Errorf("write: %v", err)
				}
			}
		})
	}

	_, end := ring.Partition(testPartitions - 1).Range(testPartitions)
	for range 20 { // repeat, because a write rarely races with a first build
		s.Partitions.resetTrees(0, end)
		buildAllTrees(t, s)
		checkTrees(t, s)
	}

	working.Go(func() {
		for p := ring.Partition(0); ctx.Err() == nil; p = (p + 1) % testPartitions {
			if err := s.Trees.Build(ctx, p, noThrottle); err != nil && ctx.Err() == nil {
				t.Errorf("rebuild: %v", err)
			}
		}
	})
	for range 10 {
		written := s.Counters.Writes.Load()
		for s.Counters.Writes.Load() < written+rand.Int64N(500) && ctx.Err() == nil {
			must.Do(t, s.Commits.Barrier(ctx))
		}
		if checkTrees(t, s) == 0 {
			t.Fatal("there is no object")
		}
	}

	if wrong := s.Counters.WrongLeaves.Load(); wrong != 0 {
		t.Errorf("rebuilds found %d leaves wrong", wrong)
	}
}

// randomWrite applies a random kind of change to a random key.
func randomWrite(ctx context.Context, s *Store, rng *rand.Rand) error {
	k := testKey(rng.IntN(300))
	_, err := s.Write(ctx, k, KindPut, func(tx *Tx) error {
		switch rng.IntN(7) {
		case 0:
			tx.SetObject(nil)
		case 5:
			if tx.Object() != nil {
				tx.Purge(tx.Object().PruneContext())
			}
		case 6:
			dot, ts, err := tx.NextDot(causal.Context{})
			if err != nil {
				return err
			}
			tx.SetObject(tx.Object().Put(causal.Write{Dot: dot, Stamp: ts, Tombstone: true, Policy: causal.Siblings, Generation: 1}))
		case 1:
			tx.SetHint(&Hint{Targets: []ring.NodeID{7}, Since: s.Clock.Now(), Mark: rng.Uint64()})
		case 2:
			actor := causal.Actor(rng.Uint64())
			var none *causal.Object
			other := none.Put(causal.Write{Dot: causal.Dot{Actor: actor, Counter: 1}, Stamp: s.Clock.Now(), Policy: causal.Siblings, Generation: 1})
			tx.Join(other)
		case 3:
			return errors.New("changed my mind")
		default:
			return putTx(encodeUint(rng.Uint64()))(tx)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil && s.Fault.Err() == nil && err.Error() == fmt.Sprintf("write %q in bucket %q: changed my mind", k.Key, k.Bucket) {
		return nil
	}
	return err
}

// openAfterCrash returns a store with one object and unbuilt trees.
func openAfterCrash(t *testing.T, k Key) *Store {
	t.Helper()
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, k, encodeUint(1))
	discardLeafLog(t, s)
	return openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
}

func TestMerkle_BuiltInNewStore(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	if got := s.Trees.Stats(); got.Held != testPartitions || got.Known != testPartitions {
		t.Errorf("trees of a new store: %+v", got)
	}
	mustPut(t, s, testKey(1), encodeUint(1))
	checkTrees(t, s)
}

func TestMerkle_UnknownUntilBuilt(t *testing.T) {
	s := openAfterCrash(t, testKey(1))
	p := testKey(1).Position().Partition(testPartitions)

	known := func() bool {
		_, root := s.Trees.Root(p)
		_, leaves := s.Trees.Leaves(p)
		if root != leaves {
			t.Errorf("the root is known=%v, the leaves are known=%v", root, leaves)
		}
		return root
	}

	if known() {
		t.Error("a tree is known at the start")
	}

	steps := 0
	err := s.Trees.Build(t.Context(), p, func(context.Context, int) error {
		if steps++; steps < ring.SegmentsPerPartition/maxStepSegments && known() {
			t.Errorf("a tree is known after %d steps", steps)
		}
		return nil
	})
	if err != nil || !known() {
		t.Fatalf("after the build, %v, the tree is known=%v", err, known())
	}
	if got := s.Trees.Stats(); got.Held != testPartitions || got.Known != 1 {
		t.Errorf("trees: %+v, want 1 of %d known", got, testPartitions)
	}

	installState(t, s, 2, s.NodeID())
	if !known() {
		t.Error("a cluster state that does not affect the partition reset its tree")
	}

	installState(t, s, 3, s.NodeID()+1)
	if known() {
		t.Error("the tree is known after the partition moved away")
	}
	if err := s.Trees.Build(t.Context(), p, noThrottle); err != nil || known() {
		t.Errorf("Build after the partition moved away: %v, known=%v", err, known())
	}

	must.Do(t, s.Partitions.Drop(t.Context(), p, 3))
	installState(t, s, 4, s.NodeID())
	if known() {
		t.Error("the tree is known right after the partition moved back")
	}

	buildAllTrees(t, s)
	if root, _ := s.Trees.Root(p); root != 0 {
		t.Errorf("the root of a partition that was dropped is %x", root)
	}
	checkTrees(t, s)
}

func TestMerkle_UnknownAfterAbortedBuild(t *testing.T) {
	s := openAfterCrash(t, testKey(1))
	enough := errors.New("enough")
	n := 0
	err := s.Trees.Build(t.Context(), 0, func(context.Context, int) error {
		if n++; n > 3 {
			return enough
		}
		return nil
	})
	if _, known := s.Trees.Root(0); !errors.Is(err, enough) || known {
		t.Errorf("%v, known=%v; want the error from pace and an unbuilt tree", err, known)
	}
	buildAllTrees(t, s) // would block if buildSem had not been released
}

func TestMerkle_BuildDetectsSilentChange(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	buildAllTrees(t, s)
	k := testKey(1)
	if err := s.db.pebble.Delete(appendKey(nil, sectionObject, k.Position(), k), nil); err != nil { // bypasses the tree update
		t.Fatal(err)
	}
	buildAllTrees(t, s)
	if wrong := s.Counters.WrongLeaves.Load(); wrong != 1 {
		t.Errorf("%d wrong leaves, want 1", wrong)
	}
	checkTrees(t, s)
}

// Adopting orphaned objects after a forced layout changes their digests, so the trees must be rebuilt.
func TestMerkle_ResetWhenOrphansAdopted(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	p := testKey(1).Position().Partition(testPartitions)
	forced := clusterState(1<<20+2, s.NodeID())
	forced.Era.Number = 1
	forced.Forced = &ring.Forced{From: ring.Name{Version: 1}}
	forced.Forced.From.Version = 0 // makes generation 1 an orphan
	must.Do(t, s.Install(forced))
	buildAllTrees(t, s)
	checkTrees(t, s)
	next := *forced
	next.Version++
	must.Do(t, s.Install(&next))
	if _, known := s.Trees.Root(p); !known {
		t.Error("a cluster state with the same buckets reset the tree")
	}
	named := next
	named.Version++
	named.Buckets = []ring.Bucket{{Name: "fruit", Generation: named.Version}}
	must.Do(t, s.Install(&named))
	if _, known := s.Trees.Root(p); known {
		t.Error("the tree is known although the objects have another generation now")
	}
	buildAllTrees(t, s)
	checkTrees(t, s)
}

func TestMerkle_BuildHoldsNoLockWhilePacing(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	err := s.Trees.Build(ctx, 0, func(context.Context, int) error {
		return s.Partitions.locks.waitForHolders(s.engine.fault)
	})
	if err != nil {
		t.Error(err)
	}
}

// Build charges RecordCost per record, because small records cost more to read than their size suggests.
func TestMerkle_BuildChargesPerRecord(t *testing.T) {
	const keys = 100
	s := openTestStore(t, vfs.NewMem(), Options{})
	for i := range keys {
		mustPut(t, s, testKey(i), nil)
	}
	paid := 0
	for p := range ring.Partition(testPartitions) {
		must.Do(t, s.Trees.Build(t.Context(), p, func(_ context.Context, read int) error {
			paid += read
			return nil
		}))
	}
	if paid < keys*RecordCost {
		t.Errorf("%d records cost %d", keys, paid)
	}
}
