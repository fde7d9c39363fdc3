package admin_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

func TestForceLayout_LostMajority(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		id, lost := n.Agent.ClusterState().Cluster, []string{c.nodes[1].Name, c.nodes[2].Name}

		if err := n.ForceLayout(ctx, lost, id); !errors.Is(err, request.ErrUnsafe) {
			t.Errorf("with all nodes up: %v", err)
		}

		c.cut(n, c.nodes[1:]...)
		if err := n.ForceLayout(ctx, lost, "another"); !errors.Is(err, request.ErrBadValue) {
			t.Errorf("with a wrong cluster id: %v", err)
		}
		if err := n.ForceLayout(ctx, []string{"n9"}, id); !errors.Is(err, request.ErrNoNode) {
			t.Errorf("with an unknown name: %v", err)
		}
		if s := n.Status(ctx); s.Forced != nil || s.Document.Era.Number != 0 {
			t.Fatalf("rejected requests changed the state: %+v, %s", s.Forced, s.Document)
		}

		must.Do(t, n.ForceLayout(ctx, lost, id))
		forced := n.Status(ctx)
		if forced.Forced == nil || forced.Forced.By != n.ID || len(forced.Forced.Lost) != 2 || forced.Document.Era.Number != 1 {
			t.Fatalf("status reports %+v, %s", forced.Forced, forced.Document)
		}

		if err := n.ForceLayout(ctx, lost, id); err != nil || n.Status(ctx).Document != forced.Document {
			t.Errorf("retry: %v, state %s, want %s", err, n.Status(ctx).Document, forced.Document)
		}
		if err := n.Stage(ctx, []request.LayoutStep{{Verb: "set", Node: n.Name, Weight: 50}}); err != nil {
			t.Errorf("the only voter cannot make a change: %v", err)
		}

		theirs := c.nodes[1]
		must.Do(t, theirs.Stage(ctx, []request.LayoutStep{{Verb: "set", Node: theirs.Name, Weight: 50}}))
		gone := theirs.Agent.ClusterState().Name().String()

		time.Sleep(5 * time.Second)
		c.heal(n, c.nodes[1:]...)
		theirs.Pull(n.Host)
		if s := theirs.Status(ctx); s.Document != n.Status(ctx).Document || len(s.Aside) != 1 || s.Aside[0] != gone {
			t.Errorf("losing side has state %s and discarded %v, want it to discard %s", s.Document, s.Aside, gone)
		}
	})
}

// Nodes that return after a forced layout regain their vote without a layout change, because the only remaining voter
// may be the next to fail.
func TestForceLayout_ReturningNodeRegainsVote(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n, back := t.Context(), c.nodes[0], c.nodes[1]
		c.cut(n, c.nodes[1:]...)
		time.Sleep(10 * time.Second)
		must.Do(t, n.ForceLayout(ctx, []string{back.Name, c.nodes[2].Name}, n.Agent.ClusterState().Cluster))
		hasAlarm := func() bool {
			return slices.ContainsFunc(n.Status(ctx).Alarms, func(a string) bool { return strings.Contains(a, "is the only voter") })
		}
		if !hasAlarm() {
			t.Errorf("no single-voter alarm: %q", n.Status(ctx).Alarms)
		}
		c.heal(n, c.nodes[1:]...)
		time.Sleep(2 * time.Minute)
		if hasAlarm() {
			t.Errorf("alarm persists two minutes after all nodes returned: %q", n.Status(ctx).Alarms)
		}
		c.cut(n, c.nodes[1:]...)
		time.Sleep(10 * time.Second)
		if err := back.Stage(ctx, []request.LayoutStep{{Verb: "set", Node: back.Name, Weight: 50}}); err != nil {
			t.Errorf("two of three nodes cannot make a change: %v", err)
		}
	})
}

// A rolled-back node looks healthy but abstains from voting. If it regained its vote, the cluster state could be
// neither changed nor forced.
func TestForceLayout_QuarantinedNodeStaysNonVoter(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		c.cut(n, c.nodes[1:]...)
		time.Sleep(10 * time.Second)
		must.Do(t, n.ForceLayout(ctx, []string{c.nodes[1].Name, c.nodes[2].Name}, n.Agent.ClusterState().Cluster))
		for _, back := range c.nodes[1:] {
			must.Do(t, back.Store.Epochs.Change(ctx, []ring.Partition{0}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				e.Fenced = true
				return e, true
			}))
			back.governor.Pause(background.Transfers) // keeps the partition quarantined
		}
		c.heal(n, c.nodes[1:]...)
		time.Sleep(3 * time.Minute)
		if err := n.Stage(ctx, []request.LayoutStep{{Verb: "set", Node: n.Name, Weight: 50}}); err != nil {
			t.Errorf("the only voter cannot make a change: %v", err)
		}
	})
}

