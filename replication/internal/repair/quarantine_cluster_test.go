//go:build long

package repair_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

func TestQuarantine_RolledBackDiskIsRefilled(t *testing.T) {
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		setMinimalGrace(t, c)
		n := c.Nodes[0]
		gone, stay := keysWithPrimary(c, n, "gone", 20), keysWithPrimary(c, n, "stay", 20)
		for _, key := range slices.Concat(gone, stay) {
			c.Nodes[1].MustPut(t, key, "old", request.WriteOptions{W: request.All})
		}
		older := d.SyncedImage(0)

		for _, key := range gone {
			must.Get(c.Nodes[2].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
		}
		for _, key := range stay {
			c.Nodes[3].MustPut(t, key, "new", request.WriteOptions{})
		}
		c.AwaitPurged(t, gone...)

		state := n.Agent.ClusterState()
		alone := keysWithPrimary(c, n, "alone", 1)[0]
		c.RestartOnDisk(t, d, 0, older, func(s *storage.Store) { storeUniqueVersion(t, s, state, alone, "only here") })
		awaitRefilled(t, n)
		time.Sleep(5 * time.Minute)

		for _, other := range c.Nodes {
			for _, key := range append(gone, alone) {
				if got := other.StoredValues(t, key); got != "" {
					t.Errorf("%s stores %q of %s", other.Host, got, key)
				}
				other.MustGet(t, key, "", request.ReadOptions{R: request.All})
			}
		}
		for _, key := range stay {
			if got := n.StoredValues(t, key); got != "new" {
				t.Errorf("the node stores %q for %s; want the other replicas' value", got, key)
			}
		}

		if differing, down := verifyAll(t, n); len(differing)+len(down) != 0 {
			t.Errorf("differing keys: %v; nodes down: %v", differing, down)
		}

		sets, err := n.Store.Quarantine.List()
		objects := int64(0)
		for _, set := range sets {
			objects += set.Objects
		}
		if err != nil || objects != int64(len(gone)+len(stay)+1) {
			t.Errorf("%d objects are quarantined, %v; want all %d of the old disk image", objects, err, len(gone)+len(stay)+1)
		}
		if s := n.Work.Quarantine.Stats(); s.Moved != objects || s.Refilled < int64(len(stay)) || s.Released == 0 {
			t.Errorf("statistics %+v; want %d quarantined and at least %d refilled", s, objects, len(stay))
		}

		// GC continues to work afterwards.
		must.Get(c.Nodes[2].Delete(t.Context(), "default", stay[0], request.WriteOptions{}))(t)
		c.AwaitPurged(t, stay[0])
	})
}

// Two rolled-back nodes must not refill each other with deleted keys before each has detected its own rollback.
func TestQuarantine_TwoRolledBackDisks(t *testing.T) {
	must.SkipUnlessLong(t)
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		setMinimalGrace(t, c)
		gone := slices.DeleteFunc(keysWithPrimary(c, c.Nodes[0], "gone", 60), func(key string) bool {
			return !slices.Contains(c.LayoutEntry(key).Serving, c.Nodes[1].Self)
		})
		for _, key := range gone {
			c.Nodes[2].MustPut(t, key, "old", request.WriteOptions{W: request.All})
		}
		older := []*vfs.MemFS{d.SyncedImage(0), d.SyncedImage(1)}
		for _, key := range gone {
			must.Get(c.Nodes[2].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
		}
		c.AwaitPurged(t, gone...)
		for i := range 2 {
			c.RestartOnDisk(t, d, i, older[i], nil)
		}
		time.Sleep(20 * time.Minute)
		for _, key := range gone {
			c.Nodes[2].MustGet(t, key, "", request.ReadOptions{R: request.All})
		}
	})
}

