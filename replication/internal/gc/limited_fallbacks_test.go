//go:build long

package gc_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// limitedClusterSize is the smallest cluster in which a preference list can exclude a member.
const limitedClusterSize = 10

// setFallbackLimit changes the setting limit_fallbacks through n, and gives the members time to drain.
func setFallbackLimit(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, on bool) {
	t.Helper()
	proposeFallbackLimit(t, n, on)
	time.Sleep(nodetest.GCScanWait)
}

func proposeFallbackLimit(t *testing.T, n *nodetest.Node, on bool) {
	t.Helper()
	must.Get(n.Agent.Propose(t.Context(), func(d *ring.State) (*ring.State, error) {
		settings := d.Settings
		settings.LimitFallbacks = on
		return d.WithSettings(settings)
	}))(t)
}

// excludedNode returns the node that limiting the fallbacks removes from the first test key's preference list, with
// that key and its primaries.
func excludedNode(t *testing.T, c *nodetest.Cluster) (key string, primaries []*nodetest.Node, excluded *nodetest.Node) {
	t.Helper()
	c.SetOneSecondGrace(t)
	key, primaries, others := c.NthKey(0)
	return key, primaries, others[len(others)-1]
}

// putAndDelete leaves a tombstone on all of the key's replicas.
func putAndDelete(t *testing.T, n *nodetest.Node, key string) {
	t.Helper()
	n.MustPut(t, key, "v", request.WriteOptions{W: request.All})
	must.Get(n.Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
}

// putAsHint makes n store a put as a hint, which it does not deliver until its governor resumes handoff.
func putAsHint(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, key string) {
	t.Helper()
	n.Work.Governor.Pause(background.Hints)
	c.IsolateAndMarkDown(n, c.Except(n)...)
	n.MustPut(t, key, "old", request.WriteOptions{W: 1})
	c.Reconnect(n, c.Except(n)...)
	time.Sleep(nodetest.GCScanWait)
}

// deleteHinted deletes the version in n's hint from the key's replicas.
func deleteHinted(t *testing.T, n, primary *nodetest.Node, key string) {
	t.Helper()
	must.Get(primary.Replica.JoinLocal(t.Context(), storage.Key{Bucket: "default", Key: key}, n.StoredHint(t, key).Object, storage.KindRepair))(t)
	must.Get(primary.Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
}

// A member that is down stops GC only in the partitions in whose preference lists it is. When it later enters the other
// lists, it catches up with their epochs and is not mistaken for a node that was rolled back.
func TestLimitedFallbacks_CollectsWhileMemberIsDown(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.Run(t, limitedClusterSize, func(t *testing.T, c *nodetest.Cluster) {
		key, p, down := excludedNode(t, c)
		setFallbackLimit(t, c, p[0], true)
		const keys = 40
		for i := range keys {
			putAndDelete(t, p[0], fmt.Sprint("key-", i))
		}
		c.SplitNetwork([]*nodetest.Node{down}, c.Except(down))
		time.Sleep(3 * nodetest.GCScanWait)
		for i := range keys {
			key, p, _ := c.NthKey(i)
			if purged := p[0].StoredValues(t, key) == ""; purged != p[0].Agent.ClusterState().Excludes(nodetest.PartitionOf(c, key), down.Self) {
				t.Errorf("%s: purged = %v; blocked by %q", key, purged, p[0].Work.GC.Report().Blockers)
			}
		}
		setFallbackLimit(t, c, p[0], false)
		c.Reconnect(down, c.Except(down)...)
		time.Sleep(nodetest.GCScanWait)
		down.PullState(t, p[0])
		time.Sleep(nodetest.GCScanWait)
		got, want := down.Store.Epochs.Of(nodetest.PartitionOf(c, key)), p[0].Store.Epochs.Of(nodetest.PartitionOf(c, key))
		if got != want || want.Committed == (causal.Epoch{}) {
			t.Errorf("the node that returned has the epochs %+v, want %+v", got, want)
		}
	})
}

// A node that leaves a preference list misses the GC rounds that follow, but is not quarantined when it returns.
func TestLimitedFallbacks_MissedRoundIsNoRollback(t *testing.T) {
	nodetest.Run(t, limitedClusterSize, func(t *testing.T, c *nodetest.Cluster) {
		key, p, excluded := excludedNode(t, c)
		for _, limit := range []bool{false, true, false} {
			setFallbackLimit(t, c, p[0], limit)
			putAndDelete(t, p[0], key)
			c.AwaitPurged(t, key)
		}
		if times := excluded.Counters.Fenced.Load(); times > 0 {
			t.Errorf("the node was quarantined %d times although its disk is intact", times)
		}
	})
}

// An excluded node rejects a write that it would otherwise coordinate and store as a hint.
func TestLimitedFallbacks_ExcludedNodeStoresNoHint(t *testing.T) {
	nodetest.Run(t, limitedClusterSize, func(t *testing.T, c *nodetest.Cluster) {
		key, p, excluded := excludedNode(t, c)
		setFallbackLimit(t, c, p[0], true)
		hint := message.Join{
			Key: storage.Key{Bucket: "default", Key: key}, Targets: []ring.NodeID{p[0].Self}, Object: nodetest.SampleObject(p[0].Agent.ClusterState()),
		}
		if err := excluded.Replica.StoreLocalHint(t.Context(), hint, false); !errors.Is(err, storage.ErrExcluded) {
			t.Errorf("storing a hint returned %v, want ErrExcluded", err)
		}
		c.Disconnect(excluded, c.Except(excluded)...)
		_, err := excluded.Put(t.Context(), "default", key, []byte("v"), request.WriteOptions{W: 1})
		if err == nil || excluded.StoredHint(t, key) != nil {
			t.Errorf("put returned %v, and left the hint %+v", err, excluded.StoredHint(t, key))
		}
	})
}

// A hint from before the limit, on a node that is now excluded, keeps the tombstone until it has been delivered.
func TestLimitedFallbacks_DrainsOldHint(t *testing.T) {
	nodetest.Run(t, limitedClusterSize, func(t *testing.T, c *nodetest.Cluster) {
		key, p, excluded := excludedNode(t, c)
		putAsHint(t, c, excluded, key)
		deleteHinted(t, excluded, p[0], key)
		setFallbackLimit(t, c, p[0], true)
		time.Sleep(3 * nodetest.GCScanWait)
		if got, draining := p[0].StoredValues(t, key), p[0].Agent.ClusterState().Draining; got != "†" || !slices.Equal(draining, []ring.NodeID{excluded.Self}) {
			t.Fatalf("the replica stores %q while %v are draining; want a tombstone, and only %v", got, draining, excluded.Self)
		}
		excluded.Work.Governor.Resume(background.Hints)
		c.AwaitPurged(t, key)
		if times := excluded.Counters.Fenced.Load(); times > 0 {
			t.Errorf("the node was quarantined %d times although its disk is intact", times)
		}
	})
}

// An excluded node is rolled back to a disk with a hint, and tries to deliver it in the middle of a GC round. It must
// not adopt the round's epoch, with which it could deliver the hint after the purge.
func TestLimitedFallbacks_RolledBackHint(t *testing.T) {
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, limitedClusterSize, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		key, p, excluded := excludedNode(t, c)
		at, partition := slices.Index(c.Nodes, excluded), nodetest.PartitionOf(c, key)
		putAsHint(t, c, excluded, key)
		older := d.SyncedImage(at)

		c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = 0 }, c.Nodes...) // keep the tombstone for now
		deleteHinted(t, excluded, p[0], key)
		excluded.Work.Governor.Resume(background.Hints)
		setFallbackLimit(t, c, p[0], true)
		time.Sleep(2 * nodetest.GCScanWait)
		for _, n := range c.Except(excluded) {
			n.SetEpochs(t, partition, func(e *storage.Epochs) { e.Raised = causal.Epoch{Number: 1} })
		}

		c.Disconnect(excluded, p[2]) // so that the node keeps the hint for this replica
		c.RestartOnDisk(t, d, at, older, func(*storage.Store) {})
		time.Sleep(nodetest.GCScanWait)
		if e := excluded.Store.Epochs.Of(partition); e.Raised.Number != 0 || excluded.StoredHint(t, key) == nil {
			t.Fatalf("the node has the epochs %+v and the hint %+v; want the old ones", e, excluded.StoredHint(t, key))
		}

		c.SetOneSecondGrace(t)
		c.AwaitPurged(t, key)
		c.Reconnect(excluded, p[2])
		time.Sleep(2 * nodetest.GCScanWait)

		sets := must.Get(excluded.Store.Quarantine.List())(t)
		if got := p[2].StoredValues(t, key); got != "" || len(sets) != 1 || sets[0].Hints != 1 {
			t.Errorf("the replica stores %q, and the quarantine has %+v; want the hint there", got, sets)
		}
	})
}

