package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

func TestQuarantine_RolledBackDiskIsRefilled(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		c.setMinimalGrace(t)
		n := c.nodes[0]
		gone, stay := c.keysWithPrimary(n, "gone", 20), c.keysWithPrimary(n, "stay", 20)
		for _, key := range slices.Concat(gone, stay) {
			c.nodes[1].mustPut(t, key, "old", request.WriteOptions{W: request.All})
		}
		older := d.syncedImage(0)

		for _, key := range gone {
			must.Get(c.nodes[2].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
		}
		for _, key := range stay {
			c.nodes[3].mustPut(t, key, "new", request.WriteOptions{})
		}
		c.awaitPurged(t, gone...)

		state := n.agent.ClusterState()
		alone := c.keysWithPrimary(n, "alone", 1)[0]
		c.restartOnDisk(t, d, 0, older, func(s *storage.Store) { storeUniqueVersion(t, s, state, alone, "only here") })
		n.awaitRefilled(t)
		time.Sleep(5 * time.Minute)

		for _, other := range c.nodes {
			for _, key := range append(gone, alone) {
				if got := other.storedValues(t, key); got != "" {
					t.Errorf("%s stores %q of %s", other.host, got, key)
				}
				other.mustGet(t, key, "", request.ReadOptions{R: request.All})
			}
		}
		for _, key := range stay {
			if got := n.storedValues(t, key); got != "new" {
				t.Errorf("the node stores %q for %s; want the other replicas' value", got, key)
			}
		}

		if differing, down := n.verifyAll(t); len(differing)+len(down) != 0 {
			t.Errorf("differing keys: %v; nodes down: %v", differing, down)
		}

		sets, err := n.store.Quarantine.List()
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
		must.Get(c.nodes[2].Delete(t.Context(), "default", stay[0], request.WriteOptions{}))(t)
		c.awaitPurged(t, stay[0])
	})
}

// Two rolled-back nodes must not refill each other with deleted keys before each has detected its own rollback.
func TestQuarantine_TwoRolledBackDisks(t *testing.T) {
	must.SkipUnlessLong(t)
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		c.setMinimalGrace(t)
		gone := slices.DeleteFunc(c.keysWithPrimary(c.nodes[0], "gone", 60), func(key string) bool {
			return !slices.Contains(c.layoutEntry(key).Serving, c.nodes[1].self)
		})
		for _, key := range gone {
			c.nodes[2].mustPut(t, key, "old", request.WriteOptions{W: request.All})
		}
		older := []*vfs.MemFS{d.syncedImage(0), d.syncedImage(1)}
		for _, key := range gone {
			must.Get(c.nodes[2].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
		}
		c.awaitPurged(t, gone...)
		for i := range 2 {
			c.restartOnDisk(t, d, i, older[i], nil)
		}
		time.Sleep(20 * time.Minute)
		for _, key := range gone {
			c.nodes[2].mustGet(t, key, "", request.ReadOptions{R: request.All})
		}
	})
}

