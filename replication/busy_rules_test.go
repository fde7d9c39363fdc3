package replication_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
)

// This file has a test for each rule about busy peers. Each compares situations that differ in one piece of evidence.

// loadedCluster is a cluster of three nodes, in which a test controls what one node observes about the load.
type loadedCluster struct {
	*nodetest.Cluster
	key      string
	replicas []*nodetest.Node // in the key's preference order
	node     *nodetest.Node   // receives the requests
	peers    []*nodetest.Node
	latency  atomic.Int64 // of each write to a connection
}

// inLoadedCluster runs f on an idle cluster, with the key's replica of the given rank as its node.
func inLoadedCluster(t *testing.T, rank int, f func(t *testing.T, c *loadedCluster)) {
	t.Helper()
	c := &loadedCluster{}
	env := nodetest.Env{Write: func(int) { time.Sleep(time.Duration(c.latency.Load())) }}
	nodetest.RunWithEnv(t, 3, env, func(t *testing.T, base *nodetest.Cluster) {
		c.Cluster = base
		c.key, c.replicas, _ = c.NthKey(0)
		c.node = c.replicas[rank]
		c.peers = []*nodetest.Node{c.replicas[(rank+1)%3], c.replicas[(rank+2)%3]}

		c.node.MustPut(t, c.key, "old", request.WriteOptions{})
		c.measureLatency(0, 1)
		time.Sleep(time.Second)

		f(t, c)
		c.latency.Store(0)
		time.Sleep(2 * time.Second)
	})
}

// measureLatency changes the one-way latency of all links, and gives the node that many samples of each round trip.
func (c *loadedCluster) measureLatency(latency time.Duration, samples int) {
	c.latency.Store(int64(latency))
	for range samples {
		for _, peer := range c.peers {
			must.Get(c.node.Peers.FetchWallTime(c.T.Context(), peer.Self))(c.T)
		}
	}
}

// lengthenLinks makes the peers distant, by raising the latency until the earlier samples have expired.
func (c *loadedCluster) lengthenLinks(latency time.Duration) {
	c.measureLatency(latency, 1)
	time.Sleep(11 * time.Second)
	c.measureLatency(latency, 40)
}

// saturate makes it appear, for the rest of the test, that a request has just waited for admission on the node.
func (c *loadedCluster) saturate() { c.node.Gate.SetLastQueued(time.Now().Add(time.Hour)) }

func (c *loadedCluster) recordActivity(kind health.Activity) {
	for _, peer := range c.peers {
		c.node.Health.RecordActivity(peer.Self, kind)
	}
}

// latePut describes a put whose replicas take 900 ms to respond, and the evidence that its node has meanwhile.
type latePut struct {
	isForwarded bool
	isLarge     bool

	isSaturated     bool // requests queue on the node
	isQueueing      bool // round trips have risen from zero to 20 ms
	arePingsLate    bool
	hasJustPaused   bool // the peers last responded 50 ms before the put
	isResponding    bool // the peers keep responding to other requests
	completesWrites bool // the peers keep completing other forwarded writes
}

// putStatus is what has happened to a latePut so far.
type putStatus struct {
	isLate        bool // a call has exceeded the replica timeout
	wasMarkedDown bool
	holdsSlot     bool
	hasFailedOver bool
}

// statusAfter runs the put, and returns its status at the given time after its start.
func (p latePut) statusAfter(t *testing.T, elapsed time.Duration) (status putStatus) {
	t.Helper()
	rank, timeout := 0, 3*time.Second // long enough not to cap the replica timeout
	if p.isForwarded {
		rank, timeout = 2, time.Second
	}
	value := "new"
	if p.isLarge {
		value = strings.Repeat("v", 256<<10)
	}

	inLoadedCluster(t, rank, func(t *testing.T, c *loadedCluster) {
		p.prepare(c)
		if p.arePingsLate {
			defer c.node.Machine.Hold(health.Ping).Release()
		}

		started := time.Now()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			_, err := c.node.Put(t.Context(), "default", c.key, []byte(value), request.WriteOptions{Timeout: timeout})
			if err != nil && !p.isForwarded { // a failover leaves too little time
				t.Errorf("put: %v", err)
			}
		})

		for ; time.Since(started) < elapsed; time.Sleep(10 * time.Millisecond) {
			if p.isResponding {
				c.recordActivity(health.Responded)
			}
			if p.completesWrites {
				c.recordActivity(health.CoordinatedWrite)
			}
		}

		// Until the replicas respond, only a coordinator stores the value.
		status = putStatus{
			isLate:        c.node.Counters.Silent.Load() > 0,
			wasMarkedDown: c.node.Health.Node(c.peers[0].Self).ChangedAt.After(started),
			holdsSlot:     c.node.Gate.Admission().AtWork > 0,
			hasFailedOver: strings.Contains(c.replicas[1].StoredValues(t, c.key)+c.replicas[2].StoredValues(t, c.key), value),
		}
	})
	return status
}

