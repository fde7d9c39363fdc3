package replication

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// scanQuarantine scans all quarantined sets of a node for values that the cluster lacks, and optionally restores them.
func (n *testNode) scanQuarantine(t *testing.T, restore bool) (scanned int64, missing []request.LackingValue) {
	t.Helper()
	list, err := n.Salvage()
	if err != nil || len(list.Fenced) > 0 {
		t.Fatalf("salvage: %+v, %v", list, err)
	}
	look := n.Lacking
	if restore {
		look = n.RestoreSet
	}
	for _, set := range list.Sets {
		if !set.Complete {
			t.Errorf("set %d is not complete", set.Set)
		}
		for o := (request.SalvageOptions{Set: set.Set}); ; {
			found := must.Get(look(t.Context(), o))(t)
			scanned, missing = scanned+found.Looked, append(missing, found.Lacking...)
			if o.After = found.Next; o.After == "" {
				break
			}
		}
	}
	return scanned, missing
}

func keysIn(missing []request.LackingValue) (keys []string) {
	for _, v := range missing {
		keys = append(keys, v.Key)
	}
	slices.Sort(keys)
	return keys
}

func TestSalvage_RestoresUniqueValues(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 5, d.newDisk, func(t *testing.T, c *cluster) {
		c.setMinimalGrace(t)
		n := c.nodes[0]
		keys := c.keysWithPrimary(n, "key", 60)
		gone, stay := keys[:30], keys[30:]
		for _, key := range keys {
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
		// Use only partitions in which GC has purged something, because only those are quarantined.
		var alone []string
		for _, key := range c.keysWithPrimary(n, "alone", 40) {
			if slices.ContainsFunc(gone, func(g string) bool { return partitionOf(c, g) == partitionOf(c, key) }) {
				alone = append(alone, key)
			}
		}
		concurrent := alone[0]
		c.nodes[1].mustPut(t, concurrent, "beside", request.WriteOptions{W: request.All})
		c.restartOnDisk(t, d, 0, older, func(s *storage.Store) {
			for _, key := range alone {
				storeUniqueVersion(t, s, state, key, "only here")
			}
		})
		n.awaitRefilled(t)
		time.Sleep(5 * time.Minute)

		// Overwritten values are not reported as missing. Purged ones are, because they cannot be distinguished from
		// values that the cluster never had.
		scanned, missing := n.scanQuarantine(t, false)
		if want := slices.Sorted(slices.Values(slices.Concat(gone, alone))); !slices.Equal(keysIn(missing), want) || scanned < int64(len(want)) {
			t.Fatalf("of %d keys, these are missing: %v\nwant %v", scanned, keysIn(missing), want)
		}
		for range 2 { // restoring is idempotent
			if _, missing = n.scanQuarantine(t, true); slices.ContainsFunc(missing, func(v request.LackingValue) bool { return !v.Restored || v.Error != "" }) {
				t.Fatalf("restored: %+v", missing)
			}
		}
		if len(missing) != 0 {
			t.Errorf("still missing after the restore: %v", missing)
		}
		for _, other := range c.nodes {
			other.mustGet(t, alone[1], "only here", request.ReadOptions{R: request.All})
			other.mustGet(t, concurrent, "beside+only here", request.ReadOptions{R: request.All})
			other.mustGet(t, stay[0], "new", request.ReadOptions{R: request.All})
		}
		list, _ := n.Salvage()
		for _, set := range list.Sets {
			if err := n.DiscardSet(t.Context(), set.Set); err != nil {
				t.Error(err)
			}
		}
		if list, err := n.Salvage(); err != nil || len(list.Sets) != 0 {
			t.Errorf("after a discard: %+v, %v", list, err)
		}
		for name, err := range map[string]error{
			"discard": n.DiscardSet(t.Context(), 1),
			"look":    errorOf(n.Lacking(t.Context(), request.SalvageOptions{Set: 1})),
			"place":   errorOf(n.Lacking(t.Context(), request.SalvageOptions{Set: 1, After: "o.!"})),
		} {
			if !errors.Is(err, request.ErrBadValue) {
				t.Errorf("%s on a discarded set: %v", name, err)
			}
		}
		if err := n.OpenFenced(t.Context(), 0); !errors.Is(err, request.ErrUnsafe) {
			t.Errorf("opening a partition that is not quarantined: %v", err)
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

// If no other replica can refill a quarantined partition, an operator can reopen it empty.
func TestSalvage_ForceOpen(t *testing.T) {
	d := crashableDisks{}
	inClusterWithDisks(t, 4, d.newDisk, func(t *testing.T, c *cluster) {
		n, key := quarantinedNode(t, c, d)
		p := partitionOf(c, key)
		entry := c.layoutEntry(key)
		for _, other := range c.nodes[1:] {
			if slices.Contains(entry.Serving, other.self) {
				c.disconnect(n, other)
				n.Health.MarkDown(other.self, "down")
			}
		}
		if err := n.OpenFenced(t.Context(), p); err == nil {
			t.Fatal("the partition was opened before the node had tried the other replicas")
		}
		n.Work.Governor.Resume(0, 1, 2, 3, 4) // lets the node try to refill
		time.Sleep(time.Minute)
		must.Do(t, n.OpenFenced(t.Context(), p))
		time.Sleep(10 * time.Second)
		if n.peers.IsQuarantined(p) {
			t.Fatalf("the partition is still quarantined: %+v", n.Work.Quarantine.States())
		}
		if got := n.storedValues(t, key); got != "" {
			t.Errorf("it stores %q", got)
		}
		if raised := n.store.Epochs.Of(p).Raised; raised == (causal.Epoch{}) {
			t.Error("the reopened partition has no GC epoch")
		}
	})
}

// A salvage request that was rejected does not keep Close waiting.
func TestSalvage_RejectedRequestDoesNotBlockClose(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		must.Do(t, n.Gate.Drain(t.Context()))
		if _, err := n.Lacking(t.Context(), request.SalvageOptions{Set: 1}); !errors.Is(err, request.ErrNotReady) {
			t.Errorf("salvage request while the node drains: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A salvage request can take seconds, so it needs a slot among the long-running requests.
func TestSalvage_NeedsAdmissionSlot(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		for range n.Gate.longRunning.Stats().Limit {
			permit := must.Get(n.Gate.longRunning.Enter(t.Context(), "", time.Second))(t)
			defer permit.Release()
		}
		if _, err := n.Lacking(t.Context(), request.SalvageOptions{Set: 1}); !errors.Is(err, request.ErrOverload) {
			t.Errorf("salvage request without a free slot: %v", err)
		}
	})
}
