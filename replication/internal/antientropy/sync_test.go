package antientropy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// diverge writes 100 keys so that the replicas differ in every possible way, and returns the number of keys that
// differ.
func (env *testEnv) diverge() int {
	differ := 0
	for i := range 100 {
		k, old, newer := key(i), object(write(uint64(i+1), 1, "old")), object(write(uint64(i+1), 1, "old"), write(uint64(i+1), 2, "new"))
		deleted := object(write(uint64(i+1), 1, "old"), write(uint64(i+1), 2, ""))
		other := object(write(uint64(i+1)<<32, 1, "other"))
		for j, n := range env.nodes {
			first := j == i%len(env.nodes)
			switch i % 7 {
			case 0: // identical everywhere
				n.Put(k, newer)
			case 1: // missing on one node
				if !first {
					n.Put(k, newer)
				}
			case 2: // present on one node only
				if first {
					n.Put(k, newer)
				}
			case 3: // stale on one node
				n.Put(k, pick(first, old, newer))
			case 4: // deleted on one node
				n.Put(k, pick(first, deleted, old))
			case 5: // concurrent versions
				n.Put(k, pick(first, other, newer))
			case 6: // a tombstone on one node, nothing on the others
				if first {
					n.Put(k, deleted)
				}
			}
		}
		if i%7 != 0 {
			differ++
		}
	}
	return differ
}

func pick(first bool, a, b *causal.Object) *causal.Object {
	if first {
		return a
	}
	return b
}

func TestSync_ConvergesWithoutClients(t *testing.T) {
	for _, nodes := range []int{2, 3, 5} {
		t.Run(fmt.Sprintf("%d nodes", nodes), func(t *testing.T) {
			runTest(t, nodes, func(t *testing.T, env *testEnv) {
				if want := env.diverge(); env.countDivergentKeys() != want {
					t.Fatalf("%d keys differ, want %d", env.countDivergentKeys(), want)
				}
				env.start(Options{})
				time.Sleep(time.Duration(nodes) * 2 * DefaultInterval)
				if left := env.countDivergentKeys(); left != 0 {
					t.Errorf("%d keys still differ: %+v", left, env.totalStats())
				}
				for i := range 100 { // deleted values must stay deleted, and siblings must survive
					o, err := env.nodes[0].Store.Read(t.Context(), key(i))
					want := 1
					if i%7 == 5 {
						want = 2
					}
					if err != nil || o == nil || len(o.Siblings) != want || (i%7 == 4 || i%7 == 6) != o.Siblings[0].Tombstone {
						t.Errorf("key %d = %+v, %v", i, o, err)
					}
				}
			})
		})
	}
}

// A sync started by one node both pulls what that node lacks and pushes what the peer lacks.
func TestSync_RepairsBothDirections(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.diverge()
		env.start(Options{Interval: -1})
		env.syncAllKeys()
		if left := env.countDivergentKeys(); left != 0 {
			t.Errorf("%d keys differ after one sync of each partition: %+v", left, env.totalStats())
		}
		before := env.totalStats()
		env.syncAllKeys()
		if stats := env.totalStats(); stats.Pulled != before.Pulled || stats.Pushed != before.Pushed {
			t.Errorf("second sync transferred objects: %+v, before %+v", stats, before)
		}
	})
}

// syncAllKeys synchronizes every segment between the first two nodes, without using Merkle trees.
func (env *testEnv) syncAllKeys() {
	env.t.Helper()
	var all streaming.Segments
	for i := range all {
		all[i] = 0xff
	}
	for p := range ring.Partition(testPartitions) {
		must.Do(env.t, env.nodes[0].syncer.syncPartition(replicaPair{p, env.nodes[1].ID}, &all))
	}
}

