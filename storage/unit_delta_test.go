package storage

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/causal"
)

// deltaPair is a coordinator and a replica.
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

func (p *deltaPair) write(t *testing.T, k Key, change func(*Tx) error) replicatedWrite {
	t.Helper()
	w := &UnitWrite{Key: k, Writer: unitFuncs{change: change}, WantsDelta: true}
	p.coordinator.Preload(w, true)
	p.coordinator.WriteUnit(t.Context(), KindPut, []*UnitWrite{w})
	if w.Commit == nil || w.Commit.Wait(t.Context()) != nil {
		t.Fatalf("the coordinator has skipped %s", k.Key)
	}
	return replicatedWrite{k, must.Get(p.coordinator.Read(t.Context(), k))(t), w.Delta}
}

// install reports whether the replica has stored the write by its delta. It then overwrites the object, as a caller may.
func (p *deltaPair) install(t *testing.T, sent replicatedWrite) bool {
	t.Helper()
	object := must.Get(causal.Decode(sent.object.Append(nil)))(t)
	w := &UnitWrite{Key: sent.key, Delta: sent.delta, Writer: unitFuncs{change: func(tx *Tx) error {
		tx.Join(object)
		return nil
	}}}
	next := &UnitWrite{Key: Key{Bucket: sent.key.Bucket, Key: "skipped"}, Writer: unitFuncs{change: func(*Tx) error {
		return causal.DecodeInto(object, sizedObject(9, 9).Append(nil))
	}}}

	p.replica.Preload(next, false)
	reads := p.replica.Counters.Reads.Load() + p.replica.Counters.Heads.Load()
	p.replica.WriteUnit(t.Context(), KindJoin, []*UnitWrite{w, next})
	if sent.delta != nil && p.replica.Counters.Reads.Load()+p.replica.Counters.Heads.Load() != reads {
		t.Error("the replica has looked up a key that has a delta")
	}
	return w.Commit != nil && w.Commit.Wait(t.Context()) == nil
}

// anyWrite returns a put or delete with a random size and expiry. A put is sometimes concurrent with the stored values.
func anyWrite(r *rand.Rand, policy causal.Policy) func(*Tx) error {
	w := causal.Write{Policy: policy, Generation: 1, Op: causal.OpID{1, byte(r.IntN(20))}, Tombstone: r.IntN(5) == 0}
	if !w.Tombstone {
		w.Value = make([]byte, r.IntN(100))
		w.Expiry = int64(r.IntN(2)) * time.Now().Add(time.Hour).UnixMilli()
	}
	if r.IntN(5) == 0 {
		w.Seen = &causal.Seen{}
	}

	return func(tx *Tx) (err error) {
		w.Dot, w.Stamp, err = tx.NextDot(causal.Context{})
		tx.SetObject(tx.Object().Put(w))
		return err
	}
}

// A replica that installs deltas ends with its coordinator's objects, cached metadata, sizes and Merkle leaves, also after
// a power cut, and logs every change.
func TestDelta_EqualsJoin(t *testing.T) {
	for _, policy := range []causal.Policy{causal.Siblings, causal.LWW} {
		runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
			enableChangeLog(t, p.replica, 2)
			feed := newLogConsumer(2, p.replica.Clock.Now())
			r := rand.New(rand.NewPCG(1, uint64(policy)))

			const writes = 300
			installed := 0
			for range writes {
				k := testKey(r.IntN(10))
				sent := p.write(t, k, anyWrite(r, policy))
				if sent.delta == nil {
					must.Do(t, p.replica.WriteSynced(t.Context(), k, KindJoin, func(tx *Tx) error { tx.Join(sent.object); return nil }))
				} else if p.install(t, sent) {
					installed++
				}

				want, got := p.coordinator.CachedDigest(k), p.replica.CachedDigest(k)
				cached := must.Get(p.replica.ReadMetadata(t.Context(), k))(t)
				if got.Digest != want.Digest || !bytes.Equal(cached.Append(nil), sent.object.Strip().Append(nil)) {
					t.Fatalf("the replica caches %+v, want %+v", cached, sent.object)
				}
				feed.catchUp(t, p.replica)
				if newest := sent.object.Ops[0].Dot; feed.received[newest] == 0 {
					t.Fatalf("%v has no change log record", newest)
				}
			}

			want, _ := p.coordinator.Usage.Sizes()
			got, _ := p.replica.Usage.Sizes()
			if installed < writes/2 || len(want) == 0 || !maps.Equal(got, want) {
				t.Errorf("after %d deltas, the replica counts %v, want %v", installed, got, want)
			}
			checkBuiltTrees(t, openTestStore(t, p.replicaFS.CrashClone(vfs.CrashCloneCfg{}), smallMemTable), testPartitions)
		})
	}
}

// A delta that arrives early, late or twice describes an object that the replica does not have, so its write is skipped.
func TestDelta_ReplicaDiffers(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		k := testKey(1)
		first := p.write(t, k, putTx(encodeUint(1)))
		second := p.write(t, k, putTx(encodeUint(2)))

		for _, step := range []struct {
			name     string
			sent     replicatedWrite
			isStored bool
		}{
			{"early", second, false}, {"in order", first, true}, {"twice", first, false}, {"next", second, true}, {"late", first, false},
		} {
			if got := p.install(t, step.sent); got != step.isStored {
				t.Errorf("%s: stored %v, want %v", step.name, got, step.isStored)
			}
		}
		if got := decodeUint(readValue(t, p.replica, k)); got != 2 {
			t.Errorf("the replica holds %d, want 2", got)
		}
		checkBuiltTrees(t, p.replica, testPartitions)
	})
}

// A replica would store the object of a delta without a merge, so a write that a merge would change gets none.
func TestDelta_OnlyForSuccessor(t *testing.T) {
	runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
		p.write(t, testKey(1), putTx(encodeUint(1)))
		dropsOperations := func(tx *Tx) error {
			next := *tx.Object()
			next.Ops = nil
			tx.SetObject(&next)
			return nil
		}
		if sent := p.write(t, testKey(1), dropsOperations); sent.delta != nil {
			t.Errorf("the write has the delta %x", sent.delta)
		}
	})
}

func FuzzLoadDelta(f *testing.F) {
	f.Add([]byte{})
	f.Add(sizedObject(1, 10).Strip().Append(make([]byte, 8+16+8+1)))
	f.Fuzz(func(t *testing.T, delta []byte) {
		tx := Tx{state: new(PartitionState)}
		if tx.loadDelta(delta, 0, new(causal.Object)) && tx.prevObject.Invariant() != nil {
			t.Errorf("decoded an invalid object: %v", tx.prevObject.Invariant())
		}
	})
}