// prepare delays the replicas, and creates the evidence that precedes the put.
func (p latePut) prepare(c *loadedCluster) {
	nodetest.Settle() // Handle must not race with the calls of the first put
	for _, n := range c.replicas {
		n.RPC.Handle(message.MethodJoin, rpc.Spawn, n.Replica.WithEpochCheck(func(ctx context.Context, r *rpc.Request) ([]byte, error) {
			time.Sleep(900 * time.Millisecond)
			return n.Replica.HandleJoin(ctx, r)
		}))
	}

	if p.isSaturated {
		c.saturate()
	}
	if p.isQueueing {
		c.measureLatency(10*time.Millisecond, 10)
	}
	if p.hasJustPaused || p.isResponding {
		c.recordActivity(health.Responded)
		time.Sleep(50 * time.Millisecond)
	}
}

// A saturated node allows a peer a longer pause between its responses before it marks it down.
func TestBusyPeer_LongerPauseWhileSaturated(t *testing.T) {
	for put, want := range map[latePut]bool{
		{hasJustPaused: true, isSaturated: true}: false,
		{hasJustPaused: true}:                    true,
		{isSaturated: true}:                      true,
	} {
		if got := put.statusAfter(t, 150*time.Millisecond).wasMarkedDown; got != want {
			t.Errorf("%+v: marked down: %t, want %t", put, got, want)
		}
	}
}

// A late ping does not mark down a peer that responds to other requests.
func TestBusyPeer_LatePingIsExcused(t *testing.T) {
	put := latePut{isResponding: true, arePingsLate: true}
	if status := put.statusAfter(t, 350*time.Millisecond); !status.isLate || status.wasMarkedDown {
		t.Errorf("got %+v, want a late call to a peer that stays up", status)
	}
}

// A saturated node extends the replica timeout of a peer with a backlog.
func TestBusyPeer_LongerTimeoutWhileSaturated(t *testing.T) {
	for put, want := range map[latePut]bool{
		{isResponding: true, isQueueing: true, isSaturated: true}: false,
		{isResponding: true, isQueueing: true}:                    true,
		{isResponding: true, isSaturated: true}:                   true,
	} {
		if got := put.statusAfter(t, 350*time.Millisecond).isLate; got != want {
			t.Errorf("%+v: timed out: %t, want %t", put, got, want)
		}
	}
}

// checkSlots checks whether each put holds its admission slot at the given time after its start.
func checkSlots(t *testing.T, elapsed time.Duration, cases map[latePut]bool) {
	t.Helper()
	for put, want := range cases {
		if status := put.statusAfter(t, elapsed); !status.isLate || status.holdsSlot != want {
			t.Errorf("%+v after %v: got %+v, want a late call that holds its slot: %t", put, elapsed, status, want)
		}
	}
}

// A put keeps its slot while it waits for replicas with a backlog, but not for silent ones.
func TestBusyPeer_BacklogKeepsSlot(t *testing.T) {
	checkSlots(t, 350*time.Millisecond, map[latePut]bool{
		{isQueueing: true, isResponding: true}: true,
		{isQueueing: true}:                     false,
	})
}

// If round trips are short, late replicas are waiting for fsyncs, which more small puts could share.
func TestBusyPeer_SlowFsyncYieldsSlot(t *testing.T) {
	checkSlots(t, 350*time.Millisecond, map[latePut]bool{{isResponding: true}: false})
}

// More large puts would slow down a busy replica, even if its round trips are short.
func TestBusyPeer_LargePutKeepsSlot(t *testing.T) {
	checkSlots(t, 350*time.Millisecond, map[latePut]bool{
		{isLarge: true, isResponding: true}: true,
		{isLarge: true}:                     false,
	})
}

// Until the probe of a busy replica returns, its round trip is unknown, so the put keeps its slot.
func TestBusyPeer_PendingProbeKeepsSlot(t *testing.T) {
	checkSlots(t, 150*time.Millisecond, map[latePut]bool{
		{arePingsLate: true, isResponding: true}: true,
		{arePingsLate: true}:                     false,
	})
}

