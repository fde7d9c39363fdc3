package repair

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

const (
	testPartitions = 8
	testKeys       = 300
)

var key = testcluster.Key

// testEnv is a cluster of three nodes with identical data.
type testEnv struct {
	*testcluster.Cluster
	nodes []*repairNode
}

type repairNode struct {
	*testcluster.Node
	t        *testing.T
	repairer *TableRepairer
	repairs  int
}

// templateDisks holds the disks of three nodes with testKeys keys in SSTables. The first test creates them, and each
// test uses clones.
var templateDisks []*vfs.MemFS

func makeTemplateDisks(t *testing.T) {
	t.Helper()
	var made []*vfs.MemFS
	c := testcluster.New(t, testcluster.Options{Nodes: 3, Disk: func(int) vfs.FS {
		made = append(made, vfs.NewCrashableMem())
		return made[len(made)-1]
	}})
	for _, n := range c.Nodes {
		for k := range testKeys {
			n.Put(key(k), testObject(uint64(k+1), testValue(k)))
		}
		if err := n.Store.Close(); err != nil { // flushes the keys to an SSTable
			t.Fatal(err)
		}
		n.Open()
	}
	templateDisks = made
}

// newTestEnv opens three stores with testKeys keys each.
func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	if templateDisks == nil {
		makeTemplateDisks(t)
	}
	env := &testEnv{Cluster: testcluster.New(t, testcluster.Options{Nodes: 3, Disk: func(i int) vfs.FS {
		return templateDisks[i].CrashClone(vfs.CrashCloneCfg{})
	}})}
	for _, n := range env.Nodes {
		env.nodes = append(env.nodes, &repairNode{Node: n, t: t})
	}
	return env
}

// runTest calls f with a new testEnv, in a synctest bubble.
func runTest(t *testing.T, f func(t *testing.T, env *testEnv)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newTestEnv(t)) })
}

// start runs a TableRepairer on every node.
func (env *testEnv) start() {
	for _, n := range slices.Backward(env.nodes) { // the corrupt first node starts last, because it sends requests immediately
		n.repairer = NewTableRepairer(TableOptions{
			Store: n.Store, Cluster: n, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Budget: n, OnRepaired: func() { n.repairs++ },
		})
		n.Run(n.repairer.Handle, n.repairer.Worker)
	}
}

func setDown(down bool, nodes ...*repairNode) {
	for _, n := range nodes {
		n.Down.Store(down)
	}
}

// testValue returns the n-th key's value: 1 KiB of incompressible data, so that a table has several dozen blocks.
func testValue(n int) string {
	noise := make([]byte, 1<<10)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(noise) // never fails
	return string(noise)
}

// testObject returns an object with a single write by actor.
func testObject(actor uint64, value string) *causal.Object {
	return testcluster.Object(testcluster.Write(actor, 1, value))
}

// corruptTable flips a bit in the node's largest SSTable, and returns the keys that become unreadable.
func (n *repairNode) corruptTable(seed uint64) (bad []storage.Key) {
	n.t.Helper()
	return n.corruptAt(func(table []byte) int { return drawOffset(table, seed) })
}

// corruptAt is corruptTable at the offset that the function returns.
func (n *repairNode) corruptAt(findOffset func(table []byte) int) (bad []storage.Key) {
	n.t.Helper()
	if err := n.Store.Close(); err != nil {
		n.t.Fatal(err)
	}
	n.FlipBit(findOffset)
	n.Open()
	return n.unreadableKeys()
}

// drawOffset returns an offset in the second quarter of a table, which has only data blocks.
func drawOffset(table []byte, seed uint64) int {
	return len(table)/4 + rand.New(rand.NewPCG(seed, 2)).IntN(len(table)/4)
}

// unreadableKeys returns the keys whose reads fail with storage.ErrCorrupt. A missing key or wrong value fails the
// test.
func (n *repairNode) unreadableKeys() (bad []storage.Key) {
	n.t.Helper()
	for i := range testKeys {
		o, err := n.Store.Read(n.t.Context(), key(i))
		switch {
		case errors.Is(err, storage.ErrCorrupt):
			bad = append(bad, key(i))
		case err != nil:
			n.t.Fatalf("read: %v", err)
		case o == nil || string(o.Siblings[0].Value) != testValue(i):
			n.t.Errorf("key %d reads as %v", i, o)
		}
	}
	return bad
}

