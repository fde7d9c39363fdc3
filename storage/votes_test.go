package storage

import (
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/causal"
)

const testAcceptor = 7

// acceptedObject returns a linearizable object that records the vote of testAcceptor.
func acceptedObject(b causal.Stamp) *causal.Object {
	write := causal.Write{Dot: causal.Dot{Actor: 5, Counter: uint64(b)}, Stamp: b, Value: encodeUint(7), Policy: causal.LWW, Generation: 1}
	return (*causal.Object)(nil).Put(write).WithRegister(causal.RegisterState{Ballot: b, Acceptor: testAcceptor})
}

func storeVote(t *testing.T, s *Store, k Key, o *causal.Object) {
	t.Helper()
	must.Do(t, s.WriteSynced(t.Context(), k, KindPut, func(tx *Tx) error {
		tx.SetObject(o)
		return nil
	}))
}

// No path by which a store receives a copy stores the vote in it, and none changes the copy's digest or the caller's
// object.
func TestVotes_RemovedFromReceivedCopies(t *testing.T) {
	for name, receive := range map[string]func(*testing.T, *deltaPair, Record){
		"join": func(t *testing.T, p *deltaPair, r Record) {
			must.Do(t, p.replica.WriteSynced(t.Context(), r.Key, KindRepair, func(tx *Tx) error {
				tx.Join(r.Object)
				return nil
			}))
		},
		"delta": func(t *testing.T, p *deltaPair, r Record) {
			sent := p.write(t, r.Key, func(tx *Tx) error {
				tx.SetObject(r.Object)
				return nil
			})
			if sent.delta == nil || !p.install(t, sent) {
				t.Fatal("the write was not stored by its delta")
			}
		},
		"merge": func(t *testing.T, p *deltaPair, r Record) {
			storeVote(t, p.replica, r.Key, acceptedObject(1))
			must.Get(p.replica.Merge(t.Context(), []Record{r}, mergeAll))(t)
		},
		"ingestion": func(t *testing.T, p *deltaPair, r Record) {
			records := remoteRecords(partitionOf(r.Key), 1000, 5)
			for i := range records {
				records[i].Object = r.Object
			}
			must.Get(p.replica.Merge(t.Context(), records, mergeAll))(t)
			if ingested := int(p.replica.Counters.Ingested.Load()); ingested != len(records) {
				t.Fatalf("%d of %d objects were ingested", ingested, len(records))
			}
		},
		"rebuild": func(t *testing.T, p *deltaPair, r Record) {
			must.Do(t, p.replica.db.pebble.Set(appendKey(nil, sectionObject, r.Position, r.Key), []byte{0}, pebble.Sync))
			if _, err := p.replica.Read(t.Context(), r.Key); err == nil {
				t.Fatal("the key is not corrupt")
			}
			repairAll(t, p.replica, []Record{r})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithDeltaPair(t, func(t *testing.T, p *deltaPair) {
				k, sent := testKey(1), acceptedObject(2)
				receive(t, p, Record{k, k.Position(), sent})

				stored := must.Get(p.replica.Read(t.Context(), k))(t)
				if stored.Ballot() != sent.Ballot() || stored.Register.Acceptor != 0 {
					t.Errorf("stored %+v, want the ballot %d without a vote", stored.Register, sent.Ballot())
				}
				if stored.Digest(nil, k.Bucket, k.Key) != sent.Digest(nil, k.Bucket, k.Key) {
					t.Error("the digest has changed")
				}
				if sent.Register.Acceptor != testAcceptor {
					t.Error("the caller's object was modified")
				}
				buildAllTrees(t, p.replica)
				checkTrees(t, p.replica)
			})
		})
	}
}

// Repair with the same proposal or an older one keeps the store's own vote, or every repair would cost a read an fsync.
func TestVotes_OwnVoteSurvivesRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, k := openTestStore(t, vfs.NewMem(), Options{}), testKey(1)
		storeVote(t, s, k, acceptedObject(2))

		records := []Record{{k, k.Position(), acceptedObject(1)}, {k, k.Position(), acceptedObject(2)}}
		if changed := must.Get(s.Merge(t.Context(), records, mergeAll))(t); changed != 0 {
			t.Errorf("%d objects have changed", changed)
		}
		if stored := must.Get(s.Read(t.Context(), k))(t); stored.Register.Acceptor != testAcceptor {
			t.Errorf("stored %+v, want the vote", stored.Register)
		}
	})
}

// A read that races with the withdrawal of a vote does not bring the vote back through the caches, although the
// object's digest and Merkle leaf stay the same.
func TestVotes_WithdrawnDuringRead(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	k, accepted := testKey(0), acceptedObject(1)
	storeVote(t, s, k, accepted)

	// These are the steps of ReadCached after a miss.
	lookup := s.CachedDigest(k)
	read, raw, err := s.readObject(t.Context(), k, lookup.at)
	must.Do(t, err)
	storeVote(t, s, k, accepted.WithoutVote())
	s.populateCaches(k, &lookup, read, raw)

	if o := must.Get(s.ReadCached(t.Context(), k, s.CachedDigest(k)))(t); o.Register.Acceptor != 0 {
		t.Errorf("a later read returns the vote of node %d", o.Register.Acceptor)
	}
}
