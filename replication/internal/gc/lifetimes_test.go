//go:build long

package gc_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// These tests replay on whole nodes the histories that the search of lifetimes in package write has found.

// keyCluster is a cluster with one key, whose GC rounds and writes the leader coordinates.
type keyCluster struct {
	*nodetest.Cluster
	key                   storage.Key
	leader, second, third *nodetest.Node
	fallbacks             []*nodetest.Node
}

var (
	siblingsBucket  = ring.Bucket{Name: "b", Policy: ring.PolicySiblings}
	lwwBucket       = ring.Bucket{Name: "b", Policy: ring.PolicyLWW}
	registerBucket  = nodetest.LinearizableBucket
	fieldsBucket    = ring.Bucket{Name: "b", Policy: ring.PolicyMerge}
	documentsBucket = ring.Bucket{Name: "b", Policy: ring.PolicyMerge, TTLScope: ring.TTLScopeDocument}
)

// withQuorumsOfOne lets both sides of a network partition write.
func withQuorumsOfOne(b ring.Bucket) ring.Bucket {
	b.R, b.W = 1, 1
	return b
}

func runWithKey(t *testing.T, bucket ring.Bucket, f func(t *testing.T, c keyCluster)) {
	t.Helper()
	runWithKeyOn(t, 3, bucket, f)
}

func runWithKeyOn(t *testing.T, nodes int, bucket ring.Bucket, f func(t *testing.T, c keyCluster)) {
	t.Helper()
	nodetest.RunWithEnv(t, nodes, nodetest.Env{Write: nodetest.AddLatency}, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), bucket))(t)
		time.Sleep(time.Second)

		key := storage.Key{Bucket: bucket.Name, Key: "k"}
		state := c.Nodes[0].Agent.ClusterState()
		var p []*nodetest.Node
		for _, id := range state.PreferenceList(key.Position().Partition(state.Partitions)) {
			p = append(p, c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n.Self == id })])
		}
		f(t, keyCluster{c, key, p[0], p[1], p[2], p[3:]})
	})
}

// restart gives a node new actor IDs. The node may have been stopped already.
func (c keyCluster) restart(t *testing.T, n *nodetest.Node) {
	t.Helper()
	n.Stop()
	n.OpenStore(t, n.Machine.Disk)
	c.StartNode(n)
	must.Do(t, n.Agent.Adopt(t.Context(), c.Except(n)[0].Agent.ClusterState().Raw()))
	time.Sleep(3 * time.Second)
}

func (c keyCluster) isolate(n *nodetest.Node) { c.SplitNetwork([]*nodetest.Node{n}, c.Except(n)) }
func (c keyCluster) heal(n *nodetest.Node)    { c.HealAround(n, c.Except(n)...) }

func (c keyCluster) update(t *testing.T, n *nodetest.Node, text string, o request.WriteOptions) {
	t.Helper()
	must.Do(t, n.MergeUpdate(t, c.key, text, o))
}

func (c keyCluster) stored(t *testing.T, n *nodetest.Node) *causal.Object {
	t.Helper()
	return must.Get(n.Store.Read(t.Context(), c.key))(t)
}

// incrementAcrossRestarts adds 10 to the counter n under each of the given number of actors, all of which have retired.
func (c keyCluster) incrementAcrossRestarts(t *testing.T, actors int, ttl time.Duration) {
	t.Helper()
	for range actors {
		must.Get(c.leader.CoordinateOp(t.Context(), datapath.OpMerge, c.key, `{"inc":{"n":10}}`, request.WriteOptions{W: request.All, TTL: ttl}))(t)
		c.restart(t, c.leader)
	}
}

// holdPurge starts GC, and passes the leader's messages on step by step until the leader has changed its own object. It
// returns the hold of the purge step for the other replicas.
func (c keyCluster) holdPurge(t *testing.T) *testcluster.Hold {
	t.Helper()
	before := c.stored(t, c.leader).Digest(nil, "", "")
	hold := c.leader.Machine.Hold(message.MethodGC)
	c.SetOneSecondGrace(t)

	for {
		hold.Await()
		time.Sleep(50 * time.Millisecond)
		if c.stored(t, c.leader).Digest(nil, "", "") != before {
			return hold
		}
		next := c.leader.Machine.Hold(message.MethodGC)
		hold.Release()
		hold = next
	}
}

