//go:build unix && long

package cluster_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/replication/request"
)

// minSideSize is the number of nodes that remain live and connected under every fault in these tests.
const minSideSize = 2

// thinkTime keeps the load light. Its purpose is to detect failures, and it should not take CPU from recovery.
const thinkTime = 25 * time.Millisecond

// requestTimeout applies to both clients and nodes. It is long enough that a busy host delays requests without failing
// them.
const requestTimeout = 10 * time.Second

// backgroundLoad runs a workload through healthy nodes, and requires every request to succeed. Half of the requests are
// strict, to check that such reads see all acknowledged strict writes (law 5).
type backgroundLoad struct {
	t       *testing.T
	world   *workload.World
	options workload.Options
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	// gate is read-locked by each request and write-locked to pause the load.
	gate  sync.RWMutex
	nodes []workload.Remote // guarded by gate
}

// startLoad starts the workload through nodes and waits until it is making progress.
func startLoad(t *testing.T, nodes ...*cluster.Node) *backgroundLoad {
	t.Helper()
	l := &backgroundLoad{t: t, options: workload.Options{Bucket: "load", Keys: 96, Careful: true, Strict: true, Size: 1 << 10, Pause: thinkTime}}
	ms := requestTimeout.Milliseconds()
	must.Get(must.Get(nodes[0].Client(client.Options{}))(t).SetSettings(t.Context(), client.SettingsChange{TimeoutMillis: &ms}))(t)
	l.world = &workload.World{
		History: &history.Recorder{}, Began: time.Now(), Limit: requestTimeout, Logger: slog.New(slog.DiscardHandler),
		Rand: func(process int) *rand.Rand { return rand.New(rand.NewPCG(7, uint64(process))) },
		Saw:  func(string, int) {},
	}
	for i := range 3 {
		l.world.Nodes = append(l.world.Nodes, routedNode{l, i})
	}
	l.routeTo(nodes...)
	ctx, end := context.WithCancel(t.Context())
	l.cancel = end
	l.wg.Go(func() {
		if err := l.world.Serve(t.Context(), ctx, l.options); err != nil {
			t.Error(err)
		}
	})
	l.waitForProgress()
	return l
}

// routeTo directs the load to nodes. When it returns, no request to any other node is in flight.
func (l *backgroundLoad) routeTo(nodes ...*cluster.Node) {
	l.t.Helper()
	var remotes []workload.Remote
	for _, n := range nodes {
		c, err := n.Client(client.Options{Attempts: 1})
		if err != nil {
			l.t.Fatal(err)
		}
		remotes = append(remotes, workload.Remote{Client: c})
	}
	l.whilePaused(func() { l.nodes = remotes })
}

// whilePaused waits for the requests in flight and blocks new ones while f runs.
func (l *backgroundLoad) whilePaused(f func()) {
	l.gate.Lock()
	defer l.gate.Unlock()
	f()
}

// waitForProgress waits for 250 more operations.
func (l *backgroundLoad) waitForProgress() {
	l.t.Helper()
	before := len(l.world.History.History())
	cluster.Eventually(l.t, waitTimeout, "the load makes progress", func() (bool, string) {
		return len(l.world.History.History()) > before+500, "too few requests"
	})
}

// stopAndCheck stops the workload, performs the final reads and checks the history.
func (l *backgroundLoad) stopAndCheck() {
	l.t.Helper()
	l.cancel()
	l.wg.Wait()
	l.world.ReadAll(l.t.Context(), l.options, history.Final, l.world.Nodes)
	h := l.world.History.History()
	if report := checker.Check(h, minSideSize); report.Valid() != checker.Valid {
		l.t.Errorf("history of the background load is not valid:\n%s", report)
	}
	for _, p := range h.Pairs() {
		lostRace := p.End.Err == request.CodeOf(request.ErrPrecondition) || p.End.Err == request.CodeOf(request.ErrWriteConflict)
		if p.End.Type != history.OK && !lostRace {
			l.t.Errorf("%+v failed", p.End)
		}
	}
	l.t.Logf("the background load sent %d requests", len(h)/2)
}

// routedNode implements workload.Node and workload.Process by forwarding to one of the nodes set by routeTo.
type routedNode struct {
	*backgroundLoad
	index int
}

func (routedNode) Name() string                { return "a healthy node" }
func (routedNode) Serving() bool               { return true }
func (routedNode) Side() int                   { return minSideSize }
func (routedNode) Alive() bool                 { return true }
func (e routedNode) Process() workload.Process { return e }

// target returns the node that receives the requests. The caller must hold gate.
func (e routedNode) target() workload.Remote { return e.nodes[e.index%len(e.nodes)] }

func (e routedNode) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	e.gate.RLock()
	defer e.gate.RUnlock()
	return e.target().Get(ctx, bucket, key, o)
}

func (e routedNode) Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	e.gate.RLock()
	defer e.gate.RUnlock()
	return e.target().Put(ctx, bucket, key, value, o)
}

func (e routedNode) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	e.gate.RLock()
	defer e.gate.RUnlock()
	return e.target().Delete(ctx, bucket, key, o)
}

func (e routedNode) Explain(ctx context.Context, bucket, key string) (request.Explanation, error) {
	e.gate.RLock()
	defer e.gate.RUnlock()
	return e.target().Explain(ctx, bucket, key)
}
