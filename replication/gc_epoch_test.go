package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Background RPCs have a server-side deadline, so that abandoned ones do not pile up on a slow node.
func TestBackgroundRPC_HasDeadline(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		const methodHang rpc.Method = 200
		caller, worker := c.nodes[0], c.nodes[1]
		ended := make(chan time.Time, 1)
		worker.rpc.Handle(methodHang, rpc.Spawn, func(ctx context.Context, _ *rpc.Request) ([]byte, error) {
			<-ctx.Done()
			ended <- time.Now()
			return nil, context.Cause(ctx)
		})
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := caller.peers.Call(ctx, worker.self, rpc.Call{Method: methodHang}); err == nil {
			t.Error("the hanging call returned no error")
		}
		select {
		case at := <-ended:
			if at.Sub(began) > 30*time.Second {
				t.Errorf("the handler ran for %v", at.Sub(began))
			}
		case <-time.After(time.Hour):
			t.Error("the handler was never canceled")
		}
	})
}

// An object that was read before a GC round and arrives after it is rejected on every path, so it cannot resurrect a
// purged key.
func TestEpoch_StaleObjectRejected(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		c.setOneSecondGrace(t)
		key, p, others := c.nthKey(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		old := must.Get(p[0].store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
		must.Get(p[0].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
		time.Sleep(2 * gcScanWait)
		if got := c.totalPurged(); got != 3 {
			t.Fatalf("%d keys were purged, want 3", got)
		}
		for _, n := range p[1:] {
			if err := p[0].peers.Deliver(t.Context(), n.self, "default", key, old); !message.IsStaleEpoch(err) {
				t.Errorf("delivered to %s: %v", n.host, err)
			}
			if got := n.storedValues(t, key); got != "" {
				t.Errorf("%s has resurrected %s", n.host, got)
			}
		}
		if _, err := p[0].replica.JoinLocal(t.Context(), storage.Key{Bucket: "default", Key: key}, old, storage.KindRepair); !errors.Is(err, storage.ErrEpoch) {
			t.Errorf("local join: %v", err)
		}
		m := &message.Join{W: 2, Key: storage.Key{Bucket: "default", Key: key}, Targets: []ring.NodeID{p[0].self}, Object: old}
		from := rpc.Peer{ID: p[0].self, Nonce: 1}
		if _, err := others[0].replica.HandleJoin(t.Context(), &rpc.Request{From: from, Document: c.nodes[0].agent.ClusterState().Version, Body: m.Encode()}); !errors.Is(err, storage.ErrEpoch) {
			t.Errorf("as a hint: %v", err)
		}
	})
}

// A put that replicas reject for its old GC epoch is resent, and still acknowledged by all of them.
func TestEpoch_PutIsResent(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		key, p, others := c.nthKey(0)
		position := storage.Key{Bucket: "default", Key: key}.Position()
		raise := func(n *testNode, number uint64) {
			partition := position.Partition(8)
			must.Do(t, n.store.Epochs.Change(t.Context(), []ring.Partition{partition}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				e.Raised = causal.Epoch{Number: number, Round: 1}
				return e, true
			}))
		}
		raise(p[1], 1)
		raise(p[2], 2)
		receipt := p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		if receipt.Primary != 3 {
			t.Errorf("%d primaries have it: %v", receipt.Primary, receipt.Results)
		}
		for i, n := range p {
			if got := n.store.Epochs.Of(position.Partition(8)).Raised.Number; n.storedValues(t, key) != "v" || i != 1 && got != 2 {
				t.Errorf("%s stores %q and is at epoch %d", n.host, n.storedValues(t, key), got)
			}
		}
		c.disconnect(p[1], slices.Concat(p[:1], p[2:], others)...)
		raise(others[0], 3)
		for i := range 3 {
			if r := p[0].mustPut(t, key, fmt.Sprint(i), request.WriteOptions{W: 3}); r.Acks < 3 {
				t.Errorf("put %d: %v", i, r.Results)
			}
		}
	})
}

// raiseEpochSlowly starts a GC round while a write is in progress on the node. Until that write ends, writes use the
// new epoch but reads still use the old one. The returned function waits for both operations.
func (n *testNode) raiseEpochSlowly(t *testing.T, p ring.Partition) (wait func()) {
	t.Helper()
	written, raised := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := n.store.Write(t.Context(), storage.Key{Bucket: "default", Key: "another"}, storage.KindPut, func(*storage.Tx) error {
			time.Sleep(100 * time.Millisecond)
			return nil
		})
		written <- err
	}()
	synctest.Wait()
	go func() {
		raised <- n.store.Epochs.Change(t.Context(), []ring.Partition{p}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
			e.Raised = causal.Epoch{Number: 1}
			return e, true
		})
	}()
	for n.store.Epochs.Of(p).Raised.Number == 0 { // the store may delay the fsync of the epochs
		time.Sleep(time.Millisecond)
	}
	return func() {
		if err := errors.Join(<-written, <-raised); err != nil {
			t.Error(err)
		}
	}
}