// A number expires as a whole, with its latest increment, whichever actors have added to it.
func TestLifetime_CounterKeepsTotalAcrossRestart(t *testing.T) {
	const ttl = 20 * time.Second
	for name, tc := range map[string]struct {
		first    string
		firstTTL time.Duration
		want     []string // once the last increment has expired
	}{
		"incremented":          {`{"inc":{"n":100}}`, ttl, nil},
		"set":                  {`{"set":{"n":100}}`, ttl, nil},
		"set without expiry":   {`{"set":{"n":100}}`, 0, []string{`{"n":100}`}},
		"added without expiry": {`{"inc":{"n":100}}`, 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
				c.update(t, c.leader, tc.first, request.WriteOptions{TTL: tc.firstTTL})
				c.restart(t, c.leader)
				for range 6 {
					c.update(t, c.leader, `{"inc":{"n":1}}`, request.WriteOptions{TTL: ttl})
					time.Sleep(ttl / 4)
				}

				// An increment without a TTL keeps the expiry, also under a new actor.
				c.restart(t, c.leader)
				c.update(t, c.leader, `{"inc":{"n":1}}`, request.WriteOptions{})
				c.leader.ExpectValues(t, c.key, `{"n":107}`)
				time.Sleep(ttl)
				c.leader.ExpectValues(t, c.key, tc.want...)
			})
		})
	}
}

// A node that has missed the drop of a bucket does not write into its successor by the rules of the old one.
func TestLifetime_WriteIntoRecreatedBucket(t *testing.T) {
	for name, tc := range map[string]struct{ old, recreated ring.Bucket }{
		"siblings to merge":        {siblingsBucket, fieldsBucket},
		"siblings to linearizable": {siblingsBucket, registerBucket},
		"linearizable to merge":    {registerBucket, fieldsBucket},
	} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, tc.old, func(t *testing.T, c keyCluster) {
				stale := c.leader
				stale.Machine.IgnoreIncoming.Store(true)
				stale.DropOutgoing.Store(true)
				c.isolate(stale)
				must.Do(t, c.second.DropBucket(t.Context(), "b", 0))
				must.Get(c.second.CreateBucket(t.Context(), tc.recreated))(t)
				must.Get(c.second.Put(t.Context(), "b", "k", []byte(`{"new":1}`), request.WriteOptions{}))(t)

				// The node can read from its peers before it has their cluster state.
				c.heal(stale)
				_, err := stale.CoordinateHere(t, c.key, nodetest.RetriedValue, nodetest.RetryAttempt)
				if err == nil {
					t.Error("a write for the dropped bucket was acknowledged")
				}

				stale.Machine.IgnoreIncoming.Store(false)
				stale.DropOutgoing.Store(false)
				stale.PullState(t, c.second)
				time.Sleep(3 * time.Second)
				c.second.ExpectValues(t, c.key, `{"new":1}`)
			})
		})
	}
}

// Of concurrent renewals the latest wins, however many the other side has made.
func TestLifetime_LatestRenewalWins(t *testing.T) {
	runWithKey(t, withQuorumsOfOne(lwwBucket), func(t *testing.T, c keyCluster) {
		renewal := request.WriteOptions{TTL: 2 * time.Minute}
		must.Get(c.leader.Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All, TTL: renewal.TTL}))(t)

		c.isolate(c.leader)
		for range 2 {
			must.Get(c.leader.Renew(t.Context(), "b", "k", renewal))(t)
		}
		time.Sleep(time.Minute)
		must.Get(c.second.Renew(t.Context(), "b", "k", renewal))(t)

		c.heal(c.leader)
		if _, left := c.second.ValueAndTTL(t, "b", "k"); left < 90*time.Second {
			t.Errorf("the key expires in %v, want nearly %v", left, renewal.TTL)
		}
	})
}