// quarantinedNode returns a node that was rolled back, and a key that is quarantined on it. Transfers are paused, so
// the partition stays quarantined.
func quarantinedNode(t *testing.T, c *nodetest.Cluster, d nodetest.CrashableDisks) (n *nodetest.Node, key string) {
	t.Helper()
	setMinimalGrace(t, c)
	n = c.Nodes[0]
	keys := keysWithPrimary(c, n, "key", 60) // enough to cover nearly all of its partitions
	for _, key := range keys {
		c.Nodes[1].MustPut(t, key, "old", request.WriteOptions{W: request.All})
	}
	older := d.SyncedImage(0)
	for _, key := range keys[1:] {
		must.Get(c.Nodes[2].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
	}
	c.Nodes[3].MustPut(t, keys[0], "new", request.WriteOptions{})
	c.AwaitPurged(t, keys[1:]...)
	c.RestartOnDisk(t, d, 0, older, nil)
	n.Work.Governor.Pause(background.Transfers)
	for range 600 {
		if time.Sleep(time.Second); n.Peers.IsQuarantined(nodetest.PartitionOf(c, keys[0])) {
			return n, keys[0]
		}
	}
	t.Fatal("the partition is not quarantined after ten minutes")
	return nil, ""
}

func TestQuarantine_ReplicaCountsAsDown(t *testing.T) {
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		n, key := quarantinedNode(t, c, d)

		for _, other := range c.Nodes {
			other.MustGet(t, key, "new", request.ReadOptions{})
			other.MustGet(t, key, "new", request.ReadOptions{Strict: request.On})
			for _, o := range []request.WriteOptions{{}, {Strict: request.On}, {W: request.All}} {
				v := other.MustGet(t, key, "new", request.ReadOptions{})
				o.Context = v.Context
				receipt := other.MustPut(t, key, "new", o)
				for _, r := range receipt.Results {
					if r.Node == n.Self && (r.Result == request.ResultOK || r.Result == request.ResultSame) {
						t.Errorf("%s counts the quarantined node: %+v", other.Host, receipt.Results)
					}
				}
			}

			if _, err := other.Get(t.Context(), "default", key, request.ReadOptions{R: request.All, Strict: request.On}); err == nil {
				t.Errorf("%s: a strict read with r=all succeeded with two replicas", other.Host)
			}
			listed := 0
			for entry, err := range other.Scan(t.Context(), "default", request.ScanOptions{}) {
				if err != nil || entry.Key != key {
					t.Errorf("%s lists %q, %v", other.Host, entry.Key, err)
				}
				listed++
			}
			if listed != 1 {
				t.Errorf("%s lists %d keys", other.Host, listed)
			}
		}

		if _, down := verifyAll(t, c.Nodes[1]); !slices.Contains(down, n.Host) {
			t.Errorf("nodes that verify reports as down: %v", down)
		}
		if why := replication.Abstains(n.Store); why == "" {
			t.Error("the quarantined node may still vote")
		}
		if alarms := strings.Join(n.Status(t.Context()).Alarms, "\n"); !strings.Contains(alarms, "rolled back to an older state") {
			t.Errorf("alarms: %s", alarms)
		}

		n.Work.Governor.Resume(background.Transfers)
		awaitRefilled(t, n)
		time.Sleep(3 * time.Minute) // hints and anti-entropy deliver the writes that it missed
		if got := n.StoredValues(t, key); got != "new" {
			t.Errorf("after the refill it stores %q", got)
		}
		if hints := c.Nodes[1].Store.Hints.Stats().Count + c.Nodes[4].Store.Hints.Stats().Count; hints != 0 {
			t.Errorf("%d hints are left", hints)
		}
		if alarms := n.Status(t.Context()).Alarms; len(alarms) != 0 || replication.Abstains(n.Store) != "" {
			t.Errorf("alarms after the refill: %v", alarms)
		}
	})
}

func TestQuarantine_NoOtherReplica(t *testing.T) {
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		n, key := quarantinedNode(t, c, d)
		for _, other := range c.Nodes[1:] {
			c.Disconnect(n, other)
			n.Health.MarkDown(other.Self, "down")
		}
		n.Work.Governor.Resume(background.Transfers)
		time.Sleep(3 * time.Minute)
		if !n.Peers.IsQuarantined(nodetest.PartitionOf(c, key)) {
			t.Fatal("the quarantine was lifted without a refill")
		}
		alarms := strings.Join(n.Status(t.Context()).Alarms, "\n")
		if !strings.Contains(alarms, "no healthy replica is reachable: start n") || !strings.Contains(alarms, "henge salvage open") {
			t.Errorf("alarms: %s", alarms)
		}
		for _, other := range c.Nodes[1:] {
			c.Reconnect(n, other)
		}
		awaitRefilled(t, n)
		n.MustGet(t, key, "new", request.ReadOptions{R: request.All})
	})
}