// quarantinedNode returns a node that was rolled back, and a key that is quarantined on it. Transfers are paused, so
// the partition stays quarantined.
func quarantinedNode(t *testing.T, c *cluster, d crashableDisks) (n *testNode, key string) {
	t.Helper()
	c.setMinimalGrace(t)
	n = c.nodes[0]
	keys := c.keysWithPrimary(n, "key", 60) // enough to cover nearly all of its partitions
	for _, key := range keys {
		c.nodes[1].mustPut(t, key, "old", request.WriteOptions{W: request.All})
	}
	older := d.syncedImage(0)
	for _, key := range keys[1:] {
		must.Get(c.nodes[2].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
	}
	c.nodes[3].mustPut(t, keys[0], "new", request.WriteOptions{})
	c.awaitPurged(t, keys[1:]...)
	c.restartOnDisk(t, d, 0, older, nil)
	n.Work.Governor.Pause(background.Transfers)
	for range 600 {
		if time.Sleep(time.Second); n.peers.IsQuarantined(partitionOf(c, keys[0])) {
			return n, keys[0]
		}
	}
	t.Fatal("the partition is not quarantined after ten minutes")
	return nil, ""
}

func TestQuarantine_ReplicaCountsAsDown(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		n, key := quarantinedNode(t, c, d)

		for _, other := range c.nodes {
			other.mustGet(t, key, "new", request.ReadOptions{})
			other.mustGet(t, key, "new", request.ReadOptions{Strict: request.On})
			for _, o := range []request.WriteOptions{{}, {Strict: request.On}, {W: request.All}} {
				v := other.mustGet(t, key, "new", request.ReadOptions{})
				o.Context = v.Context
				receipt := other.mustPut(t, key, "new", o)
				for _, r := range receipt.Results {
					if r.Node == n.self && (r.Result == request.ResultOK || r.Result == request.ResultSame) {
						t.Errorf("%s counts the quarantined node: %+v", other.host, receipt.Results)
					}
				}
			}

			if _, err := other.Get(t.Context(), "default", key, request.ReadOptions{R: request.All, Strict: request.On}); err == nil {
				t.Errorf("%s: a strict read with r=all succeeded with two replicas", other.host)
			}
			listed := 0
			for entry, err := range other.Scan(t.Context(), "default", request.ScanOptions{}) {
				if err != nil || entry.Key != key {
					t.Errorf("%s lists %q, %v", other.host, entry.Key, err)
				}
				listed++
			}
			if listed != 1 {
				t.Errorf("%s lists %d keys", other.host, listed)
			}
		}

		if _, down := c.nodes[1].verifyAll(t); !slices.Contains(down, n.host) {
			t.Errorf("nodes that verify reports as down: %v", down)
		}
		if why := Abstains(n.store); why == "" {
			t.Error("the quarantined node may still vote")
		}
		if alarms := strings.Join(n.Status(t.Context()).Alarms, "\n"); !strings.Contains(alarms, "rolled back to an older state") {
			t.Errorf("alarms: %s", alarms)
		}

		n.Work.Governor.Resume(background.Transfers)
		n.awaitRefilled(t)
		time.Sleep(3 * time.Minute) // hints and anti-entropy deliver the writes that it missed
		if got := n.storedValues(t, key); got != "new" {
			t.Errorf("after the refill it stores %q", got)
		}
		if hints := c.nodes[1].store.Hints.Stats().Count + c.nodes[4].store.Hints.Stats().Count; hints != 0 {
			t.Errorf("%d hints are left", hints)
		}
		if alarms := n.Status(t.Context()).Alarms; len(alarms) != 0 || Abstains(n.store) != "" {
			t.Errorf("alarms after the refill: %v", alarms)
		}
	})
}

func TestQuarantine_NoOtherReplica(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		n, key := quarantinedNode(t, c, d)
		for _, other := range c.nodes[1:] {
			c.disconnect(n, other)
			n.Health.MarkDown(other.self, "down")
		}
		n.Work.Governor.Resume(background.Transfers)
		time.Sleep(3 * time.Minute)
		if !n.peers.IsQuarantined(partitionOf(c, key)) {
			t.Fatal("the quarantine was lifted without a refill")
		}
		alarms := strings.Join(n.Status(t.Context()).Alarms, "\n")
		if !strings.Contains(alarms, "no healthy replica is reachable: start n") || !strings.Contains(alarms, "henge salvage open") {
			t.Errorf("alarms: %s", alarms)
		}
		for _, other := range c.nodes[1:] {
			c.reconnect(n, other)
		}
		n.awaitRefilled(t)
		n.mustGet(t, key, "new", request.ReadOptions{R: request.All})
	})
}

// A node that crashes while it quarantines or refills a partition resumes where it stopped.
func TestQuarantine_ResumesAfterCrash(t *testing.T) {
	must.SkipUnlessLong(t)
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		c.setMinimalGrace(t)
		n := c.nodes[0]

		const pages = 1500 // several batches in one partition
		p := partitionOf(c, c.keysWithPrimary(n, "key", 1)[0])
		var keys []string
		for i := 0; len(keys) < pages; i++ {
			if key := fmt.Sprintf("key-%d", i); partitionOf(c, key) == p {
				keys = append(keys, key)
			}
		}
		for _, key := range keys {
			c.nodes[1].mustPut(t, key, "old", request.WriteOptions{W: request.All})
		}

		older := d.syncedImage(0)
		must.Get(c.nodes[2].Delete(t.Context(), "default", keys[0], request.WriteOptions{}))(t)
		c.awaitPurged(t, keys[0])

		crashes := map[string]bool{}
		c.restartOnDisk(t, d, 0, older, nil)
		n.Work.Governor.SetBudget(20 << 10)
		for range 3000 {
			time.Sleep(100 * time.Millisecond)
			for _, s := range n.Work.Quarantine.States() {
				was := s.Step
				if s.Partition != p || crashes[was] || s.Step == "" || s.Aside+s.Refilled == 0 || s.Step == "refill" && s.Refilled == 0 {
					continue
				}
				crashes[was] = true
				c.restartOnDisk(t, d, 0, d.syncedImage(0), nil)
				n.Work.Governor.SetBudget(20 << 10)
			}
			if len(crashes) > 0 && len(n.store.Epochs.Quarantined()) == 0 {
				break
			}
		}

		if !crashes["set aside"] || !crashes["refill"] || len(n.store.Epochs.Quarantined()) != 0 {
			t.Fatalf("crashed during %v; still quarantined: %v", crashes, n.store.Epochs.Quarantined())
		}

		n.Work.Governor.SetBudget(64 << 20)
		time.Sleep(3 * time.Minute)
		sets, err := n.store.Quarantine.List()
		if err != nil || len(sets) != 1 || sets[0].Objects != pages {
			t.Errorf("quarantined: %+v, %v; want %d objects in one set", sets, err, pages)
		}
		if got := n.storedValues(t, keys[0]); got != "" {
			t.Errorf("the deleted key was resurrected: %q", got)
		}
		if differing, down := n.verifyAll(t); len(differing)+len(down) != 0 {
			t.Errorf("%d keys differ; nodes down: %v", len(differing), down)
		}
		if counted := n.store.Counters.WrongLeaves.Load(); counted != 0 {
			t.Errorf("%d leaves were wrong", counted)
		}
	})
}

