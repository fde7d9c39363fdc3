package admin_test

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// adoptState installs an edited cluster state on all nodes, bypassing consensus.
func (c *testCluster) adoptState(edit func(*ring.State)) {
	c.t.Helper()
	next := c.nodes[0].Agent.ClusterState().Clone()
	next.Version++
	edit(next)
	raw := must.Get(next.Seal())(c.t).Raw()

	for _, n := range c.nodes {
		must.Do(c.t, n.Agent.Adopt(c.t.Context(), raw))
	}
}

// beginUpgrade puts the cluster into the state that the previous release has left.
func (c *testCluster) beginUpgrade(hold int) {
	c.t.Helper()
	c.adoptState(func(st *ring.State) {
		st.Format = ring.MinLevel
		st.Settings.HoldLevel = hold
		for id := range st.Levels {
			st.Levels[id] = ring.MinLevel
		}
	})
}

// reportLevels runs the membership loop's update on all nodes, with gossip that shows the given levels.
func (c *testCluster) reportLevels(levels ...int) {
	c.t.Helper()
	peers := slices.Clone(c.Peers())
	for i := range peers {
		peers[i].Level = levels[i]
	}

	for range 3 { // one pass records the levels, the next one the time, and the last one logs that
		time.Sleep(10 * time.Second) // lets the nodes measure each other's clocks
		for _, n := range c.nodes {
			must.Do(c.t, n.UpdateFormatLevel(c.t.Context(), peers))
		}
	}
}

// The level rises by itself at the time that the status names, and each node logs that time once.
func TestFormatLevel_RisesAfterRollbackPeriod(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.beginUpgrade(0)
		c.reportLevels(ring.Level, ring.Level, ring.MinLevel)
		if got := strings.Count(c.log.String(), "until these nodes are upgraded: "+c.Peers()[2].Name); got != 3 {
			t.Errorf("the old node is named %d times, want once by each node:\n%s", got, &c.log)
		}

		upgraded := time.Now()
		c.reportLevels(ring.Level, ring.Level, ring.Level)
		status := c.nodes[1].Status(t.Context())
		notice := status.LevelRisesAt.Format(time.RFC3339) + ", and you can roll back until then; to raise it now, run henge upgrade finalize"
		if status.Level != ring.MinLevel || status.LevelRisesAt.Sub(upgraded).Truncate(time.Minute) != 24*time.Hour || !strings.Contains(status.HeldBack, notice) {
			t.Fatalf("level %d, which rises at %v: %s", status.Level, status.LevelRisesAt, status.HeldBack)
		}
		if got := strings.Count(c.log.String(), notice); got != 3 {
			t.Errorf("the time is logged %d times, want once by each node:\n%s", got, &c.log)
		}

		// Skip all but the last minute, because a day of a cluster's timers takes many seconds.
		c.adoptState(func(st *ring.State) {
			st.UpgradedMillis = time.Now().Add(time.Minute - ring.RollbackPeriod).UnixMilli()
		})
		for _, want := range []int{ring.MinLevel, ring.Level} {
			c.reportLevels(ring.Level, ring.Level, ring.Level)
			if got := c.nodes[1].Agent.ClusterState().Format; got != want {
				t.Errorf("level %d, want %d", got, want)
			}
			time.Sleep(30 * time.Second)
		}
	})
}

// The status names every fix that waits for the format level, until that has risen. If there are none, it announces none.
func TestFormatLevel_StatusNamesWaitingFixes(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		fixes := formatlevel.WaitingFixes(ring.MinLevel)
		c.beginUpgrade(0)
		n := c.nodes[0]
		for _, lastLevel := range []int{ring.MinLevel, ring.Level} {
			c.reportLevels(ring.Level, ring.Level, lastLevel)
			notice := n.Status(t.Context()).HeldBack
			if notice == "" || strings.Contains(notice, "These fixes") != (len(fixes) > 0) {
				t.Errorf("with a node at level %d and %d waiting fixes, the status says: %s", lastLevel, len(fixes), notice)
			}
			for _, fix := range fixes {
				if !strings.Contains(notice, fix) {
					t.Errorf("with a node at level %d, the status lacks %q: %s", lastLevel, fix, notice)
				}
			}
		}

		must.Do(t, n.FinalizeUpgrade(t.Context()))
		if notice := n.Status(t.Context()).HeldBack; notice != "" {
			t.Errorf("after the rise, the status says: %s", notice)
		}
	})
}

