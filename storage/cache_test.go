package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// metaCacheModel applies each write to a store, using only cached metadata, and to a map of complete objects.
type metaCacheModel struct {
	store   *Store
	rng     *rand.Rand
	objects map[Key]*causal.Object
}

// Writes that use cached metadata produce the same objects as writes on complete objects, including with concurrent
// siblings, duplicate dots and evictions at any time.
func TestMetaCache_MatchesModel(t *testing.T) {
	for seed := range uint64(2) {
		m := &metaCacheModel{store: openTestStore(t, vfs.NewMem(), Options{CacheBytes: 1 << 20}), rng: rand.New(rand.NewPCG(seed, 0)), objects: map[Key]*causal.Object{}}
		for step := range seeds.Count(t, 1000) {
			k := testKey(m.rng.IntN(5))
			policy := causal.Siblings
			if k == testKey(0) {
				policy = causal.LWW
			}
			before := m.digest(k)
			what := m.step(t, k, policy)
			if now := m.digest(k); now != before && m.store.Same(k, before) {
				t.Fatalf("seed %d, step %d, %s: Same still matches the old digest", seed, step, what)
			}
			read := m.store.Read
			if m.rng.IntN(2) == 0 {
				read = func(ctx context.Context, k Key) (*causal.Object, error) {
					return m.store.ReadCached(ctx, k, m.store.CachedDigest(k))
				}
			}
			got, err := read(t.Context(), k)
			if diff := cmp.Diff(m.objects[k].Append(nil), got.Append(nil)); err != nil || diff != "" {
				t.Fatalf("seed %d, step %d, %s: %v, %s", seed, step, what, err, diff)
			}
		}
		if c := snapshotCounters(m.store); c.cacheHits == 0 || c.reads == 0 {
			t.Errorf("seed %d: %d cache hits and %d disk reads, want some of each", seed, c.cacheHits, c.reads)
		}
		mustPut(t, m.store, testKey(1), encodeUint(1))
		stored, err := m.store.Read(t.Context(), testKey(1))
		if m.objects[testKey(1)] = stored; err != nil || !m.store.Same(testKey(1), m.digest(testKey(1))) {
			t.Errorf("seed %d: the object just written is not cached: %v", seed, err)
		}
		checkTrees(t, m.store)
	}
}

func (m *metaCacheModel) digest(k Key) causal.Digest {
	return m.objects[k].Digest(m.store.Partitions.treeOf(0).secret, k.Bucket, k.Key)
}

func (m *metaCacheModel) step(t *testing.T, k Key, policy causal.Policy) (what string) {
	t.Helper()
	stored := m.objects[k]
	change := func(f func(*Tx) error) {
		if _, err := m.store.Write(t.Context(), k, KindPut, f); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	switch m.rng.IntN(8) {
	case 0:
		m.store.metaCache.evictAll()
		return "a cache flush"
	case 1:
		m.store.Partitions.resetTrees(k.Position(), k.Position())
		buildAllTrees(t, m.store)
		return "a new tree"
	case 2, 3:
		what = "a join"
		other := m.remoteVersion(stored, policy)
		m.objects[k] = causal.Join(stored, other)
		change(func(tx *Tx) error { tx.Join(other); return nil })
	case 4:
		what = "a removal"
		m.objects[k] = nil
		change(func(tx *Tx) error { tx.SetObject(nil); return nil })
	default:
		what = "a put"
		change(func(tx *Tx) error {
			dot, ts, err := tx.NextDot(causal.Context{})
			w := causal.Write{Dot: dot, Stamp: ts, Policy: policy, Generation: 1, Value: encodeUint(m.rng.Uint64())}
			if stored != nil && m.rng.IntN(2) == 0 { // the client has read one of the siblings
				s := stored.Siblings[m.rng.IntN(len(stored.Siblings))]
				w.Seen = &causal.Seen{Context: causal.NewContext(s.Stamp, s.Dot)}
			}
			m.objects[k] = stored.Put(w)
			tx.SetObject(tx.Whole(tx.Metadata().Put(w)))
			return err
		})
	}
	return what
}

// remoteVersion returns an object that another node might send: a new version, a known one, or a different value under
// a known dot.
func (m *metaCacheModel) remoteVersion(stored *causal.Object, policy causal.Policy) *causal.Object {
	w := causal.Write{
		Dot: causal.Dot{Actor: causal.Actor(m.rng.Uint64N(3) + 1), Counter: m.rng.Uint64N(50) + 1}, Stamp: causal.Stamp(m.rng.Uint64N(1 << 62)),
		Policy: policy, Generation: 1, Value: encodeUint(m.rng.Uint64()),
	}
	if stored != nil && m.rng.IntN(2) == 0 {
		s := stored.Siblings[m.rng.IntN(len(stored.Siblings))]
		w.Dot, w.Stamp = s.Dot, s.Stamp
		if m.rng.IntN(2) == 0 {
			w.Value = s.Value
		}
	}
	var none *causal.Object
	return none.Put(w)
}

// Metadata that is too large to cache removes the previous entry, which would otherwise be stale.
func TestMetaCache_OversizedEntryRemovesOld(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: 1})
	mustPut(t, s, testKey(1), encodeUint(1))
	large := causal.Write{Policy: causal.Siblings, Generation: 1, Value: encodeUint(2)}
	for i := range 100 {
		large.Meta = append(large.Meta, causal.Pair{Name: fmt.Sprintf("name-%03d", i), Value: "value"})
	}
	mustWrite(t, s, testKey(1), func(tx *Tx) {
		var err error
		if large.Dot, large.Stamp, err = tx.NextDot(causal.Context{}); err != nil {
			t.Error(err)
		}
		tx.SetObject(tx.Metadata().Put(large))
	})
	mustWrite(t, s, testKey(1), func(tx *Tx) {
		if stored := tx.Metadata(); !slices.Equal(stored.Siblings[0].Meta, large.Meta) {
			t.Errorf("the next write sees %v, want the latest version", stored.Siblings)
		}
	})
}

