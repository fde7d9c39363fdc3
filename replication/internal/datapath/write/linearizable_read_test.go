package write_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// A read whose majority agrees writes nothing.
func TestLinearizable_ReadCost(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(p[0].PutRegister(t, "v", request.WriteOptions{W: request.All}))(t)
		ballot := p[0].StoredRegister(t).Ballot()
		messages := p[0].Counters.Messages.Load()

		p[0].ExpectRegister(t, "v")
		if sent := p[0].Counters.Messages.Load() - messages; sent != 1 || p[0].StoredRegister(t).Ballot() != ballot {
			t.Errorf("the read sent %d messages, or proposed a new ballot", sent)
		}
	})
}

// A write on a replaced version is rejected at the cost of a read, unless it is the write that has replaced it, or the
// coordinator's copy is not the chosen one.
func TestLinearizable_StaleETag(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		old := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{}))(t)
		replace := request.WriteOptions{IfMatch: old.ETag, OpID: "op", W: request.All}
		current := must.Get(p[0].PutRegister(t, "new", replace))(t)
		ballot := p[0].StoredRegister(t).Ballot()
		messages := p[0].Counters.Messages.Load()

		if _, err := p[0].PutRegister(t, "late", request.WriteOptions{IfMatch: old.ETag}); !request.IsFinal(err) {
			t.Errorf("write on the old version: %v", err)
		}
		if sent := p[0].Counters.Messages.Load() - messages; sent != 1 || p[0].StoredRegister(t).Ballot() != ballot {
			t.Errorf("the rejection sent %d messages, or proposed a new ballot", sent)
		}
		if _, err := p[0].PutRegister(t, "new", replace); err != nil {
			t.Errorf("retry of the applied write: %v", err)
		}

		// A rejection that depends on a proposal chooses it.
		p[0].AcceptOnlyHere(t, "proposed", request.WriteOptions{})
		if _, err := p[0].PutRegister(t, "late", request.WriteOptions{IfMatch: current.ETag}); !request.IsFinal(err) {
			t.Errorf("write on the version that a proposal replaces: %v", err)
		}
		c.SplitNetwork(p[:1], p[1:])
		p[1].ExpectRegister(t, "proposed")
	})
}

// A value that only one replica has accepted is chosen by the read that returns it.
func TestLinearizable_ReadWritesBack(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		p[0].AcceptOnlyHere(t, "new", request.WriteOptions{})
		p[0].ExpectRegister(t, "new")

		c.SplitNetwork(p[:1], p[1:])
		p[1].ExpectRegister(t, "new")
	})
}

// Repair gives a majority a proposal that a later ballot has not seen. A read must not return it and then lose it.
func TestLinearizable_RepairIsNoVote(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		old := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		p[0].AcceptOnlyHere(t, "first", request.WriteOptions{IfMatch: old.ETag})
		c.SplitNetwork(p[:1], p[2:])
		second := p[2].PrepareRegisterPut(t, "second", request.WriteOptions{IfMatch: old.ETag})

		must.Get(p[1].Replica.JoinLocal(t.Context(), nodetest.RegisterKey, p[0].StoredRegister(t), storage.KindRepair))(t)
		p[0].ExpectRegister(t, "first")

		if _, err := second.Commit(t); !errors.Is(err, placement.ErrOutranked) {
			t.Errorf("second write on the same version: %v", err)
		}
		p[2].ExpectRegister(t, "first")
	})
}

// Once a read has found a value expired, a coordinator with a slower clock cannot return it.
func TestLinearizable_ExpiryIsChosen(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(p[0].PutRegister(t, "v", request.WriteOptions{W: request.All, TTL: time.Second}))(t)
		time.Sleep(1100 * time.Millisecond)
		p[0].ExpectRegister(t, "")

		for _, n := range c.Nodes {
			n.SetClockOffset(-time.Minute)
		}
		time.Sleep(3 * time.Second)
		p[0].ExpectRegister(t, "")
	})
}

// A read does not return a value that all replicas have stored but a crash could still undo.
func TestLinearizable_ReadWaitsForFsync(t *testing.T) {
	var isSlow atomic.Bool
	nodetest.RunWithDisks(t, 3, func(int) vfs.FS { return nodetest.FaultyFS(&isSlow, delayWALFsync) }, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
		time.Sleep(time.Second)
		coordinator := c.RegisterPrimaries()[0]
		must.Get(coordinator.PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)

		isSlow.Store(true)
		defer isSlow.Store(false)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if _, err := coordinator.PutRegister(t, "new", request.WriteOptions{}); err != nil {
				t.Errorf("put: %v", err)
			}
		})
		time.Sleep(10 * time.Millisecond)

		// Virtual time passes only while the read waits for the disks.
		began := time.Now()
		v := must.Get(coordinator.Get(t.Context(), "b", "k", request.ReadOptions{}))(t)
		if data, _ := v.Bytes(); string(data) == "new" && time.Since(began) == 0 {
			t.Error("the read returned a value that no replica had fsynced")
		}
	})
}
