package gc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// If any member declines or fails in any step, the round is aborted and nothing is deleted.
func TestRound_AbortsOnAnyFailure(t *testing.T) {
	errNoResponse := errors.New("no response")
	for name, tc := range map[string]struct {
		inject     func(t *testing.T, c *testCluster, k placedKey)
		wantReason string
	}{
		"replica has a different version": {wantReason: "not converged", inject: func(t *testing.T, _ *testCluster, k placedKey) {
			k.replicas[2].storeObject(t, k, tombstoneObject(9), false)
		}},
		"member has a hint": {wantReason: "has undelivered hints", inject: func(t *testing.T, _ *testCluster, k placedKey) {
			k.other.storeObject(t, k, tombstoneObject(1), true)
		}},
		"non-replica has leftovers": {wantReason: "has leftover objects", inject: func(t *testing.T, _ *testCluster, k placedKey) {
			k.other.storeObject(t, k, tombstoneObject(1), false)
		}},
		"member is down": {wantReason: "is unreachable", inject: func(_ *testing.T, _ *testCluster, k placedKey) {
			k.other.Down.Store(true)
		}},
		"member has accepted a newer state": {wantReason: "state change is pending", inject: func(_ *testing.T, _ *testCluster, k placedKey) {
			k.other.undecided = true
		}},
		"no response to prepare": {wantReason: "no response", inject: func(_ *testing.T, c *testCluster, _ placedKey) {
			c.onFirst(kindPrepare, func(ring.NodeID) error { return errNoResponse })
		}},
		"no response to raise": {wantReason: "no response", inject: func(_ *testing.T, c *testCluster, _ placedKey) {
			c.onFirst(kindRaise, func(ring.NodeID) error { return errNoResponse })
		}},
		"no response to commit": {wantReason: "no response", inject: func(_ *testing.T, c *testCluster, _ placedKey) {
			c.onFirst(kindCommit, func(ring.NodeID) error { return errNoResponse })
		}},
		"member restarts before commit": {wantReason: "restarted during the round", inject: func(_ *testing.T, c *testCluster, _ placedKey) {
			c.onFirst(kindCommit, func(to ring.NodeID) error { c.members[to].restart(); return nil })
		}},
		"member raises higher before commit": {wantReason: "superseded by a later round", inject: func(t *testing.T, c *testCluster, k placedKey) {
			c.onFirst(kindCommit, func(to ring.NodeID) error { return c.members[to].raiseTo(t, k, causal.Epoch{Number: 1 << 62}) })
		}},
		"member already has a higher epoch": {wantReason: "another round has started", inject: func(t *testing.T, _ *testCluster, k placedKey) {
			must.Do(t, k.other.raiseTo(t, k, causal.Epoch{Number: 1 << 62}))
		}},
		"member has a new store": {wantReason: "epochs not known", inject: func(t *testing.T, c *testCluster, k placedKey) {
			k.other.Disk = vfs.NewMem()
			k.other.Open()
			k.other.restart()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			k := c.defaultKey()
			k.storeOnReplicas(t, tombstoneObject(1))
			tc.inject(t, c, k)

			_ = k.replicas[0].runPass()
			for i, m := range k.replicas {
				if !m.hasKey(t, k) {
					t.Errorf("replica %d deleted the key", i)
				}
			}
			if reason := strings.Join(k.replicas[0].Report().Blockers, "; "); !strings.Contains(reason, tc.wantReason) {
				t.Errorf("blockers = %q, want %q", reason, tc.wantReason)
			}
		})
	}
}

// Every member must respond in every step. Neither a majority nor all the replicas are enough.
func TestRound_NeedsEveryMember(t *testing.T) {
	for _, step := range []messageKind{kindPrepare, kindRaise, kindCommit} {
		for i := range 4 {
			c := newCluster(t)
			k := c.defaultKey()
			unresponsive := slices.Sorted(maps.Keys(c.members))[i]
			if c.members[unresponsive] == k.replicas[0] {
				continue // the leader calls itself directly
			}
			k.storeOnReplicas(t, tombstoneObject(1))
			c.intercept(func(to ring.NodeID, req roundRequest) error {
				if to == unresponsive && req.Kind == step {
					return errors.New("no response")
				}
				return nil
			})
			_ = k.replicas[0].runPass()
			if !k.replicas[0].hasKey(t, k) {
				t.Errorf("key was deleted although member %d did not respond in step %q", i, step)
			}
		}
	}
}

