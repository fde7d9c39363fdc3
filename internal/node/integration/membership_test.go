package integration

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
)

// After a node changes its address, gossip lists its previous incarnation for a few more seconds. A different node at
// the old address must not be mistaken for a clone.
func TestCloneDetection_AddressReused(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.roster.Join(ring.Peer{ID: c.nodes[2].ID(), Name: "n3", RPC: "n2:7421", Gossip: "n2:7422", Nonce: 1})
		time.Sleep(5 * time.Second)
		if err := c.nodes[2].Err(); err != nil {
			t.Errorf("node 3 stopped: %v", err)
		}
	})
}

// A node that listens on all interfaces can advertise a different address after a crash, if its default route has
// changed. The old address still leads to the node itself, which must not be mistaken for a clone.
func TestCloneDetection_OwnOldAddress(t *testing.T) {
	lead := func(o *henge.Options) { o.Seams.Routes = map[string]string{"old:7421": "n3:7421"} }
	withClusterOptions(t, 3, lead, func(t *testing.T, c *testCluster) {
		c.roster.Join(ring.Peer{ID: c.nodes[2].ID(), Name: "n3", RPC: "old:7421", Gossip: "old:7422", Nonce: 1})
		time.Sleep(5 * time.Second)
		if err := c.nodes[2].Err(); err != nil {
			t.Errorf("node 3 stopped: %v", err)
		}
	})
}

// A copied data directory yields two nodes with the same ID. The one that started later stops with an error that names
// the remedy, and rejects writes even if the program ignores Done.
func TestCloneDetection_CopiedDirectory(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, later := range map[string]time.Duration{"started together": 0, "started later": time.Second} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.close(2)
				copied := vfs.NewMem()
				if ok, err := vfs.Clone(c.disks[2], copied, "node", "node"); !ok || err != nil {
					t.Fatal(ok, err)
				}

				c.open(2)
				time.Sleep(later)
				clone, err := henge.Open(t.Context(), "node", henge.Options{
					Name: "n4", RPC: "n4:7421", Gossip: "n4:7422", Join: []string{"n1:7422"},
					Seams: henge.Seams{FS: copied, Network: c.net.Host("n4"), Membership: c.join},
				})
				if err != nil {
					t.Fatal(err)
				}
				defer func() {
					if err := clone.Close(); err != nil {
						t.Error(err)
					}
				}()

				time.Sleep(time.Minute)
				gone, stays := clone, c.nodes[2]
				if later == 0 && gone.Err() == nil {
					gone, stays = stays, gone
				}
				if err := gone.Err(); !errors.Is(err, henge.ErrClonedNode) || !strings.Contains(err.Error(), "another live process has this node's id") || !strings.Contains(err.Error(), "empty directory") {
					t.Errorf("the clone stopped with %v", err)
				}
				if r, err := gone.Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}); err == nil {
					t.Errorf("the stopped clone accepted a put: %+v", r.Results)
				}
				if err := stays.Err(); err != nil {
					t.Errorf("the original stopped too: %v", err)
				}
			})
		})
	}
}

var otherClusterID = strings.Repeat("0b", 16)

// foreignSeedMembership reports that a seed address belongs to another cluster.
type foreignSeedMembership struct{ replication.Membership }

func (foreignSeedMembership) Stray() (seed, cluster string) { return "n1:7422", otherClusterID }

// A dead seed's address is reused by another cluster. A running node keeps serving, even alone, and a starting node
// serves if it finds a member of its own cluster.
func TestForeignSeed_RunningNodeKeepsServing(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.roster.Join(ring.Peer{ID: 99, Name: "y1", RPC: "y1:7421", Gossip: "n1:7422", Cluster: otherClusterID, Doc: ring.Name{Version: 1}})
		c.configure = func(o *henge.Options) {
			o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) {
				m, err := c.join(self)
				return foreignSeedMembership{m}, err
			}
		}
		c.close(0)
		for _, i := range []int{1, 2} {
			c.close(i)
			c.open(i)
		}
		time.Sleep(5 * time.Minute)
		c.close(1)
		time.Sleep(5 * time.Minute)
		if err := c.nodes[2].Err(); err != nil {
			t.Fatalf("node 3 stopped: %v", err)
		}
		c.close(2)
		c.open(2) // no other member is up, so the directory might be the wrong one
		time.Sleep(30 * time.Second)
		if _, err := c.nodes[2].Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: 1}); !errors.Is(err, henge.ErrNotReady) || !errors.Is(err, henge.ErrWrongCluster) {
			t.Errorf("put on a node that cannot confirm its cluster: %v", err)
		}
		time.Sleep(5 * time.Minute)
		if err := c.nodes[2].Err(); err == nil || !strings.Contains(err.Error(), "seed n1:7422 belongs to cluster "+otherClusterID) {
			t.Errorf("with a foreign seed and no peers, Err() = %v", err)
		}
	})
}

// transientForeignSeed reports a foreign seed until ended is set.
type transientForeignSeed struct {
	replication.Membership
	ended *atomic.Bool
}

func (g transientForeignSeed) Stray() (seed, cluster string) {
	if g.ended.Load() {
		return "", ""
	}
	return foreignSeedMembership{}.Stray()
}