// A build buffers metadata until it finishes a segment, so it must not buffer large CRDT documents that cannot be
// cached anyway.
func TestMetaCache_BuildSkipsOversizedEntries(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for i, size := range []int{10, 16 << 10} {
		o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Merge, Generation: 1, Value: make([]byte, size)})
		mustWrite(t, s, testKey(i), func(tx *Tx) { tx.SetObject(o) })
		p := testKey(i).Position().Partition(testPartitions)
		tree := s.Partitions.newTree(nil)
		all := segmentRange{p, 0, ring.SegmentsPerPartition - 1}
		it, err := s.Trees.snapshotSegments(t.Context(), all, func() {})
		if err != nil {
			t.Fatal(err)
		}
		_, seen, _, err := s.Trees.scanLeaves(t.Context(), tree, all, it)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := len(seen.bySegment[testKey(i).Position().Segment(testPartitions)]), 1-i; got != want {
			t.Errorf("the build buffered %d entries for an object of %d bytes, want %d", got, size, want)
		}
	}
}

// digestOf returns the digest of k's object on disk.
func digestOf(t *testing.T, s *Store, k Key) causal.Digest {
	t.Helper()
	stored := must.Get(s.Read(t.Context(), k))(t)
	return stored.Digest(s.Partitions.treeOf(k.Position().Partition(testPartitions)).secret, k.Bucket, k.Key)
}

// Cached metadata does not survive a quarantine.
func TestMetaCache_InvalidatedByQuarantine(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	p := testKey(1).Position().Partition(testPartitions)
	digest := digestOf(t, s, testKey(1))
	if !s.Same(testKey(1), digest) {
		t.Fatal("the object just written is not cached")
	}
	quarantinePartition(t, s, p)
	set := moveToQuarantine(t, s, p)
	must.Do(t, s.Quarantine.Lift(t.Context(), set.Set))
	if s.Same(testKey(1), digest) {
		t.Error("Same matches a quarantined object")
	}
	mustWrite(t, s, testKey(1), func(tx *Tx) {
		if head := tx.Metadata(); head != nil {
			t.Errorf("a write sees %v, want nothing", head)
		}
	})
}

// When a tree build finds that an object changed silently on disk, the cached metadata is invalidated.
func TestMetaCache_InvalidatedBySilentCorruption(t *testing.T) {
	s, k := openTestStore(t, vfs.NewMem(), Options{}), testKey(1)
	mustPut(t, s, k, encodeUint(1))
	old := must.Get(s.Read(t.Context(), k))(t)
	buildAllTrees(t, s)
	mustPut(t, s, k, encodeUint(2))
	now := digestOf(t, s, k)
	must.Do(t, s.db.pebble.Set(appendKey(nil, sectionObject, k.Position(), k), old.At(causal.Epoch{}).Append(nil), pebble.Sync))
	buildAllTrees(t, s)
	if s.Same(k, now) {
		t.Error("Same matches a version that the disk has lost")
	}
	mustPut(t, s, k, encodeUint(3))
	buildAllTrees(t, s)
	if n := s.Counters.WrongLeaves.Load(); n != 1 {
		t.Errorf("%d wrong leaves, want 1", n)
	}
}