// Any member can finalize an upgrade, also one that is held, but none can without a majority.
func TestFinalizeUpgrade_RaisesHeldLevel(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.beginUpgrade(ring.MinLevel)
		c.reportLevels(ring.Level, ring.Level, ring.Level)
		n := c.nodes[2]
		if status := n.Status(t.Context()); !status.LevelRisesAt.IsZero() || !strings.Contains(status.HeldBack, "hold_level") {
			t.Errorf("the held level rises at %v: %s", status.LevelRisesAt, status.HeldBack)
		}

		c.cut(n, c.nodes[:2]...)
		if _, ok := errors.AsType[*request.UndecidedError](n.FinalizeUpgrade(t.Context())); !ok {
			t.Error("a node that is cut off has not reported that it lacks a majority")
		}
		c.heal(n, c.nodes[:2]...)
		time.Sleep(10 * time.Second)

		for range 2 {
			must.Do(t, n.FinalizeUpgrade(t.Context()))
		}
		for _, n := range c.nodes {
			if st := n.Agent.ClusterState(); st.Format != ring.Level || st.Settings.HoldLevel != 0 {
				t.Errorf("%s is at level %d, held at %d", n.Name, st.Format, st.Settings.HoldLevel)
			}
		}
	})
}

// Neither a request nor the end of the rollback period raises the level with the vote of a member that runs the previous
// release, whether gossip has missed its rollback or it starts while the majority is awaited.
func TestFormatLevel_NotRaisedBesideRolledBackMember(t *testing.T) {
	raises := map[string]func(*testCluster, *testNode) error{
		"finalize": func(c *testCluster, n *testNode) error { return n.FinalizeUpgrade(c.t.Context()) },
		"period":   func(c *testCluster, n *testNode) error { return n.UpdateFormatLevel(c.t.Context(), c.Peers()) },
	}
	for name, raise := range raises {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.beginUpgrade(0)
				c.reportLevels(ring.Level, ring.Level, ring.Level)
				c.adoptState(func(st *ring.State) { st.UpgradedMillis = time.Now().Add(-ring.RollbackPeriod).UnixMilli() })
				nodes := slices.SortedFunc(slices.Values(c.nodes), func(a, b *testNode) int { return cmp.Compare(a.ID, b.ID) })
				leader, rolledBack := nodes[0], nodes[1]

				rolledBack.Level.Store(ring.MinLevel)
				if err := raise(c, leader); !errors.Is(err, request.ErrLevel) || !strings.Contains(err.Error(), rolledBack.Name) {
					t.Errorf("beside a running member: got %v, want ErrLevel with its name", err)
				}

				c.cut(leader, nodes[1:]...)
				time.AfterFunc(3*time.Second, func() { c.heal(leader, nodes[1:]...) })
				if err := raise(c, leader); err == nil {
					t.Error("no error without a majority")
				}
				time.Sleep(10 * time.Second)
				if got := leader.Agent.ClusterState().Format; got != ring.MinLevel {
					t.Fatalf("the level has risen to %d", got)
				}

				// A member that is down does not prevent the rise.
				c.cut(rolledBack, leader, nodes[2])
				must.Do(t, raise(c, leader))
				if got := leader.Agent.ClusterState().Format; got != ring.Level {
					t.Errorf("level %d, want %d", got, ring.Level)
				}
			})
		})
	}
}
