//go:build long

package gc_test

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// purgeFixture is a single node for testing the purge of dropped buckets.
type purgeFixture struct {
	*testcluster.Node
	t *testing.T
}

// newPurgeFixture returns a node that has the bucket "carts", with generation 2.
func newPurgeFixture(t *testing.T) *purgeFixture {
	t.Helper()
	w := &purgeFixture{t: t, Node: testcluster.New(t, testcluster.Options{Nodes: 1}).Nodes[0]}
	w.createBucket()
	return w
}

func (w *purgeFixture) createBucket() {
	w.t.Helper()
	w.installState(w.ClusterState().WithBucket(ring.Bucket{Name: "carts", Policy: ring.PolicySiblings}))
}

func (w *purgeFixture) dropBucket() {
	w.t.Helper()
	w.installState(w.ClusterState().WithoutBucket("carts"))
}

func (w *purgeFixture) installState(d *ring.State, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
	w.Install(d)
}

func (w *purgeFixture) startPurger() *gc.BucketPurger {
	s := gc.NewBucketPurger(gc.PurgeOptions{Store: w.Store, Cluster: w, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), OnPurged: func() {}})
	s.Start()
	w.t.Cleanup(s.Close)
	return s
}

func objectOfGeneration(generation uint64) *causal.Object {
	return (*causal.Object)(nil).Put(causal.Write{
		Dot: causal.Dot{Actor: 1, Counter: generation}, Stamp: 1, Policy: causal.Siblings, Generation: generation,
	})
}

// storeKeys stores n objects of a bucket's generation, each with a hint.
func (w *purgeFixture) storeKeys(bucket string, generation uint64, n int) {
	w.t.Helper()
	for i := range n {
		key := storage.Key{Bucket: bucket, Key: fmt.Sprint(i)}
		_, err := w.Store.Write(w.t.Context(), key, storage.KindJoin, func(tx *storage.Tx) error {
			o := objectOfGeneration(generation)
			tx.SetObject(o)
			tx.SetHint(&storage.Hint{Targets: []ring.NodeID{7}, Object: o})
			if i%2 == 0 {
				tx.SetHint(&storage.Hint{Targets: []ring.NodeID{7}}) // a reference hint
			}
			return nil
		})
		if err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *purgeFixture) wantLeft(when string, want int) {
	w.t.Helper()
	if objects, hints := w.Count(), int(w.Store.Hints.Stats().Count); objects != want || hints != want {
		w.t.Errorf("%s %d objects and %d hints are left, want %d of each", when, objects, hints, want)
	}
}

func TestBucketPurge_RemovesOnlyDroppedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPurgeFixture(t)
		s := w.startPurger()
		w.storeKeys("default", 1, 100)
		w.storeKeys("carts", 2, 1000)
		s.Kick()
		time.Sleep(time.Minute)
		w.wantLeft("without a drop", 1100)
		w.dropBucket()
		s.Kick()
		synctest.Wait()
		if stats := s.Stats(); !stats.Running || stats.Objects == 1000 {
			t.Errorf("the purge was not paced: %+v", stats)
		}
		time.Sleep(time.Minute)
		w.wantLeft("after the drop", 100)
		if stats := s.Stats(); stats != (gc.PurgeStats{Objects: 1000, Hints: 1000}) {
			t.Errorf("counted %+v", stats)
		}
		w.createBucket()
		w.storeKeys("carts", w.ClusterState().Version, 10)
		s.Kick()
		time.Sleep(time.Minute)
		w.wantLeft("after recreating the bucket", 110)
	})
}

// A restart resumes an interrupted purge, but does not repeat a completed one.
func TestBucketPurge_ResumesAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPurgeFixture(t)
		w.storeKeys("carts", 2, 1000)
		w.dropBucket()
		s := w.startPurger()
		s.Kick()
		synctest.Wait()
		s.Close()
		if objects := w.Count(); objects == 0 {
			t.Fatal("the purge was not interrupted")
		}
		s = w.startPurger()
		s.Kick()
		time.Sleep(time.Minute)
		w.wantLeft("after the next start", 0)
		w.storeKeys("carts", 2, 1) // a sentinel that only a repeated purge would remove
		s.Kick()
		next := w.startPurger()
		next.Kick()
		time.Sleep(time.Minute)
		w.wantLeft("after a completed purge", 1)
	})
}

// A purge waits until the store has installed the cluster state, because until then new data for the bucket can still
// arrive.
func TestBucketPurge_WaitsForStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPurgeFixture(t)
		w.storeKeys("carts", 2, 10)
		w.dropBucket()
		w.StateNotInstalled.Store(true)
		s := w.startPurger()
		s.Kick()
		time.Sleep(time.Second)
		w.wantLeft("before the store has installed the drop", 10)
		w.StateNotInstalled.Store(false)
		time.Sleep(time.Minute)
		w.wantLeft("then", 0)
	})
}

// Scans skip a quarantined partition, so its data for a dropped bucket is purged after the quarantine ends.
func TestBucketPurge_QuarantinedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPurgeFixture(t)
		w.storeKeys("carts", 2, 100)
		w.storeKeys("default", 1, 10)
		key := storage.Key{Bucket: "carts", Key: "refilled"}
		p := key.Position().Partition(w.ClusterState().Partitions)
		w.SetQuarantined(true, p)
		_, err := w.Store.Write(t.Context(), key, storage.KindRefill, func(tx *storage.Tx) error {
			tx.SetObject(objectOfGeneration(2))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		w.dropBucket()
		s := w.startPurger()
		s.Kick()
		time.Sleep(time.Minute)
		w.SetQuarantined(false, p)
		if objects := w.Count(); objects <= 10 {
			t.Fatalf("%d objects are left: a quarantined partition was purged", objects)
		}
		s.Kick()
		time.Sleep(time.Minute)
		if objects := w.Count(); objects != 10 {
			t.Errorf("%d objects are left, want 10", objects)
		}
	})
}