func TestMetaCache_UnusedAfterFailure(t *testing.T) {
	s, k := openTestStore(t, vfs.NewMem(), Options{}), testKey(1)
	mustPut(t, s, k, encodeUint(1))
	digest := digestOf(t, s, k)
	s.engine.fault.Fail(errors.New("a test"))
	if s.Same(k, digest) {
		t.Error("Same is true on a failed store")
	}
}

// Building a missing tree warms the metadata cache, so that the first write to a key needs no disk read. It does
// not overwrite the entries of newer writes.
func TestMetaCache_WarmedByTreeBuild(t *testing.T) {
	const keys = 500
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	for i := range keys {
		mustPut(t, s, testKey(i), encodeUint(1))
	}
	discardLeafLog(t, s)
	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	mustPut(t, s, testKey(0), encodeUint(2))
	buildAllTrees(t, s)
	for i := range keys {
		want := digestOf(t, s, testKey(i))
		if !s.Same(testKey(i), want) {
			t.Errorf("%v is not cached", testKey(i))
		}
	}
	before := s.Counters.Reads.Load()
	for i := range keys {
		mustPut(t, s, testKey(i), encodeUint(3))
	}
	if reads := s.Counters.Reads.Load() - before; reads != 0 {
		t.Errorf("%d of %d writes read from disk", reads, keys)
	}
	checkTrees(t, s)
}

// Recall returns the last write that was applied before the call, or a later one.
func TestRecall_NeverStale(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	writes := uint64(seeds.Count(t, 500))
	var applied [4]atomic.Uint64 // the last applied write of each key
	var all sync.WaitGroup

	for i := range applied {
		k := testKey(i)
		mustPut(t, s, k, encodeUint(0))
		stop := make(chan struct{})

		all.Go(func() {
			defer close(stop)
			for n := uint64(1); n <= writes; n++ {
				mustPut(t, s, k, encodeUint(n))
				applied[i].Store(n)
				if n%10 == 0 {
					s.metaCache.evictAll() // simulates eviction
				}
			}
		})

		all.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				runtime.Gosched() // let the writers run if GOMAXPROCS is 1
				least := applied[i].Load()
				o, err := s.ReadCached(t.Context(), k, s.CachedDigest(k))
				if err != nil || decodeUint(o.Siblings[0].Value) < least {
					t.Errorf("%v, %v; want %d or a later one", o, err, least)
					return
				}
			}
		})
	}

	all.Wait()
}

// If a write lands between a read from disk and the caching of its result, later reads return that write.
func TestRecall_OverwrittenDuringRead(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	k := testKey(1)
	mustPut(t, s, k, encodeUint(1))
	s.metaCache.evictAll()

	// These are the steps of ReadCached after a miss.
	lookup := s.CachedDigest(k)
	read, raw, err := s.readObject(t.Context(), k, lookup.at)
	must.Do(t, err)
	mustPut(t, s, k, encodeUint(2))
	s.populateCaches(k, &lookup, read, raw)

	o := must.Get(s.ReadCached(t.Context(), k, s.CachedDigest(k)))(t)
	if got := decodeUint(o.Siblings[0].Value); got != 2 {
		t.Errorf("a later read returns %d, want 2", got)
	}
}

// If a write lands between CachedDigest and ReadCached, the new object is not cached under the old digest.
func TestRecall_NotCachedUnderOldDigest(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	before := s.CachedDigest(testKey(1))
	mustPut(t, s, testKey(1), encodeUint(2))
	if o, err := s.ReadCached(t.Context(), testKey(1), before); err != nil || decodeUint(o.Siblings[0].Value) != 2 {
		t.Fatalf("%v, %v", o, err)
	}
	if s.valueCache.Get(uint64(before.pos), before.Digest) != nil {
		t.Error("the second value is cached under the digest of the first")
	}
}

