package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
)

// newUniformCluster prepares nodes that all have the same Join and Expect. configure can then vary individual nodes.
func newUniformCluster(t *testing.T, seed uint64, size int, configure func(i int, o *henge.Options)) *testCluster {
	c := &testCluster{t: t, net: memnet.New(), nodes: make([]*henge.Node, size)}
	var join []string
	for i := range size {
		c.disks = append(c.disks, vfs.NewMem())
		join = append(join, fmt.Sprintf("n%d:7422", i+1))
	}
	c.configure = func(o *henge.Options) {
		i := slices.Index(join, o.Gossip)
		o.Init, o.Expect, o.Join = false, size, join
		o.Seams.Seed = seed*100 + uint64(i) + 1
		configure(i, o)
	}
	t.Cleanup(func() {
		for i, node := range c.nodes {
			if node != nil {
				c.close(i)
			}
		}
	})
	return c
}

// openShuffled opens the nodes in random order with random delays, and returns the number of nodes per cluster ID.
// Nodes without a cluster are counted under "".
func (c *testCluster) openShuffled(seed uint64) map[string]int {
	c.t.Helper()
	rnd := rand.New(rand.NewPCG(seed, 0))
	for _, i := range rnd.Perm(len(c.nodes)) {
		time.Sleep(time.Duration(rnd.IntN(4)*rnd.IntN(1000)) * time.Millisecond)
		c.open(i)
	}
	time.Sleep(30 * time.Second)
	clusters := make(map[string]int)
	for _, node := range c.nodes {
		clusters[node.Status(c.t.Context()).Cluster]++
	}
	return clusters
}

// Identical options on every machine, as with a StatefulSet or a Compose file, bootstrap exactly one cluster.
func TestBootstrap_IdenticalOptions(t *testing.T) {
	rotate := func(i int, join []string) []string { return slices.Concat(join[i:], join[:i]) }
	for name, configure := range map[string]func(i int, o *henge.Options){
		"first seed bootstraps":       func(int, *henge.Options) {},
		"Init on all nodes":           func(_ int, o *henge.Options) { o.Init = true },
		"rotated seed lists":          func(i int, o *henge.Options) { o.Join = rotate(i, o.Join) },
		"rotated seed lists and Init": func(i int, o *henge.Options) { o.Join, o.Init = rotate(i, o.Join), true },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(seeds.Count(t, 25)) {
				synctest.Test(t, func(t *testing.T) {
					if clusters := newUniformCluster(t, seed, 3, configure).openShuffled(seed); len(clusters) != 1 || clusters[""] != 0 {
						t.Errorf("seed %d: nodes per cluster: %v", seed, clusters)
					}
				})
			}
		})
	}
}

// With five nodes and Expect set to 3, several subsets could bootstrap a cluster, but only one does.
func TestBootstrap_MoreNodesThanExpected(t *testing.T) {
	for seed := range uint64(seeds.Count(t, 25)) {
		synctest.Test(t, func(t *testing.T) {
			clusters := newUniformCluster(t, seed, 5, func(_ int, o *henge.Options) { o.Init, o.Expect = true, 3 }).openShuffled(seed)
			if len(clusters) != 1 || clusters[""] != 0 {
				t.Errorf("seed %d: nodes per cluster: %v", seed, clusters)
			}
		})
	}
}

// The other nodes wait for the first seed to bootstrap the cluster. If that node later loses its disk, it does not
// bootstrap a second cluster, whether the others are up or down.
func TestBootstrap_WaitsForFirstSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		starts := uint64(0)
		c := newUniformCluster(t, 1, 3, func(_ int, o *henge.Options) {
			starts++
			o.Seams.Seed += 10 * starts // otherwise an empty disk would get the previous node ID
		})
		waits := func(i int, want string) {
			t.Helper()
			time.Sleep(20 * time.Second)
			if s := c.nodes[i].Status(t.Context()); s.Ready || !strings.Contains(s.Waiting, want) {
				t.Errorf("node %d waits for %q, want %q", i+1, s.Waiting, want)
			}
		}
		c.open(1)
		c.open(2)
		waits(1, "2 of 3 nodes found; n1:7422, the first Options.Join address, must bootstrap the cluster but has not been found")
		if _, err := c.nodes[1].Bucket("default").Get(t.Context(), "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotReady) || !strings.Contains(err.Error(), "2 of 3 nodes found") {
			t.Errorf("get before bootstrap: %v", err)
		}
		c.open(0)
		c.waitReady()
		cluster := c.nodes[1].Status(t.Context()).Cluster

		c.close(0)
		c.disks[0] = vfs.NewMem()
		c.open(0)
		waits(0, "henge layout stage replace")
		if joined := c.nodes[0].Status(t.Context()).Cluster; joined != cluster {
			t.Errorf("after losing its disk the node is in cluster %q, the others in %q", joined, cluster)
		}
		for i := range c.nodes {
			c.close(i)
		}
		c.disks[0] = vfs.NewMem()
		c.open(0)
		waits(0, "1 of 3 nodes found")
		c.open(1)
		c.open(2)
		waits(0, "henge layout stage replace")
	})
}

// A new cluster starts at the newest format level that all members support, and the level cannot be lowered.
func TestBootstrap_NewestFormatLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		l, err := lab.Open(ctx, lab.Options{Nodes: 3, Seed: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := l.Close(); err != nil {
				t.Error(err)
			}
		}()
		node := l.Node("n1").Process()
		s := node.Status(ctx)
		if s.Level != ring.Level || s.HeldBack != "" || s.Members[2].Level != ring.Level {
			t.Errorf("level %d, held back %q, members %+v", s.Level, s.HeldBack, s.Members)
		}
		_, err = node.SetSettings(ctx, func(s henge.Settings) (henge.Settings, error) {
			s.HoldLevel = ring.FirstLevel
			return s, nil
		})
		if !errors.Is(err, henge.ErrBadValue) || !strings.Contains(err.Error(), "cannot be lowered") {
			t.Errorf("holding an older level: %v", err)
		}
	})
}
