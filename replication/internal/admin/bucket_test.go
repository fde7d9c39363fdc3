package admin_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestBucket_CreateAndSet(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx := t.Context()
		want := ring.Bucket{Name: "carts", Policy: ring.PolicyLWW, Owner: "shop", W: 2}
		for i, n := range []*testNode{c.nodes[0], c.nodes[0], c.nodes[1]} {
			b, err := n.CreateBucket(ctx, want)
			want.Generation = 2
			if err != nil || b != want {
				t.Fatalf("create %d: %+v, %v; want %+v", i, b, err, want)
			}
		}

		if _, err := c.nodes[0].CreateBucket(ctx, ring.Bucket{Name: "carts", Policy: ring.PolicyLWW}); !errors.Is(err, request.ErrBucketExists) {
			t.Errorf("create with different properties: %v", err)
		}
		if _, err := c.nodes[0].CreateBucket(ctx, ring.Bucket{Name: "carts"}); !errors.Is(err, request.ErrBucketExists) || !strings.Contains(err.Error(), "policy lww") {
			t.Errorf("create with a different policy: %v", err)
		}
		if b, err := c.nodes[0].CreateBucket(ctx, ring.Bucket{Name: "plain"}); err != nil || b.Policy != ring.PolicySiblings {
			t.Errorf("create with the default policy: %+v, %v", b, err)
		}

		owner := func(name string) func(ring.Bucket) (ring.Bucket, error) {
			return func(b ring.Bucket) (ring.Bucket, error) {
				b.Owner = name
				return b, nil
			}
		}
		b, err := c.nodes[1].SetBucket(ctx, "carts", owner("till"))
		if want.Owner = "till"; err != nil || b != want {
			t.Errorf("changed to %+v, %v; want %+v", b, err, want)
		}

		version := c.nodes[1].Agent.ClusterState().Version
		if _, err := c.nodes[1].SetBucket(ctx, "carts", owner("till")); err != nil || c.nodes[1].Agent.ClusterState().Version != version {
			t.Errorf("no-op change: %v, version %d, want %d", err, c.nodes[1].Agent.ClusterState().Version, version)
		}

		if _, err := c.nodes[1].SetBucket(ctx, "none", owner("me")); !errors.Is(err, request.ErrNoBucket) {
			t.Errorf("change to a missing bucket: %v", err)
		}
		if _, err := c.nodes[1].SetBucket(ctx, "carts", owner(strings.Repeat("o", 256))); !errors.Is(err, request.ErrBadValue) {
			t.Errorf("invalid owner: %v", err)
		}
	})
}

// A minority cannot change the cluster state, and the error reports how many voters responded.
func TestEdit_ReportsMissingMajority(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]
		c.cut(n, c.nodes[1:]...)
		_, err := n.CreateBucket(t.Context(), ring.Bucket{Name: "carts"})
		lost, ok := errors.AsType[*request.UndecidedError](err)
		if !ok || lost.Voters != 3 || lost.Answered != 1 || lost.Needed != 2 || request.OutcomeOf(err) != request.None {
			t.Errorf("got %+v: %v", lost, err)
		}
		if !errors.Is(err, request.ErrNotReady) || !strings.Contains(err.Error(), "too few voters responded: 1 of 3, and 2 must agree") {
			t.Errorf("got %v", err)
		}
		if _, err := n.Bucket("carts"); !errors.Is(err, request.ErrNoBucket) {
			t.Errorf("bucket after the failed create: %v", err)
		}
	})
}

// A client that has created a bucket can use it immediately through any node.
func TestBucket_VisibleOnAllNodesAfterCreate(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		c.adoptSettings(t, func(s *ring.Settings) { s.AutoBuckets = false }, c.nodes...)
		for i := range 20 {
			name := fmt.Sprint("b", i)
			if _, err := c.nodes[i%5].CreateBucket(t.Context(), ring.Bucket{Name: name}); err != nil {
				t.Fatal(err)
			}
			for _, n := range c.nodes {
				if _, err := n.Put(t.Context(), name, "k", []byte("v"), request.WriteOptions{}); err != nil {
					t.Errorf("put at %s: %v", n.Name, err)
				}
			}
		}
		c.cut(c.nodes[0], c.nodes[1:]...)
		began := time.Now()
		if _, err := c.nodes[1].CreateBucket(t.Context(), ring.Bucket{Name: "beside"}); err != nil || time.Since(began) > time.Second {
			t.Errorf("create with one node down took %v: %v", time.Since(began), err)
		}
	})
}

// An edit that fails on a stale cluster state is retried on a newer one. An unresponsive member does not prevent
// fetching that state from the others.
func TestEdit_RetriesAgainstNewerState(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		members := slices.SortedFunc(slices.Values(c.nodes), func(a, b *testNode) int { return cmp.Compare(a.ID, b.ID) })
		unresponsive, other, behind := members[0], members[1], members[2]
		behind.DropOutgoing.Store(true)
		behind.IgnoreIncoming.Store(true)
		if _, err := other.CreateBucket(t.Context(), ring.Bucket{Name: "late"}); err != nil {
			t.Fatal(err)
		}
		if _, err := behind.Bucket("late"); !errors.Is(err, request.ErrNoBucket) {
			t.Fatalf("isolated node already knows the bucket: %v", err)
		}
		behind.DropOutgoing.Store(false)
		behind.IgnoreIncoming.Store(false)
		unresponsive.IgnoreIncoming.Store(true)
		b, err := behind.SetBucket(t.Context(), "late", func(b ring.Bucket) (ring.Bucket, error) {
			b.Owner = "shop"
			return b, nil
		})
		if err != nil || b.Owner != "shop" {
			t.Errorf("set bucket: %+v, %v", b, err)
		}
	})
}
