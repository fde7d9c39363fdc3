package storage

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/internal/disk"
)

// putSizedKeys writes n keys with values of the given size, and returns the keys by partition.
func putSizedKeys(t *testing.T, s *Store, n, size int) map[ring.Partition][]Key {
	t.Helper()
	keys := map[ring.Partition][]Key{}
	for i := range n {
		mustPut(t, s, testKey(i), make([]byte, size))
		p := testKey(i).Position().Partition(testPartitions)
		keys[p] = append(keys[p], testKey(i))
	}
	return keys
}

func TestObjectPage_ResumesAfterKey(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	keys := putSizedKeys(t, s, 200, 100)
	for p := range ring.Partition(testPartitions) {
		var after Key
		seen := map[Key]bool{}
		for more := true; more; {
			page, next, err := partitionPage(s, t.Context(), p, after, 7, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			if len(page) > 7 || next && len(page) != 7 {
				t.Fatalf("a page of %d, more=%v, want 7", len(page), next)
			}
			for _, r := range page {
				if seen[r.Key] || r.Position.Partition(testPartitions) != p || r.Object == nil {
					t.Fatalf("record %+v is a duplicate or not in partition %d", r, p)
				}
				seen[r.Key], after = true, r.Key
			}
			more = next
		}
		if len(seen) != len(keys[p]) {
			t.Errorf("partition %d: %d keys, want %d", p, len(seen), len(keys[p]))
		}
	}
}

// A page stays within its byte limit, but always has at least one object.
func TestObjectPage_ByteLimit(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	keys := putSizedKeys(t, s, 60, 1000)
	for p := range keys {
		page, _, err := partitionPage(s, t.Context(), p, Key{}, 100, 2500)
		if err != nil || len(page) != min(2, len(keys[p])) {
			t.Errorf("%d objects of 1,000 bytes in a page of 2,500, %v; want 2", len(page), err)
		}
		page, more, err := partitionPage(s, t.Context(), p, Key{}, 100, 1)
		if err != nil || len(page) != 1 || more != (len(keys[p]) > 1) {
			t.Errorf("%d objects in a page of 1 byte, more=%v, %v; want 1 object alone", len(page), more, err)
		}
	}
}

// Drop needs the node to be a non-replica under the given layout entry, and then durably deletes that
// partition alone.
func TestDrop_OnlyOnFormerReplica(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	keys := putSizedKeys(t, s, 100, 10)
	other := s.NodeID() + 1
	if err := s.Partitions.Drop(t.Context(), 3, 1); !errors.Is(err, ErrHeld) {
		t.Errorf("Drop on a replica: %v, want ErrHeld", err)
	}
	moved := clusterState(2, s.NodeID())
	moved.Layout[3] = ring.Entry{Serving: []ring.NodeID{other}, Former: []ring.NodeID{s.NodeID()}, Phase: ring.PhaseDrop, Changed: 2}
	must.Do(t, s.Install(moved))
	for _, changed := range []uint64{1, 3} {
		if err := s.Partitions.Drop(t.Context(), 3, changed); !errors.Is(err, ErrNoClusterState) {
			t.Errorf("Drop with layout entry version %d: %v, want ErrNoDocument", changed, err)
		}
	}
	partitions, n, err := s.Partitions.Leftovers(t.Context(), 1000)
	if err != nil || n != len(keys[3]) || len(partitions) != 1 || partitions[0] != 3 {
		t.Errorf("leftovers: %v, %d, %v; want the %d objects of partition 3", partitions, n, err, len(keys[3]))
	}
	must.Do(t, s.Partitions.Drop(t.Context(), 3, 2))
	crashed := must.Get(Open("store", Options{FS: fs.CrashClone(vfs.CrashCloneCfg{})}))(t)
	defer func() { _ = crashed.Close() }()
	must.Do(t, crashed.Install(moved))
	for p, list := range keys {
		page, _, err := partitionPage(crashed, t.Context(), p, Key{}, 1000, 1<<20)
		if want := len(list); err != nil || p != 3 && len(page) != want || p == 3 && len(page) != 0 {
			t.Errorf("after the drop and a crash partition %d has %d objects, %v; it had %d", p, len(page), err, want)
		}
	}
}

// When disk space is low, Drop skips the index, because a tombstone per entry would use the space that it is meant to
// free.
func TestDrop_SkipsIndexWhenSpaceIsLow(t *testing.T) {
	for level, free := range map[disk.SpaceLevel]uint64{disk.SpaceOK: 1000, disk.SpaceLow: 99, disk.SpaceFull: 19} {
		r := &fakeSpace{}
		r.free.Store(1000)
		s := openWithSpace(t, r, vfs.NewMem(), 0)
		mustPut(t, s, testKey(1), encodeUint(1))
		installState(t, s, 2, s.NodeID()+1)
		r.free.Store(free)
		refreshSpace(t, s, level)
		p := testKey(1).Position().Partition(testPartitions)
		must.Do(t, s.Partitions.Drop(t.Context(), p, 2))
		if holds, err := s.Partitions.Holds(p); holds || err != nil {
			t.Errorf("%v: an object is left, %v", level, err)
		}
		if entries, _ := indexPage(t, s, testKey(1).Bucket, "", "", 9); (len(entries) == 0) != (level == disk.SpaceOK) {
			t.Errorf("%v: the index has %q", level, entries)
		}
	}
}

// Install waits for a Drop in progress, which would otherwise delete objects that arrive after the node becomes a
// replica again.
func TestDrop_BlocksInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{})
		installState(t, s, 2, s.NodeID()+1)
		if err := s.Partitions.installSem.acquire(t.Context(), s.engine.fault); err != nil { // simulates a Drop that is blocked on the disk
			t.Fatal(err)
		}
		installed := make(chan error, 1)
		go func() { installed <- s.Install(clusterState(3, s.NodeID())) }()
		synctest.Wait()
		if s.Partitions.layout.Load().stateAt(0).Held {
			t.Error("the node became a replica again during the Drop")
		}
		s.Partitions.installSem.release()
		if err := <-installed; err != nil {
			t.Fatal(err)
		}
	})
}

// A node that regains a dropped partition uses a new actor (protocol rule R1).
func TestActor_RetiredByDrop(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	actor := func() causal.Actor { return s.Partitions.layout.Load().stateAt(0).ownership.actor }
	before := actor()
	installState(t, s, 2, s.NodeID()+1)
	for p := range ring.Partition(testPartitions) {
		must.Do(t, s.Partitions.Drop(context.Background(), p, 2))
	}
	installState(t, s, 3, s.NodeID())
	if actor() == before {
		t.Error("the actor outlived the drop")
	}
}

// Leftovers reports a corrupt block as an error, even if later partitions are readable.
func TestLeftovers_FailsOnCorruption(t *testing.T) {
	fs := flushedFS(t, 200)
	corruptByte(t, fs, newestTable(t, fs), 0.3)
	s := openTestStore(t, fs, Options{})
	installState(t, s, 2, s.NodeID()+1)
	if partitions, n, err := s.Partitions.Leftovers(t.Context(), 1000); !errors.Is(err, ErrCorrupt) {
		t.Errorf("leftovers: %v, %d, %v; want ErrCorrupt", partitions, n, err)
	}
}

// partitionPage calls ObjectPage for a whole partition.
func partitionPage(s *Store, ctx context.Context, p ring.Partition, after Key, records, bytes int) (page []Record, more bool, err error) { //nolint:revive // the receiver comes first, as in the method
	first, last := p.Range(testPartitions)
	return s.ObjectPage(ctx, first, last, after, records, bytes)
}
