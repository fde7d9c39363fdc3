package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/causal"
)

// orderKey returns a key of one partition key. With testPartitions, they all share one key lock and Merkle leaf.
func orderKey(n int) Key { return Key{Bucket: "orders~customer", Key: fmt.Sprintf("acme/%d", n)} }

// The writes of one partition key take one commit per unit, although another unit has changed their leaf since they were
// preloaded. A replica stores all of them by their deltas, and its Merkle tree survives a power cut.
func TestPartitionKey_UnitSharesLock(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		const size = 50
		var units [2]testUnit
		for i := range 2 * size {
			units[i/size].add(t, p.coordinator, orderKey(i), putTx(encodeUint(2))).WantsDelta = true
		}

		for i := range units {
			u := &units[i]
			if stored := u.write(t, p.coordinator); stored != size || u.writes[0].Commit != u.writes[size-1].Commit {
				t.Fatalf("unit %d has stored %d writes, want %d in one commit", i, stored, size)
			}

			var joins testUnit
			for _, w := range u.writes {
				object := must.Get(p.coordinator.Read(t.Context(), w.Key))(t)
				join := joins.add(t, p.replica, w.Key, func(tx *Tx) error { tx.Join(object); return nil })
				join.preloaded = nil
				join.Delta = w.Delta
			}
			if stored := joins.write(t, p.replica); stored != size {
				t.Fatalf("the replica has stored %d of the %d deltas of unit %d", stored, size, i)
			}
		}
		checkBuiltTrees(t, crashed(t, p.replica, p.replicaFS), testPartitions)
	})
}

// A key that was absent when it was preloaded is not overwritten unseen, whichever path has created it since.
func TestPartitionKey_UnitSeesEarlierWrite(t *testing.T) {
	put := putTx(encodeUint(1))
	for name, create := range map[string]func(*testing.T, *Store, *testUnit){
		"single write": func(t *testing.T, s *Store, _ *testUnit) { mustPut(t, s, orderKey(0), encodeUint(1)) },
		"same unit": func(t *testing.T, s *Store, u *testUnit) {
			u.add(t, s, orderKey(1), put)
			u.add(t, s, orderKey(0), put)
			slices.Reverse(u.writes)
		},
		"other unit": func(t *testing.T, s *Store, _ *testUnit) {
			var other testUnit
			other.add(t, s, orderKey(0), put)
			other.write(t, s)
		},
		"ingestion": func(t *testing.T, s *Store, _ *testUnit) {
			records := remoteRecords(0, 1000, 5)
			for i := range records {
				records[i].Key = orderKey(i)
				records[i].Position = orderKey(i).Position()
			}
			slices.SortFunc(records, func(a, b Record) int { return a.Key.Compare(b.Key) })
			must.Get(s.Merge(t.Context(), records, mergeAll))(t)
			if s.Counters.Ingested.Load() == 0 {
				t.Fatal("nothing was ingested")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
				var u testUnit
				u.add(t, s, orderKey(0), func(tx *Tx) error {
					if tx.Metadata() == nil {
						t.Error("the unit has not seen the write that followed its preload")
					}
					return put(tx)
				})

				create(t, s, &u)
				u.write(t, s)
				checkBuiltTrees(t, s, testPartitions)
			})
		})
	}
}

// While writes share a key lock, readers of the change log stop before the first of them, even if a later one has failed.
func TestPartitionKey_SharedLockHoldsBackFeed(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		s.Changes.numbers.Store(&map[string]logIDs{orderKey(0).Bucket: {changes: 2, writes: &bucketWrites{}}})
		watermark := func() causal.Stamp { return s.Changes.lowWatermark(s.Clock.hybrid.Next(0)) }

		var watermarks []causal.Stamp
		put := func(tx *Tx) error {
			watermarks = append(watermarks, watermark())
			return putTx(encodeUint(1))(tx)
		}
		var u testUnit
		u.add(t, s, orderKey(0), put)
		u.add(t, s, orderKey(1), func(*Tx) error { return ErrNotHeld })
		u.add(t, s, orderKey(2), put)

		if u.write(t, s) != 2 || watermarks[0] != watermarks[1] || watermark() <= watermarks[1] {
			t.Errorf("the watermarks are %v during the unit, and %v after it", watermarks, watermark())
		}
	})
}

// Neither scan after a crash holds more than maxStepBytes of cache entries for a partition key.
func TestPartitionKey_WarmingIsBounded(t *testing.T) {
	must.SkipUnlessLong(t)
	const keyBytes = 1000
	keys := make([]Key, maxStepBytes/keyBytes+100)
	options := Options{CacheBytes: 32 << 20}
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, options)
	for i := range keys {
		keys[i] = orderKey(i)
		keys[i].Key += strings.Repeat("x", keyBytes)
		must.Get(s.Write(t.Context(), keys[i], KindPut, putTx(nil)))(t)
	}
	must.Do(t, s.Commits.Barrier(t.Context()))
	discardLeafLog(t, s)
	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), options)

	checkCached := func(scan string) {
		cached := slices.DeleteFunc(slices.Clone(keys), func(k Key) bool { return !s.CachedDigest(k).Known })
		if n := len(cached); n < len(keys)/2 || n*keyBytes > maxStepBytes {
			t.Errorf("the %s has collected %d of %d entries", scan, n, len(keys))
		}
		s.metaCache.evictAll()
	}
	buildAllTrees(t, s)
	checkCached("tree build")
	countUsage(t, s, func() {})
	checkCached("count")
}
