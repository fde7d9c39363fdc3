package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/workload"
)

// rolloutStall is how long a test waits before it considers a rollout stopped. It is well above the ten seconds after
// which an isolated node is ready.
const rolloutStall = 30 * time.Second

// hasJoinedWithin polls a node's probe as an orchestrator does.
func hasJoinedWithin(n *Node, limit time.Duration) bool {
	for began := time.Now(); time.Since(began) < limit; time.Sleep(time.Second) {
		if n.Process().CheckJoined() == nil {
			return true
		}
	}
	return false
}

// rollOut restarts the nodes in turn, like a StatefulSet, and returns the first that does not pass its probe, or nil.
// beforeStart runs while a node is down.
func rollOut(t *testing.T, nodes []*Node, beforeStart func(*Node)) *Node {
	t.Helper()
	for _, n := range nodes {
		must.Do(t, n.Process().Drain(t.Context()))
		n.Kill()
		beforeStart(n)
		must.Do(t, n.Start(t.Context()))
		if !hasJoinedWithin(n, rolloutStall) {
			return n
		}
	}
	return nil
}

// isolate cuts all links of a node.
func isolate(l *Lab, n *Node) {
	l.Net.Split([]string{n.Name()}, slices.DeleteFunc(l.Names(), func(name string) bool { return name == n.Name() }))
}

// A rollout of nodes that cannot reach their peers stops at the first, while the others serve. It completes once the
// network is repaired, and no acknowledged write is lost.
func TestRollout_StopsAtFirstIsolatedNode(t *testing.T) {
	workloads := map[string]Workload{
		"ordinary":     {Bucket: "rollout", Clients: 3, Pause: time.Second, Careful: true},
		"linearizable": {Bucket: "rollout", Clients: 3, Pause: time.Second, Careful: true, Linearizable: true, Keys: workload.LinearizableKeys(2 * rolloutStall)},
	}
	for name, w := range workloads {
		t.Run(name, func(t *testing.T) {
			withLab(t, Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *Lab) {
				ctx, nodes := t.Context(), l.Nodes()
				must.Get(nodes[0].Process().CreateBucket(ctx, w.Bucket, henge.BucketChange{Linearizable: &w.Linearizable}))(t)
				time.Sleep(settleTime)
				must.Do(t, nodes[0].Process().CheckSafeToStop(ctx))

				stop, stopLoad := context.WithCancel(ctx)
				defer stopLoad()
				served := make(chan error, 1)
				go func() { served <- l.Serve(ctx, stop, w) }()
				time.Sleep(3 * time.Second)

				// The rollout stops, and the two old nodes serve and know that they are needed.
				if stuck := rollOut(t, nodes, func(n *Node) { isolate(l, n) }); stuck != nodes[0] {
					t.Fatal("the rollout did not stop at the first node")
				}
				must.Do(t, nodes[0].AwaitReady(ctx))
				for _, n := range nodes[1:] {
					must.Do(t, n.Process().CheckJoined())
					must.Get(n.Process().Bucket(w.Bucket).Put(ctx, "via-"+n.Name(), []byte("v"), henge.WriteOptions{}))(t)
					if n.Process().CheckSafeToStop(ctx) == nil {
						t.Errorf("%s may stop while n1 is cut off", n.Name())
					}
				}

				// It continues after the repair.
				l.Net.Heal()
				if !hasJoinedWithin(nodes[0], rolloutStall) || rollOut(t, nodes[1:], func(*Node) {}) != nil {
					t.Fatal("the rollout did not complete on a healthy network")
				}
				stopLoad()
				must.Do(t, <-served)
				must.Do(t, l.Recover(ctx))

				l.ReadAll(ctx, w, history.Final)
				h := l.History.History()
				results := []checker.Result{checker.Lost(h), checker.Phantom(h), checker.Available(h, 2)}
				if w.Linearizable {
					results = []checker.Result{checker.Linearizable(h)}
				}
				for _, r := range results {
					if r.Valid != checker.Valid {
						t.Errorf("%+v", r)
					}
				}
			})
		})
	}
}

