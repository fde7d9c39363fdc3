//go:build long

package orchestrator

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// These tests combine a fault with a change of membership. The search in package automanage tries every order of such
// events; here we check that real nodes make the observations that it assumes.

func (o *orchestrator) changeSettings(change func(*henge.Settings)) {
	o.t.Helper()
	must.Get(o.readyNodes()[0].SetSettings(o.t.Context(), func(s henge.Settings) (henge.Settings, error) {
		change(&s)
		return s, nil
	}))(o.t)
}

// awaitReason waits until both the status and the readiness error of a pod contain the given text.
func (o *orchestrator) awaitReason(p *pod, reason string) {
	o.t.Helper()
	o.await("the status and the readiness error say "+reason, func() bool {
		err := o.nodeOf(p).CheckJoined()
		return err != nil && strings.Contains(err.Error(), reason) && strings.Contains(o.statusText(o.readyNodes()[0]), reason)
	})
}

// A member whose disk has failed is removed, although its process keeps running.
func TestAutoManage_RemovesFailedDisk(t *testing.T) {
	must.SkipUnlessLong(t)
	var hasFailed atomic.Bool
	failSyncs := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hasFailed.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			return syscall.EIO
		}
		return nil
	})
	configure := func(o *henge.Options) {
		if o.Name == "n4" {
			o.Seams.FS = errorfs.Wrap(o.Seams.FS, failSyncs)
		}
	}

	withOrchestrator(t, 4, configure, func(_ *testing.T, o *orchestrator) {
		o.expectsFailedStore.Store(true)
		hasFailed.Store(true)
		o.awaitMembers(3)
	})
}

// A dead member is removed within the grace period of one that is shutting down, whichever of the two events is first.
func TestAutoManage_MemberDiesDuringShutdown(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, isDeadFirst := range map[string]bool{"before the leave": true, "during the leave": false} {
		t.Run(name, func(t *testing.T) {
			withOrchestrator(t, 4, leaveOnShutdown, func(t *testing.T, o *orchestrator) {
				o.changeSettings(func(s *henge.Settings) {
					s.RemoveAfterMillis = 0
					s.SilentMillis = 10_000
				})
				pods := o.list()
				if isDeadFirst {
					o.delete(pods[0])
					time.Sleep(3 * time.Second)
				}

				drained := make(chan error, 1)
				go func() { drained <- o.terminate(pods[3], time.Minute) }()
				o.await("a change begins", func() bool { return o.nodeOf(pods[1]).Layout().Change != nil })
				if step := o.nodeOf(pods[1]).Layout().Change.Steps[0]; step.Expel != isDeadFirst {
					t.Errorf("the first step is %+v", step)
				}
				o.delete(pods[0])
				o.create("n5")

				must.Do(t, <-drained)
				o.awaitMembers(3)
			})
		})
	}
}

// If a replica is lost again while it is being rebuilt, its next successor takes over.
func TestAutoManage_SuccessorDiesDuringRebuild(t *testing.T) {
	must.SkipUnlessLong(t)
	withOrchestrator(t, 3, nil, func(_ *testing.T, o *orchestrator) {
		pods := o.list()
		o.delete(pods[2])
		successor := o.create("n3")
		o.await("the rebuild begins", func() bool { return o.nodeOf(pods[0]).Layout().Change != nil })

		o.delete(successor)
		o.create("n3")
		o.awaitMembers(3)
	})
}

// A node whose disk is too small is not added, and keeps neither another node from joining nor a member from being
// removed.
func TestAutoManage_RefusesSmallDisk(t *testing.T) {
	must.SkipUnlessLong(t)
	withOrchestrator(t, 3, nil, func(_ *testing.T, o *orchestrator) {
		small := o.schedule("small")
		small.volume = nearlyFullFS{vfs.NewMem()}
		o.start(small)
		o.create("n4")

		// The small node is now the only candidate for the dead member's place.
		o.await("the join begins", func() bool { return o.readyNodes()[0].Layout().Change != nil })
		o.delete(o.list()[0])
		o.awaitMembers(3)
		o.awaitReason(small, "small is not added automatically, because small needs")
	})
}

// A node that restarts during its leave joins again only if it was leaving because of that restart.
func TestAutoManage_RestartDuringLeave(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range map[string]struct {
		configure   func(*henge.Options)
		wantMembers int
	}{"leave on shutdown": {leaveOnShutdown, 4}, "decommission": {nil, 3}} {
		t.Run(name, func(t *testing.T) {
			withOrchestrator(t, 4, tc.configure, func(t *testing.T, o *orchestrator) {
				p := o.list()[3]
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				if err := o.nodeOf(p).Leave(ctx); err == nil || o.nodeOf(p).Layout().Change == nil {
					t.Fatalf("no leave is in progress: %v", err)
				}

				o.kill(p)
				o.start(p)
				time.Sleep(15 * time.Second)
				o.awaitMembers(tc.wantMembers)
			})
		})
	}
}

// applyRemoval starts the graceful removal of some pods through the given node, as "henge leave" does.
func (o *orchestrator) applyRemoval(node *henge.Node, pods ...*pod) {
	o.t.Helper()
	ctx := o.t.Context()
	for _, p := range pods {
		must.Do(o.t, node.Stage(ctx, henge.LayoutStep{Verb: ring.VerbRemove, Node: p.name, AllowFewerCopies: true}))
	}
	must.Do(o.t, node.Apply(ctx, must.Get(node.Plan(ctx))(o.t).Hash))
}

