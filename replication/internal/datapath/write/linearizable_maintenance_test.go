package write_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// A proposal that was prepared before a delete cannot bring the key back after its tombstone is collected, even on a
// replica that never promised the delete's ballot.
func TestLinearizable_NoResurrectionAfterGC(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		c.SetOneSecondGrace(t)
		delayed := p[2].PrepareRegisterPut(t, "delayed", request.WriteOptions{})

		c.SplitNetwork(p[:2], p[2:])
		must.Get(p[0].Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)
		c.HealAround(p[2], p[:2]...)

		// The tombstone has the delete's outcome, so it outlasts the grace period.
		time.Sleep(causal.HistoryWindow - 5*time.Second)
		if p[0].StoredRegister(t) == nil {
			t.Fatal("the tombstone was collected while the delete could be retried")
		}
		time.Sleep(causal.HistoryWindow + 2*nodetest.GCScanWait)
		if o := p[2].StoredRegister(t); o != nil {
			t.Fatalf("the tombstone was not collected: %+v", o)
		}

		// Make the request seem recent, as a wrong clock could.
		delayed.Operation = p[2].BeginAttempt(t, datapath.OpPut, nodetest.RegisterKey, "delayed", request.WriteOptions{}).Operation
		if _, err := delayed.Commit(t); err == nil || p[2].StoredRegister(t) != nil {
			t.Errorf("the delayed proposal was stored: %v", err)
		}
	})
}

// A conditional write is prepared on a value that then expires unread. Its proposal reaches a replica during a GC
// round, after the replicas were compared and before that one has raised its epoch. It may take effect or not, but not
// after a read has found the key absent.
func TestLinearizable_ProposalArrivesDuringGC(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		c.SetOneSecondGrace(t)
		old := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All, TTL: time.Second}))(t)

		// The coordinator sends its proposal, and loses its own copy in a crash.
		partition := p[1].PrepareRegisterPut(t, "delayed", request.WriteOptions{IfMatch: old.ETag}).Operation.Placement.Partition
		b := p[1].Replica.PromisedBallot(nodetest.RegisterKey)
		read := p[1].StoredRegister(t)
		version := causal.Write{Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: b, Policy: causal.LWW, Generation: read.Generation, Value: []byte("delayed")}
		delayed := read.Put(version).WithRegister(causal.RegisterState{Ballot: b}).At(read.Epoch)

		// The expired value is reclaimed, so that the next round can purge it.
		time.Sleep(causal.HistoryWindow - time.Second)
		for _, n := range p {
			must.Get(n.Replica.JoinLocal(t.Context(), nodetest.RegisterKey, n.StoredRegister(t).Reclaimed(), storage.KindJoin))(t)
		}

		// The round's leader raises its epoch one message delay before the others.
		for deadline := time.Now().Add(2 * nodetest.GCScanWait); p[0].Store.Epochs.Of(partition).Raised == read.Epoch; {
			if time.Now().After(deadline) {
				t.Fatal("no GC round has begun")
			}
			time.Sleep(500 * time.Microsecond)
		}
		must.Get(p[2].Replica.JoinLocal(t.Context(), nodetest.RegisterKey, delayed, storage.KindJoin))(t)
		time.Sleep(50 * time.Millisecond)

		// Read without that replica, and then through it.
		c.SplitNetwork(p[:2], p[2:])
		first, err := p[0].Get(t.Context(), nodetest.RegisterKey.Bucket, nodetest.RegisterKey.Key, request.ReadOptions{})
		if !errors.Is(err, request.ErrNotFound) {
			must.Do(t, err)
		}
		c.HealAround(p[2], p[:2]...)
		c.SplitNetwork(p[:1], p[1:])
		p[2].ExpectRegister(t, string(first.Latest()))
	})
}

// Values and promises move with their partitions, and writes go on meanwhile.
func TestLinearizable_Rebalance(t *testing.T) {
	nodetest.RunLinearizable(t, 4, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		// Replace the coordinator by the node that is no replica.
		joiner := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return !slices.Contains(p, n) })]
		key := nodetest.RegisterKey
		promised := causal.StampOf(time.Now().Add(time.Hour))
		must.Get(p[1].Replica.PromiseRegister(t.Context(), storage.Key{Bucket: "b", Key: "other"}, promised))(t)
		must.Get(p[0].Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
			next := state.Clone()
			next.Version++
			next.Change = &ring.Change{Applied: next.Version}
			e := &next.Layout[key.Position().Partition(next.Partitions)]
			e.Next = []ring.NodeID{joiner.Self, p[1].Self, p[2].Self}
			e.Phase = ring.PhaseWait
			e.Changed = next.Version
			return next.Seal()
		}))(t)

		for i := 0; p[0].Agent.ClusterState().Change != nil; i++ {
			if i == 600 {
				t.Fatal("the layout change has not finished")
			}
			must.Get(c.Nodes[i%4].PutRegister(t, fmt.Sprint(i), request.WriteOptions{}))(t)
			time.Sleep(100 * time.Millisecond)
			c.Nodes[(i+1)%4].ExpectRegister(t, fmt.Sprint(i))
		}

		if got := joiner.Replica.PromisedBallot(storage.Key{Bucket: "b", Key: "other"}); got < promised {
			t.Errorf("the new replica has promised %v, want %v", got.Time(), promised.Time())
		}
	})
}

// While a partition moves, its old replicas can neither choose a proposal nor confirm a read without the new ones.
func TestLinearizable_RebalanceNeedsBothMajorities(t *testing.T) {
	nodetest.RunLinearizable(t, 6, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		joiners := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *nodetest.Node) bool { return slices.Contains(p, n) })
		key := nodetest.RegisterKey
		state := p[0].Agent.ClusterState().Clone()
		state.Version++
		e := &state.Layout[key.Position().Partition(state.Partitions)]
		e.Next = []ring.NodeID{joiners[0].Self, joiners[1].Self, joiners[2].Self}
		e.Phase = ring.PhaseCopy
		e.Changed = state.Version
		state = must.Get(state.Seal())(t)
		for _, n := range c.Nodes {
			must.Do(t, n.Agent.Adopt(t.Context(), state.Raw()))
			must.Do(t, n.Peers.WaitInstalled(t.Context()))
		}

		// The new replicas promise a higher ballot between the phases.
		w := p[0].PrepareRegisterPut(t, "v", request.WriteOptions{})
		for _, n := range joiners {
			must.Get(n.Replica.PromiseRegister(t.Context(), key, p[0].Replica.PromisedBallot(key).Next()))(t)
		}
		if _, err := w.Commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("proposal that only the old replicas accept: %v", err)
		}

		c.SplitNetwork(p, joiners)
		if _, err := p[0].Get(t.Context(), nodetest.RegisterKey.Bucket, nodetest.RegisterKey.Key, request.ReadOptions{}); !errors.Is(err, request.ErrQuorum) {
			t.Errorf("read without the new replicas: %v", err)
		}
	})
}

// Like any write, a proposal leaves a hint for a replica that is down, as its receipt says.
func TestLinearizable_HintForDownReplica(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		c.SplitNetwork(p[:2], p[2:])
		receipt := must.Get(p[0].PutRegister(t, "v", request.WriteOptions{}))(t)

		hint := must.Get(p[0].Store.ReadHint(t.Context(), nodetest.RegisterKey))(t)
		if receipt.Hinted != 1 || hint == nil || !slices.Equal(hint.Targets, []ring.NodeID{p[2].Self}) {
			t.Errorf("the receipt counts %d hints and the coordinator stores %+v, want one for %s", receipt.Hinted, hint, p[2].Self)
		}
	})
}
