package admin_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// addNonMember makes gossip list a process that is not a member.
func (c *testCluster) addNonMember(id ring.NodeID, name string) {
	peers := append(slices.Clone(c.Peers()), ring.Peer{ID: id, Name: name, Zone: "z", RPC: name + ":1", Nonce: 1, Level: ring.Level})
	c.Members.Store(&peers)
}

// A member that does not respond to a plan's query is not counted as online, even before its failure is detected.
func TestLayout_PlanWithSilentMember(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		must.Do(t, n.Stage(ctx, []request.LayoutStep{{Verb: ring.VerbRemove, Node: "n2"}}))
		if plan := must.Get(n.Plan(ctx))(t); plan.LowestReplicas != 3 {
			t.Fatalf("without a fault, the plan counts %d replicas as online, want 3", plan.LowestReplicas)
		}
		c.cut(c.nodes[2], n)

		plan := must.Get(n.Plan(ctx))(t)
		if !n.health.Up(c.nodes[2].ID) {
			t.Fatal("the failure was detected before the plan was made")
		}
		if plan.LowestReplicas != 2 {
			t.Errorf("the plan counts %d replicas as online, want 2", plan.LowestReplicas)
		}
	})
}

func TestLayout_StagePlanApply(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		c.addNonMember(99, "n9")
		if _, err := n.Plan(ctx); !errors.Is(err, request.ErrUnsafe) {
			t.Errorf("plan without staged steps: %v", err)
		}

		step := request.LayoutStep{Verb: ring.VerbReplace, Node: "n2", With: "n9", Weight: 50}
		must.Do(t, n.Stage(ctx, []request.LayoutStep{step}))
		plan, err := n.Plan(ctx)
		if err != nil || plan.Moves != 8 || plan.Partitions != 8 || plan.LowestReplicas != 2 || !plan.Survives || len(plan.Nodes) != 4 {
			t.Fatalf("the plan is %+v, %v", plan, err)
		}

		for _, node := range plan.Nodes {
			switch node.Name {
			case "n2":
				if node.Going != ring.Leaves || node.Before != 8 || node.After != 0 || node.Loses != 8 {
					t.Errorf("leaving node: %+v", node)
				}
			case "n9":
				if node.Weight != 50 || node.Zone != "z" || node.Before != 0 || node.Gains != 8 {
					t.Errorf("joining node: %+v", node)
				}
			}
		}

		if err := n.Apply(ctx, "another"); !errors.Is(err, request.ErrStalePlan) {
			t.Errorf("wrong plan hash: %v", err)
		}
		if err := n.PauseChange(ctx); !errors.Is(err, request.ErrNoChange) {
			t.Errorf("pause without a change: %v", err)
		}

		must.Do(t, c.nodes[1].Apply(ctx, plan.Hash))
		if err := c.nodes[1].Apply(ctx, plan.Hash); err != nil { // a client may retry after a lost response
			t.Errorf("the same plan again: %v", err)
		}
		if err := c.nodes[1].Apply(ctx, "another"); !errors.Is(err, request.ErrChanging) {
			t.Errorf("a second change: %v", err)
		}

		if err := n.PauseChange(ctx); err != nil {
			t.Error(err)
		}
		if l := n.Layout(); l.Change == nil || !l.Change.Paused || l.Change.Phases[ring.PhaseWait] != 8 || len(l.Staged) != 0 {
			t.Errorf("layout has change %+v, staged %+v", l.Change, l.Staged)
		}
		if err := n.ResumeChange(ctx); err != nil || n.Layout().Change.Paused {
			t.Errorf("resume: %v", err)
		}

		if err := n.AmendChange(ctx, "n1", ""); !errors.Is(err, request.ErrUnsafe) || !strings.Contains(err.Error(), "is up") {
			t.Errorf("amend with a live node: %v", err)
		}
		if err := n.AmendChange(ctx, "n7", ""); !errors.Is(err, request.ErrNoNode) {
			t.Errorf("amend with an unknown node: %v", err)
		}
		if err := n.RevertChange(ctx); err != nil {
			t.Errorf("revert: %v", err)
		}
	})
}

// Consecutive commands may go to different nodes. A plan includes a step that was staged through another node, even if
// the planning node missed that broadcast.
func TestPlan_IncludesStepsStagedElsewhere(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n, other := t.Context(), c.nodes[0], c.nodes[1]
		step := func(name string, weight int) []request.LayoutStep {
			return []request.LayoutStep{{Verb: ring.VerbSet, Node: name, Weight: weight}}
		}
		must.Do(t, n.Stage(ctx, step("n0", 50)))
		synctest.Wait()
		c.cut(n, other)
		c.cut(c.nodes[2], other)
		must.Do(t, n.Stage(ctx, step("n2", 50)))
		if staged := len(other.Agent.ClusterState().Staged); staged != 1 {
			t.Fatalf("%s already has %d staged steps", other.Name, staged)
		}
		c.heal(n, other)
		c.heal(c.nodes[2], other)
		if plan, err := other.Plan(ctx); err != nil || len(plan.Steps) != 2 {
			t.Errorf("the plan has %v, %v; want both steps", plan.Steps, err)
		}
	})
}