// An old disk image can contain a hint for a key that has been purged since. The node is not a replica, so only a GC
// round can reveal the rollback, which must happen before it raises its epoch.
func TestQuarantine_RolledBackHint(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		c.setMinimalGrace(t)
		key, primaries, others := c.nthKey(0)
		down, holder := primaries[2], others[0]

		for _, n := range c.nodes {
			if n != down {
				c.disconnect(down, n)
				n.Health.MarkDown(down.self, "down")
			}
		}
		primaries[0].mustPut(t, key, "old", request.WriteOptions{W: request.All})
		if holder.storedHint(t, key) == nil {
			t.Fatal("the fallback stored no hint")
		}
		at := slices.Index(c.nodes, holder)
		older := d.syncedImage(at)

		for _, n := range c.nodes {
			if n != down {
				c.reconnect(down, n)
			}
		}
		time.Sleep(time.Minute)
		must.Get(primaries[0].Delete(t.Context(), "default", key, request.WriteOptions{}))(t)
		c.awaitPurged(t, key)

		c.restartOnDisk(t, d, at, older, func(*storage.Store) { // check now, because a GC round may quarantine the hint once the node runs
			if got := holder.storedHint(t, key); got == nil {
				t.Fatal("the old disk image has no hint")
			}
		})

		holder.Work.Governor.Pause(background.Hints)
		again := ""
		for i := 0; again == ""; i++ {
			if k := fmt.Sprintf("again-%d", i); partitionOf(c, k) == partitionOf(c, key) {
				again = k
			}
		}
		primaries[0].mustPut(t, again, "v", request.WriteOptions{W: request.All})
		must.Get(primaries[0].Delete(t.Context(), "default", again, request.WriteOptions{}))(t)
		c.awaitPurged(t, again)

		holder.Work.Governor.Resume(background.Hints)
		holder.Work.Handoff.Kick()
		time.Sleep(3 * time.Minute)

		for _, n := range c.nodes {
			if got := n.storedValues(t, key); got != "" {
				t.Errorf("%s stores %q", n.host, got)
			}
		}
		sets, err := holder.store.Quarantine.List()
		if err != nil || len(sets) != 1 || sets[0].Hints != 1 || !sets[0].Ended {
			t.Errorf("quarantined: %+v, %v; want the hint", sets, err)
		}
	})
}