// Adopting a peer's GC epoch waits until local reads use it too, so that an object that is re-read for a resend has the
// new epoch.
func TestEpoch_AdoptionWaitsForLocalReads(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		name := storage.Key{Bucket: "default", Key: key}
		partition := name.Position().Partition(8)
		both := p[0].raiseEpochSlowly(t, partition)
		must.Do(t, p[0].peers.PullEpochs(t.Context(), p[1].self, partition))
		if o, err := p[0].store.Read(t.Context(), name); err != nil || o.Epoch.Number != 1 {
			t.Errorf("re-read object: %v, %v", o, err)
		}
		both()
	})
}

// If a GC round begins between a delete's read and its write, the delete repeats the read.
func TestEpoch_DeleteRepeatsRead(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.keyInReadOrder(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		must.Get(p[1].store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
			tx.SetObject(tx.Object().Put(causal.Write{
				Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: 1, Value: []byte("w"), Policy: causal.Siblings, Generation: 1, Epoch: tx.Partition().Epochs.Raised,
			}))
			return nil
		}))(t)
		prepared := p[0].prepareWrite(t, datapath.OpDelete, storage.Key{Bucket: "default", Key: key}, "", request.WriteOptions{W: request.All})
		w := prepared.w
		must.Do(t, p[0].store.Epochs.Change(t.Context(), []ring.Partition{w.Placement.Partition}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
			e.Raised = causal.Epoch{Number: 1}
			return e, true
		}))
		_, err := prepared.commit(t)
		if errors.Is(err, placement.ErrStaleLayout) { // unless read repair has already brought the local copy up to date
			_, err = p[0].writes.Coordinate(t.Context(), w)
		}
		if err != nil {
			t.Errorf("delete: %v", err)
		}
		if _, err := p[1].Get(t.Context(), "default", key, request.ReadOptions{R: request.All}); !errors.Is(err, request.ErrNotFound) {
			t.Errorf("get after the delete: %v", err)
		}
	})
}

// A delete that must repeat its read does not retry until local reads use the new GC epoch.
func TestEpoch_DeleteWaitsForLocalReads(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		w := must.Get(p[0].writes.Begin(t.Context(), nil, datapath.OpDelete, storage.Key{Bucket: "default", Key: key}, nil, request.WriteOptions{W: request.All}))(t)
		stale := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: 1, Value: []byte("w"), Policy: causal.Siblings, Generation: 1})
		w.Outcome.AdoptVersion(stale, false)
		both := p[0].raiseEpochSlowly(t, w.Placement.Partition)
		if _, err := p[0].writes.Coordinate(t.Context(), w); !errors.Is(err, placement.ErrStaleLayout) {
			t.Errorf("the delete returned %v, want a stale layout", err)
		}
		if o, err := p[0].store.Read(t.Context(), w.Key); err != nil || o.Epoch.Number != 1 {
			t.Errorf("re-read object: %v, %v", o, err)
		}
		both()
	})
}

// A new store in a cluster that has run GC accepts no data until it has fetched the GC epochs, which it does only as a
// member.
func TestEpoch_NewStoreFetchesEpochs(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		want := causal.Epoch{Number: 4, Round: 2}
		all := []ring.Partition{0, 1, 2, 3, 4, 5, 6, 7}
		for _, n := range c.nodes {
			must.Do(t, n.store.Epochs.Change(t.Context(), all, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				return storage.Epochs{Raised: want, Committed: want}, true
			}))
		}

		c.net.Start(c.net.Add())
		last := c.nodes[4]
		c.nodes = c.nodes[:4]
		adopt := func(next *ring.State) {
			next = must.Get(next.Seal())(t)
			for _, n := range append(c.nodes, last) {
				must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
			}
		}

		next := c.nodes[0].agent.ClusterState().Clone()
		next.Version, next.Reaping = next.Version+1, true
		adopt(next)
		c.nodes[0].Health.SyncMembers(&ring.State{Members: []ring.Member{{ID: last.self, Name: last.host, RPC: last.host + ":1"}}})
		time.Sleep(gcScanWait)
		must.Do(t, errors.Join(last.peers.PullEpochs(t.Context(), c.nodes[0].self, 0), c.nodes[0].peers.PullEpochs(t.Context(), last.self, 0)))

		if e := last.store.Epochs.Of(0); !e.Awaited || e.Raised != (causal.Epoch{}) {
			t.Fatalf("a non-member adopted epochs, although GC rounds do not include it: %+v", e)
		}

		c.disconnect(last, c.nodes...)
		next = next.Clone()
		next.Version++
		next.Members = append(next.Members, ring.Member{ID: last.self, Name: last.host, Weight: 100, RPC: last.host + ":1"})
		slices.SortFunc(next.Members, func(a, b ring.Member) int { return cmp.Compare(a.ID, b.ID) })
		adopt(next)
		time.Sleep(gcScanWait)

		if _, err := last.store.Write(t.Context(), storage.Key{Bucket: "default", Key: "k"}, storage.KindHint, func(tx *storage.Tx) error {
			tx.SetHint(&storage.Hint{Targets: []ring.NodeID{c.nodes[0].self}, Mark: 1})
			return nil
		}); !errors.Is(err, storage.ErrNoEpochs) {
			t.Errorf("storing a hint before fetching the epochs: %v", err)
		}

		c.reconnect(last, c.nodes...)
		time.Sleep(gcScanWait)
		for _, p := range all {
			if e := last.store.Epochs.Of(p); e.Awaited || e.Raised != want || e.Committed != want {
				t.Errorf("partition %d is at %+v", p, e)
			}
		}
	})
}