func TestStage_RejectsInvalidSteps(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		c.addNonMember(98, "twin")
		c.addNonMember(99, "twin")
		for name, tc := range map[string]struct {
			step     request.LayoutStep
			err      error
			wantText string
		}{
			"no such member":       {request.LayoutStep{Verb: ring.VerbRemove, Node: "n7"}, request.ErrNoNode, "n7"},
			"no such joining node": {request.LayoutStep{Verb: ring.VerbAdd, Node: "n7"}, request.ErrNoNode, "has found the cluster"},
			"already a member":     {request.LayoutStep{Verb: ring.VerbAdd, Node: "n1"}, request.ErrUnsafe, "already a member"},
			"ambiguous name":       {request.LayoutStep{Verb: ring.VerbAdd, Node: "twin"}, request.ErrBadValue, "by its id"},
			"too few for N":        {request.LayoutStep{Verb: ring.VerbRemove, Node: "n1"}, request.ErrUnsafe, "3 replicas"},
			"unknown verb":         {request.LayoutStep{Verb: "move", Node: "n1"}, request.ErrUnsafe, "want add"},
			"replicas of one node": {request.LayoutStep{Verb: ring.VerbReplicas, Node: "n1", Replicas: 2}, request.ErrUnsafe, "whole cluster"},
			"set with replicas":    {request.LayoutStep{Verb: ring.VerbSet, Node: "n1", Weight: 50, Replicas: 2}, request.ErrUnsafe, "whole cluster"},
			"invalid weight":       {request.LayoutStep{Verb: ring.VerbSet, Node: "n1", Weight: 5000}, request.ErrUnsafe, "1 to 1000"},
		} {
			err := n.Stage(ctx, []request.LayoutStep{tc.step})
			if !errors.Is(err, tc.err) || !strings.Contains(err.Error(), tc.wantText) || request.OutcomeOf(err) != request.None {
				t.Errorf("%s: %v, want %v with %q", name, err, tc.err, tc.wantText)
			}
		}
		if err := n.Stage(ctx, []request.LayoutStep{{Verb: ring.VerbAdd, Node: ring.NodeID(98).String()}}); err != nil {
			t.Errorf("by its id: %v", err)
		}
		if l := n.Layout(); len(l.Staged) != 1 || l.Staged[0].Node != "twin" {
			t.Errorf("staged %+v", l.Staged)
		}
		if err := n.Unstage(ctx); err != nil || len(n.Layout().Staged) != 0 {
			t.Errorf("unstage: %v", err)
		}
	})
}

// A node can be staged right after it has started, before gossip has announced it.
func TestStage_WaitsForDiscovery(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		go func() {
			time.Sleep(time.Second)
			c.addNonMember(77, "new")
		}()
		if err := c.nodes[0].Stage(t.Context(), []request.LayoutStep{{Verb: ring.VerbAdd, Node: "new"}}); err != nil {
			t.Error(err)
		}
	})
}

// A node that has missed the start of a layout change does not claim that none is in progress.
func TestLayout_CommandsOnStaleNode(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		ctx, stale := t.Context(), c.nodes[2]
		c.cut(stale, c.nodes[0], c.nodes[1], c.nodes[3])
		c.startMove(func(next *ring.State) { next.Change.Paused = true })

		for name, command := range map[string]func(context.Context) error{
			"pause": stale.PauseChange, "resume": stale.ResumeChange, "revert": stale.RevertChange,
		} {
			if err := command(ctx); !errors.Is(err, request.ErrNotReady) || request.OutcomeOf(err) != request.None {
				t.Errorf("%s without a majority: %v, want ErrNotReady and no effect", name, err)
			}
		}
	})
}

// A setting that only a stale cluster state already has is changed, not skipped.
func TestSettings_UnchangedOnlyOnStaleNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		stale := c.nodes[2]
		original := must.Get(stale.Settings())(t)
		c.adoptSettings(t, func(s *ring.Settings) { s.TimeoutMillis = 4321 }, c.nodes[0], c.nodes[1])

		must.Get(stale.SetSettings(t.Context(), func(ring.Settings) (ring.Settings, error) { return original, nil }))(t)
		if got := must.Get(c.nodes[0].Settings())(t); got != original {
			t.Errorf("the settings are %+v, want %+v", got, original)
		}
	})
}
