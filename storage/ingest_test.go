package storage

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

var mergeAll = MergeOptions{
	Kind: KindRepair, Copied: true, Check: func(PartitionState) error { return nil }, IsDropped: func(string, uint64) bool { return false },
}

// remoteRecords returns, in ring order, an object by the given actor for each of the first n keys that is in p.
func remoteRecords(p ring.Partition, n int, actor causal.Actor) (records []Record) {
	for i := range n {
		if k := testKey(i); k.Position().Partition(testPartitions) == p {
			o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: actor, Counter: 1}, Stamp: 1, Value: encodeUint(7), Policy: causal.Siblings, Generation: 1})
			records = append(records, Record{k, k.Position(), o})
		}
	}
	slices.SortFunc(records, func(a, b Record) int { return a.Key.Compare(b.Key) })
	return records
}

func countSiblings(t *testing.T, s *Store, k Key) int {
	t.Helper()
	if o := must.Get(s.Read(t.Context(), k))(t); o != nil {
		return len(o.Siblings)
	}
	return 0
}

// Absent keys are ingested, present keys are joined, and identical objects cost no write.
func TestMerge_IngestsAbsentKeys(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		records, present := remoteRecords(3, 1000, 5), len(remoteRecords(3, 100, 5))
		writes := s.Counters.Writes.Load()
		for _, want := range []int{len(records), 0} {
			if changed := must.Get(s.Merge(t.Context(), records, mergeAll))(t); changed != want {
				t.Errorf("%d objects changed, want %d", changed, want)
			}
		}
		if ingested, written := int(s.Counters.Ingested.Load()), int(s.Counters.Writes.Load()-writes); ingested != len(records)-present || written != present {
			t.Errorf("%d objects ingested and %d written, want %d and %d", ingested, written, len(records)-present, present)
		}
		for _, s := range []*Store{crashed(t, s, fs), s} {
			siblings := 0
			for _, r := range records {
				siblings += countSiblings(t, s, r.Key)
			}
			keys, _, err := s.Index.Page(t.Context(), testKey(0).Bucket, "", "", 2000)
			if siblings != len(records)+present || len(keys) != 100+len(records)-present || err != nil {
				t.Errorf("%d siblings and %d indexed keys, %v", siblings, len(keys), err)
			}
			checkBuiltTrees(t, s, testPartitions)
		}
	})
}

// A power failure just after an ingestion keeps the sstable, but not the update of the leaves.
func TestMerge_CrashAfterIngestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewCrashableMem()
		fs := newFaultyFS(mem)
		s := openTestStore(t, fs, smallMemTable)
		var clone *vfs.MemFS
		fs.inject(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, rebuildFile) {
				clone = mem.CrashClone(vfs.CrashCloneCfg{})
			}
			return nil
		})
		records := remoteRecords(3, 1000, 5)
		must.Get(s.Merge(t.Context(), records, mergeAll))(t)
		if restored := checkRestored(t, clone); restored != testPartitions-1 {
			t.Errorf("%d trees were restored, want all but one", restored)
		}
		if s = openTestStore(t, clone, smallMemTable); countSiblings(t, s, records[0].Key) != 1 {
			t.Error("the sstable did not survive")
		}
	})
}

// pausedMerge is a Merge that has stopped just before it writes its sstable.
type pausedMerge struct {
	*Store
	records []Record
	finish  func() error // lets the Merge continue, and returns its result
}

func pauseMerge(t *testing.T, opts MergeOptions) pausedMerge {
	t.Helper()
	fs := newFaultyFS(vfs.NewMem())
	m := pausedMerge{Store: openTestStore(t, fs, smallMemTable), records: remoteRecords(3, 1000, 5)}
	mustPut(t, m.Store, m.records[0].Key, encodeUint(1))
	resume, done := make(chan struct{}), make(chan error, 1)
	fs.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, rebuildFile) {
			<-resume
		}
		return nil
	})
	go func() {
		_, err := m.Merge(t.Context(), m.records, opts)
		done <- err
	}()
	time.Sleep(time.Second)
	m.finish = sync.OnceValue(func() error { close(resume); return <-done })
	t.Cleanup(func() { _ = m.finish() })
	return m
}

// A write to a key that is being ingested waits and is not lost. No other write waits.
func TestMerge_KeepsConcurrentWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := pauseMerge(t, mergeAll)
		mustPut(t, m.Store, m.records[0].Key, encodeUint(2)) // was present
		for i := range 100 {
			mustPut(t, m.Store, testKey(1000+i), encodeUint(2))
		}
		var wg sync.WaitGroup
		other := remoteRecords(3, 1000, 6)[1]
		join := func(tx *Tx) error { tx.Join(other.Object); return nil }
		wg.Go(func() { must.Do(t, m.WriteSynced(t.Context(), other.Key, KindJoin, join)) })
		wg.Go(func() { buildAllTrees(t, m.Store) })
		time.Sleep(time.Second)
		must.Do(t, m.finish())
		wg.Wait()
		if n := countSiblings(t, m.Store, other.Key); n != 2 || m.Counters.Ingested.Load() == 0 {
			t.Errorf("%d siblings after %d objects were ingested, want the ingested and the written one", n, m.Counters.Ingested.Load())
		}
		checkBuiltTrees(t, m.Store, testPartitions)
	})
}

