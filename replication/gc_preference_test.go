package replication

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// limitedClusterSize is the smallest cluster in which a preference list can exclude a member.
const limitedClusterSize = 10

// setFallbackLimit changes the setting limit_fallbacks through n, and gives the members time to drain.
func (c *cluster) setFallbackLimit(t *testing.T, n *testNode, on bool) {
	t.Helper()
	n.proposeFallbackLimit(t, on)
	time.Sleep(gcScanWait)
}

func (n *testNode) proposeFallbackLimit(t *testing.T, on bool) {
	t.Helper()
	must.Get(n.agent.Propose(t.Context(), func(d *ring.State) (*ring.State, error) {
		settings := d.Settings
		settings.LimitFallbacks = on
		return d.WithSettings(settings)
	}))(t)
}

// excludedNode returns the node that limiting the fallbacks removes from the first test key's preference list, with
// that key and its primaries.
func (c *cluster) excludedNode(t *testing.T) (key string, primaries []*testNode, excluded *testNode) {
	t.Helper()
	c.setOneSecondGrace(t)
	key, primaries, others := c.nthKey(0)
	return key, primaries, others[len(others)-1]
}

// except returns all nodes but n.
func (c *cluster) except(n *testNode) []*testNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(other *testNode) bool { return other == n })
}