// A node that is switched off before it learns that its leave is complete joins again at its next start.
func TestAutoManage_KilledAtEndOfLeave(t *testing.T) {
	must.SkipUnlessLong(t)
	withOrchestrator(t, 4, nil, func(t *testing.T, o *orchestrator) {
		pods := o.byID()
		leader, leaver := o.nodeOf(pods[0]), pods[3]
		o.applyRemoval(leader, leaver)
		for leader.Layout().Change != nil {
			time.Sleep(100 * time.Microsecond)
		}
		if o.nodeOf(leaver).Layout().Change == nil {
			t.Fatal("the node has the final cluster state already")
		}

		o.kill(leaver)
		o.start(leaver)
		o.awaitMembers(4)
	})
}

// Two of three members can complete their removal by themselves. Leave must then wait for the third to learn of it,
// which it can do only from them.
func TestLeave_WaitsForRemainingMember(t *testing.T) {
	must.SkipUnlessLong(t)
	withOrchestrator(t, 3, nil, func(t *testing.T, o *orchestrator) {
		pods := o.byID()
		leaver, survivor := o.nodeOf(pods[0]), pods[2]
		setAutoManage(t, leaver, false)
		o.stopLoad() // hints for the survivor would keep the change from completing
		o.loadTasks.Wait()

		o.applyRemoval(leaver, pods[:2]...)
		for c := leaver.Layout().Change; c.Phases[ring.PhaseSteady] < c.Partitions; c = leaver.Layout().Change {
			time.Sleep(100 * time.Microsecond)
		}
		o.kill(survivor)
		o.await("the change is complete", func() bool { return leaver.Layout().Change == nil })

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := leaver.Leave(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while the survivor is down, Leave returns %v", err)
		}

		o.start(survivor)
		must.Do(t, leaver.Leave(t.Context()))
		o.delete(pods[0])
		o.delete(pods[1])
		o.awaitMembers(1)
	})
}

// The connections of an expelled node can outlast a short network partition, but must serve none of its calls.
func TestAutoManage_ExpulsionClosesConnections(t *testing.T) {
	must.SkipUnlessLong(t)
	withOrchestrator(t, 4, nil, func(t *testing.T, o *orchestrator) {
		pods := o.byID()
		node, isolated := o.nodeOf(pods[0]), o.nodeOf(pods[3])
		o.changeSettings(func(s *henge.Settings) { s.RemoveAfterMillis = 1000 })
		must.Get(isolated.View(t.Context()))(t) // opens the connections for bulk traffic
		o.split(pods[3])

		const keys = 40
		results := make(chan error)
		for i := range keys {
			go func() {
				_, err := isolated.Bucket("default").Put(t.Context(), recordKey(i), recordValue, henge.WriteOptions{W: 1})
				results <- err
			}()
		}
		for range keys {
			must.Do(t, <-results)
		}

		o.await("the expulsion is complete", func() bool { return len(node.Layout().Nodes) == 3 })
		o.net.Heal()
		time.Sleep(10 * time.Second)
		if len(isolated.Layout().Nodes) != 4 {
			t.Error("a member has sent the cluster state to the expelled node")
		}

		o.awaitMembers(4)
		for i := range keys {
			if _, err := node.Bucket("default").Get(t.Context(), recordKey(i), henge.ReadOptions{R: henge.All}); !errors.Is(err, henge.ErrNotFound) {
				t.Errorf("key %s of the expelled node reads with the error %v", recordKey(i), err)
			}
		}
	})
}

// While a new node waits for a removal, every report gives that reason first, and none demands an operator.
func TestAutoManage_ExplainsWait(t *testing.T) {
	must.SkipUnlessLong(t)
	withOrchestrator(t, 3, nil, func(t *testing.T, o *orchestrator) {
		const reason = "n3 will be removed in a minute"
		node := o.nodeOf(o.list()[0])
		o.delete(o.list()[2])
		o.awaitReason(o.create("n4"), reason)

		verdict := must.Get(node.View(t.Context()))(t).Verdict
		if !strings.HasPrefix(verdict.Why, reason) {
			t.Errorf("the explanation is %q", verdict.Why)
		}
		for _, todo := range verdict.Todo {
			if !strings.HasPrefix(todo.Text, "Optional: ") {
				t.Errorf("the status demands %+v", todo)
			}
		}
		waiting := node.LayoutProgress(t.Context()).Change.Waiting
		if slices.ContainsFunc(waiting, func(text string) bool { return strings.Contains(text, "retrying") }) {
			t.Errorf("the change waits for %q", waiting)
		}

		o.awaitMembers(3)
		history := httptest.NewRecorder()
		node.Handler().ServeHTTP(history, httptest.NewRequest(http.MethodGet, "http://localhost/v1/cluster/history", nil))
		if !strings.Contains(history.Body.String(), `"Expelled from the cluster: n3.","warning":true`) {
			t.Errorf("the history is %s", history.Body)
		}
	})
}

// A node warns at startup if its RemoveAfter is ignored, and if the cluster's would outlast its grace period.
func TestAutoManage_WarnsOfRemovalTime(t *testing.T) {
	must.SkipUnlessLong(t)
	logs := map[string]*bytes.Buffer{"n1": {}, "n2": {}}
	configure := func(o *henge.Options) {
		o.LeaveOnShutdown = true
		o.Logger = slog.New(slog.NewTextHandler(logs[o.Name], nil))
	}
	withOrchestrator(t, 1, configure, func(_ *testing.T, o *orchestrator) {
		o.changeSettings(func(s *henge.Settings) { s.RemoveAfterMillis = time.Hour.Milliseconds() })
		o.create("n2")
		o.awaitMembers(2)
	})

	for _, warning := range []string{"ignoring new removal time", "removal time may exceed the grace period"} {
		for name, want := range map[string]int{"n1": 0, "n2": 1} {
			if got := strings.Count(logs[name].String(), warning); got != want {
				t.Errorf("%s logged %q %d times, want %d", name, warning, got, want)
			}
		}
	}
}