// A deleted key neither counts nor stays on disk because the first attempt of a retried put has returned beside its tombstone.
func TestLifetime_HiddenDuplicateIsCollected(t *testing.T) {
	runWithKey(t, siblingsBucket, func(t *testing.T, c keyCluster) {
		first := c.leader.PrepareWrite(t, datapath.OpPut, c.key, nodetest.RetriedValue, nodetest.FirstAttempt)
		c.isolate(c.leader)
		must.Do(t, first.StoreLocally(t))
		must.Do(t, c.second.PutRetried(t, c.key, nodetest.RetryAttempt))
		must.Get(c.second.Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)

		c.heal(c.leader)
		c.second.ExpectValues(t, c.key)
		nodetest.Settle()
		o := c.stored(t, c.leader)
		if len(o.Siblings) != 2 {
			t.Fatalf("the key has %s, want the duplicate and a tombstone", nodetest.JoinValues(o))
		}

		if size := storage.LiveSize(c.key, o, 0); size.Keys != 0 {
			t.Errorf("the deleted key counts with %d bytes", size.Bytes)
		}
		c.AwaitCollected(t, c.key)
	})
}

// No field of an expired document returns from a replica that has missed its collection.
func TestLifetime_PartialPurgeRevivesNoField(t *testing.T) {
	runWithKey(t, documentsBucket, func(t *testing.T, c keyCluster) {
		expiring := request.WriteOptions{W: request.All, TTL: 10 * time.Second}
		c.update(t, c.leader, `{"set":{"old1":1}}`, expiring)
		c.restart(t, c.leader)
		c.update(t, c.leader, `{"set":{"old2":1}}`, expiring)
		time.Sleep(2 * expiring.TTL)

		purge := c.holdPurge(t)
		c.third.Stop()
		purge.Release()
		time.Sleep(time.Second)

		c.update(t, c.leader, `{"set":{"new":1}}`, request.WriteOptions{})
		c.restart(t, c.third)
		c.second.ExpectValues(t, c.key, `{"new":1}`)
	})
}

// A fold that only the leader has undoes no removal or renewal by the other replicas.
func TestLifetime_FoldUndoesNoWrite(t *testing.T) {
	for name, tc := range map[string]struct {
		op, body string
		ttl      time.Duration
		want     []string
	}{
		"delete":  {op: datapath.OpDelete},
		"reset":   {op: datapath.OpMerge, body: `{"set":{"n":0}}`, want: []string{`{"n":0}`}},
		"renewal": {op: datapath.OpMerge, body: `{}`, ttl: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
				c.incrementAcrossRestarts(t, 5, 0)
				c.holdPurge(t).PassLaterCalls()
				c.isolate(c.leader)
				if folded, other := c.stored(t, c.leader), c.stored(t, c.second); len(folded.Siblings) != 1 || len(other.Siblings) != 5 {
					t.Fatalf("the replicas have %d and %d entries, want 1 and 5", len(folded.Siblings), len(other.Siblings))
				}

				must.Get(c.second.CoordinateOp(t.Context(), tc.op, c.key, tc.body, request.WriteOptions{TTL: tc.ttl}))(t)
				c.heal(c.leader)
				time.Sleep(tc.ttl)
				c.second.ExpectValues(t, c.key, tc.want...)
			})
		})
	}
}

// If two replicas have each dropped a field, a third one's renewal brings back neither.
func TestLifetime_RenewalRevivesNoDroppedField(t *testing.T) {
	for _, fields := range [][2]string{{"f", "g"}, {"g", "f"}} {
		runWithKey(t, withQuorumsOfOne(fieldsBucket), func(t *testing.T, c keyCluster) {
			c.update(t, c.leader, `{"set":{"f":1,"g":1}}`, request.WriteOptions{W: request.All, TTL: time.Hour})

			c.isolate(c.third)
			c.update(t, c.leader, `{"drop":["`+fields[0]+`"]}`, request.WriteOptions{W: 2})
			c.update(t, c.third, `{"drop":["`+fields[1]+`"]}`, request.WriteOptions{})

			// The other two merge, which leaves no field.
			c.isolate(c.leader)
			c.HealAround(c.third, c.second)
			if _, err := c.second.Get(t.Context(), "b", "k", request.ReadOptions{R: 2}); !errors.Is(err, request.ErrNotFound) {
				t.Fatalf("the merged document is not absent: %v", err)
			}
			nodetest.Settle()

			c.update(t, c.leader, `{}`, request.WriteOptions{TTL: 2 * time.Hour})
			c.heal(c.leader)
			c.second.ExpectValues(t, c.key)
		})
	}
}
