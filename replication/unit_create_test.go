package replication

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// unitCreates returns unitPuts with If-None-Match: * and operation IDs, as a restore sends them.
func unitCreates(value string) []request.Item {
	puts := unitPuts(value)
	for i := range puts {
		puts[i].Write = createOnce(value + puts[i].Put)
	}
	return puts
}

// createInUnit creates a key with the value "restored", in a unit that n coordinates.
func (n *testNode) createInUnit(t *testing.T, key storage.Key) error {
	op, err := n.writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte("restored"), createOnce("restore"))
	if err != nil {
		return err
	}
	ctx, cancel := n.lifecycle.WithTimeout(t.Context(), op.Params.Timeout)
	defer cancel()

	w := &write.UnitWrite{Operation: op}
	n.writes.CoordinateUnit(ctx, []*write.UnitWrite{w}, n.writes.Coordinate)
	return w.Err
}

// createInUnitAround is createInUnit, but calls between while the unit's calls of the given method are held.
func (n *testNode) createInUnitAround(t *testing.T, key storage.Key, method rpc.Method, between func()) (err error) {
	hold := n.machine.Hold(method)
	var unit sync.WaitGroup
	unit.Go(func() { err = n.createInUnit(t, key) })
	hold.Await()
	between()
	hold.Release()
	unit.Wait()
	return err
}

// inCreateCluster runs f on three connected nodes with an absent key, once for each policy. Each node in p prepares its
// ballots on the next one.
func inCreateCluster(t *testing.T, f func(t *testing.T, c *cluster, key storage.Key, p []*testNode)) {
	t.Helper()
	for _, policy := range []string{ring.PolicyLWW, ring.PolicySiblings} {
		t.Run(policy, func(t *testing.T) {
			inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
				key, p := c.createBucketAndKey(t, policy)
				for _, n := range p {
					n.putEverywhere(t, storage.Key{Bucket: key.Bucket, Key: "other"}, "v", 0)
				}
				slices.SortFunc(p, func(a, b *testNode) int { return cmp.Compare(a.self, b.self) })
				f(t, c, key, p)
			})
		})
	}
}

// checkValues checks the values that all replicas together have for a key.
func (n *testNode) checkValues(t *testing.T, key storage.Key, want ...string) {
	t.Helper()
	settle()
	value, err := n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All})
	if err != nil && !errors.Is(err, request.ErrNotFound) {
		t.Fatal(err)
	}

	var got []string
	for _, sibling := range value.Siblings {
		got = append(got, string(sibling.Data))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the key has the values %q, want %q", got, want)
	}
}

func (c *cluster) countMessages(during func()) (count int64) {
	for _, n := range c.nodes {
		count -= n.Counters.Messages.Load()
	}
	during()
	settle()
	for _, n := range c.nodes {
		count += n.Counters.Messages.Load()
	}
	return count
}

// Each of three coordinators sends one message to prepare and two to replicate, and only the first if the keys exist.
func TestUnitCreate_SharesMessages(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		if sent := c.countMessages(func() { c.nodes[0].mustPutAll(t, unitCreates("first")) }); sent != 3*3 {
			t.Errorf("creating the keys took %d messages, want 9", sent)
		}

		sent := c.countMessages(func() {
			for i, r := range c.nodes[0].runBatchOnce(t, "default", unitCreates("second"), request.BatchOptions{}) {
				if !errors.Is(r.Err, request.ErrPrecondition) || request.OutcomeOf(r.Err) != request.None {
					t.Errorf("create %d of an existing key returned %v", i, r.Err)
				}
			}
		})
		if sent != 3 {
			t.Errorf("keeping the keys took %d messages, want 3", sent)
		}
		c.checkUnitStored(t, "first", nil)
	})
}

