package storage

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/causal"
)

// The first put of a key looks up an absent key. That uses the last level's Bloom filters if they fit in the block
// cache, and bypasses them otherwise.
func TestLookup_UsesFiltersThatFitInCache(t *testing.T) {
	must.SkipUnlessLong(t)
	const keys = 2000
	for name, test := range map[string]struct {
		cache int64
		large bool
	}{
		"filters fit":       {64 << 10, false},
		"filters too large": {keys, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: test.cache})
			for i := range keys {
				mustPut(t, s, testKey(i), encodeUint(uint64(i)))
			}
			must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
			for { // Pebble collects sstable statistics asynchronously
				must.Do(t, s.db.checkFilterSize())
				if levels, err := s.db.pebble.SSTables(); err != nil || levels[6][0].TableStats.NumEntries > 0 && s.db.bloom.tooLarge.Load() == test.large {
					break
				}
			}
			before := s.db.pebble.Metrics().Filter.Hits
			for i := range keys {
				must.Get(s.Write(t.Context(), testKey(keys+i), KindRepair, func(tx *Tx) error {
					if o := tx.Object(); o != nil {
						t.Errorf("an absent key has %v", o)
					}
					return nil
				}))(t)
			}
			excluded := s.db.pebble.Metrics().Filter.Hits - before
			if test.large && excluded != 0 || !test.large && excluded < keys*95/100 {
				t.Errorf("filters excluded %d of %d lookups", excluded, keys)
			}
		})
	}
}

// Reading an absent key loads no data block, with or without a memory budget.
func TestLookup_ReadOfAbsentKeyUsesFilters(t *testing.T) {
	const keys = 300
	fs, _ := compactedFS(t, keys)
	s := openTestStore(t, fs, Options{})
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	for _, ctx := range []context.Context{t.Context(), WithMemoryBudget(t.Context(), &recordingRoom{})} {
		before := s.db.pebble.Metrics().Filter.Hits
		for i := range keys {
			if o, err := s.Read(ctx, testKey(keys+i)); o != nil || err != nil {
				t.Fatalf("absent key: %v, %v", o, err)
			}
		}
		if excluded := s.db.pebble.Metrics().Filter.Hits - before; excluded < keys*95/100 {
			t.Errorf("filters excluded %d of %d reads", excluded, keys)
		}
	}
}

// A key whose newest version is readable can be overwritten, even if an older level is corrupt.
func TestLookup_IgnoresCorruptOlderLevel(t *testing.T) {
	const keys = 300
	fs, _ := compactedFS(t, keys)
	s := openTestStore(t, fs, Options{})
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	below := newestTable(t, fs)
	for i := range keys {
		mustPut(t, s, testKey(i), encodeUint(2))
	}
	must.Do(t, s.Close())
	corruptByte(t, fs, below, 0.4)
	s = openTestStore(t, fs, Options{})
	s.metaCache.evictAll() // force each write to read from disk
	for i := range keys {
		s.db.bloom.hits = [len(s.db.bloom.hits)]hitCounter{} // force the iterator path, which reads every level
		mustPut(t, s, testKey(i), encodeUint(3))
	}
	if len(s.Repair.Corruptions()) == 0 {
		t.Error("no read reached the corrupt block")
	}
}

// Lookups in a bucket whose keys mostly exist switch to Get, while an import into another bucket keeps using the Bloom
// filters.
func TestLookup_SkipsFiltersForExistingKeys(t *testing.T) {
	must.SkipUnlessLong(t)
	const keys = 2000
	s := openTestStore(t, vfs.NewMem(), Options{})
	for i := range keys {
		mustPut(t, s, testKey(i), encodeUint(1))
	}
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	lookup := func(k Key, exists bool) {
		raw, err := s.db.getLikelyAbsent(appendKey(nil, sectionObject, k.Position(), k))
		if err != nil || (raw != nil) != exists {
			t.Errorf("%v: %d bytes, %v; want found=%v", k, len(raw), err, exists)
		}
	}
	filters := func(do func(i int)) (excluded, notExcluded int64) {
		before := s.db.pebble.Metrics().Filter
		for i := range keys {
			do(i)
		}
		after := s.db.pebble.Metrics().Filter
		return after.Hits - before.Hits, after.Misses - before.Misses
	}
	excluded, notExcluded := filters(func(i int) {
		lookup(testKey(i), true)
		lookup(Key{Bucket: "imported", Key: testKey(i).Key}, false)
	})
	if excluded < keys*95/100 || notExcluded > keys*5/100 {
		t.Errorf("filters excluded %d of %d imported keys, and were consulted %d times without excluding a key", excluded, keys, notExcluded)
	}
	if excluded, _ := filters(func(i int) { lookup(testKey(keys+i), false) }); excluded < keys*90/100 {
		t.Errorf("filters excluded %d of %d new keys after the workload changed", excluded, keys)
	}
}

// recordingRoom is a Room that records the requested sizes and returns err.
type recordingRoom struct {
	requested []int64
	err       error
}

func (r *recordingRoom) Await(_ context.Context, bytes int64) error {
	r.requested = append(r.requested, bytes)
	return r.err
}