// A node that crashes while it quarantines or refills a partition resumes where it stopped.
func TestQuarantine_ResumesAfterCrash(t *testing.T) {
	must.SkipUnlessLong(t)
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		setMinimalGrace(t, c)
		n := c.Nodes[0]

		const pages = 1500 // several batches in one partition
		p := nodetest.PartitionOf(c, keysWithPrimary(c, n, "key", 1)[0])
		var keys []string
		for i := 0; len(keys) < pages; i++ {
			if key := fmt.Sprintf("key-%d", i); nodetest.PartitionOf(c, key) == p {
				keys = append(keys, key)
			}
		}
		for _, key := range keys {
			c.Nodes[1].MustPut(t, key, "old", request.WriteOptions{W: request.All})
		}

		older := d.SyncedImage(0)
		must.Get(c.Nodes[2].Delete(t.Context(), "default", keys[0], request.WriteOptions{}))(t)
		c.AwaitPurged(t, keys[0])

		crashes := map[string]bool{}
		c.RestartOnDisk(t, d, 0, older, nil)
		n.Work.Governor.SetBudget(20 << 10)
		for range 3000 {
			time.Sleep(100 * time.Millisecond)
			for _, s := range n.Work.Quarantine.States() {
				was := s.Step
				if s.Partition != p || crashes[was] || s.Step == "" || s.Aside+s.Refilled == 0 || s.Step == "refill" && s.Refilled == 0 {
					continue
				}
				crashes[was] = true
				c.RestartOnDisk(t, d, 0, d.SyncedImage(0), nil)
				n.Work.Governor.SetBudget(20 << 10)
			}
			if len(crashes) > 0 && len(n.Store.Epochs.Quarantined()) == 0 {
				break
			}
		}

		if !crashes["set aside"] || !crashes["refill"] || len(n.Store.Epochs.Quarantined()) != 0 {
			t.Fatalf("crashed during %v; still quarantined: %v", crashes, n.Store.Epochs.Quarantined())
		}

		n.Work.Governor.SetBudget(64 << 20)
		time.Sleep(3 * time.Minute)
		sets, err := n.Store.Quarantine.List()
		if err != nil || len(sets) != 1 || sets[0].Objects != pages {
			t.Errorf("quarantined: %+v, %v; want %d objects in one set", sets, err, pages)
		}
		if got := n.StoredValues(t, keys[0]); got != "" {
			t.Errorf("the deleted key was resurrected: %q", got)
		}
		if differing, down := verifyAll(t, n); len(differing)+len(down) != 0 {
			t.Errorf("%d keys differ; nodes down: %v", len(differing), down)
		}
		if counted := n.Store.Counters.WrongLeaves.Load(); counted != 0 {
			t.Errorf("%d leaves were wrong", counted)
		}
	})
}

// An old disk image can contain a hint for a key that has been purged since. The node is not a replica, so only a GC
// round can reveal the rollback, which must happen before it raises its epoch.
func TestQuarantine_RolledBackHint(t *testing.T) {
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		setMinimalGrace(t, c)
		key, primaries, others := c.NthKey(0)
		down, holder := primaries[2], others[0]

		for _, n := range c.Nodes {
			if n != down {
				c.Disconnect(down, n)
				n.Health.MarkDown(down.Self, "down")
			}
		}
		primaries[0].MustPut(t, key, "old", request.WriteOptions{W: request.All})
		if holder.StoredHint(t, key) == nil {
			t.Fatal("the fallback stored no hint")
		}
		at := slices.Index(c.Nodes, holder)
		older := d.SyncedImage(at)

		for _, n := range c.Nodes {
			if n != down {
				c.Reconnect(down, n)
			}
		}
		time.Sleep(time.Minute)
		must.Get(primaries[0].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
		c.AwaitPurged(t, key)

		c.RestartOnDisk(t, d, at, older, func(*storage.Store) { // check now, because a GC round may quarantine the hint once the node runs
			if got := holder.StoredHint(t, key); got == nil {
				t.Fatal("the old disk image has no hint")
			}
		})

		holder.Work.Governor.Pause(background.Hints)
		again := ""
		for i := 0; again == ""; i++ {
			if k := fmt.Sprintf("again-%d", i); nodetest.PartitionOf(c, k) == nodetest.PartitionOf(c, key) {
				again = k
			}
		}
		primaries[0].MustPut(t, again, "v", request.WriteOptions{W: request.All})
		must.Get(primaries[0].Delete(t.Context(), "default", again, request.WriteOptions{}))(t)
		c.AwaitPurged(t, again)

		holder.Work.Governor.Resume(background.Hints)
		holder.Work.Handoff.Kick()
		time.Sleep(3 * time.Minute)

		for _, n := range c.Nodes {
			if got := n.StoredValues(t, key); got != "" {
				t.Errorf("%s stores %q", n.Host, got)
			}
		}
		sets, err := holder.Store.Quarantine.List()
		if err != nil || len(sets) != 1 || sets[0].Hints != 1 || !sets[0].Ended {
			t.Errorf("quarantined: %+v, %v; want the hint", sets, err)
		}
	})
}