// A sync handles more keys and bytes than fit in one page, including large objects.
func TestSync_SpansMultiplePages(t *testing.T) {
	must.SkipUnlessLong(t)
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		large := string(make([]byte, streaming.MaxPageBytes/3))
		p := key(0).Position().Partition(testPartitions)
		n := 0
		for i := 0; n < 2*streaming.MaxPageRows+100; i++ {
			if key(i).Position().Partition(testPartitions) != p {
				continue
			}
			value := "v"
			if n%100 == 0 {
				value = large
			}
			env.nodes[n%2].Put(key(i), object(write(uint64(i+1), 1, value)))
			n++
		}
		env.start(Options{Interval: -1})
		env.syncAllKeys()
		if left, stats := env.countDivergentKeys(), env.totalStats(); left != 0 || stats.Keys != int64(n) || stats.Pulled+stats.Pushed != int64(n) {
			t.Errorf("%d of %d keys differ: %+v", left, n, stats)
		}
	})
}

// A node reports what it stores only after an fsync that began after it read that state (protocol rule R2).
func TestHandle_FsyncsBeforeResponding(t *testing.T) {
	env := newTestEnv(t, 2)
	env.latency = 0
	env.start(Options{Interval: -1})
	other := env.nodes[1]
	must.Do(t, other.Store.Trees.Build(t.Context(), 0, noThrottle))
	digests := streaming.FormatDigests.EncodeRequest(&streaming.Request{Segments: &streaming.Segments{}})
	for name, req := range map[string][]byte{"equal root": RootRequest(0), "digests": digests} {
		before := other.Store.Counters.Barriers.Load()
		must.Get(env.nodes[0].SendRequest(t.Context(), other.ID, 0, req))(t)
		if other.Store.Counters.Barriers.Load() != before+1 {
			t.Errorf("%s: responded without an fsync", name)
		}
	}
}

func TestSync_EqualReplicasCompareRootsOnly(t *testing.T) {
	runTest(t, 3, func(t *testing.T, env *testEnv) {
		for i := range 500 {
			for _, n := range env.nodes {
				n.Put(key(i), object(write(uint64(i+1), 1, "v")))
			}
		}
		env.start(Options{})
		time.Sleep(10 * DefaultInterval)
		stats := env.totalStats()
		if stats.Pulled != 0 || stats.Pushed != 0 || stats.Keys != 0 || stats.Segments != 0 || env.requestCount(kindDigests) != 0 || env.requestCount(kindObjects) != 0 {
			t.Errorf("equal replicas compared more than roots: %+v, requests %v", stats, env.requests)
		}
		if minimum := int64(3 * testPartitions * 7); stats.Comparisons < minimum || stats.Equal != stats.Comparisons || stats.Comparisons > 2*minimum {
			t.Errorf("%d comparisons, %d of them equal, in 10 intervals of %d partitions", stats.Comparisons, stats.Equal, 3*testPartitions)
		}
		if each := stats.BytesOut / stats.Messages; each > 20 {
			t.Errorf("a comparison of equal replicas sends %d bytes, want at most 20", each)
		}
	})
}

func TestSync_SkippedWhileTreeIsBuilding(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		env.invalidateTrees()
		a, b := env.nodes[0], env.nodes[1]
		b.Put(key(1), object(write(1, 1, "v")))
		p := replicaPair{key(1).Position().Partition(testPartitions), b.ID}
		if err := a.syncer.syncPartition(p, nil); err != nil || env.requestCount(kindRoot) != 0 {
			t.Errorf("sent a root request without a local tree, or failed: %v", err)
		}
		must.Do(t, a.Store.Trees.Build(t.Context(), p.partition, noThrottle))
		if err := a.syncer.syncPartition(p, nil); err != nil || a.syncer.Stats().Unknown != 2 || a.syncer.Stats().Equal != 0 {
			t.Errorf("with a tree on one node only: %+v, %v", a.syncer.Stats(), err)
		}
		if env.countDivergentKeys() != 1 {
			t.Error("replicas were synchronized without both trees")
		}
		must.Do(t, b.Store.Trees.Build(t.Context(), p.partition, noThrottle))
		if err := a.syncer.syncPartition(p, nil); err != nil || env.countDivergentKeys() != 0 {
			t.Errorf("with both trees %d keys differ: %+v, %v", env.countDivergentKeys(), a.syncer.Stats(), err)
		}
	})
}