// Two of three nodes create two buckets and are then declared lost, and the third creates a bucket with one of those
// names. The data in that bucket is merged. The data in the other is kept, and reported in the status until that bucket
// is recreated.
func TestOrphanedBuckets_MergedOrKept(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n, theirs := t.Context(), c.nodes[0], c.nodes[1]
		put := func(by *testNode, bucket, value string) {
			t.Helper()
			must.Get(by.CreateBucket(ctx, ring.Bucket{Name: bucket}))(t)
			must.Get(by.Put(ctx, bucket, "k", []byte(value), request.WriteOptions{W: 1}))(t)
		}

		get := func(by *testNode, bucket string) (values []string) {
			t.Helper()
			v, err := by.Get(ctx, bucket, "k", request.ReadOptions{R: request.All})
			if err != nil && !errors.Is(err, request.ErrNotFound) && !errors.Is(err, request.ErrNoBucket) {
				t.Fatal(err)
			}
			for _, s := range v.Siblings {
				values = append(values, string(s.Data))
			}
			slices.Sort(values)
			return values
		}

		c.cut(n, c.nodes[1:]...)
		put(theirs, "both", "theirs")
		put(theirs, "late", "theirs")
		must.Do(t, n.ForceLayout(ctx, []string{"n1", "n2"}, n.Agent.ClusterState().Cluster))
		put(n, "both", "ours")

		time.Sleep(5 * time.Second) // wait out the redial backoff
		c.heal(n, c.nodes[1:]...)
		for _, other := range c.nodes[1:] {
			other.Pull(n.Host)
		}
		testcluster.Settle()

		for i, node := range c.nodes {
			var want []request.KeptBucket
			if i > 0 {
				want = []request.KeptBucket{{Name: "late", Keys: 1}}
			}
			if diff := cmp.Diff(want, node.Status(ctx).Kept); diff != "" {
				t.Errorf("%s keeps (-want +got):\n%s", node.Name, diff)
			}
		}
		if got := get(n, "both"); !slices.Equal(got, []string{"ours", "theirs"}) {
			t.Errorf("bucket created on both sides contains %q, want both values", got)
		}
		if got := get(theirs, "late"); got != nil {
			t.Errorf("orphaned bucket returns %q", got)
		}

		must.Get(n.CreateBucket(ctx, ring.Bucket{Name: "late"}))(t)
		testcluster.Settle()
		if got := get(n, "late"); !slices.Equal(got, []string{"theirs"}) {
			t.Errorf("recreated bucket contains %q", got)
		}
		if kept := theirs.Status(ctx).Kept; kept != nil {
			t.Errorf("still reported as orphaned: %v", kept)
		}
	})
}

// Counting orphaned keys scans the whole store, so it runs as throttled background work and does not delay adopting the
// cluster state.
func TestOrphanedBuckets_CountedInBackground(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n, theirs := t.Context(), c.nodes[0], c.nodes[1]
		c.cut(n, c.nodes[1:]...)
		must.Get(theirs.CreateBucket(ctx, ring.Bucket{Name: "late"}))(t)
		must.Get(theirs.Put(ctx, "late", "k", []byte("v"), request.WriteOptions{W: 1}))(t)
		must.Do(t, n.ForceLayout(ctx, []string{"n1", "n2"}, n.Agent.ClusterState().Cluster))
		time.Sleep(5 * time.Second) // wait out the redial backoff
		theirs.governor.Pause(background.Rebuilds)
		c.heal(n, c.nodes[1:]...)
		theirs.Pull(n.Host)
		testcluster.Settle()
		if theirs.Agent.ClusterState().Forced == nil || theirs.Status(ctx).Kept != nil {
			t.Errorf("with background work paused, state is %s and orphaned buckets are %v", theirs.Agent.ClusterState().Name(), theirs.Status(ctx).Kept)
		}
		theirs.governor.Resume(background.Rebuilds)
		time.Sleep(time.Second)
		if diff := cmp.Diff([]request.KeptBucket{{Name: "late", Keys: 1}}, theirs.Status(ctx).Kept); diff != "" {
			t.Errorf("orphaned buckets (-want +got):\n%s", diff)
		}
	})
}