// With one copy of each key, an isolated node has a quorum of its replicas, but must still stop a rollout.
func TestRollout_SingleCopy(t *testing.T) {
	withLab(t, Options{Nodes: 3, Replicas: 1, Seed: 1}, func(t *testing.T, l *Lab) {
		if rollOut(t, l.Nodes(), func(n *Node) { isolate(l, n) }) != l.Nodes()[0] {
			t.Fatal("the rollout did not stop at the first node")
		}

		l.Net.Heal()
		if !hasJoinedWithin(l.Nodes()[0], rolloutStall) {
			t.Error(l.Nodes()[0].Process().CheckJoined())
		}
	})
}

// A new node is ready as soon as it is a member, but has joined only when it has copied its partitions. The established
// members pass throughout, also after a restart.
func TestRollout_JoinWaitsForCopy(t *testing.T) {
	withLab(t, Options{Nodes: 3, Spares: 1, Seed: 1}, func(t *testing.T, l *Lab) {
		ctx, first, joiner := t.Context(), l.Node("n1").Process(), l.Node("n4")
		must.Do(t, joiner.Start(ctx))
		time.Sleep(settleTime)

		must.Do(t, first.Stage(ctx, henge.LayoutStep{Verb: "add", Node: "n4"}))
		must.Do(t, first.Apply(ctx, must.Get(first.Plan(ctx))(t).Hash))
		must.Do(t, first.PauseChange(ctx))
		must.Do(t, joiner.AwaitReady(ctx))
		time.Sleep(rolloutStall)
		if err := joiner.Process().CheckJoined(); !errors.Is(err, henge.ErrNotReady) || !strings.Contains(err.Error(), "is not complete") {
			t.Errorf("during the copy: %v", err)
		}
		if rollOut(t, l.Nodes()[1:2], func(*Node) {}) != nil {
			t.Error("an established member waits for the join of another")
		}

		must.Do(t, first.ResumeChange(ctx))
		if !hasJoinedWithin(joiner, rolloutStall) {
			t.Error(joiner.Process().CheckJoined())
		}
	})
}

// A node waits to stop while a member that is down makes it indispensable, and in no other case.
func TestRollout_AwaitSafeToStop(t *testing.T) {
	const hold, limit = 5 * time.Second, 45 * time.Second
	for name, tc := range map[string]struct {
		nodes, replicas, down int
		returnsAfter          time.Duration // when n1 is started again, if it is
		wantWait              time.Duration // at least
		wantErr               error
	}{
		"all are up":              {nodes: 3, wantWait: hold},
		"never safe":              {nodes: 2, wantWait: hold},
		"one returns":             {nodes: 3, down: 1, returnsAfter: 15 * time.Second, wantWait: 15 * time.Second},
		"one stays down":          {nodes: 3, down: 1, wantWait: limit, wantErr: context.DeadlineExceeded},
		"five copies":             {nodes: 5, replicas: 5, down: 1, wantWait: hold},
		"all others have stopped": {nodes: 3, down: 2, wantWait: 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withLab(t, Options{Nodes: tc.nodes, Replicas: tc.replicas, Seed: 1}, func(t *testing.T, l *Lab) {
				for _, n := range l.Nodes()[:tc.down] {
					n.PowerOff(0)
				}
				if tc.returnsAfter > 0 {
					time.AfterFunc(tc.returnsAfter, func() {
						if err := l.Node("n1").Start(t.Context()); err != nil {
							t.Error(err)
						}
					})
				}

				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				began := time.Now()
				err := l.Nodes()[tc.nodes-1].Process().AwaitSafeToStop(ctx)
				if waited := time.Since(began); !errors.Is(err, tc.wantErr) || waited < tc.wantWait || waited > tc.wantWait+10*time.Second {
					t.Errorf("got %v after %v, want %v after about %v", err, waited, tc.wantErr, tc.wantWait)
				}
			})
		})
	}
}
