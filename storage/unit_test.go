package storage

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/internal/disk"
)

// testUnit is a unit whose writes must all become durable if they are stored.
type testUnit struct {
	writes  []*UnitWrite
	pending sync.WaitGroup
}

// unitFuncs is a UnitWriter. onDone may be nil.
type unitFuncs struct {
	change func(*Tx) error
	onDone func(error)
}

func (f unitFuncs) Change(tx *Tx) error { return f.change(tx) }

func (f unitFuncs) OnDone(err error) {
	if f.onDone != nil {
		f.onDone(err)
	}
}

func (u *testUnit) add(t *testing.T, s *Store, k Key, change func(*Tx) error) *UnitWrite {
	w := &UnitWrite{Key: k, Writer: unitFuncs{change, func(err error) {
		if err != nil {
			t.Errorf("%s: %v", k.Key, err)
		}
		u.pending.Done()
	}}}
	s.Preload(w, false)
	u.writes = append(u.writes, w)
	return w
}

// write returns the number of stored writes, once they are durable.
func (u *testUnit) write(t *testing.T, s *Store) (stored int) {
	u.pending.Add(len(u.writes))
	s.WriteUnit(t.Context(), KindPut, u.writes)
	for _, w := range u.writes {
		if w.Commit == nil {
			u.pending.Done()
		} else {
			stored++
		}
	}
	u.pending.Wait()
	return stored
}

// Old and new keys, some of which share a key lock, take a few commits. The values, the change log and the Merkle trees
// survive a power cut after the callbacks.
func TestWriteUnit_SharesCommits(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, fs *vfs.MemFS) {
		const first, count = 50, 128
		enableChangeLog(t, s, 2)
		feed := newLogConsumer(2, s.Clock.Now())
		var u testUnit
		locks := map[ring.Segment]bool{}
		for i := first; i < first+count; i++ {
			u.add(t, s, testKey(i), putTx(encodeUint(2)))
			locks[testKey(i).Position().Segment(testPartitions)] = true
		}
		if len(locks) == count {
			t.Fatal("no two keys share a lock")
		}

		stored := u.write(t, s)
		commits := map[*Commit]bool{}
		for _, w := range u.writes {
			commits[w.Commit] = true
		}
		if stored != count || len(commits) > 3 {
			t.Fatalf("%d of %d writes are stored, in %d commits", stored, count, len(commits))
		}

		restarted := openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), smallMemTable)
		checkBuiltTrees(t, restarted, testPartitions)
		feed.catchUp(t, s)
		for _, w := range u.writes {
			if got := decodeUint(readValue(t, restarted, w.Key)); got != 2 {
				t.Errorf("%s holds %d after a crash", w.Key.Key, got)
			}
			if n := feed.received[dotOf(t, s, w.Key)]; n != 1 {
				t.Errorf("%s has %d change log records", w.Key.Key, n)
			}
		}
	})
}

// A write that fails, changes nothing or would block is skipped without affecting the others, and without a disk read.
func TestWriteUnit_SkipsWrites(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		put := putTx(encodeUint(2))
		var u testUnit
		u.add(t, s, testKey(1), func(tx *Tx) error { return errors.Join(put(tx), errors.New("a test")) })
		u.add(t, s, testKey(2), func(*Tx) error { return nil })
		u.add(t, s, testKey(3), func(tx *Tx) error { tx.Hint(); return put(tx) })
		u.add(t, s, testKey(4), put)
		u.add(t, s, Key{}, put)
		good := u.add(t, s, testKey(5), put)

		lock := s.Partitions.locks[testKey(4).Position().Segment(testPartitions)]
		must.Do(t, lock.acquire(t.Context(), s.engine.fault))
		reads := s.Counters.Reads.Load()
		stored := u.write(t, s)
		lock.release()
		if reads = s.Counters.Reads.Load() - reads; stored != 1 || good.Commit == nil || reads != 0 {
			t.Errorf("%d writes are stored after %d reads, want only the last and no read", stored, reads)
		}

		for i := 1; i <= 4; i++ {
			if got := decodeUint(readValue(t, s, testKey(i))); got != 1 {
				t.Errorf("the skipped key %d holds %d", i, got)
			}
			mustPut(t, s, testKey(i), encodeUint(3)) // needs the key lock
		}
	})
}

// A write whose key lock is busy for a moment stays in its unit, because alone it would repeat its lookup and lose its
// delta. Meanwhile, the unit holds no lock.
func TestWriteUnit_WaitsForBusyLock(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		var u testUnit
		u.add(t, s, testKey(1), putTx(encodeUint(2)))
		u.add(t, s, testKey(2), putTx(encodeUint(2)))
		lock := s.Partitions.locks[testKey(2).Position().Segment(testPartitions)]
		must.Do(t, lock.acquire(t.Context(), s.engine.fault))

		stored := make(chan int)
		go func() { stored <- u.write(t, s) }()
		time.Sleep(time.Millisecond)
		mustPut(t, s, testKey(1), encodeUint(3))
		lock.release()

		if n := <-stored; n != 2 {
			t.Errorf("%d of 2 writes are stored", n)
		}
	})
}

// A write that comes between Preload and WriteUnit is not overwritten unseen.
func TestWriteUnit_StalePreload(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		var seen *causal.Object
		var u testUnit
		w := u.add(t, s, testKey(100), func(tx *Tx) error {
			seen = tx.Metadata()
			return putTx(encodeUint(2))(tx)
		})
		if w.preloaded == nil {
			t.Fatal("a new key was not preloaded")
		}

		mustPut(t, s, w.Key, encodeUint(1))
		if u.write(t, s) != 1 || seen == nil {
			t.Error("the unit has not seen the write that followed its preload")
		}
		checkBuiltTrees(t, s, testPartitions)
	})
}

// A write that is rejected after it has joined the unit's batch is not committed with the others.
func TestWriteUnit_LowOnSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		space := &fakeSpace{}
		space.free.Store(1000)
		s := openWithSpace(t, space, vfs.NewMem(), -1)
		must.Do(t, s.WriteSynced(t.Context(), testKey(1), KindJoin, setObjectTx(1, 100)))
		space.free.Store(10)
		refreshSpace(t, s, disk.SpaceFull)

		shrinks := &UnitWrite{Key: testKey(1), Writer: unitFuncs{change: setObjectTx(2, 10)}}
		grows := &UnitWrite{Key: testKey(2), Writer: unitFuncs{change: setObjectTx(1, 100)}}
		s.Preload(grows, false)
		s.WriteUnit(t.Context(), KindJoin, []*UnitWrite{grows, shrinks})
		if shrinks.Commit == nil || shrinks.Commit.Wait(t.Context()) != nil {
			t.Fatal("a full disk has rejected a write that frees space")
		}

		if stored := must.Get(s.Read(t.Context(), grows.Key))(t); stored != nil || grows.Commit != nil {
			t.Errorf("a full disk has accepted %+v", stored)
		}
	})
}
