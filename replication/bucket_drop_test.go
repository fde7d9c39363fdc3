package replication

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

const dropKeys = 200 // more than a purge removes before its first pause

// fillCarts creates the bucket "carts" and writes dropKeys keys to it.
func (c *cluster) fillCarts(t *testing.T, by *testNode, value string, o request.WriteOptions) {
	t.Helper()
	must.Get(by.CreateBucket(t.Context(), ring.Bucket{Name: "carts"}))(t)
	for i := range dropKeys {
		must.Get(by.Put(t.Context(), "carts", fmt.Sprint(i), []byte(value), o))(t)
	}
}

// countCarts counts the node's stored objects of that bucket, by value.
func (n *testNode) countCarts(t *testing.T) map[string]int {
	t.Helper()
	counts := map[string]int{}
	for r, err := range n.store.Scan(t.Context(), storage.ScanFrom{}, ^ring.Position(0)) {
		if err != nil {
			t.Fatal(err)
		}
		if r.Key.Bucket == "carts" {
			counts[joinValues(r.Object)]++
		}
	}
	return counts
}

// expectRead checks the result of reading each key of the bucket with the given R.
func (n *testNode) expectRead(t *testing.T, want string, r request.Count, fails error) {
	t.Helper()
	for i := range dropKeys {
		v, err := n.Get(t.Context(), "carts", fmt.Sprint(i), request.ReadOptions{R: r})
		got := ""
		for _, s := range v.Siblings {
			got += string(s.Data)
		}
		if got != want || !errors.Is(err, fails) || want == "" && n.contextSize(t, fmt.Sprint(i), v.Context) > 0 {
			t.Fatalf("%s reads %q of key %d, %v; want %q, %v", n.host, got, i, err, want, fails)
		}
	}
}

// contextSize returns the number of actors in a context token.
func (n *testNode) contextSize(t *testing.T, key string, token request.Context) int {
	t.Helper()
	if token == "" {
		return 0
	}
	state := n.agent.ClusterState()
	bucket, _ := state.Bucket("carts")
	seen := must.Get(causal.ParseToken(string(token), state.Secret, "carts", bucket.Generation, key))(t)
	return seen.Context.Len()
}

// A drop takes effect as soon as a node has the new cluster state, the data is purged in the background, and a new
// bucket of the same name is empty.
func TestDropBucket_RemovesData(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		ctx, n := t.Context(), c.nodes[0]
		c.fillCarts(t, n, "old", request.WriteOptions{W: request.All})
		n.mustPut(t, "bystander", "stays", request.WriteOptions{W: request.All})
		b := must.Get(n.Bucket("carts"))(t)

		must.Do(t, c.nodes[1].DropBucket(ctx, "carts", b.Generation))
		settle()
		for _, n := range c.nodes {
			n.expectRead(t, "", 1, request.ErrNoBucket)
			if _, err := n.Put(ctx, "carts", "0", nil, request.WriteOptions{}); !errors.Is(err, request.ErrNoBucket) {
				t.Errorf("a put at %s: %v", n.host, err)
			}
		}

		must.Get(n.CreateBucket(ctx, ring.Bucket{Name: "carts"}))(t)
		settle()
		for _, n := range c.nodes {
			n.expectRead(t, "", request.All, request.ErrNotFound)
		}

		if err := n.DropBucket(ctx, "carts", b.Generation); err != nil { // a retry of the drop
			t.Error(err)
		}
		if _, err := n.Bucket("carts"); err != nil {
			t.Errorf("retrying the drop of the old bucket dropped the new one: %v", err)
		}

		time.Sleep(time.Minute)
		for _, n := range c.nodes {
			if got := n.countCarts(t); len(got) > 0 {
				t.Errorf("%s still stores %v", n.host, got)
			}
			if s := n.Work.BucketPurge.Stats(); s.Objects != dropKeys || s.Running {
				t.Errorf("purge statistics at %s: %+v", n.host, s)
			}
			n.mustGet(t, "bystander", "stays", request.ReadOptions{R: 1})
		}

		if err := n.DropBucket(ctx, "none", 0); !errors.Is(err, request.ErrNoBucket) {
			t.Errorf("drop of a missing bucket: %v", err)
		}
	})
}

// Reads of a recreated bucket ignore leftover objects of the dropped one, whether local or returned by another replica.
func TestDropBucket_LeftoversAreNotRead(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		ctx, n := t.Context(), c.nodes[0]
		c.fillCarts(t, n, "old", request.WriteOptions{W: request.All})
		key := storage.Key{Bucket: "carts", Key: "0"}
		old, err := n.store.Read(ctx, key)
		if err != nil || old == nil {
			t.Fatalf("%v, %v", old, err)
		}
		must.Do(t, n.DropBucket(ctx, "carts", 0))
		must.Get(n.CreateBucket(ctx, ring.Bucket{Name: "carts"}))(t)
		time.Sleep(time.Minute) // the purge has finished and will not run again
		for i, holder := range c.nodes {
			must.Get(holder.store.Write(ctx, key, storage.KindRepair, func(tx *storage.Tx) error {
				tx.SetObject(old)
				return nil
			}))(t)
			for _, n := range c.nodes {
				for _, r := range []request.Count{1, 2, request.All} {
					if v, err := n.Get(ctx, "carts", "0", request.ReadOptions{R: r}); !errors.Is(err, request.ErrNotFound) {
						t.Errorf("stored on %d nodes: %s reads %+v with r=%v, %v", i+1, n.host, v.Siblings, r, err)
					}
				}
			}
		}
	})
}