// A node rejects a request if it no longer serves the partition, or if the layout entry has changed since the sender's
// cluster state (protocol rule R3).
func TestHandle_RejectsAfterPartitionMoves(t *testing.T) {
	runTest(t, 3, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		a, b, c := env.nodes[0], env.nodes[1], env.nodes[2]
		b.Put(key(1), object(write(1, 1, "v")))
		p := key(1).Position().Partition(testPartitions)
		var all streaming.Segments
		for i := range ring.Segment(ring.SegmentsPerPartition) {
			all.Add(i)
		}

		next := env.WithEntry(ring.Entry{Serving: []ring.NodeID{a.ID, c.ID}, Former: []ring.NodeID{b.ID}, Phase: ring.PhaseDrop}, p)
		b.Install(next)
		if err := a.syncer.syncPartition(replicaPair{p, b.ID}, &all); !errors.Is(err, background.ErrNotReplica) {
			t.Errorf("sync with a former replica: %v, want ErrNotReplica", err)
		}
		if err := c.syncer.syncPartition(replicaPair{p, a.ID}, &all); err != nil {
			t.Errorf("sync between two nodes with the old state: %v", err)
		}

		a.Install(next)
		if err := c.syncer.syncPartition(replicaPair{p, a.ID}, &all); !errors.Is(err, background.ErrNotReplica) {
			t.Errorf("sync with a node whose layout entry is newer: %v, want ErrNotReplica", err)
		}

		c.Install(next)
		if err := c.syncer.syncPartition(replicaPair{p, a.ID}, &all); err != nil {
			t.Errorf("sync between two nodes with the new state: %v", err)
		}

		before := env.requestCount(kindDigests)
		if err := a.syncer.syncPartition(replicaPair{p, b.ID}, &all); err != nil || env.requestCount(kindDigests) != before {
			t.Errorf("sent a request to a former replica, or failed: %v", err)
		}
		if o, err := a.Store.Read(t.Context(), key(1)); o != nil || err != nil {
			t.Errorf("received an object from a former replica: %v, %v", o, err)
		}

		if _, err := b.syncer.Handle(t.Context(), next.Version, RootRequest(p)); !errors.Is(err, background.ErrNotReplica) {
			t.Errorf("root request to a former replica: %v, want ErrNotReplica", err)
		}
	})
}

// During a layout change only the serving replicas run anti-entropy. Rebalancing fills the joining replica.
func TestSync_SkipsJoiningReplica(t *testing.T) {
	runTest(t, 3, func(t *testing.T, env *testEnv) {
		a, c := env.nodes[0], env.nodes[2]
		env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1), Next: env.IDs(1, 2), Phase: ring.PhaseCopy}, key(1).Position().Partition(testPartitions)))
		a.Put(key(1), object(write(1, 1, "v")))
		env.start(Options{})
		c.syncer.MarkDirty(key(1), a.ID)
		a.syncer.MarkDirty(key(1), c.ID)
		time.Sleep(3 * DefaultInterval)
		for _, n := range env.nodes {
			o, err := n.Store.Read(t.Context(), key(1))
			if err != nil || (o != nil) != (n != c) {
				t.Errorf("node %s stores %v, %v", n.ID, o, err)
			}
		}
		if n := env.totalStats().Dirty; n != 2 {
			t.Errorf("%d dirty segments wait for the joining replica to serve the partition, want 2", n)
		}
	})
}

// Objects of dropped buckets are not propagated to other replicas.
func TestSync_SkipsDroppedBuckets(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		dropped := storage.Key{Bucket: "gone", Key: "k"}
		env.nodes[0].Put(dropped, object(write(1, 1, "v")))
		old := write(1, 1, "v")
		old.Generation = 7
		env.nodes[0].Put(key(1), object(old))
		env.start(Options{})
		time.Sleep(3 * DefaultInterval)
		for _, k := range []storage.Key{dropped, key(1)} {
			if o, err := env.nodes[1].Store.Read(t.Context(), k); o != nil || err != nil {
				t.Errorf("%v was propagated to the other node: %v, %v", k, o, err)
			}
		}
	})
}