// A node that enters a preference list fetches its epochs at once, even while a round that it leads waits for a member.
func TestLimitedFallbacks_RoundDoesNotDelayEpochs(t *testing.T) {
	nodetest.Run(t, limitedClusterSize, func(t *testing.T, c *nodetest.Cluster) {
		c.SetOneSecondGrace(t)
		setFallbackLimit(t, c, c.Nodes[0], true)
		time.Sleep(nodetest.GCScanWait)
		n, ownKey, key := excludedLeader(t, c)

		round := n.Machine.Hold(message.MethodGC)
		defer round.Release()
		putAndDelete(t, n, ownKey)
		round.Await()
		round.PassLaterCalls()

		proposeFallbackLimit(t, n, false)
		time.Sleep(time.Second)
		if n.Store.Epochs.Of(nodetest.PartitionOf(c, key)).Awaited {
			t.Error("the node still rejects writes to the partition")
		}
	})
}

// excludedLeader returns a node that leads the GC rounds of one key, and has no epochs for another.
func excludedLeader(t *testing.T, c *nodetest.Cluster) (leader *nodetest.Node, ownKey, otherKey string) {
	t.Helper()
	const keys = 40
	for i := range keys {
		own, p, _ := c.NthKey(i)
		for j := range keys {
			if other, _, _ := c.NthKey(j); p[0].Store.Epochs.Of(nodetest.PartitionOf(c, other)).Awaited {
				return p[0], own, other
			}
		}
	}
	t.Fatal("every leader is in every preference list")
	return nil, "", ""
}