// Nodes of an older release would reject the message that prepares a unit.
func TestUnitCreate_BelowFormatLevel(t *testing.T) {
	inClusterAt(t, formatlevel.PrepareUnits-1, 3, func(t *testing.T, c *cluster) {
		time.Sleep(2 * time.Second)

		if sent := c.countMessages(func() { c.nodes[0].mustPutAll(t, unitCreates("v")) }); sent != 3*unitTestKeys {
			t.Errorf("%d messages, want three for each of %d keys", sent, unitTestKeys)
		}
	})
}

// A create depends on what a majority stores, even if its coordinator has missed the key's last write.
func TestUnitCreate_StaleCoordinator(t *testing.T) {
	inCreateCluster(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		// writeWithoutFirst stores a write on all replicas but the first.
		writeWithoutFirst := func(op, value string) {
			must.Do(t, p[1].beginAttempt(t, op, key, value, request.WriteOptions{}).storeLocally(t))
			object := must.Get(p[1].store.Read(t.Context(), key))(t)
			must.Get(p[2].replica.JoinLocal(t.Context(), key, object, storage.KindJoin))(t)
		}

		writeWithoutFirst(datapath.OpPut, "missed")
		if err := p[0].createInUnit(t, key); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("over a missed value: %v", err)
		}
		p[0].checkValues(t, key, "missed")

		writeWithoutFirst(datapath.OpDelete, "")
		if err := p[0].createInUnit(t, key); err != nil {
			t.Errorf("over a missed delete: %v", err)
		}
		p[0].checkValues(t, key, "restored")
	})
}

// Keys that were deleted or have expired are created within the unit.
func TestUnitCreate_DeletedOrExpired(t *testing.T) {
	inCreateCluster(t, func(t *testing.T, c *cluster, deleted storage.Key, p []*testNode) {
		expired := storage.Key{Bucket: deleted.Bucket, Key: "expired"}
		p[0].putEverywhere(t, expired, "old", time.Second)
		p[0].putEverywhere(t, deleted, "old", 0)
		must.Get(p[0].Delete(t.Context(), deleted.Bucket, deleted.Key, request.WriteOptions{W: request.All}))(t)
		time.Sleep(time.Second)

		for _, key := range []storage.Key{deleted, expired} {
			if sent := c.countMessages(func() { must.Do(t, p[0].createInUnit(t, key)) }); sent != 3 {
				t.Errorf("%s took %d messages, want 3", key.Key, sent)
			}
			p[0].checkValues(t, key, "restored")
		}
	})
}

// A put that an application sends through any node while the unit is being prepared is kept.
func TestUnitCreate_PutDuringPrepare(t *testing.T) {
	inCreateCluster(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		for _, n := range p {
			key.Key = n.host
			err := p[0].createInUnitAround(t, key, message.MethodPrepareUnit, func() {
				must.Get(n.coordinateHere(t, key, "application", request.WriteOptions{}))(t)
			})
			if !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("with a put through %s, the create returned %v", n.host, err)
			}
			p[0].checkValues(t, key, "application")
		}
	})
}

// An application's put-if-absent has been prepared on another coordinator, and is proposed when only the unit's
// coordinator has stored the create. It must not win, because the create has the later timestamp and would replace it.
func TestUnitCreate_OutranksEarlierBallot(t *testing.T) {
	inCreateCluster(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		rival := p[1].prepareWrite(t, datapath.OpPut, key, "application", createOnce("application"))
		time.Sleep(5 * time.Millisecond)

		var rivalErr error
		err := p[0].createInUnitAround(t, key, message.MethodJoinUnit, func() { _, rivalErr = rival.commit(t) })
		if err != nil || rivalErr == nil {
			t.Errorf("the create returned %v and its rival %v, want only the create to succeed", err, rivalErr)
		}
		p[0].checkValues(t, key, "restored")
	})
}

