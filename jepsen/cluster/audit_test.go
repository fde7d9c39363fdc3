//go:build unix && long

package cluster_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// storeContents is a copy of the store of a stopped node.
type storeContents struct {
	node    string
	id      ring.NodeID
	state   *ring.State
	objects map[storage.Key]*causal.Object
	hints   map[storage.Key]*causal.Object // nil for a reference hint
}

// readStore opens and reads the store of a stopped node.
func readStore(t *testing.T, n *cluster.Node) storeContents {
	t.Helper()
	store, err := storage.Open(n.Data, storage.Options{})
	if err != nil {
		t.Fatalf("open store of %s: %v", n.Name, err)
	}
	defer store.Close() //nolint:errcheck // nothing was written
	d := storeContents{node: n.Name, id: store.NodeID(), objects: make(map[storage.Key]*causal.Object), hints: make(map[storage.Key]*causal.Object)}
	raw, err := store.Meta.Document()
	if err != nil {
		t.Fatal(err)
	}
	if d.state, err = ring.Decode(raw); err != nil {
		t.Fatalf("decode cluster state of %s: %v", n.Name, err)
	}
	for record, err := range store.Scan(t.Context(), storage.ScanFrom{}, ^ring.Position(0)) {
		if err != nil {
			t.Fatalf("scan objects of %s: %v", n.Name, err)
		}
		d.objects[record.Key] = record.Object
	}
	for record, err := range store.Hints.All(t.Context(), nil) {
		if err != nil {
			t.Fatalf("scan hints of %s: %v", n.Name, err)
		}
		d.hints[record.Key] = record.Hint.Object
	}
	return d
}

// objectDigest returns a hash of the encoded object, or "" if o is nil.
func objectDigest(o *causal.Object) string {
	if o == nil {
		return ""
	}

	// In a linearizable bucket, each replica records its own vote in its copy.
	hash := sha256.Sum256(o.WithoutVote().Append(nil))
	return hex.EncodeToString(hash[:8])
}

// countForeignObjects counts the objects in partitions that the node does not serve.
func (d storeContents) countForeignObjects() (n int) {
	for key := range d.objects {
		p := key.Position().Partition(d.state.Partitions)
		if !slices.Contains(d.state.Entry(p).Serving, d.id) {
			n++
		}
	}
	return n
}

// auditStores waits for hints to drain, stops all nodes, compares their stores and restarts them. No client may write
// in the meantime.
func auditStores(t *testing.T, after string, nodes ...*cluster.Node) {
	t.Helper()
	cluster.Eventually(t, hintDrainTimeout, "hints drain after "+after, func() (bool, string) {
		n := pendingRepairs(t, nodes)
		return n == 0, fmt.Sprint(n)
	})
	begun := time.Now()
	forEachNode(nodes, func(n *cluster.Node) {
		if err := n.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
	stores := make([]storeContents, len(nodes))
	for i, n := range nodes {
		stores[i] = readStore(t, n)
	}
	compareStores(t, after, stores)
	httpClient.CloseIdleConnections()
	forEachNode(nodes, func(n *cluster.Node) {
		if err := n.Start(t.Context()); err != nil {
			t.Error(err)
		}
	})
	waitForMutualHealth(t, nodes)
	t.Logf("the audit after %s took %s", after, time.Since(begun).Round(time.Millisecond))
}

// forEachNode calls f for all nodes concurrently and waits for the calls to return.
func forEachNode(nodes []*cluster.Node, f func(*cluster.Node)) {
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() { f(n) })
	}
	wg.Wait()
}

// compareStores checks that all members have the same cluster state, no hints and no foreign objects, and that the
// replicas of every key are identical.
func compareStores(t *testing.T, after string, stores []storeContents) {
	t.Helper()
	state := stores[0].state
	byID := make(map[ring.NodeID]storeContents)
	var pending []checker.HintBacklog
	union := make(map[storage.Key]bool)
	for _, d := range stores {
		byID[d.id] = d
		pending = append(pending, checker.HintBacklog{Node: d.node, Hints: int64(len(d.hints))})
		for key := range d.objects {
			union[key] = true
		}
		if d.state.Name() != state.Name() {
			t.Errorf("after %s: %s has cluster state %s, but %s has %s", after, d.node, d.state.Name(), stores[0].node, state.Name())
		}
		left := d.countForeignObjects()
		t.Logf("after %s: %s stores %d objects (%d in partitions that it does not serve) and %d hints", after, d.node, len(d.objects), left, len(d.hints))
		if left > 0 {
			t.Errorf("after %s: %d foreign objects remain on %s", after, left, d.node)
		}
	}
	var dumps []checker.Dump
	for key := range union {
		for _, id := range state.Entry(key.Position().Partition(state.Partitions)).Serving {
			d, there := byID[id]
			if !there {
				t.Fatalf("after %s: node %s serves a partition but is not a member", after, id)
			}
			dumps = append(dumps, checker.Dump{Bucket: key.Bucket, Key: key.Key, Node: d.node, State: objectDigest(d.objects[key])})
		}
	}
	r := checker.Converged(dumps, pending)
	t.Logf("after %s: %d keys on %d members, %d replicas in total; %d keys differ between replicas", after, len(union), len(stores), len(dumps), len(r.Anomalies))
	if r.Valid != checker.Valid {
		t.Errorf("after %s: %s", after, r)
	}
}

// checkStoreEmpty fails the test if a removed node still stores objects or hints.
func checkStoreEmpty(t *testing.T, n *cluster.Node) {
	t.Helper()
	d := readStore(t, n)
	objects, hints := len(d.objects), len(d.hints)
	t.Logf("%s left with %d objects and %d hints", n.Name, objects, hints)
	if objects+hints > 0 {
		t.Errorf("%s left with %d objects and %d hints, want none", n.Name, objects, hints)
	}
}