// requireHealthy checks that the node can read every key and reports no corruption.
func (n *repairNode) requireHealthy() {
	n.t.Helper()
	if bad := n.unreadableKeys(); len(bad) > 0 {
		n.t.Errorf("%d keys cannot be read: %v", len(bad), n.repairer.Alarms())
	}
	for _, err := range n.Store.Scan(n.t.Context(), storage.ScanFrom{}, ^ring.Position(0)) {
		if err != nil {
			n.t.Errorf("scan: %v", err)
		}
	}
	if left := n.Store.Repair.Corruptions(); len(left) > 0 {
		n.t.Errorf("unrepaired corruption: %+v", left)
	}
}

// hasAlarm reports whether one of the node's alarms contains all the given strings.
func (n *repairNode) hasAlarm(substrings ...string) bool {
	return slices.ContainsFunc(n.repairer.Alarms(), func(alarm string) bool {
		return !slices.ContainsFunc(substrings, func(substring string) bool { return !strings.Contains(alarm, substring) })
	})
}

func TestTableRepair_RebuildsFromReplicas(t *testing.T) {
	for seed := range uint64(3) {
		runTest(t, func(t *testing.T, env *testEnv) {
			bad := env.nodes[0].corruptTable(seed)
			if len(bad) == 0 {
				t.Fatal("no key was corrupted")
			}
			env.start()
			time.Sleep(time.Minute)
			synctest.Wait()
			env.nodes[0].requireHealthy()
			s := env.nodes[0].repairer.Stats()
			if s.Tables != 1 || s.Spans != 1 || s.Fetched < int64(len(bad)) || s.Fetched > testKeys/4 || s.Failed > 0 || s.Lost > 0 || s.Pending > 0 {
				t.Errorf("%d keys were corrupted; stats = %+v", len(bad), s)
			}
			if env.nodes[0].repairs != 1 || !env.nodes[0].hasAlarm("was rebuilt", fmt.Sprintf("%d unreadable keys", s.Fetched), ".sst") {
				t.Errorf("repair not reported: %d callbacks, alarms %q", env.nodes[0].repairs, env.nodes[0].repairer.Alarms())
			}
			for _, n := range env.nodes[1:] {
				if n.repairer.Alarms() != nil || n.repairer.Stats() != (TableStats{}) {
					t.Errorf("healthy node has stats %+v and alarms %q", n.repairer.Stats(), n.repairer.Alarms())
				}
			}
		})
	}
}

func TestTableRepair_DeletesNothingWithoutReplicas(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		bad := n.corruptTable(1)
		setDown(true, env.nodes[1:]...)
		env.start()
		time.Sleep(time.Minute)
		if got := n.unreadableKeys(); !slices.Equal(got, bad) || n.repairer.Stats().Spans > 0 {
			t.Errorf("%d keys are unreadable, want the original %d: %+v", len(got), len(bad), n.repairer.Stats())
		}
		if !n.hasAlarm("cannot be rebuilt", "no other replica is reachable", "local data is unchanged") {
			t.Errorf("missing alarm: %q", n.repairer.Alarms())
		}
		setDown(false, env.nodes[1])
		n.repairer.Kick()
		time.Sleep(time.Second)
		n.requireHealthy()
		if !n.hasAlarm("was rebuilt") || n.hasAlarm("cannot") {
			t.Errorf("%q", n.repairer.Alarms())
		}
	})
}

// A second block becomes corrupt while the repair of the first is blocked.
func TestTableRepair_CorruptionSpreads(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		n.corruptTable(1)
		setDown(true, env.nodes[1:]...)
		env.start()
		time.Sleep(time.Minute)
		n.FlipBit(func(table []byte) int { return drawOffset(table, 1) + 5<<10 })
		setDown(false, env.nodes[1:]...)
		time.Sleep(time.Minute)
		n.requireHealthy()
	})
}

func TestTableRepair_SoleReplicaRaisesAlarm(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		n.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0)}))
		bad := n.corruptTable(1)
		env.start()
		time.Sleep(time.Minute)
		if got := n.unreadableKeys(); !slices.Equal(got, bad) || !n.hasAlarm("has no other replica", "local data is unchanged") {
			t.Errorf("%d of %d keys cannot be read: %q", len(got), len(bad), n.repairer.Alarms())
		}
	})
}

// Some versions of the corrupt keys exist on only one other replica, so the repair must read from all of them.
func TestTableRepair_MergesAllLiveReplicas(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		bad := env.nodes[0].corruptTable(1)
		env.nodes[1].Put(bad[0], testObject(1001, "one"))
		env.nodes[2].Put(bad[1], testObject(1002, "two"))
		env.start()
		time.Sleep(time.Minute)
		for i, k := range bad[:2] {
			if o, err := env.nodes[0].Store.Read(t.Context(), k); err != nil || o == nil || len(o.Siblings) != 2 {
				t.Errorf("key with a version only on node %d = %v, %v; want 2 siblings", i+2, o, err)
			}
		}
	})
}