// putAndDelete leaves a tombstone on all of the key's replicas.
func (n *testNode) putAndDelete(t *testing.T, key string) {
	t.Helper()
	n.mustPut(t, key, "v", request.WriteOptions{W: request.All})
	must.Get(n.Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
}

// putAsHint makes n store a put as a hint, which it does not deliver until its governor resumes handoff.
func (c *cluster) putAsHint(t *testing.T, n *testNode, key string) {
	t.Helper()
	n.Work.Governor.Pause(background.Hints)
	c.isolateAndMarkDown(n, c.except(n)...)
	n.mustPut(t, key, "old", request.WriteOptions{W: 1})
	c.reconnect(n, c.except(n)...)
	time.Sleep(gcScanWait)
}

// deleteHinted deletes the version in n's hint from the key's replicas.
func deleteHinted(t *testing.T, n, primary *testNode, key string) {
	t.Helper()
	must.Get(primary.replica.JoinLocal(t.Context(), storage.Key{Bucket: "default", Key: key}, n.storedHint(t, key).Object, storage.KindRepair))(t)
	must.Get(primary.Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
}

// A member that is down stops GC only in the partitions in whose preference lists it is. When it later enters the other
// lists, it catches up with their epochs and is not mistaken for a node that was rolled back.
func TestLimitedFallbacks_CollectsWhileMemberIsDown(t *testing.T) {
	must.SkipUnlessLong(t)
	inCluster(t, limitedClusterSize, func(t *testing.T, c *cluster) {
		key, p, down := c.excludedNode(t)
		c.setFallbackLimit(t, p[0], true)
		const keys = 40
		for i := range keys {
			p[0].putAndDelete(t, fmt.Sprint("key-", i))
		}
		c.splitNetwork([]*testNode{down}, c.except(down))
		time.Sleep(3 * gcScanWait)
		for i := range keys {
			key, p, _ := c.nthKey(i)
			if purged := p[0].storedValues(t, key) == ""; purged != p[0].agent.ClusterState().Excludes(partitionOf(c, key), down.self) {
				t.Errorf("%s: purged = %v; blocked by %q", key, purged, p[0].Work.GC.Report().Blockers)
			}
		}
		c.setFallbackLimit(t, p[0], false)
		c.reconnect(down, c.except(down)...)
		time.Sleep(gcScanWait)
		down.pullState(t, p[0])
		time.Sleep(gcScanWait)
		got, want := down.store.Epochs.Of(partitionOf(c, key)), p[0].store.Epochs.Of(partitionOf(c, key))
		if got != want || want.Committed == (causal.Epoch{}) {
			t.Errorf("the node that returned has the epochs %+v, want %+v", got, want)
		}
	})
}

// A node that leaves a preference list misses the GC rounds that follow, but is not quarantined when it returns.
func TestLimitedFallbacks_MissedRoundIsNoRollback(t *testing.T) {
	inCluster(t, limitedClusterSize, func(t *testing.T, c *cluster) {
		key, p, excluded := c.excludedNode(t)
		for _, limit := range []bool{false, true, false} {
			c.setFallbackLimit(t, p[0], limit)
			p[0].putAndDelete(t, key)
			c.awaitPurged(t, key)
		}
		if times := excluded.Counters.Fenced.Load(); times > 0 {
			t.Errorf("the node was quarantined %d times although its disk is intact", times)
		}
	})
}

// An excluded node rejects a write that it would otherwise coordinate and store as a hint.
func TestLimitedFallbacks_ExcludedNodeStoresNoHint(t *testing.T) {
	inCluster(t, limitedClusterSize, func(t *testing.T, c *cluster) {
		key, p, excluded := c.excludedNode(t)
		c.setFallbackLimit(t, p[0], true)
		hint := message.Join{
			Key: storage.Key{Bucket: "default", Key: key}, Targets: []ring.NodeID{p[0].self}, Object: sampleObject(p[0].agent.ClusterState()),
		}
		if err := excluded.replica.StoreLocalHint(t.Context(), hint, false); !errors.Is(err, storage.ErrExcluded) {
			t.Errorf("storing a hint returned %v, want ErrExcluded", err)
		}
		c.disconnect(excluded, c.except(excluded)...)
		_, err := excluded.Put(t.Context(), "default", key, []byte("v"), request.WriteOptions{W: 1})
		if err == nil || excluded.storedHint(t, key) != nil {
			t.Errorf("put returned %v, and left the hint %+v", err, excluded.storedHint(t, key))
		}
	})
}

// A hint from before the limit, on a node that is now excluded, keeps the tombstone until it has been delivered.
func TestLimitedFallbacks_DrainsOldHint(t *testing.T) {
	inCluster(t, limitedClusterSize, func(t *testing.T, c *cluster) {
		key, p, excluded := c.excludedNode(t)
		c.putAsHint(t, excluded, key)
		deleteHinted(t, excluded, p[0], key)
		c.setFallbackLimit(t, p[0], true)
		time.Sleep(3 * gcScanWait)
		if got, draining := p[0].storedValues(t, key), p[0].agent.ClusterState().Draining; got != "†" || !slices.Equal(draining, []ring.NodeID{excluded.self}) {
			t.Fatalf("the replica stores %q while %v are draining; want a tombstone, and only %v", got, draining, excluded.self)
		}
		excluded.Work.Governor.Resume(background.Hints)
		c.awaitPurged(t, key)
		if times := excluded.Counters.Fenced.Load(); times > 0 {
			t.Errorf("the node was quarantined %d times although its disk is intact", times)
		}
	})
}

// An excluded node is rolled back to a disk with a hint, and tries to deliver it in the middle of a GC round. It must
// not adopt the round's epoch, with which it could deliver the hint after the purge.
func TestLimitedFallbacks_RolledBackHint(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, limitedClusterSize, d.newDisk, func(t *testing.T, c *cluster) {
		key, p, excluded := c.excludedNode(t)
		at, partition := slices.Index(c.nodes, excluded), partitionOf(c, key)
		c.putAsHint(t, excluded, key)
		older := d.syncedImage(at)

		c.updateSettings(t, func(s *ring.Settings) { s.GraceMillis = 0 }, c.nodes...) // keep the tombstone for now
		deleteHinted(t, excluded, p[0], key)
		excluded.Work.Governor.Resume(background.Hints)
		c.setFallbackLimit(t, p[0], true)
		time.Sleep(2 * gcScanWait)
		for _, n := range c.except(excluded) {
			n.setEpochs(t, partition, func(e *storage.Epochs) { e.Raised = causal.Epoch{Number: 1} })
		}

		c.disconnect(excluded, p[2]) // so that the node keeps the hint for this replica
		c.restartOnDisk(t, d, at, older, func(*storage.Store) {})
		time.Sleep(gcScanWait)
		if e := excluded.store.Epochs.Of(partition); e.Raised.Number != 0 || excluded.storedHint(t, key) == nil {
			t.Fatalf("the node has the epochs %+v and the hint %+v; want the old ones", e, excluded.storedHint(t, key))
		}

		c.setOneSecondGrace(t)
		c.awaitPurged(t, key)
		c.reconnect(excluded, p[2])
		time.Sleep(2 * gcScanWait)

		sets := must.Get(excluded.store.Quarantine.List())(t)
		if got := p[2].storedValues(t, key); got != "" || len(sets) != 1 || sets[0].Hints != 1 {
			t.Errorf("the replica stores %q, and the quarantine has %+v; want the hint there", got, sets)
		}
	})
}

// A node that enters a preference list fetches its epochs at once, even while a round that it leads waits for a member.
func TestLimitedFallbacks_RoundDoesNotDelayEpochs(t *testing.T) {
	inCluster(t, limitedClusterSize, func(t *testing.T, c *cluster) {
		c.setOneSecondGrace(t)
		c.setFallbackLimit(t, c.nodes[0], true)
		time.Sleep(gcScanWait)
		n, ownKey, key := c.excludedLeader(t)

		round := n.machine.Hold(message.MethodGC)
		defer round.Release()
		n.putAndDelete(t, ownKey)
		round.Await()
		round.PassLaterCalls()

		n.proposeFallbackLimit(t, false)
		time.Sleep(time.Second)
		if n.store.Epochs.Of(partitionOf(c, key)).Awaited {
			t.Error("the node still rejects writes to the partition")
		}
	})
}

// excludedLeader returns a node that leads the GC rounds of one key, and has no epochs for another.
func (c *cluster) excludedLeader(t *testing.T) (leader *testNode, ownKey, otherKey string) {
	t.Helper()
	const keys = 40
	for i := range keys {
		own, p, _ := c.nthKey(i)
		for j := range keys {
			if other, _, _ := c.nthKey(j); p[0].store.Epochs.Of(partitionOf(c, other)).Awaited {
				return p[0], own, other
			}
		}
	}
	t.Fatal("every leader is in every preference list")
	return nil, "", ""
}
