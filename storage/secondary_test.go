package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

func tagIndex(bucket string, generation uint64) ring.Index {
	return ring.Index{Bucket: bucket, Name: "ix", Fields: []string{"tags/*"}, Generation: generation}
}

func indexedState(version uint64, s *Store, indexes ...ring.Index) *ring.State {
	d := clusterState(version, s.NodeID())
	d.Indexes = indexes
	return d
}

// installTagIndex defines an index of the bucket of testKey.
func installTagIndex(t *testing.T, s *Store) *secondaryIndex {
	t.Helper()
	must.Do(t, s.Install(indexedState(2, s, tagIndex(testKey(0).Bucket, 2))))
	return s.Partitions.indexes.Load().all[0]
}

func tagged(tag any) []byte { return fmt.Appendf(nil, `{"tags":["%v"]}`, tag) }

func taggedRecords(p ring.Partition, n int) []Record {
	records := remoteRecords(p, n, 5)
	for i := range records {
		records[i].Object = (*causal.Object)(nil).Put(causal.Write{
			Dot: causal.Dot{Actor: 5, Counter: 1}, Stamp: 1, Value: tagged("remote"), Policy: causal.Siblings, Generation: 1,
		})
	}
	return records
}

// diffEntries compares all Pebble keys of secondary indexes with what encoding/json finds in the objects. For orderBucket,
// whose entries checkOrders examines, it trusts package indexterm.
func diffEntries(ctx context.Context, s *Store) string {
	want := map[string]bool{}
	for _, index := range s.Partitions.indexes.Load().all {
		want[string(index.progressKey())] = true
	}
	for r, err := range s.Scan(ctx, ScanFrom{}, lastPosition) {
		if err != nil {
			return err.Error()
		}
		if r.Key.Bucket == orderBucket {
			for _, index := range s.Partitions.indexes.Load().of(orderBucket) {
				for _, entry := range index.Entries(r.Key.Key, r.Object) {
					want[string(index.entryKey(entry))] = true
				}
			}
		}
		for _, sibling := range r.Object.Siblings {
			var value struct{ Tags []string }
			_ = json.Unmarshal(sibling.Value, &value) // other values have no tags
			for _, tag := range value.Tags {
				for _, index := range s.Partitions.indexes.Load().of(r.Key.Bucket) {
					want[string(index.entryKey(tag+"\x01\x00"+r.Key.Key))] = true
				}
			}
		}
	}

	got := map[string]bool{}
	err := s.db.iterate(ctx, []byte("i\x09\x00"), []byte("i\x09\x01"), func(key, _ []byte) error {
		got[string(key)] = true
		return nil
	})
	if err != nil {
		return err.Error()
	}
	return cmp.Diff(want, got)
}

func maintainAndCompare(t *testing.T, s *Store) {
	t.Helper()
	must.Do(t, s.Secondaries.Maintain(t.Context(), noThrottle))
	if diff := diffEntries(t.Context(), s); diff != "" {
		t.Fatalf("entries (-want +got):\n%.2000s", diff)
	}
}

const taggedKeys = 3*buildPageKeys + 1

// runWithTags runs f with a store that has taggedKeys keys, and no index yet.
func runWithTags(t *testing.T, f func(t *testing.T, s *Store, fs *vfs.MemFS)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		s := openTestStore(t, fs, smallMemTable)
		for i := range taggedKeys {
			mustPut(t, s, testKey(i), tagged(i))
		}
		f(t, s, fs)
	})
}

// putTagged stores n keys in a bucket, each with the given number of tags.
func putTagged(t *testing.T, s *Store, bucket string, n, tags int) {
	t.Helper()
	for i := range n {
		list := make([]string, tags)
		for j := range list {
			list[j] = fmt.Sprint(i + j)
		}
		mustPut(t, s, Key{bucket, testKey(i).Key}, tagged(strings.Join(list, `","`)))
	}
}

// addLargerBucket makes the bucket of testKey so small a part of the store that it is read in key order.
func addLargerBucket(t *testing.T, s *Store) {
	t.Helper()
	mustPut(t, s, Key{"large", "key"}, make([]byte, taggedKeys*lookupCost))
}

// buildOnePage runs a page of a build that has further ones.
func buildOnePage(t *testing.T, s *Store) {
	t.Helper()
	stop := errors.New("stop")
	if err := s.Secondaries.Maintain(t.Context(), func(context.Context, int) error { return stop }); !errors.Is(err, stop) {
		t.Fatalf("the page was not paced: %v", err)
	}
}