func (m *testMember) raiseTo(t *testing.T, k placedKey, to causal.Epoch) error {
	return m.Store.Epochs.Change(t.Context(), []ring.Partition{k.partition}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
		e.Raised = to
		return e, true
	})
}

// A successful round deletes the key on all replicas, but only after every member has durably committed the epoch.
func TestRound_PurgesAfterAllCommit(t *testing.T) {
	c := newCluster(t)
	k := c.defaultKey()
	k.storeOnReplicas(t, tombstoneObject(1))
	c.onFirst(kindPurge, func(ring.NodeID) error {
		for _, m := range c.members {
			if e := m.Store.Epochs.Of(k.partition); e.Committed == (causal.Epoch{}) || e.Committed != e.Raised {
				t.Errorf("purge started while %v has epochs %+v", m.ID, e)
			}
		}
		return nil
	})
	_ = k.replicas[0].runPass()
	for i, m := range k.replicas {
		if m.hasKey(t, k) {
			t.Errorf("replica %d still has the key", i)
		}
	}
	if r := k.replicas[0].Report(); r.Rounds != 1 || r.Purged != 1 || len(r.Blockers) != 0 {
		t.Errorf("report %+v", r)
	}
}

// A write that arrives after the prepare step survives the purge on every replica that has it.
func TestRound_KeepsKeyChangedAfterPrepare(t *testing.T) {
	c := newCluster(t)
	k := c.defaultKey()
	k.storeOnReplicas(t, tombstoneObject(1))
	again := (&causal.Object{}).Put(causal.Write{Dot: causal.Dot{Actor: 8, Counter: 1}, Stamp: 1, Value: []byte("again"), Policy: causal.Siblings, Generation: 1})
	c.onFirst(kindPurge, func(ring.NodeID) error {
		for _, m := range k.replicas[1:] {
			m.storeObject(t, k, again, false)
		}
		return nil
	})
	_ = k.replicas[0].runPass()
	for i, m := range k.replicas[1:] {
		if !m.hasKey(t, k) {
			t.Errorf("replica %d deleted a new write", i+1)
		}
	}
}

// If the proposal that enables GC fails, the next pass retries it instead of waiting for another grace period.
func TestRound_RetriesEnablingGC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(1_000_000_000, 0)) + 2*time.Hour) // advance past the tombstone's grace period
		c := newCluster(t)
		k := c.defaultKey()
		k.storeOnReplicas(t, tombstoneObject(1))
		c.Install(c.Next(func(d *ring.State) { d.Reaping, d.Settings.GraceMillis = false, time.Hour.Milliseconds() }))
		leader := k.replicas[0]
		c.NoQuorum.Store(true)
		_ = leader.runPass()
		if reason := strings.Join(leader.Report().Blockers, "; "); !leader.hasKey(t, k) || !strings.Contains(reason, "enable garbage collection") {
			t.Errorf("key present: %v, blockers = %q", leader.hasKey(t, k), reason)
		}
		c.NoQuorum.Store(false)
		_ = leader.runPass()
		if leader.hasKey(t, k) {
			t.Errorf("key was not collected; next scan in %v", time.Until(leader.nextScan[k.partition]))
		}
	})
}

// hookBudget is a budget that calls onWait on every Wait.
type hookBudget struct {
	*testMember
	onWait func()
}

func (d hookBudget) Wait(context.Context) error {
	d.onWait()
	return nil
}

// One partition is quarantined during its scan. The round for the leader's other partition must still run.
func TestRound_SkipsUnreadablePartition(t *testing.T) {
	c := newCluster(t)
	var first, second placedKey
	led := map[*testMember]placedKey{} // with more partitions than members, some member leads two
	for i := 0; second.replicas == nil; i++ {
		k := c.placeKey(fmt.Sprint(i))
		earlier, again := led[k.replicas[0]]
		if again && earlier.partition != k.partition {
			first, second = earlier, k
		}
		led[k.replicas[0]] = k
	}
	if second.partition < first.partition {
		first, second = second, first
	}
	for _, k := range []placedKey{first, second} {
		k.storeOnReplicas(t, tombstoneObject(1))
	}
	leader := first.replicas[0]
	leader.opts.Budget = hookBudget{leader, sync.OnceFunc(func() { leader.SetQuarantined(true, first.partition) })}
	_ = leader.runPass()
	if leader.hasKey(t, second) {
		t.Errorf("second partition was not collected: %q", leader.Report().Blockers)
	}
}