// At the start of a burst no response has arrived yet, so a saturated node keeps the slot for a short time.
func TestBusyPeer_BurstKeepsSlot(t *testing.T) {
	put := latePut{arePingsLate: true, isSaturated: true}
	checkSlots(t, 250*time.Millisecond, map[latePut]bool{put: true})
	checkSlots(t, 450*time.Millisecond, map[latePut]bool{put: false})
}

// A forwarded put keeps its slot while it waits for a coordinator with a backlog.
func TestBusyCoordinator_BacklogKeepsSlot(t *testing.T) {
	checkSlots(t, 450*time.Millisecond, map[latePut]bool{
		{isForwarded: true, isResponding: true, isQueueing: true}: true,
		{isForwarded: true, isResponding: true}:                   false,
	})
}

// A forwarded put yields its slot if the coordinator completes no write for long, even if it responds to other requests.
func TestBusyCoordinator_StallYieldsSlot(t *testing.T) {
	checkSlots(t, 700*time.Millisecond, map[latePut]bool{
		{isForwarded: true, isResponding: true, isQueueing: true}:                        false,
		{isForwarded: true, isResponding: true, isQueueing: true, completesWrites: true}: true,
	})
}

// A put does not fail over from a coordinator that has accepted it and is completing other writes.
func TestBusyCoordinator_ProgressPreventsFailover(t *testing.T) {
	for put, want := range map[latePut]bool{
		{isForwarded: true, completesWrites: true}: false,
		{isForwarded: true}:                        true,
	} {
		if got := put.statusAfter(t, 850*time.Millisecond).hasFailedOver; got != want {
			t.Errorf("%+v: failed over: %t, want %t", put, got, want)
		}
	}
}

// Long round trips do not make a peer distant while the node is busy, unless they are too steady for a queue.
func TestBusyPeer_IsNotDistant(t *testing.T) {
	for name, tc := range map[string]struct{ isSaturated, hasManyRequests, isSteady, isDistant bool }{
		"many requests":        {hasManyRequests: true},
		"saturated":            {isSaturated: true},
		"saturated and steady": {isSaturated: true, isSteady: true, isDistant: true},
		"idle":                 {isDistant: true},
	} {
		inLoadedCluster(t, 0, func(t *testing.T, c *loadedCluster) {
			c.lengthenLinks(time.Millisecond)
			peer := c.peers[0].Self
			near := c.node.Peers.UnloadedDistance(peer)

			if tc.isSaturated {
				c.saturate()
			}
			if tc.hasManyRequests {
				for range replication.BusySlots + 1 {
					defer must.Get(c.node.Gate.Admit(t.Context(), "default", new(time.Duration)))(t).Release()
				}
			}
			c.lengthenLinks(10 * time.Millisecond)
			if !tc.isSteady {
				c.measureLatency(20*time.Millisecond, 2)
			}

			if got := c.node.Peers.UnloadedDistance(peer); (got > near) != tc.isDistant {
				t.Errorf("%s: the distance went from %v to %v", name, near, got)
			}
		})
	}
}

// A put yields its slot while it waits for distant replicas, but not if there is a queue on the way to them.
func TestBusyPeer_QueueOnLongLinkKeepsSlot(t *testing.T) {
	for _, isQueueing := range []bool{false, true} {
		inLoadedCluster(t, 0, func(t *testing.T, c *loadedCluster) {
			c.lengthenLinks(10 * time.Millisecond)
			if isQueueing {
				c.measureLatency(25*time.Millisecond, 10)
			}

			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { c.node.MustPut(t, c.key, "new", request.WriteOptions{}) })
			time.Sleep(15 * time.Millisecond)

			if holdsSlot := c.node.Gate.Admission().AtWork > 0; holdsSlot != isQueueing {
				t.Errorf("with a queue: %t, the put holds its slot: %t", isQueueing, holdsSlot)
			}
		})
	}
}

// On a saturated node, gets keep waiting for a late shared read, instead of each sending its own.
func TestBusyPeer_LateReadStaysShared(t *testing.T) {
	// Four of eight gets run alone. Of the others, the one that performs the shared read always counts.
	for isSaturated, want := range map[bool]int64{true: 4, false: 1} {
		inLoadedCluster(t, 0, func(t *testing.T, c *loadedCluster) {
			if isSaturated {
				c.saturate()
			}
			c.latency.Store(int64(60 * time.Millisecond))

			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					c.node.MustGet(t, c.key, "old", request.ReadOptions{Strict: request.On, Timeout: 3 * time.Second})
				})
			}
			wg.Wait()

			if got := c.node.Counters.ReadsShared.Load(); got != want {
				t.Errorf("saturated: %t: %d gets shared a read, want %d", isSaturated, got, want)
			}
		})
	}
}
