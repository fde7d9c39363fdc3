package storage

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// The losing side of a layout that was forced from version 5 created a bucket with generation 7. Its objects are
// adopted by a later bucket of the same name, but objects of other old generations are not.
func TestOrphan_AdoptedByNewBucket(t *testing.T) {
	forced := &ring.Forced{From: ring.Name{Version: 5}, By: 9, Lost: []ring.NodeID{8}}
	const newGeneration = 1<<20 + 9
	for name, tc := range map[string]struct {
		stored uint64
		forced *ring.Forced
		bucket []ring.Bucket
		want   uint64
		policy causal.Policy
	}{
		"unchanged while no bucket has the name":   {stored: 7, forced: forced, want: 7, policy: causal.Siblings},
		"adopted by the new bucket":                {stored: 7, forced: forced, bucket: []ring.Bucket{{Generation: newGeneration}}, want: newGeneration, policy: causal.Siblings},
		"adopted with the new bucket's policy":     {stored: 7, forced: forced, bucket: []ring.Bucket{{Generation: newGeneration, Policy: ring.PolicyLWW}}, want: newGeneration, policy: causal.LWW},
		"generation from before the forced layout": {stored: 3, forced: forced, bucket: []ring.Bucket{{Generation: newGeneration}}, want: 3, policy: causal.Siblings},
		"generation from after the forced layout":  {stored: 1<<20 + 6, forced: forced, bucket: []ring.Bucket{{Generation: newGeneration}}, want: 1<<20 + 6, policy: causal.Siblings},
		"dropped bucket without a forced layout":   {stored: 7, bucket: []ring.Bucket{{Generation: newGeneration}}, want: 7, policy: causal.Siblings},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTestStore(t, vfs.NewMem(), Options{})
			k := testKey(0)

			theirs := (*causal.Object)(nil).Put(causal.Write{
				Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: tc.stored, Value: []byte("theirs"),
			})
			mustWrite(t, s, k, func(tx *Tx) {
				tx.SetObject(theirs)
				tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Object: theirs})
			})

			ours := (*causal.Object)(nil).Put(causal.Write{
				Dot: causal.Dot{Actor: 2, Counter: 1}, Stamp: 2, Policy: causal.Siblings, Generation: newGeneration, Value: []byte("ours"),
			})
			for what, join := range map[string]func(*Tx) error{
				"object": func(tx *Tx) error { tx.Join(ours); return nil },
				"hint":   func(tx *Tx) error { tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Object: ours}); return nil },
			} {
				if _, err := s.Write(t.Context(), k, KindJoin, join); !errors.Is(err, ErrNoClusterState) {
					t.Errorf("%s of the new generation before its cluster state is installed: %v, want ErrNoDocument", what, err)
				}
			}

			must.Do(t, s.Install(forcedState(t, s, tc.forced, tc.bucket)))
			for how, o := range readEveryWay(t, s, k) {
				if o == nil || o.Generation != tc.want || o.Policy != tc.policy || len(o.Siblings) != 1 {
					t.Errorf("%s: %+v, want generation %d of policy %d", how, o, tc.want, tc.policy)
				}
			}

			if tc.want != newGeneration || tc.policy == causal.LWW {
				return
			}
			mustWrite(t, s, k, func(tx *Tx) { tx.Join(ours) })
			if o, err := s.Read(t.Context(), k); err != nil || len(o.Siblings) != 2 {
				t.Errorf("after a write to the new bucket the key has %+v, %v; want both values", o, err)
			}
		})
	}
}