// For a partition that the node no longer replicates, nothing is fetched. The readable objects are kept, because they
// may still have to be handed over.
func TestTableRepair_SkipsUnownedPartition(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(1, 2)}))
		bad := n.corruptTable(1)
		env.start()
		time.Sleep(time.Minute)
		for i := range testKeys {
			if o, err := n.Store.Read(t.Context(), key(i)); err != nil || (o == nil) != slices.Contains(bad, key(i)) {
				t.Errorf("key %d reads as %v, %v", i, o, err)
			}
		}
		if s := n.repairer.Stats(); s.Spans != 1 || s.Fetched > 0 || s.Lost > 0 {
			t.Errorf("%d keys were corrupted; stats = %+v", len(bad), s)
		}
	})
}

// The repair waits for a replica that is up but unresponsive, because it may have the only copy of a write.
func TestTableRepair_WaitsForUnresponsiveReplica(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		bad := n.corruptTable(1)
		env.nodes[2].Unresponsive.Store(true)
		env.start()
		time.Sleep(time.Minute)
		if got := n.unreadableKeys(); !slices.Equal(got, bad) || !n.hasAlarm("cannot be rebuilt", "n2", "away") {
			t.Errorf("%d of %d keys cannot be read: %q", len(got), len(bad), n.repairer.Alarms())
		}
		env.nodes[2].Unresponsive.Store(false)
		time.Sleep(2 * tableRetryDelay)
		n.requireHealthy()
	})
}

// A key that is corrupt on two replicas is rebuilt from the third.
func TestTableRepair_TwoReplicasCorrupt(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		// The nodes' tables differ in size, so one offset need not hit the same key in both. The values are incompressible,
		// so a table contains them verbatim.
		const victim = 0
		findValue := func(table []byte) int { return bytes.Index(table, []byte(testValue(victim))) }
		for _, n := range env.nodes[:2] {
			if bad := n.corruptAt(findValue); !slices.Contains(bad, key(victim)) {
				t.Fatalf("key %d is not among the %d corrupt keys of %s", victim, len(bad), n.Name)
			}
		}

		env.start()
		time.Sleep(time.Minute)
		env.nodes[0].requireHealthy()
		env.nodes[1].requireHealthy()
	})
}

// A quarantined replica is skipped, because it may itself be waiting for a refill from this node.
func TestTableRepair_SkipsQuarantinedReplica(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.nodes[0].corruptTable(1)
		env.nodes[1].SetQuarantined(true)
		env.start()
		time.Sleep(time.Minute)
		env.nodes[0].requireHealthy()
	})
}

// If a bucket is dropped after its objects were fetched, the repair must not write them back.
func TestTableRepair_SkipsDroppedBucket(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		bad := n.corruptTable(1)
		next, err := n.ClusterState().WithoutBucket("default") // the default bucket is re-created empty
		if err != nil {
			t.Fatal(err)
		}
		env.After(func(resp []byte) []byte {
			env.Install(next)
			return resp
		})
		env.start()
		time.Sleep(time.Minute)
		for _, k := range bad {
			if o, err := n.Store.Read(t.Context(), k); err != nil || o != nil {
				t.Errorf("%q reads as %v, %v", k.Key, o, err)
			}
		}
	})
}

// A replica rejects a request if the layout entry has changed since the sender's cluster state (protocol rule R3), and fsyncs before
// it responds (protocol rule R2).
func TestTableRepair_RejectsStaleStateVersion(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.start()
		n := env.nodes[1]
		request := func(stateVersion uint64) error {
			first, last := ring.Partition(3).Range(testPartitions)
			_, err := n.repairer.Handle(t.Context(), stateVersion, streaming.FormatRange.EncodeRequest(&streaming.Request{Partition: 3, First: first, Last: last}))
			return err
		}
		before := n.Store.Counters.Barriers.Load()
		old := n.ClusterState().Version
		if err := request(old); err != nil {
			t.Errorf("request with the current state: %v", err)
		}
		if n.Store.Counters.Barriers.Load() == before {
			t.Error("responded without an fsync (R2)")
		}
		env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 2)}, 3))
		if err := request(old); err == nil {
			t.Error("served a partition whose layout entry changed after the sender's state")
		}
		if err := request(old + 1); err != nil {
			t.Errorf("request with the new state: %v", err)
		}
		env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0)}, 3))
		if err := request(old + 2); err == nil {
			t.Error("served a partition that the node does not replicate")
		}
	})
}
