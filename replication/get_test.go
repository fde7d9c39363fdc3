package replication

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A fallback that coordinates a forwarded read and reaches all primaries does not count its own empty copy towards R.
func TestGet_FallbackCoordinatorNotCounted(t *testing.T) {
	inClusterAtEachLevel(t, 5, func(t *testing.T, c *cluster) {
		key, p, others := c.nthKey(0)
		p[1].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		dropLocalCopy(t, p[0], key) // as if the write, which two others acknowledged, were still in flight
		c.disconnect(others[1], p...)
		others[1].markTimedOut(p...)
		others[1].mustGet(t, key, "v", request.ReadOptions{})
		q := must.Get(others[0].reads.NewRequest(storage.Key{Bucket: "default", Key: key}, request.ReadOptions{}))(t)
		v, err := others[0].reads.Serve(t.Context(), q)
		if err != nil || v.Answers.Primary != 2 || len(v.Answers.Replicas) != 2 {
			t.Errorf("%+v, %v", v.Answers, err)
		}
	})
}

// A replica with a slow disk still responds to pings, but reads must not keep waiting for it.
func TestGet_SlowReplicaTriedLast(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		const reads, slow = 200, 150 * time.Millisecond
		key, p := c.keyInReadOrder(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		p[1].rpc.Handle(message.MethodRead, rpc.Spawn, p[1].replica.WithEpochCheck(func(ctx context.Context, r *rpc.Request) ([]byte, error) {
			time.Sleep(slow)
			return p[1].replica.HandleRead(ctx, r)
		}))
		p[1].rpc.Handle(message.MethodDigestCheck, rpc.Spawn, func(ctx context.Context, r *rpc.Request) ([]byte, error) {
			time.Sleep(slow)
			return p[1].replica.HandleDigestChecks(ctx, r)
		})
		began := time.Now()
		for range reads {
			p[0].mustGet(t, key, "v", request.ReadOptions{})
		}
		if elapsed := time.Since(began); elapsed > slow {
			t.Errorf("%d reads with a slow replica took %v", reads, elapsed)
		}
		began = time.Now()
		for time.Since(began) < time.Minute {
			p[0].mustGet(t, key, "v", request.ReadOptions{})
			time.Sleep(20 * time.Millisecond)
		}
		if tried := p[0].Counters.Hedges.Load(); tried > 20 {
			t.Errorf("the slow replica was tried first %d times in a minute", tried)
		}
	})
}

// Reads with short timeouts never wait long enough to mark a node down, but they trigger a probe that does.
func TestGet_ShortTimeoutsTriggerProbe(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.keyInReadOrder(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		for p[0].peers.Hedging.TryAcquire() { // exhaust the hedging budget
		}
		c.disconnect(p[0], p[1])
		for range 50 {
			p[0].mustGet(t, key, "v", request.ReadOptions{Timeout: 200 * time.Millisecond})
			time.Sleep(10 * time.Millisecond)
		}
		if p[0].Health.Up(p[1].self) {
			t.Error("the unresponsive node is still considered up")
		}
	})
}

// A read contacts the third replica as soon as the second is slower than usual, long before the second is marked down.
func TestHedge_SlowReplica(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.keyInReadOrder(0)
		p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All})
		strict := request.ReadOptions{Strict: request.On} // strict reads do not use leases
		for range 2000 {
			p[0].mustGet(t, key, "v", strict) // trains the hedge delay on fast responses
		}
		usual := p[0].peers.Hedging.Delay()
		if usual != time.Millisecond {
			t.Errorf("hedge delay after fast responses is %v, want 1ms", usual)
		}
		messages := p[0].Counters.Messages.Load()
		c.disconnect(p[0], p[1]) // the replica that is contacted first
		began := time.Now()
		for range 3 { // only the first read tries the slow replica
			v := p[0].mustGet(t, key, "v", strict)
			if v.Answers.Primary != 2 {
				t.Errorf("responses %+v", v.Answers)
			}
		}
		if elapsed := time.Since(began); elapsed > usual+time.Millisecond {
			t.Errorf("three reads with an unresponsive replica took %v, want %v for the first one", elapsed, usual)
		}
		if got, sent := p[0].Counters.Hedges.Load(), p[0].Counters.Messages.Load()-messages; got != 1 || sent != 4 {
			t.Errorf("%d reads were hedged, with %d messages; want 1 and 4", got, sent)
		}
		if !p[0].Health.Up(p[1].self) {
			t.Error("a node was marked down after a few milliseconds")
		}
	})
}

// By the time a hedged request is sent, its target may no longer be a replica. The request carries the cluster state
// version that selected the target, so that it is rejected (protocol rule R3).
func TestHedge_CarriesOriginalStateVersion(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		_, _, others := c.nthKey(0)
		key, p := c.keyInReadOrder(0)
		storeVersion(t, key, "v", 1, p[1], p[2]) // p[0] has missed the write
		c.disconnect(p[0], p[1])                 // the replica that is contacted first
		got := make(chan error, 1)
		go func() {
			v, err := p[0].Get(t.Context(), "default", key, request.ReadOptions{})
			if err == nil && string(v.Siblings[0].Data) != "v" {
				err = fmt.Errorf("it read %q", v.Siblings[0].Data)
			}
			got <- err
		}()
		time.Sleep(10 * time.Millisecond) // reads are hedged after 20 ms
		c.setLayoutEntry(key, ring.Entry{Serving: []ring.NodeID{p[0].self, p[1].self, others[0].self}})
		storeVersion(t, key, "v", 1, others[0])
		if err := p[2].store.Partitions.Drop(t.Context(), storage.Key{Bucket: "default", Key: key}.Position().Partition(8), p[2].agent.ClusterState().Version); err != nil {
			t.Fatal(err)
		}
		if err := <-got; err != nil {
			t.Error(err)
		}
	})
}
