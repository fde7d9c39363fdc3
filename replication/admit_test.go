package replication_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A request's timeout starts when the node receives it, not when it is admitted.
func TestAdmission_QueueTimeCountsAgainstTimeout(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		var permits []*admission.Slot
		for range n.Gate.Clients().Stats().Limit {
			permit, err := n.Gate.Clients().Enter(t.Context(), "default", time.Second)
			if err != nil {
				t.Fatal(err)
			}
			permits = append(permits, permit)
		}
		if _, err := n.Put(t.Context(), "default", "k", nil, request.WriteOptions{Timeout: 20 * time.Millisecond}); !errors.Is(err, request.ErrOverload) || request.OutcomeOf(err) != request.None {
			t.Errorf("put: %v, outcome %v; want an overload with outcome None", err, request.OutcomeOf(err))
		}
		time.AfterFunc(50*time.Millisecond, func() {
			for _, permit := range permits {
				permit.Release()
			}
		})
		var waits sync.WaitGroup
		for named, want := range map[time.Duration]time.Duration{0: 950 * time.Millisecond, 80 * time.Millisecond: 30 * time.Millisecond} {
			waits.Go(func() {
				left := named
				slot, err := n.Gate.Admit(t.Context(), "default", &left)
				if err != nil {
					t.Error(err)
					return
				}
				slot.Release()
				if left != want {
					t.Errorf("a request with a timeout of %v has %v left after 50 ms, want %v", named, left, want)
				}
			})
		}
		waits.Wait()
	})
}

// During a surge on one bucket, the excess is rejected immediately and requests to other buckets are still served.
func TestAdmission_SurgeDoesNotStarveOtherBuckets(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		must.Get(p[0].CreateBucket(t.Context(), ring.Bucket{Name: "surge"}))(t)
		c.Disconnect(p[0], p[1], p[2]) // every request now waits for the replica timeout, which fills all slots

		const surge = 3000
		var served, rejected, atOnce atomic.Int64
		var wg sync.WaitGroup
		for i := range surge {
			wg.Go(func() {
				began := time.Now()
				_, err := p[0].Put(t.Context(), "surge", fmt.Sprint(i), []byte("v"), request.WriteOptions{})
				if !errors.Is(err, request.ErrOverload) {
					served.Add(1)
					return
				}
				rejected.Add(1)
				if time.Since(began) == 0 {
					atOnce.Add(1)
				}
			})
		}

		time.Sleep(time.Millisecond)
		began := time.Now()
		_, err := p[0].Get(t.Context(), "default", key, request.ReadOptions{R: 1, Timeout: 500 * time.Millisecond})
		if err != nil {
			t.Errorf("a get during the surge, after %v: %v", time.Since(began), err)
		}

		wg.Wait()
		if rejected.Load() == 0 || served.Load() < 64 {
			t.Errorf("of %d concurrent requests, %d were served and %d rejected", surge, served.Load(), rejected.Load())
		}
		if n := atOnce.Load(); n < surge-2*replication.DefaultMaxInFlight {
			t.Errorf("%d were rejected immediately; want all that do not fit in the queue", n)
		}
		if s := p[0].Gate.Admission(); s.AtWork != 0 || s.Waiting != 0 {
			t.Errorf("%+v", s)
		}
	})
}

// An invalid bucket name is rejected without queueing, even when all slots are in use.
func TestAdmission_InvalidBucketIsNotQueued(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for range n.Gate.Admission().Limit {
			permit := must.Get(n.Gate.Clients().Enter(t.Context(), "default", time.Second))(t)
			defer permit.Release()
		}
		began := time.Now()
		_, err := n.Put(t.Context(), "no/bucket", "key", nil, request.WriteOptions{})
		if elapsed := time.Since(began); !errors.Is(err, request.ErrBadBucket) || elapsed > 0 {
			t.Errorf("%v after %v", err, elapsed)
		}
		if waited := n.Gate.Admission().Waited; waited > 0 {
			t.Errorf("%d waited", waited)
		}
	})
}

// Queueing for admission only shortens a request's timeout. An invalid timeout is still rejected, and a default timeout
// still counts as the default.
func TestAdmission_QueueingKeepsTimeoutSemantics(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for range n.Gate.Admission().Limit {
			permit := must.Get(n.Gate.Clients().Enter(t.Context(), "default", time.Second))(t)
			time.AfterFunc(100*time.Millisecond, permit.Release)
		}
		for _, timeout := range []time.Duration{-time.Second, 2 * request.MaxTimeout} {
			if _, err := n.Put(t.Context(), "default", "key", nil, request.WriteOptions{Timeout: timeout}); !errors.Is(err, request.ErrBadParam) {
				t.Errorf("a timeout of %v: %v", timeout, err)
			}
		}
		var left time.Duration
		slot := must.Get(n.Gate.Admit(t.Context(), "default", &left))(t)
		defer slot.Release()
		if want := request.DefaultTimeout - 100*time.Millisecond; left != want || !slot.DefaultTimeout {
			t.Errorf("after queueing, %v is left and defaultTimeout is %v; want %v and true", left, slot.DefaultTimeout, want)
		}
	})
}

