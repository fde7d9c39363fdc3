package admin_test

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/feature/diagnosis"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// fail cuts off the member with the highest ID, which is not the layout leader, and returns it with one of the others.
func (c *testCluster) fail(t *testing.T) (lost, observer *testNode) {
	t.Helper()
	nodes := slices.SortedFunc(slices.Values(c.nodes), func(a, b *testNode) int { return cmp.Compare(a.ID, b.ID) })
	lost, observer = nodes[len(nodes)-1], nodes[0]
	c.cut(lost, nodes[:len(nodes)-1]...)

	time.Sleep(time.Second)
	if observer.health.ProbeNow(t.Context(), lost.ID) {
		t.Fatalf("%s is still up", lost.Name)
	}
	return lost, observer
}

// A node with the name of a dead member can replace it, but neither an operator nor auto-join can add it.
func TestStage_RejectsNamesakeOfDeadMember(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.adoptSettings(t, func(s *ring.Settings) { s.AutoJoin = true }, c.nodes...)
		lost, n := c.fail(t)
		fresh := ring.Peer{ID: 99, Name: lost.Name, RPC: "elsewhere:1", Nonce: 1, Level: ring.Level}
		c.Members.Store(new(append(slices.Clone(c.Peers()), fresh)))
		remedy := diagnosis.ReplaceCommand(lost.ID, fresh.ID)

		must.Do(t, n.ManageMembers(t.Context(), []ring.Peer{fresh}))
		if change := n.Layout().Change; change != nil {
			t.Fatalf("auto-join started %+v", change)
		}
		todo := must.Get(n.View(t.Context()))(t).Verdict.Todo
		if !slices.ContainsFunc(todo, func(step request.Todo) bool { return strings.HasPrefix(step.Command, remedy) }) {
			t.Errorf("the status advises %+v, want %s", todo, remedy)
		}

		replace := request.LayoutStep{Verb: ring.VerbReplace, Node: lost.ID.String(), With: fresh.ID.String()}
		for _, step := range []request.LayoutStep{{Verb: ring.VerbAdd, Node: lost.Name}, replace} {
			err := n.Stage(t.Context(), []request.LayoutStep{step})
			if !errors.Is(err, request.ErrUnsafe) || !strings.Contains(err.Error(), remedy) {
				t.Errorf("stage %+v: %v, want a rejection with %s", step, err, remedy)
			}
		}
		replace.Expel = true
		must.Do(t, n.Stage(t.Context(), []request.LayoutStep{replace}))
	})
}

// If the member dies after the addition was staged, the plan is refused, and the suggested step supersedes the addition.
func TestPlan_RefusesNamesakeOfDeadMember(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		last := slices.MaxFunc(c.nodes, func(a, b *testNode) int { return cmp.Compare(a.ID, b.ID) })
		fresh := ring.Peer{ID: 99, Name: last.Name, RPC: "elsewhere:1", Nonce: 1, Level: ring.Level}
		c.Members.Store(new(append(slices.Clone(c.Peers()), fresh)))
		must.Do(t, last.Stage(t.Context(), []request.LayoutStep{{Verb: ring.VerbAdd, Node: fresh.ID.String()}}))
		lost, n := c.fail(t)

		if plan := must.Get(n.Plan(t.Context()))(t); !anyContainsAll(plan.Refusals, diagnosis.ReplaceCommand(lost.ID, fresh.ID)) {
			t.Errorf("the refusals are %q", plan.Refusals)
		}

		replace := request.LayoutStep{Verb: ring.VerbReplace, Node: lost.ID.String(), With: fresh.ID.String(), Expel: true}
		must.Do(t, n.Stage(t.Context(), []request.LayoutStep{replace}))
		if plan := must.Get(n.Plan(t.Context()))(t); len(plan.Refusals) > 0 || len(plan.Steps) != 1 {
			t.Errorf("the plan has the steps %+v and the refusals %q", plan.Steps, plan.Refusals)
		}
	})
}
