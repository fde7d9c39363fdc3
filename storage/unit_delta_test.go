package storage

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/storage/causal"
)

// deltaPair is a coordinator and a replica whose metadata caches are empty before each write.
type deltaPair struct {
	coordinator, replica *Store
	replicaFS            *vfs.MemFS
}

// replicatedWrite is what a coordinator sends for a write of a unit.
type replicatedWrite struct {
	key    Key
	object *causal.Object
	delta  []byte
}

func runWithDeltaPair(t *testing.T, f func(t *testing.T, p *deltaPair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &deltaPair{replicaFS: vfs.NewCrashableMem()}
		p.coordinator = openTestStore(t, vfs.NewMem(), smallMemTable)
		p.replica = openTestStore(t, p.replicaFS, smallMemTable)
		f(t, p)
	})
}

// writeUncached runs w as a unit, and returns the number of lookups that it took.
func writeUncached(t *testing.T, s *Store, w *UnitWrite) (lookups int64) {
	t.Helper()
	s.metaCache.cache.Clear()
	before := s.Counters.Reads.Load()
	s.Preload(w, false)
	s.WriteUnit(t.Context(), KindJoin, []*UnitWrite{w})
	if w.Commit != nil {
		must.Do(t, w.Commit.Wait(t.Context()))
	}
	return s.Counters.Reads.Load() - before
}

func (p *deltaPair) put(t *testing.T, k Key, value uint64) replicatedWrite {
	t.Helper()
	w := &UnitWrite{Key: k, Change: putTx(encodeUint(value))}
	writeUncached(t, p.coordinator, w)
	return replicatedWrite{k, must.Get(p.coordinator.Read(t.Context(), k))(t), w.AppendDelta(nil)}
}

func (p *deltaPair) deliver(t *testing.T, sent replicatedWrite) (lookups int64) {
	t.Helper()
	join := func(tx *Tx) error {
		tx.Join(sent.object)
		return nil
	}
	return writeUncached(t, p.replica, &UnitWrite{Key: sent.key, Change: join, Delta: sent.delta})
}

// A delta replaces the lookup of a new and of an old key. The replica's change log and Merkle tree are right, also after
// a power cut.
func TestDelta_EqualsLookup(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		enableChangeLog(t, p.replica, 2)
		feed := newLogConsumer(2, p.replica.Clock.Now())
		k := testKey(1)

		for value := range uint64(3) {
			if lookups := p.deliver(t, p.put(t, k, value)); lookups != 0 {
				t.Errorf("write %d took %d lookups on the replica", value, lookups)
			}
			feed.catchUp(t, p.replica)
			if n := feed.received[dotOf(t, p.replica, k)]; n != 1 {
				t.Errorf("write %d has %d change log records", value, n)
			}
		}

		restarted := openTestStore(t, p.replicaFS.CrashClone(vfs.CrashCloneCfg{}), smallMemTable)
		checkBuiltTrees(t, restarted, testPartitions)
		if got := decodeUint(readValue(t, restarted, k)); got != 2 {
			t.Errorf("the replica holds %d after a crash", got)
		}
	})
}

// A delta that arrives early, late or twice describes an object that the replica does not have, so it is ignored.
func TestDelta_ReplicaDiffers(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		k := testKey(1)
		first := p.put(t, k, 1)
		second := p.put(t, k, 2)

		for i, sent := range []replicatedWrite{second, first, second} {
			lookups := p.deliver(t, sent)
			if got := decodeUint(readValue(t, p.replica, k)); got != 2 || lookups != 1 {
				t.Errorf("after delivery %d and %d lookups, the replica holds %d", i, lookups, got)
			}
		}
		checkBuiltTrees(t, p.replica, testPartitions)
	})
}

// A replica ignores a delta that has any byte changed or is cut short.
func TestDelta_Damaged(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		k := testKey(1)
		p.deliver(t, p.put(t, k, 1))
		delta := p.put(t, k, 2).delta
		p.replica.metaCache.cache.Clear()

		isUsed := func(delta []byte) bool { return !p.replica.Preload(&UnitWrite{Key: k, Delta: delta}, false) }
		if !isUsed(delta) {
			t.Fatal("the intact delta is not used")
		}
		for i := range delta {
			changed := slices.Clone(delta)
			changed[i]++
			if isUsed(changed) || isUsed(delta[:i]) {
				t.Errorf("the delta is used although it is damaged at byte %d", i)
			}
		}
	})
}

func FuzzDecodeDelta(f *testing.F) {
	f.Add([]byte{})
	f.Add(sizedObject(1, 10).Strip().Append(make([]byte, 16+1)))
	f.Fuzz(func(t *testing.T, described []byte) {
		delta := append(make([]byte, 8), described...)
		p := decodeDelta(delta, leafVersion{hash: xxhash.Sum64(described)})
		if p != nil && p.object.Invariant() != nil {
			t.Errorf("decoded an invalid object: %v", p.object.Invariant())
		}
	})
}
