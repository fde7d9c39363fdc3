//go:build long

package gc_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Background RPCs have a server-side deadline, so that abandoned ones do not pile up on a slow node.
func TestBackgroundRPC_HasDeadline(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		const methodHang rpc.Method = 200
		caller, worker := c.Nodes[0], c.Nodes[1]
		ended := make(chan time.Time, 1)
		worker.RPC.Handle(methodHang, rpc.Spawn, func(ctx context.Context, _ *rpc.Request) ([]byte, error) {
			<-ctx.Done()
			ended <- time.Now()
			return nil, context.Cause(ctx)
		})
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := caller.Peers.Call(ctx, worker.Self, rpc.Call{Method: methodHang}); err == nil {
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
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		c.SetOneSecondGrace(t)
		key, p, others := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		old := must.Get(p[0].Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
		must.Get(p[0].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
		time.Sleep(2 * nodetest.GCScanWait)
		if got := c.TotalPurged(); got != 3 {
			t.Fatalf("%d keys were purged, want 3", got)
		}
		for _, n := range p[1:] {
			if err := p[0].Peers.Deliver(t.Context(), n.Self, "default", key, old); !message.IsStaleEpoch(err) {
				t.Errorf("delivered to %s: %v", n.Host, err)
			}
			if got := n.StoredValues(t, key); got != "" {
				t.Errorf("%s has resurrected %s", n.Host, got)
			}
		}
		if _, err := p[0].Replica.JoinLocal(t.Context(), storage.Key{Bucket: "default", Key: key}, old, storage.KindRepair); !errors.Is(err, storage.ErrEpoch) {
			t.Errorf("local join: %v", err)
		}
		m := &message.Join{W: 2, Key: storage.Key{Bucket: "default", Key: key}, Targets: []ring.NodeID{p[0].Self}, Object: old}
		from := rpc.Peer{ID: p[0].Self, Nonce: 1}
		if _, err := others[0].Replica.HandleJoin(t.Context(), &rpc.Request{From: from, Document: c.Nodes[0].Agent.ClusterState().Version, Body: m.Encode()}); !errors.Is(err, storage.ErrEpoch) {
			t.Errorf("as a hint: %v", err)
		}
	})
}

// A put that replicas reject for its old GC epoch is resent, and still acknowledged by all of them.
func TestEpoch_PutIsResent(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p, others := c.NthKey(0)
		position := storage.Key{Bucket: "default", Key: key}.Position()
		raise := func(n *nodetest.Node, number uint64) {
			partition := position.Partition(8)
			must.Do(t, n.Store.Epochs.Change(t.Context(), []ring.Partition{partition}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				e.Raised = causal.Epoch{Number: number, Round: 1}
				return e, true
			}))
		}
		raise(p[1], 1)
		raise(p[2], 2)
		receipt := p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		if receipt.Primary != 3 {
			t.Errorf("%d primaries have it: %v", receipt.Primary, receipt.Results)
		}
		for i, n := range p {
			if got := n.Store.Epochs.Of(position.Partition(8)).Raised.Number; n.StoredValues(t, key) != "v" || i != 1 && got != 2 {
				t.Errorf("%s stores %q and is at epoch %d", n.Host, n.StoredValues(t, key), got)
			}
		}
		c.Disconnect(p[1], slices.Concat(p[:1], p[2:], others)...)
		raise(others[0], 3)
		for i := range 3 {
			if r := p[0].MustPut(t, key, fmt.Sprint(i), request.WriteOptions{W: 3}); r.Acks < 3 {
				t.Errorf("put %d: %v", i, r.Results)
			}
		}
	})
}

// raiseEpochSlowly starts a GC round while a write is in progress on the node. Until that write ends, writes use the
// new epoch but reads still use the old one. The returned function waits for both operations.
func raiseEpochSlowly(t *testing.T, n *nodetest.Node, p ring.Partition) (wait func()) {
	t.Helper()
	written, raised := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := n.Store.Write(t.Context(), storage.Key{Bucket: "default", Key: "another"}, storage.KindPut, func(*storage.Tx) error {
			time.Sleep(100 * time.Millisecond)
			return nil
		})
		written <- err
	}()
	synctest.Wait()
	go func() {
		raised <- n.Store.Epochs.Change(t.Context(), []ring.Partition{p}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
			e.Raised = causal.Epoch{Number: 1}
			return e, true
		})
	}()
	for n.Store.Epochs.Of(p).Raised.Number == 0 { // the store may delay the fsync of the epochs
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
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		name := storage.Key{Bucket: "default", Key: key}
		partition := name.Position().Partition(8)
		both := raiseEpochSlowly(t, p[0], partition)
		must.Do(t, p[0].Peers.PullEpochs(t.Context(), p[1].Self, partition))
		if o, err := p[0].Store.Read(t.Context(), name); err != nil || o.Epoch.Number != 1 {
			t.Errorf("re-read object: %v, %v", o, err)
		}
		both()
	})
}

