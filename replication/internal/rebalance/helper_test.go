package rebalance

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

var testKey = testcluster.Key

// testEnv is a cluster of four nodes, the first three of which serve every partition. Proposals fail until a test
// clears NoQuorum.
type testEnv struct {
	*testcluster.Cluster
	t     *testing.T
	nodes []*testNode

	nearest ring.NodeID

	mu         sync.Mutex
	phasesSeen map[ring.Phase]int // partitions per phase, summed over all proposed states
}

type testNode struct {
	*testcluster.Node
	env *testEnv
	rb  *Rebalancer
}

// SortByProximity moves testEnv.nearest to the front.
func (n *testNode) SortByProximity(ids []ring.NodeID) {
	if i := slices.Index(ids, n.env.nearest); i > 0 {
		ids[0], ids[i] = ids[i], ids[0]
	}
}

// Propose records the phases in each proposed state.
func (n *testNode) Propose(ctx context.Context, edit func(*ring.State) (*ring.State, error)) error {
	return n.Node.Propose(ctx, func(d *ring.State) (*ring.State, error) {
		next, err := edit(d)
		if err == nil && next != nil {
			n.env.mu.Lock()
			defer n.env.mu.Unlock()
			for _, e := range next.Layout {
				n.env.phasesSeen[e.Phase]++
			}
		}
		return next, err
	})
}

func runTest(t *testing.T, f func(t *testing.T, env *testEnv)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		env := &testEnv{t: t, phasesSeen: map[ring.Phase]int{}}
		env.Cluster = testcluster.New(t, testcluster.Options{Nodes: 4, Disk: func(int) vfs.FS { return vfs.NewCrashableMem() }})
		env.NoQuorum.Store(true)
		for _, n := range env.Nodes {
			env.nodes = append(env.nodes, &testNode{Node: n, env: env})
			env.nodes[len(env.nodes)-1].start()
		}
		env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 2)}))
		f(t, env)
	})
}

// noPromises is the acceptor of a node that has seen no conditional write.
type noPromises struct{}

func (noPromises) ExportPromises(ring.Partition) ballot.Promises         { return ballot.Promises{} }
func (noPromises) ImportPromises(context.Context, ballot.Promises) error { return nil }

func (n *testNode) start() {
	n.rb = New(Options{Store: n.Store, Cluster: n, Acceptor: noPromises{}, Budget: n, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler)})
	n.Run(n.rb.Handle, n.rb.Worker, n.rb.Driver)
}

func (env *testEnv) clusterState() *ring.State { return env.Nodes[0].ClusterState() }

// enterWaitPhase and the next two methods install the phases of a change that replaces node 2 with node 3.
func (env *testEnv) enterWaitPhase() {
	env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 2), Next: env.IDs(0, 1, 3), Phase: ring.PhaseWait}))
}

func (env *testEnv) enterCopyPhase() {
	env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 2), Next: env.IDs(0, 1, 3), Phase: ring.PhaseCopy}))
}

func (env *testEnv) enterDropPhase() {
	env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 3), Former: env.IDs(2), Phase: ring.PhaseDrop}))
}

// enterCopyPhaseWithTrees is like enterCopyPhase, but builds all Merkle trees before the joining node can copy
// anything, as the tree builders of real nodes do.
func (env *testEnv) enterCopyPhaseWithTrees() {
	joining := env.nodes[3]
	joining.BudgetBlocked.Store(true)
	env.enterCopyPhase()
	for p := range ring.Partition(8) {
		for _, n := range env.nodes {
			must.Do(env.t, n.Store.Trees.Build(env.t.Context(), p, func(context.Context, int) error { return nil }))
		}
	}
	joining.BudgetBlocked.Store(false)
}

// putKeys stores n keys, numbered from first, on the nodes with the given indexes.
func (env *testEnv) putKeys(first, n int, at ...int) {
	env.t.Helper()
	for i := first; i < first+n; i++ {
		o := testcluster.Object(testcluster.Write(uint64(1000+i), 1, string(make([]byte, 100))))
		for _, a := range at {
			env.nodes[a].Put(testKey(i), o)
		}
	}
}

func (n *testNode) mustReport() *Report {
	r, err := n.rb.Report(n.env.t.Context())
	if err != nil {
		n.env.t.Fatal(err)
	}
	return r
}

// rejectPushes sets whether all nodes reject pushed objects.
func (env *testEnv) rejectPushes(reject bool) {
	env.Before(func(_ context.Context, m *testcluster.Message) error {
		if reject && m.Object != nil {
			return errors.New("no")
		}
		return nil
	})
}
