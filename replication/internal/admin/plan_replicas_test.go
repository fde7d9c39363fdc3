package admin_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func (n *testNode) planReplicas(t *testing.T, replicas int) request.Plan {
	t.Helper()
	steps := []request.LayoutStep{{Verb: ring.VerbReplicas, Replicas: replicas}}
	must.Do(t, n.Stage(t.Context(), steps))
	plan := must.Get(n.Plan(t.Context()))(t)
	if !slices.Equal(plan.Steps, steps) {
		t.Fatalf("the plan has the steps %+v, want only %+v", plan.Steps, steps)
	}
	return plan
}

// The plan names the buckets whose guarantees a new factor weakens, and no others.
func TestPlan_ReplicationFactor(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]
		for _, b := range []ring.Bucket{{Name: "weak", R: 1, W: 1}, {Name: "wide", R: 1, W: int(request.All)}} {
			b.Policy = ring.PolicyLWW
			must.Get(n.CreateBucket(t.Context(), b))(t)
		}

		plan := n.planReplicas(t, 1)
		if len(plan.Refusals) > 0 || plan.Moves != 0 || plan.Partitions != n.Layout().Partitions || plan.ReplicationAfter.Tolerates != 0 {
			t.Errorf("from 3 to 1: %+v", plan)
		}
		if !anyContainsAll(plan.Warnings, "one copy") || !anyContainsAll(plan.Warnings, "above 1") || anyContainsAll(plan.Warnings, "online") {
			t.Errorf("from 3 to 1: warnings %q", plan.Warnings)
		}

		must.Get(n.CreateBucket(t.Context(), ring.Bucket{Name: "two", Policy: ring.PolicyLWW, R: 2, W: 2}))(t)
		if err := n.Apply(t.Context(), plan.Hash); !errors.Is(err, request.ErrUnsafe) {
			t.Errorf("from 3 to 1 with w=2: %v", err)
		}

		plan = n.planReplicas(t, 5)
		if plan.Moves != 2*plan.Partitions || plan.ReplicationBefore.Tolerates != 1 || plan.ReplicationAfter.Tolerates != 2 {
			t.Errorf("from 3 to 5: %+v", plan)
		}
		if !anyContainsAll(plan.Warnings, "in bucket two, r + w") || !anyContainsAll(plan.Warnings, "in bucket two, w will not be a majority") {
			t.Errorf("from 3 to 5: warnings %q", plan.Warnings)
		}
	})
}

// After a change is paused and reverted midway, every partition has the old number of replicas, and they have the data.
func TestRevert_ReplicationFactor(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]

		// The partitions that n2 is to keep cannot move while it is down.
		c.cut(c.nodes[2], c.nodes[:2]...)
		for _, other := range c.nodes[:2] {
			other.health.MarkDown(c.nodes[2].ID, "it is cut off")
		}
		must.Do(t, n.Apply(t.Context(), n.planReplicas(t, 1).Hash))
		time.Sleep(10 * time.Second)
		must.Do(t, n.PauseChange(t.Context()))
		if phases := n.Layout().Change.Phases; phases[ring.PhaseWait] == 0 || phases[ring.PhaseDrop] == 0 {
			t.Fatalf("the change is not midway: %v", phases)
		}
		if got := n.Status(t.Context()).Replicas; got != 1 {
			t.Errorf("the status promises %d replicas during the change", got)
		}
		keys := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
		for _, key := range keys {
			n.mustPut(t, key, "v", request.WriteOptions{})
		}

		must.Do(t, n.RevertChange(t.Context()))
		c.heal(c.nodes[2], c.nodes[:2]...)
		time.Sleep(time.Minute)
		if status := n.Status(t.Context()); status.Replicas != 3 || status.Changing {
			t.Fatalf("after the revert: %+v", n.Layout())
		}
		for _, key := range keys {
			replicas := must.Get(n.Explainer.Explain(t.Context(), "default", key))(t).Replicas
			if len(replicas) != 3 || slices.ContainsFunc(replicas, func(r request.ReplicaState) bool { return len(r.Siblings) != 1 }) {
				t.Errorf("the replicas of %s are %+v", key, replicas)
			}
		}
	})
}