// Rounds shrink while a member times out, grow again afterwards, and are limited by the size of their values.
func TestRound_AdaptsSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		k := c.defaultKey()
		leader := k.replicas[0]

		var mu sync.Mutex
		var sizes []int
		fits := 100
		c.intercept(func(to ring.NodeID, req roundRequest) error {
			if req.Kind != kindPrepare || to != k.replicas[1].ID {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			sizes = append(sizes, len(req.Parts[0].Keys))
			if len(req.Parts[0].Keys) > fits {
				time.Sleep(rpcTimeout)
				return context.DeadlineExceeded
			}
			return nil
		})

		add := func(keys, size int) {
			b := &candidateBatch{gc: leader.Collector, state: c.Nodes[0].ClusterState(), failed: map[ring.Partition]bool{}, reasons: map[string]bool{}}
			for range keys {
				must.Do(t, b.add(k.partition, candidateKey{Bucket: k.key.Bucket, Key: []byte(k.key.Key)}, size))
			}
		}

		add(2*maxRoundKeys, 1)
		if want := []int{4096, 2048, 1024, 512, 256, 128, 64}; !slices.Equal(sizes[:7], want) {
			t.Errorf("round sizes = %v, want prefix %v", sizes, want)
		}

		fits, sizes = maxRoundKeys, nil
		add(3*maxRoundKeys, 1)
		if last := sizes[len(sizes)-1]; last != maxRoundKeys {
			t.Errorf("round sizes after the member recovered = %v", sizes)
		}

		sizes = nil
		add(6, maxRoundBytes/2)
		if want := []int{2, 2, 2}; !slices.Equal(sizes, want) {
			t.Errorf("round sizes with large values = %v, want %v", sizes, want)
		}
	})
}

// Even a key that is eligible at startup is not collected before firstScanDelay.
func TestCollector_DelaysFirstScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(1_000_000_000, 0)) + 48*time.Hour)
		c := newCluster(t)
		k := c.defaultKey()
		k.storeOnReplicas(t, tombstoneObject(1))
		c.Install(c.Next(func(d *ring.State) { d.Settings.GraceMillis = (24 * time.Hour).Milliseconds() }))
		leader := k.replicas[0]
		work := func() bool {
			must.Get(leader.runOnce(0))(t)
			return leader.hasKey(t, k)
		}
		time.Sleep(firstScanDelay - time.Second)
		if !work() {
			t.Error("key was collected before firstScanDelay")
		}
		time.Sleep(time.Second)
		if work() {
			t.Error("key was not collected after firstScanDelay")
		}
	})
}

// counterDocument returns a document whose counter was incremented once by each of the given number of actors.
func counterDocument(t *testing.T, actors int) *causal.Object {
	t.Helper()
	var o *causal.Object
	for actor := range actors {
		o = incrementedBy(t, o, causal.Dot{Actor: causal.Actor(actor + 1), Counter: 1})
	}
	return o
}

// incrementedBy returns the document after one increment with the given dot.
func incrementedBy(t *testing.T, o *causal.Object, dot causal.Dot) *causal.Object {
	t.Helper()
	timestamp := causal.StampOf(time.Unix(1_000_000_000, 0))
	op := causal.OpID{byte(dot.Actor), byte(dot.Counter)}
	w := &document.Writer{Op: op, Mint: func() (causal.Dot, causal.Stamp, error) { return dot, timestamp, nil }}
	u := &document.Update{Inc: map[string]json.RawMessage{"n": json.RawMessage("1")}}
	return must.Get(document.Edit(o, causal.Write{Op: op, Policy: causal.Merge, Generation: 1}, w, func(d *document.Document) error { return d.Apply(u, w) }))(t)
}

// readCounters returns the number of counter entries and context actors that a member stores for k, and the document's
// JSON.
func (m *testMember) readCounters(t *testing.T, k placedKey) (entries, actors int, rendered string) {
	t.Helper()
	o := must.Get(m.Store.Read(t.Context(), k.key))(t)
	text := must.Get(document.Show(o.Live(0)))(t)
	return len(o.Siblings), o.Context.Len(), string(text)
}