// The request that reveals a node's rollback is itself forwarded, and returns the correct result.
func TestQuarantine_DetectingRequestSucceeds(t *testing.T) {
	on := map[string]func(t *testing.T, n *nodetest.Node, key, gone string){
		"get": func(t *testing.T, n *nodetest.Node, key, gone string) {
			n.MustGet(t, key, "new", request.ReadOptions{})
		},
		"get of a purged key": func(t *testing.T, n *nodetest.Node, _, gone string) {
			n.MustGet(t, gone, "", request.ReadOptions{})
		},
		"strict get": func(t *testing.T, n *nodetest.Node, key, gone string) {
			n.MustGet(t, key, "new", request.ReadOptions{Strict: request.On})
		},
		"put": func(t *testing.T, n *nodetest.Node, key, gone string) {
			n.MustPut(t, key, "newer", request.WriteOptions{})
			n.MustGet(t, key, "newer", request.ReadOptions{})
		},
		"delete": func(t *testing.T, n *nodetest.Node, key, gone string) {
			if _, err := n.Delete(t.Context(), "default", key, request.WriteOptions{}); err != nil {
				t.Error(err)
			}
			n.MustGet(t, key, "", request.ReadOptions{})
		},
		"scan": func(t *testing.T, n *nodetest.Node, key, gone string) {
			listed := 0
			for entry, err := range n.Scan(t.Context(), "default", request.ScanOptions{Values: true}) {
				if err != nil || entry.Key != key || string(entry.Value.Siblings[0].Data) != "new" {
					t.Errorf("lists %+v, %v", entry, err)
				}
				listed++
			}
			if listed != 1 {
				t.Errorf("%d keys are listed", listed)
			}
		},
	}

	for name, do := range on {
		t.Run(name, func(t *testing.T) {
			d := nodetest.CrashableDisks{}
			nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
				setMinimalGrace(t, c)
				n := c.Nodes[0]
				key := keysWithPrimary(c, n, "key", 1)[0]
				var gone []string
				for i := 0; len(gone) < 3; i++ {
					if k := fmt.Sprintf("gone-%d", i); nodetest.PartitionOf(c, k) == nodetest.PartitionOf(c, key) {
						gone = append(gone, k)
					}
				}

				for _, k := range append(gone, key) {
					c.Nodes[1].MustPut(t, k, "old", request.WriteOptions{W: request.All})
				}
				older := d.SyncedImage(0)

				for _, k := range gone {
					must.Get(c.Nodes[2].Delete(t.Context(), "default", k, request.WriteOptions{}))(t)
				}
				c.Nodes[3].MustPut(t, key, "new", request.WriteOptions{})
				c.AwaitPurged(t, gone...)

				copies := nodetest.CrashableDisks{0: older}
				for c.RestartOnDisk(t, d, 0, copies.SyncedImage(0), nil); n.Peers.IsQuarantined(nodetest.PartitionOf(c, key)); {
					c.RestartOnDisk(t, d, 0, copies.SyncedImage(0), nil) // another node's message revealed it first, so try again
				}

				do(t, n, key, gone[0])
				if n.Counters.Fenced.Load() == 0 {
					t.Error("the request did not reveal the rollback")
				}

				awaitRefilled(t, n)
				for _, k := range gone {
					n.MustGet(t, k, "", request.ReadOptions{R: request.All})
				}
			})
		})
	}
}