// forcedState returns a cluster state in which this node alone serves, with at most one bucket.
func forcedState(t *testing.T, s *Store, forced *ring.Forced, buckets []ring.Bucket) *ring.State {
	t.Helper()
	d, err := ring.First(ring.FirstOptions{
		Cluster: strings.Repeat("a", 32), Secret: make([]byte, 32), Partitions: testPartitions, Replicas: 1,
		Members: []ring.Member{{ID: s.NodeID(), Name: "n1", Weight: 100, RPC: "n1:1"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	d = d.Clone()
	d.Version, d.Forced, d.Buckets = 1<<20+10, forced, buckets
	if forced != nil {
		d.Era.Number = 1
	}
	for i := range d.Buckets {
		d.Buckets[i].Name = testKey(0).Bucket
		if d.Buckets[i].Policy == "" {
			d.Buckets[i].Policy = ring.PolicySiblings
		}
	}
	if d, err = d.Seal(); err != nil {
		t.Fatal(err)
	}
	return d
}

// mustWrite runs one transaction and waits for the WAL fsync.
func mustWrite(t *testing.T, s *Store, k Key, f func(*Tx)) {
	t.Helper()
	c, err := s.Write(t.Context(), k, KindJoin, func(tx *Tx) error {
		f(tx)
		return nil
	})
	if err == nil {
		err = c.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// readEveryWay returns a key's object and its hint's object, as seen through each read API.
func readEveryWay(t *testing.T, s *Store, k Key) map[string]*causal.Object {
	t.Helper()
	got := make(map[string]*causal.Object)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var err error
	got["Read"], err = s.Read(t.Context(), k)
	check(err)
	h, err := s.ReadHint(t.Context(), k)
	check(err)
	got["ReadHint"] = h.Object
	for r, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
		check(err)
		got["Scan"] = r.Object
	}
	for r, err := range s.Hints.All(t.Context(), nil) {
		check(err)
		got["Hints"] = r.Hint.Object
	}
	page, _, err := partitionPage(s, t.Context(), k.Position().Partition(testPartitions), Key{}, 1, 1<<20)
	check(err)
	got["RangePage"] = page[0].Object
	mustWrite(t, s, k, func(tx *Tx) { got["Tx.Object"], got["Tx.Hint"] = tx.Object(), tx.Hint().Object })
	return got
}

// orphanedObject returns an object of a bucket that only the losing side of a forced layout created.
func orphanedObject(actor causal.Actor) *causal.Object {
	return (*causal.Object)(nil).Put(causal.Write{
		Dot: causal.Dot{Actor: actor, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 7, Value: []byte{byte(actor)},
	})
}

// No sibling is lost if the bucket is created during a write, between its reading the metadata and reading the values.
func TestOrphan_AdoptedDuringWrite(t *testing.T) {
	for _, inMemory := range []bool{false, true} {
		s, k := openTestStore(t, vfs.NewMem(), Options{}), testKey(0)
		forced := &ring.Forced{From: ring.Name{Version: 5}, By: 9, Lost: []ring.NodeID{8}}
		must.Do(t, s.Install(forcedState(t, s, forced, nil)))
		mustWrite(t, s, k, func(tx *Tx) { tx.SetObject(orphanedObject(1)) })
		if !inMemory {
			s.metaCache.evictAll()
		}
		made := forcedState(t, s, forced, []ring.Bucket{{Generation: 1<<20 + 9}})
		mustWrite(t, s, k, func(tx *Tx) {
			if err := s.swapStates(made); err != nil { // the part of Install that does not wait for the key lock
				t.Error(err)
			}
			tx.Join(orphanedObject(2))
		})
		if o, err := s.Read(t.Context(), k); err != nil || len(o.Siblings) != 2 {
			t.Errorf("metadata cached=%v: %+v, %v; want both values", inMemory, o, err)
		}
	}
}

// A node with an older cluster state can still send objects of the orphaned generation. They are adopted before they
// are hashed into the Merkle tree.
func TestOrphan_LateArrivalIsAdopted(t *testing.T) {
	s, k := openTestStore(t, vfs.NewMem(), Options{}), testKey(0)
	forced := &ring.Forced{From: ring.Name{Version: 5}, By: 9, Lost: []ring.NodeID{8}}
	must.Do(t, s.Install(forcedState(t, s, forced, []ring.Bucket{{Generation: 1<<20 + 9}})))
	buildAllTrees(t, s)
	for actor := range causal.Actor(2) {
		mustWrite(t, s, k, func(tx *Tx) { tx.Join(orphanedObject(actor + 1)) })
		buildAllTrees(t, s)
	}
	if o, err := s.Read(t.Context(), k); err != nil || len(o.Siblings) != 2 || s.Counters.WrongLeaves.Load() != 0 {
		t.Errorf("%+v, %v, %d wrong leaves; want both values and no wrong leaves", o, err, s.Counters.WrongLeaves.Load())
	}
}