// slowStart makes node i wait for after[i] before it installs the first cluster state.
func slowStart(after ...time.Duration) nodetest.Env {
	return nodetest.Env{Install: func(i int) { time.Sleep(after[i]) }}
}

// A node is not ready until enough other replicas have installed the cluster state, and its error names those that are
// missing.
func TestStartup_ReadyOnceQuorumReachable(t *testing.T) {
	nodetest.RunWithEnv(t, 3, slowStart(0, 3*time.Second, time.Hour), func(t *testing.T, c *nodetest.Cluster) {
		time.Sleep(time.Second)
		first := c.Nodes[0]
		err := first.Gate.Ready()
		if !errors.Is(err, request.ErrNotReady) || !strings.Contains(err.Error(), "n1 (") || !strings.Contains(err.Error(), "n2 (") {
			t.Errorf("with no other replica: %v; want the names of the missing ones", err)
		}
		if s := first.Status(t.Context()); s.Ready || s.Waiting != err.Error() {
			t.Errorf("status: ready %v, waiting %q", s.Ready, s.Waiting)
		}
		time.Sleep(2*time.Second + 50*time.Millisecond + health.ProbeTimeout)
		if err := first.Gate.Ready(); err != nil {
			t.Errorf("with two of three replicas: %v", err)
		}
		select {
		case <-first.Gate.Started():
		default:
			t.Error("Started is not closed")
		}
		c.Nodes[2].Stop() // the node is still waiting to install the cluster state
	})
}

// A node that starts alone, for example after a power failure, becomes ready after startupTimeout.
func TestStartup_AloneReadyAfterTimeout(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.RunWithEnv(t, 3, slowStart(0, time.Hour, time.Hour), func(t *testing.T, c *nodetest.Cluster) {
		first := c.Nodes[0]
		time.Sleep(replication.StartupTimeout - time.Second)
		if err := first.Gate.Ready(); err == nil {
			t.Error("the node is ready too early")
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if err := first.Gate.Ready(); err != nil {
			t.Errorf("after %s: %v", replication.StartupTimeout, err)
		}
	})
}

// A ready node stays ready when it loses its peers, because removing the last node from a load balancer would not help.
func TestStartup_StaysReadyWithoutPeers(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		first := c.Nodes[0]
		c.Disconnect(first, c.Nodes[1:]...)
		for range 20 {
			if err := first.Gate.Ready(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
	})
}

// The agent has the first cluster state slightly before the store installs it. A write in between fails with
// ErrNotReady and the outcome None.
func TestStartup_StoreWithoutStateIsNotReady(t *testing.T) {
	store, err := storage.Open("store", storage.Options{CacheBytes: 8 << 20, FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}()
	_, err = store.Write(t.Context(), storage.Key{Bucket: "default", Key: "k"}, storage.KindPut, func(*storage.Tx) error { return nil })
	if err = message.ToClientError(err); !errors.Is(err, request.ErrNotReady) || request.OutcomeOf(err) != request.None {
		t.Errorf("%v, outcome %s", err, request.OutcomeOf(err))
	}
}

// A node that starts alone has not joined, although it is ready. It joins when a second replica appears, however late,
// and then stays joined without its peers.
func TestStartup_JoinedNeedsQuorum(t *testing.T) {
	nodetest.RunWithEnv(t, 3, slowStart(0, time.Minute, time.Hour), func(t *testing.T, c *nodetest.Cluster) {
		first := c.Nodes[0]
		time.Sleep(time.Minute - time.Second)
		must.Do(t, first.Gate.Ready())
		if err := first.Gate.CheckJoined(); !errors.Is(err, request.ErrNotReady) || !strings.Contains(err.Error(), "n1 (") {
			t.Errorf("with no other replica: %v; want the names of the missing ones", err)
		}

		time.Sleep(time.Second + replication.LateProbeInterval + health.ProbeTimeout)
		must.Do(t, first.Gate.CheckJoined())

		c.Disconnect(first, c.Nodes[1:]...)
		time.Sleep(time.Minute)
		must.Do(t, first.Gate.CheckJoined())
	})
}

// A salvage request can take seconds, so it needs a slot among the long-running requests.
func TestSalvage_NeedsAdmissionSlot(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for range n.Gate.LongRunning().Stats().Limit {
			permit := must.Get(n.Gate.LongRunning().Enter(t.Context(), "", time.Second))(t)
			defer permit.Release()
		}
		if _, err := n.Lacking(t.Context(), request.SalvageOptions{Set: 1}); !errors.Is(err, request.ErrOverload) {
			t.Errorf("salvage request without a free slot: %v", err)
		}
	})
}