var errNoBudget = errors.New("crowded")

// Reading a large object reserves memory first, even if its size is not cached after a restart. Reading a small one
// does not.
func TestLargeObject_ReadReservesMemory(t *testing.T) {
	fs, large := vfs.NewMem(), make([]byte, largeObjectBytes)
	for _, when := range []string{"just written", "after reopening", "size cached"} {
		t.Run(when, func(t *testing.T) {
			s := openTestStore(t, fs, Options{})
			if when == "just written" {
				mustPut(t, s, testKey(1), large)
				mustPut(t, s, testKey(2), large[:largeObjectBytes/2])
			}
			for range 2 {
				none := &recordingRoom{err: errNoBudget}
				if o, err := s.Read(WithMemoryBudget(t.Context(), none), testKey(1)); o != nil || !errors.Is(err, errNoBudget) || len(none.requested) != 1 {
					t.Errorf("budget exhausted: %v, %v, requested %v", o, err, none.requested)
				}
			}
			some := &recordingRoom{}
			o, err := s.Read(WithMemoryBudget(t.Context(), some), testKey(1))
			if err != nil || len(o.Siblings[0].Value) != len(large) || len(some.requested) != 1 || some.requested[0] < largeObjectBytes {
				t.Errorf("budget available: %v, requested %v", err, some.requested)
			}
			if o, err := s.Read(WithMemoryBudget(t.Context(), &recordingRoom{err: errNoBudget}), testKey(2)); err != nil || o == nil {
				t.Errorf("small object: %v, %v", o, err)
			}
			must.Do(t, s.Close())
		})
	}
}

// When many reads of unknown size are in flight, large blocks are loaded one at a time, and reads of small blocks do
// not wait for them.
func TestLargeObject_BlocksLoadedSerially(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	large := make([]byte, 2<<20)
	for i := range large {
		large[i] = byte(i * i >> 8)
	}
	for i := range 100 {
		mustPut(t, s, testKey(i), encodeUint(uint64(i)))
	}
	mustPut(t, s, testKey(100), large)
	must.Do(t, s.Close())

	s = openTestStore(t, fs, Options{})
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))

	s.db.loads.unsized.Add(maxUnsizedReads)
	s.db.loads.largeSem <- struct{}{}
	ctx, cancel := context.WithCancel(t.Context())
	room := &recordingRoom{}
	read := make(chan error)
	go func() {
		_, err := s.Read(WithMemoryBudget(ctx, room), testKey(100))
		read <- err
	}()

	passed := 0
	for i := range 100 {
		// Skip the keys that share a block with the large object.
		if blocks, err := s.db.pebble.EstimateDiskUsage(objectKey(testKey(i)), objectKey(testKey(i))); err != nil || blocks > maxSmallBlockBytes {
			continue
		}
		if o, err := s.Read(WithMemoryBudget(ctx, room), testKey(i)); err != nil || o == nil {
			t.Errorf("small: %v, %v", o, err)
		}
		passed++
	}

	cancel()
	if err := <-read; !errors.Is(err, context.Canceled) || passed < 50 {
		t.Errorf("large read: %v; %d small reads finished meanwhile", err, passed)
	}

	<-s.db.loads.largeSem
	room.requested = nil // the cancelled read may have reserved memory too
	if _, err := s.Read(WithMemoryBudget(t.Context(), room), testKey(100)); err != nil || len(room.requested) != 1 {
		t.Errorf("large read after the semaphore was released: %v, requested %v", err, room.requested)
	}
}

func objectKey(k Key) []byte { return appendKey(nil, sectionObject, k.Position(), k) }

// Pebble keeps a large batch in memory until it is flushed, and stalls all writers if there are too many. Concurrent
// large writes must queue behind each other instead.
func TestLargeObject_WritesCauseNoStall(t *testing.T) {
	must.SkipUnlessLong(t)
	s := openTestStore(t, vfs.NewMem(), Options{})
	var puts sync.WaitGroup
	for i := range 8 {
		puts.Go(func() {
			if err := syncPut(t.Context(), s, testKey(i), incompressible(4<<20)); err != nil {
				t.Error(err)
			}
		})
	}
	puts.Wait()
	if stalls := s.Counters.Stalls.Load(); stalls > 0 {
		t.Errorf("writes stalled %d times", stalls)
	}
}

// A large value is copied into its batch only once. The batch's size must also not carry over to the next small write
// through Pebble's batch pool.
func TestLargeObject_BatchAllocatedOnce(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for _, size := range []int{100, 8 << 20, 100} {
		o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Value: incompressible(size), Policy: causal.Siblings, Generation: 1})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		b := s.db.newBatch(o)
		stored, err := encodeObject(b, []byte("key"), o)
		runtime.ReadMemStats(&after)
		if err != nil || stored < size {
			t.Errorf("%d bytes stored of %d, %v", stored, size, err)
		}
		if taken := after.TotalAlloc - before.TotalAlloc; taken > uint64(size*5/4+maxEncodeBuf) {
			t.Errorf("allocated %d bytes for a value of %d", taken, size)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}
}