// The request that reveals a node's rollback is itself forwarded, and returns the correct result.
func TestQuarantine_DetectingRequestSucceeds(t *testing.T) {
	on := map[string]func(t *testing.T, n *testNode, key, gone string){
		"get": func(t *testing.T, n *testNode, key, gone string) {
			n.mustGet(t, key, "new", request.ReadOptions{})
		},
		"get of a purged key": func(t *testing.T, n *testNode, _, gone string) {
			n.mustGet(t, gone, "", request.ReadOptions{})
		},
		"strict get": func(t *testing.T, n *testNode, key, gone string) {
			n.mustGet(t, key, "new", request.ReadOptions{Strict: request.On})
		},
		"put": func(t *testing.T, n *testNode, key, gone string) {
			n.mustPut(t, key, "newer", request.WriteOptions{})
			n.mustGet(t, key, "newer", request.ReadOptions{})
		},
		"delete": func(t *testing.T, n *testNode, key, gone string) {
			if _, err := n.Delete(t.Context(), "default", key, request.WriteOptions{}); err != nil {
				t.Error(err)
			}
			n.mustGet(t, key, "", request.ReadOptions{})
		},
		"scan": func(t *testing.T, n *testNode, key, gone string) {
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
			d := crashableDisks{}
			inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
				c.setMinimalGrace(t)
				n := c.nodes[0]
				key := c.keysWithPrimary(n, "key", 1)[0]
				var gone []string
				for i := 0; len(gone) < 3; i++ {
					if k := fmt.Sprintf("gone-%d", i); partitionOf(c, k) == partitionOf(c, key) {
						gone = append(gone, k)
					}
				}

				for _, k := range append(gone, key) {
					c.nodes[1].mustPut(t, k, "old", request.WriteOptions{W: request.All})
				}
				older := d.syncedImage(0)

				for _, k := range gone {
					must.Get(c.nodes[2].Delete(t.Context(), "default", k, request.WriteOptions{}))(t)
				}
				c.nodes[3].mustPut(t, key, "new", request.WriteOptions{})
				c.awaitPurged(t, gone...)

				copies := crashableDisks{0: older}
				for c.restartOnDisk(t, d, 0, copies.syncedImage(0), nil); n.peers.IsQuarantined(partitionOf(c, key)); {
					c.restartOnDisk(t, d, 0, copies.syncedImage(0), nil) // another node's message revealed it first, so try again
				}

				do(t, n, key, gone[0])
				if n.Counters.Fenced.Load() == 0 {
					t.Error("the request did not reveal the rollback")
				}

				n.awaitRefilled(t)
				for _, k := range gone {
					n.mustGet(t, k, "", request.ReadOptions{R: request.All})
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
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				key, primaries, _ := c.nthKey(0)
				partition, coordinator, replicas := partitionOf(c, key), primaries[0], primaries[1:]
				coordinator.mustPut(t, key, "old", request.WriteOptions{W: request.All})
				for _, n := range replicas {
					n.setEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number = replicaEpoch })
				}
				c.disconnect(coordinator, replicas...)
				done := make(chan error, 1)
				go func() {
					_, err := coordinator.Put(t.Context(), "default", key, []byte("new"), request.WriteOptions{W: request.All})
					done <- err
				}()
				time.Sleep(baseReplicaTimeout / 2)
				if got := coordinator.storedValues(t, key); got != "new" {
					t.Fatalf("before the quarantine the coordinator stores %q, want the new version", got)
				}
				coordinator.quarantineAndReopen(t, partition)
				c.reconnect(coordinator, replicas...)
				if err := <-done; err != nil {
					t.Fatalf("the put was not retried: %v", err)
				}
				for _, n := range c.nodes {
					n.mustGet(t, key, "new", request.ReadOptions{R: 1}) // each copy alone, in which the two attempts count as one
				}
			})
		})
	}
}

func (n *testNode) setEpochs(t *testing.T, p ring.Partition, edit func(*storage.Epochs)) {
	t.Helper()
	must.Do(t, n.store.Epochs.Change(t.Context(), []ring.Partition{p}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
		edit(&e)
		return e, true
	}))
}

// quarantineAndReopen does what a node does when it finds that it has missed a GC round, but without
// any RPC: it moves the partition's data into quarantine and serves the partition again.
func (n *testNode) quarantineAndReopen(t *testing.T, p ring.Partition) {
	t.Helper()
	n.setEpochs(t, p, func(e *storage.Epochs) { e.Fenced, e.Raised.Number = true, 1 })
	set := must.Get(n.store.Quarantine.Open(t.Context(), p, "test"))(t)
	for !set.Moved {
		set = must.Get(n.store.Quarantine.Move(t.Context(), set.Set))(t)
	}
	must.Do(t, n.store.Quarantine.Lift(t.Context(), set.Set))
}

// crashableDisks holds the disks of a cluster by node index, so that tests can take images of them.
type crashableDisks map[int]*vfs.MemFS

func (d crashableDisks) newDisk(i int) vfs.FS {
	d[i] = vfs.NewCrashableMem()
	return d[i]
}

// syncedImage returns a copy of the synced contents of disk i.
func (d crashableDisks) syncedImage(i int) *vfs.MemFS { return d[i].CrashClone(vfs.CrashCloneCfg{}) }

// awaitPurged waits until GC has removed the keys from every node.
func (c *cluster) awaitPurged(t *testing.T, keys ...string) {
	t.Helper()
	for range 120 {
		time.Sleep(5 * time.Second)
		left := slices.ContainsFunc(keys, func(key string) bool {
			return slices.ContainsFunc(c.nodes, func(n *testNode) bool { return n.storedOrQuarantined(t, key) != "" })
		})
		if !left {
			return
		}
	}
	for _, n := range c.nodes {
		t.Logf("%s: %+v", n.host, n.Work.GC.Report())
	}
	t.Fatalf("%v have not been purged after ten minutes", keys)
}