// A build reports its progress, serves no query before its end, and continues where a crash has interrupted it.
func TestSecondary_BuildResumesAfterCrash(t *testing.T) {
	for _, test := range []struct {
		name                       string
		prepare                    func(*testing.T, *Store)
		wantLookups, wantScanPages int64 // after the crash
	}{
		{"key order", addLargerBucket, buildPageKeys + 1, 0},
		{"disk order", func(*testing.T, *Store) {}, 0, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			runWithTags(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
				test.prepare(t, s)
				index := installTagIndex(t, s)
				for page := 1; page <= 2; page++ {
					buildOnePage(t, s)
					_, _, err := s.Secondaries.Range(t.Context(), index.Index, KeyRange{}, 1)
					want := float64(page*buildPageKeys) / taggedKeys
					if state := s.Secondaries.States()[0]; !errors.Is(err, ErrIndexing) || state.Progress != want {
						t.Errorf("after page %d: %+v, %v", page, state, err)
					}
					for i := 0; i < 100; i += 9 { // behind the build and ahead of it
						mustPut(t, s, testKey(i), tagged(-page))
					}
				}

				s = crashed(t, s, fs)
				installTagIndex(t, s)
				earlierPages := s.Counters.Pages.Load()
				must.Do(t, s.Secondaries.Maintain(t.Context(), noThrottle))
				lookups, pages := s.Counters.Reads.Load(), s.Counters.Pages.Load()-earlierPages
				if lookups != test.wantLookups || pages != test.wantScanPages {
					t.Errorf("the resumed build made %d lookups and scanned %d pages, want %d and %d", lookups, pages, test.wantLookups, test.wantScanPages)
				}
				maintainAndCompare(t, s)
			})
		})
	}
}

// A build that began before the buckets were counted starts over in disk order. It skips other buckets, and loses no key
// where the entries fill a page before its last object.
func TestSecondary_BuildChangesOrder(t *testing.T) {
	runWithTags(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		putTagged(t, s, testKey(0).Bucket, taggedKeys, 50)
		putTagged(t, s, "other", taggedKeys/2, 1)
		s = crashed(t, s, fs)
		installTagIndex(t, s)
		buildOnePage(t, s)

		lookups := s.Counters.Reads.Load()
		for p := range ring.Partition(testPartitions) {
			must.Do(t, s.Usage.Count(t.Context(), p, noThrottle))
		}
		maintainAndCompare(t, s)
		if later := s.Counters.Reads.Load() - lookups; lookups == 0 || later != 0 {
			t.Errorf("%d lookups before the count and %d after it, want some and none", lookups, later)
		}
	})
}

// A write that has prepared its batch before the index was installed adds no entries.
func TestSecondary_BuildWaitsForEarlierWrites(t *testing.T) {
	runWithTags(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		k := testKey(0)
		segment := k.Position().Segment(testPartitions)
		must.Do(t, s.Partitions.lockKey(t.Context(), segment, k.Position()))
		tx := &Tx{ctx: context.Background(), store: s, key: k, pos: k.Position(), state: s.Partitions.stateOf(k.Position())}
		b := must.Get(tx.run(KindPut, putTx(tagged("late"))))(t)

		done := make(chan error, 2)
		go func() { done <- s.Install(indexedState(2, s, tagIndex(k.Bucket, 2))) }()
		synctest.Wait()
		go func() { done <- s.Secondaries.Maintain(t.Context(), noThrottle) }()
		time.Sleep(time.Second)

		s.Commits.submit(b, s.Partitions.locks[segment].release, tx.onApplied)
		must.Do(t, errors.Join(<-done, <-done))
		maintainAndCompare(t, s)
	})
}

// The check runs a week after the last one, also across a restart, and on demand.
func TestSecondary_CheckRestoresEntry(t *testing.T) {
	runWithTags(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		entry := installTagIndex(t, s).entryKey("99\x01\x00key-99")
		maintainAndCompare(t, s)
		must.Do(t, s.db.pebble.Delete(entry, nil))
		for _, want := range []int{1, 0} {
			if missing := must.Get(s.Secondaries.Check(t.Context(), noThrottle))(t); missing != want {
				t.Errorf("%d entries were missing, want %d", missing, want)
			}
		}

		must.Do(t, s.db.pebble.Delete(entry, nil))
		for want, downtime := range []time.Duration{indexCheckInterval - time.Hour, time.Hour} {
			mustClose(t, s)
			time.Sleep(downtime)
			s = openTestStore(t, fs, smallMemTable)
			installTagIndex(t, s)
			must.Do(t, s.Secondaries.Maintain(t.Context(), noThrottle))
			if missing := s.Counters.MissingEntries.Load(); missing != int64(want) {
				t.Errorf("after %v: %d entries were missing, want %d", downtime, missing, want)
			}
		}
		maintainAndCompare(t, s)
	})
}