// If a GC round begins between a delete's read and its write, the delete repeats the read.
func TestEpoch_DeleteRepeatsRead(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.KeyInReadOrder(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		must.Get(p[1].Store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
			tx.SetObject(tx.Object().Put(causal.Write{
				Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: 1, Value: []byte("w"), Policy: causal.Siblings, Generation: 1, Epoch: tx.Partition().Epochs.Raised,
			}))
			return nil
		}))(t)
		prepared := p[0].PrepareWrite(t, datapath.OpDelete, storage.Key{Bucket: "default", Key: key}, "", request.WriteOptions{W: request.All})
		w := prepared.Operation
		must.Do(t, p[0].Store.Epochs.Change(t.Context(), []ring.Partition{w.Placement.Partition}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
			e.Raised = causal.Epoch{Number: 1}
			return e, true
		}))
		_, err := prepared.Commit(t)
		if errors.Is(err, placement.ErrStaleLayout) { // unless read repair has already brought the local copy up to date
			_, err = p[0].Writes.Coordinate(t.Context(), w)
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
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		w := must.Get(p[0].Writes.Begin(t.Context(), nil, datapath.OpDelete, storage.Key{Bucket: "default", Key: key}, nil, request.WriteOptions{W: request.All}))(t)
		stale := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: 1, Value: []byte("w"), Policy: causal.Siblings, Generation: 1})
		w.Outcome.AdoptVersion(stale, false)
		both := raiseEpochSlowly(t, p[0], w.Placement.Partition)
		if _, err := p[0].Writes.Coordinate(t.Context(), w); !errors.Is(err, placement.ErrStaleLayout) {
			t.Errorf("the delete returned %v, want a stale layout", err)
		}
		if o, err := p[0].Store.Read(t.Context(), w.Key); err != nil || o.Epoch.Number != 1 {
			t.Errorf("re-read object: %v, %v", o, err)
		}
		both()
	})
}

// A new store in a cluster that has run GC accepts no data until it has fetched the GC epochs, which it does only as a
// member.
func TestEpoch_NewStoreFetchesEpochs(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		want := causal.Epoch{Number: 4, Round: 2}
		all := []ring.Partition{0, 1, 2, 3, 4, 5, 6, 7}
		for _, n := range c.Nodes {
			must.Do(t, n.Store.Epochs.Change(t.Context(), all, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				return storage.Epochs{Raised: want, Committed: want}, true
			}))
		}

		c.Net.Start(c.Net.Add())
		last := c.Nodes[4]
		c.Nodes = c.Nodes[:4]
		adopt := func(next *ring.State) {
			next = must.Get(next.Seal())(t)
			for _, n := range append(c.Nodes, last) {
				must.Do(t, n.Agent.Adopt(t.Context(), next.Raw()))
			}
		}

		next := c.Nodes[0].Agent.ClusterState().Clone()
		next.Version, next.Reaping = next.Version+1, true
		adopt(next)
		c.Nodes[0].Health.SyncMembers(&ring.State{Members: []ring.Member{{ID: last.Self, Name: last.Host, RPC: last.Host + ":1"}}})
		time.Sleep(nodetest.GCScanWait)
		must.Do(t, errors.Join(last.Peers.PullEpochs(t.Context(), c.Nodes[0].Self, 0), c.Nodes[0].Peers.PullEpochs(t.Context(), last.Self, 0)))

		if e := last.Store.Epochs.Of(0); !e.Awaited || e.Raised != (causal.Epoch{}) {
			t.Fatalf("a non-member adopted epochs, although GC rounds do not include it: %+v", e)
		}

		c.Disconnect(last, c.Nodes...)
		next = next.Clone()
		next.Version++
		next.Members = append(next.Members, ring.Member{ID: last.Self, Name: last.Host, Weight: 100, RPC: last.Host + ":1"})
		slices.SortFunc(next.Members, func(a, b ring.Member) int { return cmp.Compare(a.ID, b.ID) })
		adopt(next)
		time.Sleep(nodetest.GCScanWait)

		if _, err := last.Store.Write(t.Context(), storage.Key{Bucket: "default", Key: "k"}, storage.KindHint, func(tx *storage.Tx) error {
			tx.SetHint(&storage.Hint{Targets: []ring.NodeID{c.Nodes[0].Self}, Mark: 1})
			return nil
		}); !errors.Is(err, storage.ErrNoEpochs) {
			t.Errorf("storing a hint before fetching the epochs: %v", err)
		}

		c.Reconnect(last, c.Nodes...)
		time.Sleep(nodetest.GCScanWait)
		for _, p := range all {
			if e := last.Store.Epochs.Of(p); e.Awaited || e.Raised != want || e.Committed != want {
				t.Errorf("partition %d is at %+v", p, e)
			}
		}
	})
}