// The index entry of a key that is about to be ingested is not stale, although the key has no object yet.
func TestMerge_KeepsReservedIndexEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := pauseMerge(t, mergeAll)
		commits := m.Counters.Commits.Load()
		m.Index.Stale(m.records[1].Key)
		if synctest.Wait(); m.Counters.Commits.Load() != commits {
			t.Error("the index entry of a reserved key was deleted")
		}
	})
}

// The state is checked after the sstable has been written, and changes of the state do not wait for that.
func TestMerge_RechecksState(t *testing.T) {
	errMoved, dropped := errors.New("moved"), new(atomic.Bool)
	opts := MergeOptions{Kind: KindRepair, IsDropped: func(string, uint64) bool { return dropped.Load() }, Check: func(state PartitionState) error {
		if state.Entry.Changed != 1 {
			return errMoved
		}
		return nil
	}}
	for name, test := range map[string]struct {
		change func(*testing.T, *Store)
		want   error
	}{
		"layout":     {func(t *testing.T, s *Store) { installState(t, s, 2, s.NodeID()) }, errMoved},
		"quarantine": {func(t *testing.T, s *Store) { quarantinePartition(t, s, 3) }, ErrQuarantined},
		"bucket":     {func(*testing.T, *Store) { dropped.Store(true) }, nil},
		"epoch": {func(t *testing.T, s *Store) {
			must.Do(t, s.Epochs.Change(t.Context(), []ring.Partition{3}, func(_ ring.Partition, e Epochs) (Epochs, bool) {
				e.Raised.Number++
				return e, true
			}))
		}, ErrEpoch},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dropped.Store(false)
				m := pauseMerge(t, opts)
				test.change(t, m.Store)
				if err := m.finish(); !errors.Is(err, test.want) || m.Counters.Ingested.Load() != 0 {
					t.Errorf("%v after %d objects were ingested, want %v and none", err, m.Counters.Ingested.Load(), test.want)
				}
				if _, err := m.engine.fs.Stat(m.Repair.rebuildPath()); err == nil {
					t.Error("the sstable was left behind")
				}
			})
		})
	}
}

// In a bucket with a change log, only copies that are too old to be logged are ingested.
func TestMerge_LogsRecentChanges(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		s.Changes.numbers.Store(&map[string]logIDs{testKey(0).Bucket: {changes: 9, writes: &bucketWrites{}}})
		records := slices.DeleteFunc(remoteRecords(3, 1000, 5), func(r Record) bool { return countSiblings(t, s, r.Key) > 0 })
		const recent = 10
		for i := range recent {
			records[i].Object = records[i].Object.Put(causal.Write{
				Dot: causal.Dot{Actor: 5, Counter: 2}, Stamp: s.Clock.hybrid.Next(0), Value: encodeUint(8), Policy: causal.Siblings, Generation: 1,
			})
		}
		must.Get(s.Merge(t.Context(), records, mergeAll))(t)
		logged := 0
		lower, upper := sectionChange.bounds()
		must.Do(t, s.db.iterate(t.Context(), lower, upper, func(_, _ []byte) error { logged++; return nil }))
		if ingested := int(s.Counters.Ingested.Load()); logged != recent || ingested != len(records)-recent {
			t.Errorf("%d changes logged and %d objects ingested, want %d and %d", logged, ingested, recent, len(records)-recent)
		}
	})
}

// An ingested copy has no record, so the handoff of its hint logs it, although that changes nothing.
func TestMerge_HandoffLogsIngestedCopy(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		s.Changes.numbers.Store(&map[string]logIDs{testKey(0).Bucket: {changes: 9, writes: &bucketWrites{}}})
		records := slices.DeleteFunc(remoteRecords(3, 1000, 5), func(r Record) bool { return countSiblings(t, s, r.Key) > 0 })
		must.Get(s.Merge(t.Context(), records, mergeAll))(t)
		if must.Get(s.db.hasKeyIn(sectionChange.bounds()))(t) {
			t.Fatal("a copy was logged")
		}

		must.Do(t, s.WriteSynced(t.Context(), records[0].Key, KindRepair, func(tx *Tx) error {
			tx.Join(records[0].Object)
			tx.HandedOff(records[0].Object)
			return nil
		}))
		if !must.Get(s.db.hasKeyIn(sectionChange.bounds()))(t) {
			t.Error("the handoff was not logged")
		}
	})
}

// A rebalance ingests sstables for minutes on end, and must not keep compactions from yielding to clients.
func TestIngest_KeepsCompactionPacing(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), smallMemTable)
	opts, urgency := mergeAll, 1.0
	opts.Check = func(PartitionState) error { // called during the ingestion
		urgency = s.compactionUrgency()
		return nil
	}

	must.Get(s.Merge(t.Context(), remoteRecords(3, 1000, 5), opts))(t)
	if ingested := s.Counters.Ingested.Load(); ingested == 0 || urgency >= 1 {
		t.Errorf("the urgency was %v while %d objects were ingested, want less than 1", urgency, ingested)
	}
}