func TestSecondary_StaleEntryRemoved(t *testing.T) {
	runWithTags(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		index := installTagIndex(t, s)
		maintainAndCompare(t, s)
		for _, entry := range []string{"1\x01\x00key-1", "stale\x01\x00key-1", "1\x01\x00absent"} {
			must.Do(t, s.db.pebble.Set(index.entryKey(entry), nil, nil))
			s.Secondaries.Stale(index.Index, entry)
			synctest.Wait()
		}
		maintainAndCompare(t, s)
	})
}

// Ingested objects have their entries, even if the index is created and built while the sstable is being written.
func TestSecondary_Ingestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFaultyFS(vfs.NewMem())
		s := openTestStore(t, fs, smallMemTable)
		resume := make(chan struct{})
		fs.inject(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, rebuildFile) {
				<-resume
			}
			return nil
		})

		done := make(chan error)
		go func() {
			_, err := s.Merge(t.Context(), taggedRecords(3, 1000), mergeAll)
			done <- err
		}()
		time.Sleep(time.Second)
		installTagIndex(t, s)
		maintainAndCompare(t, s)
		close(resume)
		must.Do(t, <-done)

		must.Get(s.Merge(t.Context(), taggedRecords(4, 1000), mergeAll))(t)
		maintainAndCompare(t, s)
		if s.Counters.Ingested.Load() == 0 {
			t.Error("nothing was ingested")
		}
	})
}

// A replica that has learned of an index before the coordinator rejects the delta of an overwrite.
func TestSecondary_DeltaOnlyForNewKeys(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		installTagIndex(t, p.replica)
		maintainAndCompare(t, p.replica)
		for _, isNew := range []bool{true, false} {
			if isUsed := p.install(t, p.write(t, testKey(0), putTx(tagged(isNew)))); isUsed != isNew {
				t.Errorf("new key: %t; delta used: %t", isNew, isUsed)
			}
			maintainAndCompare(t, p.replica)
		}
	})
}

// Wherever a block is corrupt, a read of the index is complete or fails, and the index is exact after the repair.
func TestSecondary_CorruptBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		intact := vfs.NewCrashableMem()
		s := openTestStore(t, intact, Options{})
		def := installTagIndex(t, s).Index
		for i, tag := range slices.Collect(slices.Chunk(incompressible(100*taggedKeys), 100)) { // entries fill half of the sstable
			mustPut(t, s, testKey(i), tagged(fmt.Sprintf("%x", tag)))
		}
		maintainAndCompare(t, s)
		others := must.Get(readAll(t, s))(t)
		must.Do(t, errors.Join(s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false), s.Close()))

		// The other replicas also have a sibling of every key, which the repair joins with the readable objects.
		for i := range others {
			others[i].Object = causal.Join(others[i].Object, taggedRecords(partitionOf(testKey(0)), 1)[0].Object)
		}

		for part, isInIndex := range map[float64]bool{0.2: true, 0.7: false} {
			fs := cloneFS(intact)
			corruptByte(t, fs, listTables(t, fs)[0], part)
			s := openTestStore(t, fs, Options{})
			installTagIndex(t, s)

			_, _, indexErr := s.Secondaries.Range(t.Context(), def, KeyRange{}, 1000)
			_, objectErr := readAll(t, s)
			if errors.Is(indexErr, ErrCorrupt) != isInIndex || errors.Is(objectErr, ErrCorrupt) == isInIndex {
				t.Fatalf("corruption at %v: index: %v; objects: %v", part, indexErr, objectErr)
			}

			repairAll(t, s, others)
			must.Do(t, s.Index.Build(t.Context(), noThrottle))
			if entries, _, err := s.Secondaries.Range(t.Context(), def, KeyRange{}, 1000); len(entries) < taggedKeys && !errors.Is(err, ErrIndexing) {
				t.Errorf("corruption at %v: %d entries, %v", part, len(entries), err)
			}
			maintainAndCompare(t, s)
		}
	})
}

// A partition that is quarantined during the build has its entries if it is opened again with its data.
func TestSecondary_BuildDuringQuarantine(t *testing.T) {
	runWithTags(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		installTagIndex(t, s)
		for _, isFenced := range []bool{true, false} {
			must.Do(t, s.Epochs.Change(t.Context(), []ring.Partition{3}, func(_ ring.Partition, e Epochs) (Epochs, bool) {
				e.Fenced = isFenced
				return e, true
			}))
			must.Do(t, s.Secondaries.Maintain(t.Context(), noThrottle))
		}
		maintainAndCompare(t, s)
	})
}