// The first round folds the counters of retired actors, and the second prunes those actors from the context.
func TestFold_RetiredActors(t *testing.T) {
	c := newCluster(t)
	k := c.defaultKey()
	const retired = 6
	o := counterDocument(t, retired)
	k.storeOnReplicas(t, o)
	for round, want := range []int{retired + 1, 1} {
		c.members[k.replicas[0].ID].restart() // force another scan
		must.Do(t, k.replicas[0].runPass())
		for i, m := range k.replicas {
			if entries, actors, rendered := m.readCounters(t, k); entries != 1 || actors != want || rendered != `{"n":6}` {
				t.Errorf("round %d, replica %d: %d counters, %d actors, %s; want 1 counter, %d actors and n=6", round+1, i, entries, actors, rendered, want)
			}
		}
	}
}

// A document that expires as a whole has its counters folded while it is live, and is dead from its expiry.
func TestFold_ExpiringDocument(t *testing.T) {
	written := time.Unix(1_000_000_000, 0)
	expiry := time.Now().Add(time.Hour).UnixMilli()
	w := &document.Writer{
		Now: written.UnixMilli(), Expiry: expiry, ExpiresWhole: true,
		Mint: func() (causal.Dot, causal.Stamp, error) {
			return causal.Dot{Actor: 9, Counter: 1}, causal.StampOf(written), nil
		},
	}
	renew := func(d *document.Document) error { return d.Apply(&document.Update{}, w) }
	o := must.Get(document.Edit(counterDocument(t, 6), causal.Write{Generation: 1}, w, renew))(t)

	k := newCluster(t).defaultKey()
	k.storeOnReplicas(t, o)
	must.Do(t, k.replicas[0].runPass())
	if entries, _, rendered := k.replicas[1].readCounters(t, k); entries != 2 || rendered != `{"n":6}` {
		t.Errorf("got %s in %d entries, want n=6 in a fold and the expiry entry", rendered, entries)
	}

	folded := k.replicas[1].Read(k.key)
	for now, wantDead := range map[int64]bool{expiry - 1: false, expiry: true} {
		if size := storage.LiveSize(k.key, folded, now); IsDead(folded, now) != wantDead || (size.Bytes == 0) != wantDead {
			t.Errorf("%d ms after the expiry: dead = %t, with %d live bytes", now-expiry, IsDead(folded, now), size.Bytes)
		}
	}
}

// A fallback hands off a newer counter after the prepare step, and deletes its hint before the raise. The fold must not
// go ahead.
func TestFold_LateCounterNotCountedTwice(t *testing.T) {
	c := newCluster(t)
	k := c.defaultKey()
	o := counterDocument(t, 6)
	k.storeOnReplicas(t, o)
	newer := incrementedBy(t, o, causal.Dot{Actor: 3, Counter: 2})
	c.onFirst(kindRaise, func(ring.NodeID) error {
		k.replicas[1].storeObject(t, k, newer, false)
		return nil
	})
	must.Do(t, k.replicas[0].runPass())
	for i, m := range k.replicas {
		if entries, _, _ := m.readCounters(t, k); entries != 6 {
			t.Errorf("replica %d has %d counters, want 6", i, entries)
		}
	}
}

// No replica purges an expired linearizable value while another still has it, because a clock that steps back would
// make it visible again after a read had found the key absent.
func TestRound_LinearizableValueIsReclaimedFirst(t *testing.T) {
	c := newCluster(t)
	k := c.defaultKey()
	w := testcluster.Write(7, 1, "value")
	w.Policy = causal.LWW
	w.Stamp = longAgo
	w.Expiry = longAgo.Time().UnixMilli() + 1
	k.storeOnReplicas(t, testcluster.Object(w).WithRegister(causal.RegisterState{Ballot: longAgo}))

	// One replica misses the last step.
	leader, straggler := k.replicas[0], k.replicas[2]
	leader.updateHorizon(0)
	c.intercept(func(to ring.NodeID, req roundRequest) error {
		if to == straggler.ID && req.Kind == kindPurge {
			return errors.New("no response")
		}
		return nil
	})
	must.Do(t, leader.runPass())
	if o := leader.Read(k.key); o == nil || !o.Siblings[0].Tombstone {
		t.Fatalf("the leader has %+v while a replica has the value; want a tombstone", o)
	}

	// Once repair has spread the tombstone, the next pass purges it.
	c.intercept(func(ring.NodeID, roundRequest) error { return nil })
	straggler.storeObject(t, k, leader.Read(k.key), false)
	must.Do(t, leader.runPass())
	for i, m := range k.replicas {
		if m.hasKey(t, k) {
			t.Errorf("replica %d still has the key", i)
		}
	}
}