// A node starts while its cluster is down and finds another cluster at a seed address. It serves again after that
// cluster has gone and its own has returned.
func TestForeignSeed_RecoversWhenGone(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		var ended atomic.Bool
		for i := range c.nodes {
			c.close(i)
		}
		c.configure = func(o *henge.Options) {
			o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) {
				m, err := c.join(self)
				return transientForeignSeed{m, &ended}, err
			}
		}
		c.open(2)
		put := func() error {
			_, err := c.nodes[2].Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{})
			return err
		}
		time.Sleep(30 * time.Second)
		if err := put(); !errors.Is(err, henge.ErrWrongCluster) {
			t.Errorf("a put while the other cluster is there: %v", err)
		}
		ended.Store(true)
		time.Sleep(5 * time.Minute)
		c.open(0)
		c.open(1)
		time.Sleep(time.Minute)
		if err := put(); err != nil {
			t.Errorf("a put after the other cluster has gone: %v", err)
		}
	})
}

// A node whose seed belongs to a second cluster raises an alarm and logs it once.
func TestForeignSeed_RaisesAlarm(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.close(2)
		c.configure = func(o *henge.Options) {
			o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) {
				m, err := c.join(self)
				return foreignSeedMembership{m}, err
			}
		}
		var log bytes.Buffer
		join := c.configure
		c.configure = func(o *henge.Options) { join(o); o.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
		c.open(2)
		c.waitReady()
		time.Sleep(time.Minute)
		s := c.nodes[2].Status(t.Context())
		if i := slices.IndexFunc(s.Alarms, func(a string) bool { return strings.Contains(a, "there are two clusters") }); i < 0 || !strings.Contains(s.Alarms[i], otherClusterID) {
			t.Errorf("alarms: %q", s.Alarms)
		}
		c.close(2)
		c.configure = func(*henge.Options) {}
		c.open(2)
		if logged := strings.Count(log.String(), "there are two clusters"); logged != 1 {
			t.Errorf("the alarm was logged %d times, want once:\n%s", logged, &log)
		}
	})
}

// expel stages and applies the expulsion of a dead node.
func (c *testCluster) expel(name string) {
	c.t.Helper()
	ctx := c.t.Context()
	must.Do(c.t, c.nodes[0].Stage(ctx, henge.LayoutStep{Verb: ring.VerbRemove, Node: name, Expel: true}))
	plan := must.Get(c.nodes[0].Plan(ctx))(c.t)
	must.Do(c.t, c.nodes[0].Apply(ctx, plan.Hash))
}

// waitForLayoutChange waits until no layout change is in progress.
func (c *testCluster) waitForLayoutChange() {
	c.t.Helper()
	for range 600 {
		if c.nodes[0].Layout().Change == nil {
			return
		}
		time.Sleep(time.Second)
	}
	c.t.Fatal("the layout change did not finish")
}

// checkExpelled verifies that a node rejects writes and reports that it was expelled.
func checkExpelled(t *testing.T, node *henge.Node, when string) {
	t.Helper()
	_, err := node.Bucket("default").Put(t.Context(), "order", []byte("paid"), henge.WriteOptions{W: 1})
	if !errors.Is(err, henge.ErrNotReady) || !errors.Is(err, henge.ErrExpelled) || henge.OutcomeOf(err) != henge.None {
		t.Errorf("%s: put returned %v", when, err)
	}
	if s := node.Status(t.Context()); s.Ready || !s.Expelled || !strings.Contains(s.Waiting, "empty") || len(s.Alarms) == 0 {
		t.Errorf("%s: status is %+v", when, s)
	}
}

// An expelled node restarts with its stale cluster state. Its peers reject it, from which it learns to reject writes
// that no other node would ever see.
func TestExpel_RestartedNodeRejectsWrites(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[3].Bucket("default").Put(t.Context(), "old", []byte("v"), henge.WriteOptions{W: henge.All}))(t)
		c.close(3)
		c.expel("n4")
		c.waitForLayoutChange()

		var log bytes.Buffer
		c.configure = func(o *henge.Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
		c.open(3)
		time.Sleep(100 * time.Millisecond)
		checkExpelled(t, c.nodes[3], "at once")
		time.Sleep(time.Minute)
		checkExpelled(t, c.nodes[3], "a minute later")
		if err := c.nodes[3].Err(); !errors.Is(err, henge.ErrExpelled) {
			t.Errorf("Err() = %v, want ErrExpelled", err)
		}
		for i := range slices.Backward(c.nodes) {
			c.close(i)
		}
		if logged := strings.Count(log.String(), "was expelled"); logged != 1 || strings.Contains(log.String(), "node is down") {
			t.Errorf("the expulsion was logged %d times, want once and no peer reported as down:\n%s", logged, &log)
		}

		// The node must remember the expulsion even if it restarts before any peer, as after a power failure.
		c.configure = func(*henge.Options) {}
		c.open(3)
		time.Sleep(time.Minute)
		checkExpelled(t, c.nodes[3], "alone")
	})
}

// If the layout change that expels a node is reverted, the node can serve again.
func TestExpel_Reverted(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		c.close(3)
		c.expel("n4")
		must.Do(t, c.nodes[0].PauseChange(t.Context()))
		c.open(3)
		time.Sleep(time.Second)
		checkExpelled(t, c.nodes[3], "during the change")
		c.close(3)
		must.Do(t, c.nodes[0].RevertChange(t.Context()))
		c.waitForLayoutChange()
		c.open(3)
		c.waitReady()
		if _, err := c.nodes[3].Bucket("default").Put(t.Context(), "order", []byte("paid"), henge.WriteOptions{}); err != nil {
			t.Error(err)
		}
	})
}