// An application's put-if-absent is prepared on the other replicas before the create reaches them. The create must not
// be acknowledged, because the application's write has the later timestamp and may yet replace it.
func TestUnitCreate_LosesToLaterBallot(t *testing.T) {
	inCreateCluster(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		err := p[0].createInUnitAround(t, key, message.MethodJoinUnit, func() {
			time.Sleep(5 * time.Millisecond)
			rival := ballot.Ballot{Stamp: causal.StampOf(p[1].Now()), Actor: 77, Op: causal.OpID{1}}
			prepare := &rpc.Request{Document: p[1].agent.ClusterState().Version, Body: message.EncodePrepare(rival, message.ReadRequest{Key: key})}
			for _, n := range p[1:] {
				must.Get(n.replica.HandlePrepare(t.Context(), prepare))(t)
			}
		})
		if !errors.Is(err, request.ErrWriteConflict) || request.OutcomeOf(err) != request.Unknown {
			t.Errorf("the create returned %v, want a write conflict", err)
		}
	})
}

// A batch that is sent again creates no key for a second time, so it undoes no later put or delete.
func TestUnitCreate_Retry(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[0].mustPutAll(t, unitCreates("restored"))
		c.nodes[0].mustPut(t, "key-0", "later", request.WriteOptions{})
		must.Get(c.nodes[0].Delete(t.Context(), "default", "key-1", request.WriteOptions{}))(t)

		for i, r := range c.nodes[1].runBatchOnce(t, "default", unitCreates("restored"), request.BatchOptions{RetryAge: time.Second}) {
			if r.Err != nil {
				t.Errorf("the retry of create %d returned %v", i, r.Err)
			}
		}
		c.nodes[0].checkValues(t, storage.Key{Bucket: "default", Key: "key-0"}, "later")
		c.nodes[0].checkValues(t, storage.Key{Bucket: "default", Key: "key-1"})
		c.nodes[0].checkValues(t, storage.Key{Bucket: "default", Key: "key-2"}, "restored")
	})
}

// A node fails as the coordinator of some keys, and as the replica that prepares others.
func TestUnitCreate_NodeFails(t *testing.T) {
	for name, inject := range map[string]func(c *cluster, n *testNode){
		"killed": func(c *cluster, n *testNode) { c.net.Kill(n.host) },
		"silent": func(c *cluster, n *testNode) { c.disconnect(n, c.nodes[:4]...) },
	} {
		t.Run(name, func(t *testing.T) {
			inUnitCluster(t, 5, func(t *testing.T, c *cluster) {
				inject(c, c.nodes[4])
				c.nodes[0].mustPutAll(t, unitCreates("v"))
				c.checkUnitStored(t, "v", c.nodes[4])
			})
		})
	}
}

// A coordinator on the minority side of a network partition stores nothing that could replace the other side's value.
func TestUnitCreate_Minority(t *testing.T) {
	inCreateCluster(t, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		c.disconnect(p[0], p[1:]...)
		must.Get(p[1].coordinateHere(t, key, "application", createOnce("application")))(t)

		if err := p[0].createInUnit(t, key); request.OutcomeOf(err) != request.None {
			t.Errorf("the create returned %v, want the outcome none", err)
		}
		c.reconnect(p[0], p[1:]...)
		time.Sleep(5 * time.Second)
		p[0].checkValues(t, key, "application")
	})
}

// Replicas that have lost the partition promise nothing, because the new ones may have a value.
func TestUnitCreate_ReplicasHaveNewerLayout(t *testing.T) {
	inUnitCluster(t, 5, func(t *testing.T, c *cluster) {
		name, p, others := c.nthKey(0)
		c.setReplicasAt(t, name, []*testNode{p[0], others[0], others[1]}, p[1], p[2], others[0], others[1])
		storeVersion(t, name, "application", 77, others...)

		key := storage.Key{Bucket: "default", Key: name}
		if err := p[0].createInUnit(t, key); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("the create returned %v", err)
		}
		p[0].checkValues(t, key, "application")
	})
}