// Only the first Recall of a key reads the disk, even right after a restart.
func TestRecall_SecondReadIsCached(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openTestStore(t, fs, Options{})
	for range 3 {
		o, err := s.ReadCached(t.Context(), testKey(1), s.CachedDigest(testKey(1)))
		if err != nil || decodeUint(o.Siblings[0].Value) != 1 {
			t.Fatalf("%v, %v", o, err)
		}
	}
	if got := snapshotCounters(s); got.reads != 1 || got.cacheHits != 3 {
		t.Errorf("%d disk reads and %d metadata cache hits, want 1 and 3", got.reads, got.cacheHits)
	}
}

// A cached object may have been deleted by a later GC round, so it must carry the epoch from before that round.
func TestRecall_CarriesEarlierEpoch(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	if _, err := s.ReadCached(t.Context(), testKey(1), s.CachedDigest(testKey(1))); err != nil {
		t.Fatal(err)
	}
	m := s.CachedDigest(testKey(1))
	raiseEpochs(t, s, causal.Epoch{Number: 1})
	reads := s.Counters.Reads.Load()
	o, err := s.ReadCached(t.Context(), testKey(1), m)
	if err != nil || o.Epoch != (causal.Epoch{}) || s.Counters.Reads.Load() != reads {
		t.Errorf("%v, epoch %v, after %d reads", err, o.Epoch, s.Counters.Reads.Load()-reads)
	}
}

// An overwrite replaces the cached value. If it cannot, the cache still holds the old version, and must not serve it.
func TestValueCache_ServesOnlyCurrentVersion(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: 16 << 20})
	k := testKey(1)

	for version, tc := range []struct {
		name  string
		size  int
		reads int64
	}{
		{"new key", 10 << 10, 1},
		{"larger value", 11 << 10, 0},
		{"smaller value", 9 << 10, 0},
		{"value too large to cache", 100 << 10, 3},
		{"small value again", 10 << 10, 0},
	} {
		want := bytes.Repeat([]byte{byte(version)}, tc.size)
		mustPut(t, s, k, want)

		before := s.Counters.Reads.Load()
		for range 3 {
			o := must.Get(s.ReadCached(t.Context(), k, s.CachedDigest(k)))(t)
			if got := o.Siblings[0].Value; !bytes.Equal(got, want) {
				t.Fatalf("read version %d after writing version %d", got[0], version)
			}
		}
		if reads := s.Counters.Reads.Load() - before; reads != tc.reads {
			t.Errorf("%s: three gets read Pebble %d times, want %d", tc.name, reads, tc.reads)
		}
	}
}

// After a crash, the scan that counts the buckets' sizes also fills the metadata cache.
func TestMetaCache_WarmedAfterCrash(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		const keys = 100
		digests := make([]causal.Digest, keys)
		for i := range keys {
			mustPut(t, s, testKey(i), encodeUint(uint64(i)))
			digests[i] = s.CachedDigest(testKey(i)).Digest
		}

		s = crashed(t, s, fs)
		if s.CachedDigest(testKey(0)).Known {
			t.Fatal("the metadata cache survived the crash")
		}
		countUsage(t, s, func() {})

		for i := range keys {
			if m := s.CachedDigest(testKey(i)); !m.Known || m.Digest != digests[i] {
				t.Errorf("key %d: cached %v with digest %x, want %x", i, m.Known, m.Digest, digests[i])
			}
		}
	})
}

// Metadata from a scan is not cached if the key was written after the scan's snapshot.
func TestMetaCache_WarmingSkipsWrittenSegments(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	k := testKey(1)
	mustPut(t, s, k, encodeUint(1))
	segment := k.Position().Segment(testPartitions)
	warmer := s.Trees.newCacheWarmer(segmentRange{k.Position().Partition(testPartitions), segment, segment})
	warmer.add(segment, Record{k, k.Position(), must.Get(s.Read(t.Context(), k))(t)}, 100)

	mustPut(t, s, k, encodeUint(2))
	s.metaCache.evictAll() // as if the new version's metadata had been evicted
	warmer.finish()

	if s.CachedDigest(k).Known {
		t.Error("the metadata of the old version was cached")
	}
}

// evictAll removes all entries, so that the next access to any key reads the disk.
func (c *metaCache) evictAll() {
	var names [][]byte
	c.cache.ForEach(func(name, _ []byte) { names = append(names, bytes.Clone(name)) })
	for _, name := range names {
		c.cache.Remove(name)
	}
}
