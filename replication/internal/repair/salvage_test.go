//go:build long

package repair_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// scanQuarantine scans all quarantined sets of a node for values that the cluster lacks, and optionally restores them.
func scanQuarantine(t *testing.T, n *nodetest.Node, restore bool) (scanned int64, missing []request.LackingValue) {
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
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 5, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		setMinimalGrace(t, c)
		n := c.Nodes[0]
		keys := keysWithPrimary(c, n, "key", 60)
		gone, stay := keys[:30], keys[30:]
		for _, key := range keys {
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
		// Use only partitions in which GC has purged something, because only those are quarantined.
		var alone []string
		for _, key := range keysWithPrimary(c, n, "alone", 40) {
			if slices.ContainsFunc(gone, func(g string) bool { return nodetest.PartitionOf(c, g) == nodetest.PartitionOf(c, key) }) {
				alone = append(alone, key)
			}
		}
		concurrent := alone[0]
		c.Nodes[1].MustPut(t, concurrent, "beside", request.WriteOptions{W: request.All})
		c.RestartOnDisk(t, d, 0, older, func(s *storage.Store) {
			for _, key := range alone {
				storeUniqueVersion(t, s, state, key, "only here")
			}
		})
		awaitRefilled(t, n)
		time.Sleep(5 * time.Minute)

		// Overwritten values are not reported as missing. Purged ones are, because they cannot be distinguished from
		// values that the cluster never had.
		scanned, missing := scanQuarantine(t, n, false)
		if want := slices.Sorted(slices.Values(slices.Concat(gone, alone))); !slices.Equal(keysIn(missing), want) || scanned < int64(len(want)) {
			t.Fatalf("of %d keys, these are missing: %v\nwant %v", scanned, keysIn(missing), want)
		}
		for range 2 { // restoring is idempotent
			if _, missing = scanQuarantine(t, n, true); slices.ContainsFunc(missing, func(v request.LackingValue) bool { return !v.Restored || v.Error != "" }) {
				t.Fatalf("restored: %+v", missing)
			}
		}
		if len(missing) != 0 {
			t.Errorf("still missing after the restore: %v", missing)
		}
		for _, other := range c.Nodes {
			other.MustGet(t, alone[1], "only here", request.ReadOptions{R: request.All})
			other.MustGet(t, concurrent, "beside+only here", request.ReadOptions{R: request.All})
			other.MustGet(t, stay[0], "new", request.ReadOptions{R: request.All})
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
	d := nodetest.CrashableDisks{}
	nodetest.RunWithDisks(t, 4, d.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		n, key := quarantinedNode(t, c, d)
		p := nodetest.PartitionOf(c, key)
		entry := c.LayoutEntry(key)
		for _, other := range c.Nodes[1:] {
			if slices.Contains(entry.Serving, other.Self) {
				c.Disconnect(n, other)
				n.Health.MarkDown(other.Self, "down")
			}
		}
		if err := n.OpenFenced(t.Context(), p); err == nil {
			t.Fatal("the partition was opened before the node had tried the other replicas")
		}
		n.Work.Governor.Resume(0, 1, 2, 3, 4) // lets the node try to refill
		time.Sleep(time.Minute)
		must.Do(t, n.OpenFenced(t.Context(), p))
		time.Sleep(10 * time.Second)
		if n.Peers.IsQuarantined(p) {
			t.Fatalf("the partition is still quarantined: %+v", n.Work.Quarantine.States())
		}
		if got := n.StoredValues(t, key); got != "" {
			t.Errorf("it stores %q", got)
		}
		if raised := n.Store.Epochs.Of(p).Raised; raised == (causal.Epoch{}) {
			t.Error("the reopened partition has no GC epoch")
		}
	})
}

// A salvage request that was rejected does not keep Close waiting.
func TestSalvage_RejectedRequestDoesNotBlockClose(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		must.Do(t, n.Gate.Drain(t.Context()))
		if _, err := n.Lacking(t.Context(), request.SalvageOptions{Set: 1}); !errors.Is(err, request.ErrNotReady) {
			t.Errorf("salvage request while the node drains: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
}