func TestSyncer_CloseCancelsWork(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.diverge()
		paid := int64(0)
		for _, n := range env.nodes {
			n.BudgetBlocked.Store(true)
		}
		env.start(Options{})
		time.Sleep(2 * DefaultInterval)
		before := time.Now()
		for _, n := range env.nodes {
			n.syncer.Close()
			paid += n.BytesCharged.Load()
		}
		if time.Since(before) > 0 || paid != 0 {
			t.Errorf("Close took %v; %d bytes were transferred while the budget was blocked", time.Since(before), paid)
		}
	})
}

// If a bucket is dropped and purged while anti-entropy is fetching its objects, the fetched objects must not be stored.
func TestSync_BucketDroppedDuringFetch(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.latency = time.Second
		env.start(Options{Interval: -1})
		k := key(1)
		env.nodes[1].Put(k, object(write(1, 1, "value in dropped bucket")))
		next, err := env.nodes[0].ClusterState().WithoutBucket("default") // the default bucket is re-created empty
		if err != nil {
			t.Fatal(err)
		}
		var all streaming.Segments
		all.Add(k.Position().Segment(testPartitions))
		done := make(chan error)
		go func() {
			done <- env.nodes[0].syncer.syncPartition(replicaPair{k.Position().Partition(testPartitions), env.nodes[1].ID}, &all)
		}()
		time.Sleep(1500 * time.Millisecond) // the digests have arrived and the fetch is in flight
		env.nodes[1].Install(next)          // the peer has not purged the key yet
		env.nodes[0].Install(next)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if o, err := env.nodes[0].Store.Read(t.Context(), k); err != nil || o != nil {
			t.Errorf("object of a dropped bucket was stored after the purge: %v, %v", o, err)
		}
	})
}

// A node that was down may have tombstones for keys that now have large values. One page of those tombstones must not
// cause all the values to be loaded into memory at once.
func TestPush_ReadsObjectsLazily(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		large := string(make([]byte, 16<<10))
		keys := 0
		for i := 0; keys < 10*maxInFlightPushes; i++ {
			if key(i).Position().Partition(testPartitions) != 0 {
				continue
			}
			tombstone := write(uint64(i+1), 1, "")
			env.nodes[0].Put(key(i), object(tombstone, write(uint64(i+1), 2, large)))
			env.nodes[1].Put(key(i), object(tombstone))
			keys++
		}

		env.start(Options{Interval: -1})
		var mu sync.Mutex // guards sent and ahead
		sent, ahead := 0, 0
		before := env.nodes[0].Store.Counters.Reads.Load()
		env.Before(func(_ context.Context, m *testcluster.Message) error {
			if m.Object == nil {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			read := int(env.nodes[0].Store.Counters.Reads.Load() - before)
			ahead = max(ahead, read-sent)
			sent++
			return nil
		})

		env.syncAllKeys()
		if left := env.countDivergentKeys(); left != 0 || sent != keys {
			t.Errorf("%d of %d keys differ, %d were sent", left, keys, sent)
		}
		if ahead > 2*maxInFlightPushes {
			t.Errorf("%d values were read ahead of being sent", ahead)
		}
	})
}

// A peer may reject different objects for different reasons, such as size and disk space, so the error includes all of
// them.
func TestPush_ReportsEveryError(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		n := env.nodes[0]
		env.Before(func(_ context.Context, m *testcluster.Message) error {
			return errors.New("no space for " + m.Key.Key)
		})
		keys := []storage.Key{key(1), key(2)}
		for i, k := range keys {
			n.Put(k, object(write(uint64(i+1), 1, "v")))
		}
		m := &syncSession{syncer: n.syncer, node: env.nodes[1].ID, state: n.ClusterState()}
		err := m.pushObjects(keys)
		for _, k := range keys {
			if err == nil || !strings.Contains(err.Error(), "no space for "+k.Key) {
				t.Errorf("error does not mention key %s: %v", k.Key, err)
			}
		}
	})
}
