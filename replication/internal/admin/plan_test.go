package admin_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A dead node cannot hand over its data, so the plan is refused and suggests --expel.
func TestPlan_RejectsRemovingDeadNode(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		n, dead := c.nodes[0], c.nodes[3]
		c.cut(dead, c.nodes[:3]...)
		n.health.MarkDown(dead.ID, "it died")
		must.Do(t, n.Stage(t.Context(), []request.LayoutStep{{Verb: ring.VerbRemove, Node: dead.Name}}))
		if plan := must.Get(n.Plan(t.Context()))(t); !anyContainsAll(plan.Refusals, "cannot hand over", "stage remove "+dead.ID.String()+" --expel") {
			t.Errorf("refusals %q", plan.Refusals)
		}
	})
}

func TestPlan_RejectsInsufficientDiskSpace(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		if err := n.Stage(ctx, []request.LayoutStep{{Verb: ring.VerbRemove, Node: "n3"}}); err != nil {
			t.Fatal(err)
		}
		plan, err := n.Plan(ctx)
		if err != nil || len(plan.Refusals) > 0 || anyContainsAll(plan.Warnings, "disk space") {
			t.Fatalf("with enough disk space: %+v, %v", plan, err)
		}
		for _, node := range plan.Nodes {
			if node.Free != 1<<40 || node.Mark != testcluster.LowWater {
				t.Errorf("%s: free space %d, watermark %d", node.Name, node.Free, node.Mark)
			}
		}
		c.nodes[1].Free.Store(testcluster.LowWater - 1<<20) // n1 receives partitions in this plan
		time.Sleep(2 * time.Second)
		if plan, err = n.Plan(ctx); err != nil || !anyContainsAll(plan.Refusals, "n1 needs 1.0 MiB more", "below 1.0 GiB") {
			t.Errorf("with a full disk: %q, %v", plan.Refusals, err)
		}
		if err := n.Apply(ctx, plan.Hash); !errors.Is(err, request.ErrUnsafe) || !strings.Contains(err.Error(), "n1 needs 1.0 MiB more") {
			t.Errorf("applied: %v", err)
		}
		c.cut(n, c.nodes[1])
		if plan, err = n.Plan(ctx); err != nil || len(plan.Refusals) > 0 || !anyContainsAll(plan.Warnings, "n1 did not respond", "disk space") {
			t.Errorf("unknown disk space must warn but not refuse: %q, %q, %v", plan.Refusals, plan.Warnings, err)
		}
		if err := n.Apply(ctx, plan.Hash); err != nil {
			t.Errorf("apply: %v", err)
		}
	})
}