// storedOrQuarantined is storedValues, except that it returns "quarantined" if the partition is quarantined.
func (n *testNode) storedOrQuarantined(t *testing.T, key string) string {
	t.Helper()
	o, err := n.store.Read(t.Context(), storage.Key{Bucket: "default", Key: key})
	if err != nil {
		return "quarantined"
	}
	return joinValues(o)
}

// restartOnDisk restarts node i on the given disk. prepare, if not nil, can modify the store before the node serves.
func (c *cluster) restartOnDisk(t *testing.T, d crashableDisks, i int, disk *vfs.MemFS, prepare func(*storage.Store)) {
	t.Helper()
	n := c.nodes[i]
	state := n.agent.ClusterState()
	n.stop()
	d[i] = disk
	n.openStore(t, disk)
	if prepare != nil {
		must.Do(t, n.store.Install(state))
		prepare(n.store)
	}
	c.startNode(n)
	must.Do(t, n.agent.Adopt(t.Context(), state.Raw()))
}

// awaitRefilled waits until the node has been quarantined and has recovered.
func (n *testNode) awaitRefilled(t *testing.T) {
	t.Helper()
	for range 300 {
		if time.Sleep(time.Second); n.Counters.Fenced.Load() > 0 && len(n.store.Epochs.Quarantined()) == 0 {
			return
		}
	}
	t.Fatalf("%s was quarantined %d times, and partitions %v still are after five minutes: %+v", n.host, n.Counters.Fenced.Load(), n.store.Epochs.Quarantined(), n.Work.Quarantine.States())
}

// setMinimalGrace makes tombstones eligible for GC immediately.
func (c *cluster) setMinimalGrace(t *testing.T) {
	t.Helper()
	c.updateSettings(t, func(s *ring.Settings) { s.GraceMillis = 1 }, c.nodes...)
}

// keysWithPrimary returns count keys of which n is a primary.
func (c *cluster) keysWithPrimary(n *testNode, prefix string, count int) (keys []string) {
	for i := 0; len(keys) < count; i++ {
		if key := fmt.Sprintf("%s-%d", prefix, i); slices.Contains(c.layoutEntry(key).Serving, n.self) {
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

// applyLayoutStep applies a layout change and waits for it to finish.
func (n *testNode) applyLayoutStep(t *testing.T, step request.LayoutStep) {
	t.Helper()
	must.Do(t, n.Stage(t.Context(), []request.LayoutStep{step}))
	n.applyPlan(t, must.Get(n.Plan(t.Context()))(t))
}

// applyPlan applies the staged steps and waits for the layout change to finish.
func (n *testNode) applyPlan(t *testing.T, plan request.Plan) {
	t.Helper()
	must.Do(t, n.Apply(t.Context(), plan.Hash))
	for range 60 {
		if time.Sleep(time.Second); n.agent.ClusterState().Change == nil {
			return
		}
	}
	t.Fatal("the layout change has not finished after a minute")
}

// A node that is removed and added again has missed GC rounds, but is not treated as rolled back.
func TestQuarantine_NotForReaddedNode(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		c.setMinimalGrace(t)
		n, gone := c.nodes[0], c.nodes[3]
		purge := func(name string) {
			var keys []string
			for i := range 30 {
				keys = append(keys, fmt.Sprintf("%s-%d", name, i))
				n.mustPut(t, keys[i], "v", request.WriteOptions{W: request.All})
				must.Get(n.Delete(t.Context(), "default", keys[i], request.WriteOptions{W: request.All}))(t)
			}
			c.awaitPurged(t, keys...)
		}
		purge("before")
		n.applyLayoutStep(t, request.LayoutStep{Verb: ring.VerbRemove, Node: gone.host})
		gone.pullState(t, n) // gossip would trigger this
		purge("without")
		n.applyLayoutStep(t, request.LayoutStep{Verb: ring.VerbAdd, Node: gone.host})
		if times := gone.Counters.Fenced.Load(); times > 0 {
			t.Errorf("the node was quarantined %d times although its disk is intact", times)
		}
	})
}

// verifyAll compares the replicas of all partitions through n.
func (n *testNode) verifyAll(t *testing.T) (differing []request.DifferingKey, down []string) {
	t.Helper()
	for p := range n.agent.ClusterState().Partitions {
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
