package antientropy

import (
	"testing"
	"time"

	"github.com/hengedb/henge/ring"
)

func TestDirty_SyncedPromptlyWithoutTrees(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		a, b := env.nodes[0], env.nodes[1]
		for i := range 10 {
			a.Put(key(i), object(write(uint64(i+1), 1, "v")))
			a.syncer.MarkDirty(key(i), b.ID)
			a.syncer.MarkDirty(key(i), b.ID) // duplicates are coalesced
		}
		if stats := a.syncer.Stats(); stats.Dirty != 10 || stats.DirtyOldest.IsZero() {
			t.Errorf("%d dirty segments since %v, want 10", stats.Dirty, stats.DirtyOldest)
		}
		time.Sleep(2 * dirtySyncDelay)
		stats := a.syncer.Stats()
		if env.countDivergentKeys() != 0 || stats.Dirty != 0 || !stats.DirtyOldest.IsZero() || stats.DirtySynced != 10 || stats.Pushed != 10 {
			t.Errorf("%d keys differ: %+v", env.countDivergentKeys(), stats)
		}
		if env.requestCount(kindRoot) != 0 {
			t.Error("sent a root request")
		}
	})
}

func TestDirty_KeptWhilePeerIsDown(t *testing.T) {
	runTest(t, 3, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		a, b, c := env.nodes[0], env.nodes[1], env.nodes[2]
		env.setDown(b, true)
		since := time.Now()
		a.Put(key(1), object(write(1, 1, "v")))
		a.syncer.MarkDirty(key(1), b.ID)
		a.syncer.MarkDirty(key(1), c.ID)
		time.Sleep(10 * time.Minute)
		stats := a.syncer.Stats()
		if stats.Dirty != 1 || !stats.DirtyOldest.Equal(since) {
			t.Errorf("with one peer down: %d dirty segments since %v, want only the original entry", stats.Dirty, stats.DirtyOldest)
		}
		if o, _ := c.Store.Read(t.Context(), key(1)); o == nil {
			t.Error("a down peer blocked the sync with a live peer")
		}
		env.setDown(b, false)
		time.Sleep(2 * dirtySyncDelay)
		if stats := a.syncer.Stats(); env.countDivergentKeys() != 0 || stats.Dirty != 0 {
			t.Errorf("%d keys differ after the peer returned: %+v", env.countDivergentKeys(), stats)
		}
	})
}

func TestDirty_RetriesWithBackoff(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		a, b := env.nodes[0], env.nodes[1]
		a.Put(key(1), object(write(1, 1, "v")))
		next := env.WithEntry(ring.Entry{Serving: []ring.NodeID{a.ID, b.ID}}, key(1).Position().Partition(testPartitions))
		b.Install(next) // b now rejects requests made under the older state
		a.syncer.MarkDirty(key(1), b.ID)
		time.Sleep(10 * time.Minute)
		if tries := env.requestCount(kindDigests); tries < 5 || tries > 20 || a.syncer.Stats().Dirty != 1 {
			t.Errorf("%d attempts in ten minutes, want 5 to 20: %+v", tries, a.syncer.Stats())
		}
		a.Install(next)
		time.Sleep(maxDirtyBackoff)
		if stats := a.syncer.Stats(); env.countDivergentKeys() != 0 || stats.Dirty != 0 {
			t.Errorf("%d keys differ: %+v", env.countDivergentKeys(), stats)
		}
	})
}

func TestDirty_DroppedForFormerReplica(t *testing.T) {
	runTest(t, 3, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		a, b, c := env.nodes[0], env.nodes[1], env.nodes[2]
		env.setDown(b, true)
		a.syncer.MarkDirty(key(1), b.ID)
		p := key(1).Position().Partition(testPartitions)
		next := env.WithEntry(ring.Entry{Serving: []ring.NodeID{a.ID, c.ID}}, p)
		a.Install(next)
		time.Sleep(time.Second)
		if n := a.syncer.Stats().Dirty; n != 0 {
			t.Errorf("%d dirty segments remain for a former replica", n)
		}
	})
}

func TestDirty_DoesNotStarveScheduledSyncs(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.latency = 200 * time.Millisecond // syncing all partitions takes longer than dirtySyncDelay
		env.start(Options{Interval: time.Minute})
		a, b := env.nodes[0], env.nodes[1]
		for range 600 {
			for i := range 200 {
				a.syncer.MarkDirty(key(i), b.ID)
				b.syncer.MarkDirty(key(i), a.ID)
			}
			time.Sleep(time.Second)
		}
		if stats := a.syncer.Stats(); stats.Dirty == 0 || env.requestCount(kindRoot) < testPartitions {
			t.Errorf("only %d root requests in ten minutes, with %d dirty segments", env.requestCount(kindRoot), stats.Dirty)
		}
	})
}

// A new replica that misses a write after it has copied the partition gets it as soon as it serves the partition.
func TestDirty_KeptForJoiningReplica(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.start(Options{Interval: -1})
		a, b := env.nodes[0], env.nodes[1]
		old, both := []ring.NodeID{a.ID}, []ring.NodeID{a.ID, b.ID}
		install := func(e ring.Entry) {
			next := env.WithEntry(e, key(1).Position().Partition(testPartitions))
			a.Install(next)
			b.Install(next)
			time.Sleep(2 * dirtySyncDelay)
		}

		copying := ring.Entry{Phase: ring.PhaseCopy, Serving: old, Next: both}
		install(copying)
		a.Put(key(1), object(write(1, 1, "v")))
		a.syncer.MarkDirty(key(1), b.ID)
		install(copying) // the mark outlasts its delay, and other changes of the cluster state

		install(ring.Entry{Phase: ring.PhaseSwitch, Serving: both, Former: old})
		if stats := a.syncer.Stats(); env.countDivergentKeys() != 0 || stats.Dirty != 0 {
			t.Errorf("%d keys differ: %+v", env.countDivergentKeys(), stats)
		}
	})
}

func TestDirty_ReportedUntilSynced(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.latency = 200 * time.Millisecond
		env.start(Options{Interval: -1})
		a, b := env.nodes[0], env.nodes[1]
		a.Put(key(1), object(write(1, 1, "v")))
		a.syncer.MarkDirty(key(1), b.ID)

		time.Sleep(dirtySyncDelay + env.latency/2)
		if differing, dirty := env.countDivergentKeys(), a.syncer.Stats().Dirty; differing != 1 || dirty != 1 {
			t.Errorf("during the sync, %d keys differ and %d segments are dirty, want 1 and 1", differing, dirty)
		}
	})
}

// A backup relies on the age of the oldest missed write, so a later one must not hide those that are being synchronized.
func TestDirty_OldestIncludesSyncInProgress(t *testing.T) {
	runTest(t, 2, func(t *testing.T, env *testEnv) {
		env.latency = 200 * time.Millisecond
		env.start(Options{Interval: -1})
		a, b := env.nodes[0], env.nodes[1]
		since := time.Now()
		a.Put(key(1), object(write(1, 1, "v")))
		a.syncer.MarkDirty(key(1), b.ID)

		time.Sleep(dirtySyncDelay + env.latency/2)
		a.syncer.MarkDirty(key(2), b.ID)
		if stats := a.syncer.Stats(); env.countDivergentKeys() != 1 || stats.Dirty != 2 || !stats.DirtyOldest.Equal(since) {
			t.Errorf("during the sync, %d segments are dirty since %v, want 2 since %v", stats.Dirty, stats.DirtyOldest, since)
		}
	})
}