// A read does not return a deleted value if it gets one response before the stale replica is repaired, and the other after
// the tombstone has been purged.
func TestEpoch_ReadSpansRound(t *testing.T) {
	get := func(t *testing.T, n *testNode, key string) (isFound bool) {
		_, err := n.Get(t.Context(), "default", key, request.ReadOptions{Strict: request.On})
		return !errors.Is(err, request.ErrNotFound)
	}
	scanFrom := func(cursor string) func(*testing.T, *testNode, string) bool {
		return func(t *testing.T, n *testNode, _ string) bool {
			return len(n.scanKeys(t, request.ScanOptions{Cursor: cursor}, nil)) > 0
		}
	}

	for name, tc := range map[string]struct {
		method rpc.Method
		finds  func(*testing.T, *testNode, string) bool
	}{
		"get":        {message.MethodRead, get},
		"key order":  {message.MethodKeyScan, scanFrom(firstKeyCursor)},
		"ring order": {message.MethodScan, scanFrom(request.CursorAt(storage.Key{Bucket: "default", Key: "key-0"}.Position()))},
	} {
		inCluster(t, 3, func(t *testing.T, c *cluster) {
			keyName, p, _ := c.nthKey(0)
			key := storage.Key{Bucket: "default", Key: keyName}
			storeVersion(t, key.Key, "deleted", 1, p[0])

			hold := p[0].machine.Hold(tc.method)
			isFound := make(chan bool, 1)
			go func() { isFound <- tc.finds(t, p[0], key.Key) }()
			hold.Await()
			synctest.Wait()

			// Leave the replicas as they are after the repair and a GC round.
			partition := key.Position().Partition(p[0].agent.ClusterState().Partitions)
			for _, n := range p {
				n.setEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number++ })
			}
			must.Get(p[0].store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
				tx.SetObject(nil)
				return nil
			}))(t)

			hold.Release()
			if <-isFound {
				t.Errorf("%s: the deleted value was returned", name)
			}
		})
	}
}

// A listing without values has reserved no memory for them, so the read that confirms a key after a GC round must not
// fetch its value.
func TestEpoch_ListingConfirmsWithoutValue(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		storeVersion(t, key, "value", 1, p[1])
		partition := ring.PositionOf("default", key).Partition(p[0].agent.ClusterState().Partitions)
		hold := p[0].machine.Hold(message.MethodKeyScan)

		listed := make(chan []string, 1)
		go func() { listed <- p[0].scanKeys(t, request.ScanOptions{Cursor: firstKeyCursor, R: request.All}, nil) }()
		hold.Await()
		synctest.Wait()
		p[0].setEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number++ })
		hold.Release()

		if got := <-listed; !slices.Equal(got, []string{key}) {
			t.Errorf("listed %q, want %q", got, key)
		}
		synctest.Wait()
		if reads, repairs := p[0].Counters.Messages.Load(), p[0].Counters.Repairs.Load(); reads == 0 || repairs > 0 {
			t.Errorf("%d reads and %d repairs; want reads without the value, which cannot repair", reads, repairs)
		}
	})
}

// A write that needs the ack of a new replica waits until that node has fetched the GC epochs.
func TestEpoch_WriteWaitsForNewReplica(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		c.net.Start(c.net.Add())
		joiner := c.nodes[3]
		hold := joiner.machine.Hold(message.MethodGC)

		next := p[0].agent.ClusterState().Clone()
		next.Version++
		next.Reaping = true
		next.Members = append(next.Members, ring.Member{ID: joiner.self, Name: joiner.host, Weight: 100, RPC: joiner.host + ":1"})
		slices.SortFunc(next.Members, func(a, b ring.Member) int { return cmp.Compare(a.ID, b.ID) })
		next = must.Get(next.Seal())(t)
		for _, n := range c.nodes {
			must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
		}
		hold.Await()
		c.setLayoutEntry(key, ring.Entry{Serving: c.layoutEntry(key).Serving, Next: []ring.NodeID{p[0].self, p[1].self, joiner.self}, Phase: ring.PhaseCopy})

		time.AfterFunc(50*time.Millisecond, hold.Release)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All, Strict: request.On})
	})
}
