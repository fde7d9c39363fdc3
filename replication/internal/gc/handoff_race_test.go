package gc

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// handOff deletes the member's hint or leftover object, and returns the copy that it has read before.
func (m *testMember) handOff(t *testing.T, k placedKey) *causal.Object {
	t.Helper()
	inFlight := m.Read(k.key)
	if hint := must.Get(m.Store.ReadHint(t.Context(), k.key))(t); hint != nil {
		inFlight = hint.Object
	}

	must.Do(t, m.Store.WriteSynced(t.Context(), k.key, storage.KindDelete, func(tx *storage.Tx) error {
		tx.SetHint(nil)
		tx.Purge(nil)
		return nil
	}))
	return inFlight
}

// beforeRaise calls hook with the round's epoch before the member receives its request to raise.
func (c *testCluster) beforeRaise(m *testMember, hook func(causal.Epoch) error) {
	c.intercept(func(to ring.NodeID, req roundRequest) error {
		if to == m.ID && req.Kind == kindRaise {
			return hook(req.Parts[0].Epoch)
		}
		return nil
	})
}

// A fallback reads its copy of a deleted value under the round's epoch, and has handed it off by the time that it looks for
// leftovers. That epoch does not invalidate what it has read, so the tombstone must stay.
func TestRound_HandoffDuringRaiseResurrectsNothing(t *testing.T) {
	deletedValue := oldObject(1, "deleted")
	for name, arrange := range map[string]func(t *testing.T, c *testCluster, k placedKey, handOff func()){
		"hint": func(t *testing.T, _ *testCluster, k placedKey, handOff func()) {
			k.other.storeObject(t, k, deletedValue, true)
			k.other.afterRaise = handOff
		},
		"hint that arrives after the prepare step": func(t *testing.T, c *testCluster, k placedKey, handOff func()) {
			c.beforeRaise(k.other, func(causal.Epoch) error {
				k.other.storeObject(t, k, deletedValue, true)
				return nil
			})
			k.other.afterRaise = handOff
		},
		"leftover object": func(t *testing.T, _ *testCluster, k placedKey, handOff func()) {
			k.other.storeObject(t, k, deletedValue, false)
			k.other.afterRaise = handOff
		},
		"hint that arrives while the raise waits for the store": func(t *testing.T, c *testCluster, k placedKey, handOff func()) {
			storeLate := func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				time.Sleep(time.Second)
				k.other.storeObject(t, k, deletedValue, true)
				return e, false
			}
			c.beforeRaise(k.other, func(causal.Epoch) error {
				go func() { must.Do(t, k.other.Store.Epochs.Change(t.Context(), []ring.Partition{k.partition}, storeLate)) }()
				time.Sleep(time.Millisecond)
				return nil
			})
			k.other.afterRaise = handOff
		},
		"epoch adopted from another member": func(t *testing.T, c *testCluster, k placedKey, handOff func()) {
			k.other.storeObject(t, k, deletedValue, true)
			c.beforeRaise(k.other, func(epoch causal.Epoch) error {
				defer handOff()
				return k.other.raiseTo(t, k, epoch)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(longAgo.Time().Add(time.Hour)))
				c := newCluster(t)
				k := c.defaultKey()
				leader := k.replicas[0]
				k.storeOnReplicas(t, causal.Join(deletedValue, tombstoneObject(2)))

				var inFlight *causal.Object
				arrange(t, c, k, func() { inFlight = k.other.handOff(t, k) })
				must.Do(t, leader.runPass())
				if inFlight == nil {
					t.Fatal("the fallback has handed off nothing")
				}

				// The copy arrives after the round.
				err := leader.Store.WriteSynced(t.Context(), k.key, storage.KindRepair, func(tx *storage.Tx) error {
					tx.Join(inFlight)
					return nil
				})
				if !errors.Is(err, storage.ErrEpoch) {
					must.Do(t, err)
				}
				if o := leader.Read(k.key); o != nil && !IsDead(o, 0) {
					t.Fatal("the deleted value is back")
				}

				// The next round finds nothing in its way.
				k.other.afterRaise = nil
				c.intercept(func(ring.NodeID, roundRequest) error { return nil })
				must.Do(t, leader.runPass())
				if leader.hasKey(t, k) {
					t.Errorf("the next round has not purged the key: %+v", leader.Report())
				}
			})
		})
	}
}

// The check before the raise needs no disk read, which would let the writes of faster members overtake the raise.
func TestRound_PrepareChecksForLeftovers(t *testing.T) {
	c := newCluster(t)
	k := c.defaultKey()
	k.storeOnReplicas(t, tombstoneObject(1))

	var cleanAt any
	c.beforeRaise(k.other, func(causal.Epoch) error {
		cleanAt, _ = k.other.cleanAt.Load(k.partition)
		return nil
	})
	must.Do(t, k.replicas[0].runPass())

	if want := (leftoverVersion{state: k.other.ClusterState().Version}); cleanAt != want {
		t.Errorf("the prepare step has cached %+v, want %+v", cleanAt, want)
	}
}