// A node that was down while a bucket was dropped and recreated neither serves, merges nor replicates its old data.
func TestDropBucket_MissedByNode(t *testing.T) {
	for name, tc := range map[string]struct {
		again bool // the new bucket is written to before the node returns
	}{
		"an empty new bucket": {}, "a new bucket with values": {again: true},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				ctx, n, down := t.Context(), c.nodes[0], c.nodes[2]
				c.fillCarts(t, n, "old", request.WriteOptions{W: request.All})

				c.disconnect(down, c.nodes[:2]...)
				must.Do(t, n.DropBucket(ctx, "carts", 0))
				want, fails := "", request.ErrNotFound
				if tc.again {
					c.fillCarts(t, n, "new", request.WriteOptions{W: 2})
					want, fails = "new", nil
				} else if _, err := n.CreateBucket(ctx, ring.Bucket{Name: "carts"}); err != nil {
					t.Fatal(err)
				}
				down.expectRead(t, "old", 1, nil) // it does not know of the drop yet
				time.Sleep(5 * time.Second)       // until failed dials are retried

				c.reconnect(down, c.nodes[:2]...)
				time.Sleep(5 * time.Second)
				n.expectRead(t, want, request.All, fails)
				for _, n := range c.nodes {
					n.expectRead(t, want, request.All, fails)
					n.expectRead(t, want, 1, fails)
				}

				time.Sleep(time.Minute)
				for _, n := range c.nodes {
					if got := n.countCarts(t); got["old"] > 0 || len(got) > 1 || (got["new"] == dropKeys) != tc.again {
						t.Errorf("%s has %v", n.host, got)
					}
				}
			})
		})
	}
}

// Replicas that know of a drop reject the puts of a coordinator that does not. Its local copy is purged once it learns
// of the drop.
func TestDropBucket_StaleCoordinator(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		state := c.nodes[0].agent.ClusterState()
		coordinator := state.Primaries(storage.Key{Bucket: "carts", Key: "0"}.Position().Partition(state.Partitions))[0]
		i := slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.self == coordinator })
		late, others := c.nodes[i], slices.Delete(slices.Clone(c.nodes), i, i+1)
		c.fillCarts(t, c.nodes[0], "old", request.WriteOptions{W: request.All})
		next, err := late.agent.ClusterState().WithoutBucket("carts")
		if err != nil {
			t.Fatal(err)
		}
		late.dropOutgoing.Store(true)
		for _, n := range others {
			must.Do(t, n.agent.Adopt(ctx, next.Raw()))
		}
		time.Sleep(time.Minute)
		if _, err := late.Put(ctx, "carts", "0", []byte("late"), request.WriteOptions{W: 2}); err == nil || request.OutcomeOf(err) == request.Done {
			t.Errorf("put under the old cluster state: %v", err)
		}
		late.dropOutgoing.Store(false)
		_, err = late.Put(ctx, "carts", "0", []byte("late"), request.WriteOptions{W: 2})
		if !errors.Is(err, request.ErrNoBucket) || request.OutcomeOf(err) != request.Unknown {
			t.Errorf("put that learns of the drop in flight: %v, outcome %s; want ErrNoBucket and Unknown", err, request.OutcomeOf(err))
		}
		time.Sleep(time.Minute)
		for _, n := range c.nodes {
			if got := n.countCarts(t); len(got) > 0 {
				t.Errorf("%s has %v", n.host, got)
			}
		}
	})
}

// Hints for a dropped bucket are discarded without being delivered.
func TestDropBucket_DiscardsHints(t *testing.T) {
	for name, size := range map[string]int{"reference hints": 3, "hints on fallbacks": 4} {
		t.Run(name, func(t *testing.T) {
			inClusterAtEachLevel(t, size, func(t *testing.T, c *cluster) {
				n, down := c.nodes[0], c.nodes[size-1]
				c.disconnect(down, c.nodes[:size-1]...)
				c.fillCarts(t, n, "old", request.WriteOptions{W: 2})
				time.Sleep(3 * time.Second) // until all late acks have been handled
				hints := int64(0)
				for _, n := range c.nodes[:size-1] {
					hints += n.store.Hints.Stats().Count
				}
				if hints < dropKeys/2 {
					t.Fatalf("only %d hints are stored", hints)
				}
				must.Do(t, n.DropBucket(t.Context(), "carts", 0))
				time.Sleep(time.Minute)
				for _, n := range c.nodes[:size-1] {
					if s := n.store.Hints.Stats(); s.Count > 0 || len(n.countCarts(t)) > 0 {
						t.Errorf("%s stores %d hints and %v", n.host, s.Count, n.countCarts(t))
					}
				}
				c.reconnect(down, c.nodes[:size-1]...)
				time.Sleep(time.Minute)
				if got := down.countCarts(t); len(got) > 0 {
					t.Errorf("%s was sent %v", down.host, got)
				}
			})
		})
	}
}
