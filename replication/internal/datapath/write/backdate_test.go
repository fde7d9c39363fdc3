//go:build long

package write

import (
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// For every order of a tombstone, a GC floor, the Backdate and an unseen put, a backdated create replaces the tombstone, loses
// against the put if that follows the other three, and is dated no later than an ordinary create.
func TestBackdate_EveryOrder(t *testing.T) {
	const now = 5 // in seconds; 0 stands for no tombstone or floor
	stamp := func(seconds int) causal.Stamp { return causal.StampOf(time.Unix(int64(seconds), 0)) }
	version := func(actor causal.Actor, seconds int) causal.Write {
		return causal.Write{Dot: causal.Dot{Actor: actor, Counter: 1}, Op: causal.OpID{byte(actor)}, Stamp: stamp(seconds), Policy: causal.LWW, Tombstone: actor == 1}
	}

	for deleted := range now {
		var current *causal.Object
		if deleted > 0 {
			current = current.Put(version(1, deleted))
		}

		for floor := range now {
			for backdate := -1; backdate <= now+1; backdate++ {
				create := version(2, now)
				req := &writeRequest{opID: create.Op, options: request.WriteOptions{Backdate: time.Unix(int64(backdate), 0)}}
				m := mutation{req: req, epoch: causal.Epoch{Number: uint64(stamp(floor))}}
				created := current.Put(create)
				m.backdate(current, created)

				value := causal.Join(current, created).Siblings[0]
				if value.Op != create.Op || value.Stamp <= stamp(floor) || created.Invariant() != nil || created.MaxStamp() != create.Stamp {
					t.Fatalf("delete at %d, floor %d, backdate %d: got %+v", deleted, floor, backdate, created)
				}
				for put := max(deleted, floor, backdate) + 1; put <= now+2; put++ {
					if winner := causal.Join(created, current.Put(version(3, put))).Siblings[0]; winner.Op == create.Op {
						t.Fatalf("delete at %d, floor %d, backdate %d: the create wins against a put at %d", deleted, floor, backdate, put)
					}
				}
			}
		}
	}
}
