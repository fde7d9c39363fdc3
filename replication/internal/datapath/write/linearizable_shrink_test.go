package write_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Two swaps of one version each reach only their coordinator, and the replica set then shrinks to the node with the
// lower ballot. Once a get has returned that node's swap, the other must not replace it.
func TestLinearizable_MinorityVoteAfterShrink(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		ctx := t.Context()
		old := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		swap := request.WriteOptions{IfMatch: old.ETag}
		p[0].AcceptOnlyHere(t, "x", swap)
		c.SplitNetwork(p[:1], p[1:])
		p[1].AcceptOnlyHere(t, "y", swap)

		// Shrink the set while the node with y is away.
		c.SplitNetwork(p[1:2], []*nodetest.Node{p[0], p[2]})
		c.HealAround(p[0], p[2])
		must.Do(t, p[0].Stage(ctx, []request.LayoutStep{{Verb: ring.VerbReplicas, Replicas: 1}}))
		must.Do(t, p[0].Apply(ctx, must.Get(p[0].Plan(ctx))(t).Hash))
		time.Sleep(5 * time.Second)
		if !slices.Equal(c.RegisterPrimaries(), p[:1]) {
			t.Fatalf("the key has %d replicas, want only %s", len(c.RegisterPrimaries()), p[0].Host)
		}
		p[0].ExpectRegister(t, "x")

		// That node pushes y before it drops its copy.
		c.HealAround(p[1], p[0], p[2])
		time.Sleep(10 * time.Second)
		if p[1].StoredRegister(t) != nil {
			t.Fatal("the former replica has not handed its copy over")
		}
		p[0].ExpectRegister(t, "x")
	})
}