// A read does not return a deleted value if it gets one response before the stale replica is repaired, and the other after
// the tombstone has been purged.
func TestEpoch_ReadSpansRound(t *testing.T) {
	get := func(t *testing.T, n *nodetest.Node, key string) (isFound bool) {
		_, err := n.Get(t.Context(), "default", key, request.ReadOptions{Strict: request.On})
		return !errors.Is(err, request.ErrNotFound)
	}
	scanFrom := func(cursor string) func(*testing.T, *nodetest.Node, string) bool {
		return func(t *testing.T, n *nodetest.Node, _ string) bool {
			return len(n.ScanKeys(t, request.ScanOptions{Cursor: cursor}, nil)) > 0
		}
	}

	for name, tc := range map[string]struct {
		method rpc.Method
		finds  func(*testing.T, *nodetest.Node, string) bool
	}{
		"get":        {message.MethodRead, get},
		"key order":  {message.MethodKeyScan, scanFrom(nodetest.FirstKeyCursor)},
		"ring order": {message.MethodScan, scanFrom(request.CursorAt(storage.Key{Bucket: "default", Key: "key-0"}.Position()))},
	} {
		nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
			keyName, p, _ := c.NthKey(0)
			key := storage.Key{Bucket: "default", Key: keyName}
			nodetest.StoreVersion(t, key.Key, "deleted", 1, p[0])

			hold := p[0].Machine.Hold(tc.method)
			isFound := make(chan bool, 1)
			go func() { isFound <- tc.finds(t, p[0], key.Key) }()
			hold.Await()
			synctest.Wait()

			// Leave the replicas as they are after the repair and a GC round.
			partition := key.Position().Partition(p[0].Agent.ClusterState().Partitions)
			for _, n := range p {
				n.SetEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number++ })
			}
			must.Get(p[0].Store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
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
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		nodetest.StoreVersion(t, key, "value", 1, p[1])
		partition := ring.PositionOf("default", key).Partition(p[0].Agent.ClusterState().Partitions)
		hold := p[0].Machine.Hold(message.MethodKeyScan)

		listed := make(chan []string, 1)
		go func() {
			listed <- p[0].ScanKeys(t, request.ScanOptions{Cursor: nodetest.FirstKeyCursor, R: request.All}, nil)
		}()
		hold.Await()
		synctest.Wait()
		p[0].SetEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number++ })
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
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		c.Net.Start(c.Net.Add())
		joiner := c.Nodes[3]
		hold := joiner.Machine.Hold(message.MethodGC)

		next := p[0].Agent.ClusterState().Clone()
		next.Version++
		next.Reaping = true
		next.Members = append(next.Members, ring.Member{ID: joiner.Self, Name: joiner.Host, Weight: 100, RPC: joiner.Host + ":1"})
		slices.SortFunc(next.Members, func(a, b ring.Member) int { return cmp.Compare(a.ID, b.ID) })
		next = must.Get(next.Seal())(t)
		for _, n := range c.Nodes {
			must.Do(t, n.Agent.Adopt(t.Context(), next.Raw()))
		}
		hold.Await()
		c.SetLayoutEntry(key, ring.Entry{Serving: c.LayoutEntry(key).Serving, Next: []ring.NodeID{p[0].Self, p[1].Self, joiner.Self}, Phase: ring.PhaseCopy})

		time.AfterFunc(50*time.Millisecond, hold.Release)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All, Strict: request.On})
	})
}