// If the coordinator's partition is quarantined and reopened while a put waits for its replicas, the
// new version is in the quarantined data. The put must not count the coordinator's copy, nor resend
// what the coordinator stores now in place of the version.
func TestPut_QuarantinedWhileInFlight(t *testing.T) {
	for name, replicaEpoch := range map[string]uint64{"replicas acknowledge": 0, "replicas request a resend": 2} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, primaries, _ := c.NthKey(0)
				partition, coordinator, replicas := nodetest.PartitionOf(c, key), primaries[0], primaries[1:]
				coordinator.MustPut(t, key, "old", request.WriteOptions{W: request.All})
				for _, n := range replicas {
					n.SetEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number = replicaEpoch })
				}
				c.Disconnect(coordinator, replicas...)
				done := make(chan error, 1)
				go func() {
					_, err := coordinator.Put(t.Context(), "default", key, []byte("new"), request.WriteOptions{W: request.All})
					done <- err
				}()
				time.Sleep(nodetest.BaseReplicaTimeout / 2)
				if got := coordinator.StoredValues(t, key); got != "new" {
					t.Fatalf("before the quarantine the coordinator stores %q, want the new version", got)
				}
				coordinator.QuarantineAndReopen(t, partition)
				c.Reconnect(coordinator, replicas...)
				if err := <-done; err != nil {
					t.Fatalf("the put was not retried: %v", err)
				}
				for _, n := range c.Nodes {
					n.MustGet(t, key, "new", request.ReadOptions{R: 1}) // each copy alone, in which the two attempts count as one
				}
			})
		})
	}
}

// awaitRefilled waits until the node has been quarantined and has recovered.
func awaitRefilled(t *testing.T, n *nodetest.Node) {
	t.Helper()
	for range 300 {
		if time.Sleep(time.Second); n.Counters.Fenced.Load() > 0 && len(n.Store.Epochs.Quarantined()) == 0 {
			return
		}
	}
	t.Fatalf("%s was quarantined %d times, and partitions %v still are after five minutes: %+v", n.Host, n.Counters.Fenced.Load(), n.Store.Epochs.Quarantined(), n.Work.Quarantine.States())
}

// setMinimalGrace makes tombstones eligible for GC immediately.
func setMinimalGrace(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = 1 }, c.Nodes...)
}

// keysWithPrimary returns count keys of which n is a primary.
func keysWithPrimary(c *nodetest.Cluster, n *nodetest.Node, prefix string, count int) (keys []string) {
	for i := 0; len(keys) < count; i++ {
		if key := fmt.Sprintf("%s-%d", prefix, i); slices.Contains(c.LayoutEntry(key).Serving, n.Self) {
			keys = append(keys, key)
		}
	}
	return keys
}

// storeUniqueVersion writes a version that no other node has directly to a store.
func storeUniqueVersion(t *testing.T, s *storage.Store, state *ring.State, key, value string) {
	t.Helper()
	bucket, _ := state.Bucket("default")
	o := (*causal.Object)(nil).Put(causal.Write{
		Dot: causal.Dot{Actor: 4711, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: bucket.Generation, Value: []byte(value),
	})
	commit, err := s.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindJoin, func(tx *storage.Tx) error {
		tx.SetObject(o)
		return nil
	})
	if err == nil {
		err = commit.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A node that is removed and added again has missed GC rounds, but is not treated as rolled back.
func TestQuarantine_NotForReaddedNode(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		setMinimalGrace(t, c)
		n, gone := c.Nodes[0], c.Nodes[3]
		purge := func(name string) {
			var keys []string
			for i := range 30 {
				keys = append(keys, fmt.Sprintf("%s-%d", name, i))
				n.MustPut(t, keys[i], "v", request.WriteOptions{W: request.All})
				must.Get(n.Delete(t.Context(), "default", keys[i], request.WriteOptions{W: request.All}))(t)
			}
			c.AwaitPurged(t, keys...)
		}
		purge("before")
		n.ApplyLayoutStep(t, request.LayoutStep{Verb: ring.VerbRemove, Node: gone.Host})
		gone.PullState(t, n) // gossip would trigger this
		purge("without")
		n.ApplyLayoutStep(t, request.LayoutStep{Verb: ring.VerbAdd, Node: gone.Host})
		if times := gone.Counters.Fenced.Load(); times > 0 {
			t.Errorf("the node was quarantined %d times although its disk is intact", times)
		}
	})
}

// verifyAll compares the replicas of all partitions through n.
func verifyAll(t *testing.T, n *nodetest.Node) (differing []request.DifferingKey, down []string) {
	t.Helper()
	for p := range n.Agent.ClusterState().Partitions {
		for o := (request.VerifyOptions{Partition: ring.Partition(p)}); ; {
			v, err := n.Verify(t.Context(), o)
			if err != nil {
				t.Fatalf("partition %d: %v", p, err)
			}
			differing, down = append(differing, v.Differing...), append(down, v.Away...)
			if o.After = v.Next; o.After == "" {
				break
			}
		}
	}
	return differing, down
}
