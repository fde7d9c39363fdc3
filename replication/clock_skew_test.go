package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/skew"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A node with a skewed clock creates no versions, and forwards its writes instead. All nodes raise an alarm until the
// clock is corrected.
func TestClockSkew_SkewedNodeForwardsWrites(t *testing.T) {
	for name, off := range map[string]time.Duration{"ahead": 2 * time.Minute, "behind": -2 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			inClusterAtEachLevel(t, 3, func(t *testing.T, c *cluster) {
				key, p, _ := c.nthKey(0)
				time.Sleep(time.Minute)
				if alarms := p[1].Status(t.Context()).Alarms; len(alarms) > 0 {
					t.Fatalf("alarms in a healthy cluster: %q", alarms)
				}

				p[0].setClockOffset(off)
				time.Sleep(10 * time.Second)
				for _, n := range p {
					alarms := n.Status(t.Context()).Alarms
					if len(alarms) != 1 || !strings.Contains(alarms[0], "node "+p[0].host+" is 2m") || !strings.Contains(alarms[0], name) {
						t.Errorf("alarms at %s: %q", n.host, alarms)
					}
				}
				if ahead := p[0].Skew.Ahead(); (ahead - off).Abs() > time.Second {
					t.Errorf("measured offset %v, want %v", ahead, off)
				}

				before := time.Now().Add(-time.Second)
				p[0].mustPut(t, key, "v", request.WriteOptions{W: request.All, TTL: time.Hour})
				v := p[1].mustGet(t, key, "v", request.ReadOptions{R: request.All})
				if at := v.Siblings[0].Modified; at.Before(before) || at.After(time.Now().Add(time.Second)) {
					t.Errorf("the value has timestamp %v, but the time is %v", at, time.Now())
				}
				if in := time.Until(v.Siblings[0].Expires); (in - time.Hour).Abs() > time.Second {
					t.Errorf("it expires in %v, want an hour", in)
				}

				c.disconnect(p[0], p[1:]...)
				_, err := p[0].Put(t.Context(), "default", key, nil, request.WriteOptions{W: 1})
				if !errors.Is(err, request.ErrNotReady) && !errors.Is(err, request.ErrQuorum) {
					t.Errorf("put that only the skewed node could coordinate: %v", err)
				}
				if err := p[0].clusterTime.CheckSkew(); !errors.Is(err, request.ErrNotReady) || !errors.Is(err, skew.ErrSkewed) || request.OutcomeOf(err) != request.None {
					t.Errorf("checkSkew returned %v", err)
				}

				time.Sleep(5 * time.Second)
				c.reconnect(p[0], p[1:]...)
				p[0].setClockOffset(0)
				time.Sleep(10 * time.Second)
				if alarms := p[0].Status(t.Context()).Alarms; len(alarms) > 0 {
					t.Errorf("alarms afterwards: %q", alarms)
				}
				p[0].mustPut(t, key, "w", request.WriteOptions{})
			})
		})
	}
}

// A clock that jumps forward by an hour is not mistaken for a process pause. The next put succeeds, with the correct
// expiry.
func TestClockSkew_ForwardJump(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		time.Sleep(time.Minute)
		p[0].setClockOffset(time.Hour)
		if _, err := p[0].Put(connContext(t, false), "default", key, []byte("v"), request.WriteOptions{TTL: time.Minute}); err != nil {
			t.Errorf("the first put: %v", err)
		}
		v := p[1].mustGet(t, key, "v", request.ReadOptions{R: request.All})
		if in := time.Until(v.Siblings[0].Expires); (in - time.Minute).Abs() > time.Second {
			t.Errorf("it expires in %v, want a minute", in)
		}
	})
}

// After a clock that was hours ahead is corrected, the node's hybrid clock stalls until real time catches up. That must
// not shorten the deadlines of its writes.
func TestClockSkew_StalledHybridClock(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		time.Sleep(time.Minute)
		p[0].setClockOffset(2 * time.Hour)
		p[0].store.Clock.Now() // advances the hybrid clock
		time.Sleep(10 * time.Second)
		p[0].setClockOffset(0)
		time.Sleep(20 * time.Second)
		for range 50 { // covers all phases of the clock polling interval
			p[0].mustPut(t, key, "v", request.WriteOptions{Timeout: 300 * time.Millisecond})
			time.Sleep(331 * time.Millisecond)
		}
		if err := p[0].clusterTime.CheckSkew(); err != nil {
			t.Errorf("writes are rejected after the clock was corrected: %v", err)
		}
	})
}

// If a key's coordinator is unreachable and the second replica's clock is skewed, the third replica coordinates.
func TestClockSkew_FailsOverPastSkewedReplica(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		p[1].setClockOffset(2 * time.Minute)
		time.Sleep(time.Minute)
		c.disconnect(p[0], p[1])
		p[1].mustPut(t, key, "v", request.WriteOptions{})
	})
}

// A clock offset that is within the skew bound, but larger than the request timeout, fails no write, whether that node
// forwards or coordinates it.
func TestClockSkew_WithinBound(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, off := range map[string]time.Duration{"behind": -5 * time.Second, "ahead": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 10, func(t *testing.T, c *cluster) {
				key, p, others := c.nthKey(0)
				for _, n := range []*testNode{others[6], p[0]} {
					n.setClockOffset(off)
					time.Sleep(time.Minute)
					if err := n.clusterTime.CheckSkew(); err != nil {
						t.Fatal(err)
					}
					for _, strict := range []request.Switch{request.On, request.Off} {
						if r := others[6].mustPut(t, key, "v", request.WriteOptions{Strict: strict}); r.Hinted > 0 || others[6].storedHint(t, key) != nil {
							t.Errorf("with %s skewed, the write was hinted although all primaries are up: %+v", n.host, r)
						}
					}
				}
			})
		})
	}
}

// Once a clock is corrected, deadlines use it immediately, without the offset that was last measured.
func TestClockSkew_CorrectedClockKeepsDeadlines(t *testing.T) {
	must.SkipUnlessLong(t)
	inCluster(t, 10, func(t *testing.T, c *cluster) {
		key, p, others := c.nthKey(0)
		for _, n := range []*testNode{others[6], p[0]} {
			n.setClockOffset(5 * time.Second)
			time.Sleep(time.Minute)
			n.setClockOffset(0)
			if apart := time.Until(n.clusterTime.Now()); apart.Abs() > time.Second {
				t.Errorf("cluster time at %s is %v ahead", n.host, apart)
			}
			for _, strict := range []request.Switch{request.On, request.Off} {
				if r := others[6].mustPut(t, key, "v", request.WriteOptions{Strict: strict, Timeout: 2 * time.Second}); r.Hinted > 0 || others[6].storedHint(t, key) != nil {
					t.Errorf("with %s corrected, the write was hinted although all primaries are up: %+v", n.host, r)
				}
			}
		}
	})
}

// When only two nodes remain and their clocks disagree, neither can be blamed: both raise an alarm and both accept
// writes.
func TestClockSkew_NoMajority(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		c.disconnect(p[2], p[:2]...)
		time.Sleep(time.Minute)
		p[0].setClockOffset(2 * time.Minute)
		time.Sleep(10 * time.Second)
		for _, n := range p[:2] {
			if alarms := n.Status(t.Context()).Alarms; len(alarms) != 1 || !strings.Contains(alarms[0], "no majority") || strings.Contains(alarms[0], "rejects writes") {
				t.Errorf("alarms at %s: %q", n.host, alarms)
			}
			n.mustPut(t, key, n.host, request.WriteOptions{})
		}
	})
}

const year = 365 * 24 * time.Hour

// A node starts with its clock a year ahead, which is corrected half a second later. It then returns unexpired values,
// accepts writes and raises no alarm, also after another restart.
func TestClockSkew_WrongAtStartup(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, size := range map[string]int{"alone": 1, "one of three": 3} {
		t.Run(name, func(t *testing.T) {
			disks := []vfs.FS{vfs.NewMem(), vfs.NewMem(), vfs.NewMem()}
			inClusterWithDisks(t, size, func(i int) vfs.FS { return disks[i] }, func(t *testing.T, c *cluster) {
				n := c.nodes[0]
				n.mustPut(t, "k", "v", request.WriteOptions{W: request.All, TTL: 2 * time.Hour})
				state := n.agent.ClusterState()

				for _, off := range []time.Duration{year, 0} {
					n.stop()
					n.setClockOffset(off)
					n.openStore(t, disks[0])
					c.startNode(n)
					if err := n.agent.Adopt(t.Context(), state.Raw()); err != nil {
						t.Fatal(err)
					}

					n.store.Clock.Now() // advances the hybrid clock
					time.Sleep(500 * time.Millisecond)
					n.setClockOffset(0)
					if err := n.clusterTime.CheckSkew(); err != nil {
						t.Errorf("writes are rejected after the clock was corrected: %v", err)
					}

					c.expectOnEveryNode(t, "k", "v")
					time.Sleep(10 * time.Second)
					c.expectOnEveryNode(t, "k", "v")
					e, err := n.Explainer.Explain(t.Context(), "default", "k")
					if err != nil || !e.Replicas[0].Siblings[0].Shown {
						t.Errorf("explained as %+v, %v", e.Replicas, err)
					}
					if alarms := n.Status(t.Context()).Alarms; len(alarms) > 0 {
						t.Errorf("alarms: %q", alarms)
					}

					r := n.mustPut(t, "new since "+off.String(), "w", request.WriteOptions{TTL: time.Hour, Return: true})
					if in := time.Until(r.Value.Siblings[0].Expires); (in - time.Hour).Abs() > time.Second {
						t.Errorf("a value with a TTL of an hour expires in %v", in)
					}
				}

				time.Sleep(2*time.Hour - 2*time.Minute)
				c.expectOnEveryNode(t, "k", "v")
				time.Sleep(2 * time.Minute)
				c.expectOnEveryNode(t, "k", "")
			})
		})
	}
}

// A node with a wrong clock returns the same values as the others, because expiry uses the median of all clocks.
func TestClockSkew_ExpiryUsesMedian(t *testing.T) {
	must.SkipUnlessLong(t)
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[0].mustPut(t, "k", "v", request.WriteOptions{W: request.All, TTL: 2 * time.Hour})
		for _, off := range []time.Duration{year, -year, 0} {
			c.nodes[0].setClockOffset(off)
			c.nodes[0].clusterTime.Time() // makes the node notice the clock step
			time.Sleep(time.Millisecond)
			c.expectOnEveryNode(t, "k", "v")
			time.Sleep(time.Minute)
			c.expectOnEveryNode(t, "k", "v")
		}
		time.Sleep(2 * time.Hour)
		c.expectOnEveryNode(t, "k", "")
	})
}

// If all clocks are wrong at once, as on a single machine, GC purges no live value unless they stay wrong for a whole
// grace period.
func TestClockSkew_AllClocksWrong(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, size := range map[string]int{"alone": 1, "three": 3} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, size, func(t *testing.T, c *cluster) {
				c.updateSettings(t, func(s *ring.Settings) { s.GraceMillis = (2 * time.Hour).Milliseconds() }, c.nodes...)
				c.nodes[0].mustPut(t, "k", "v", request.WriteOptions{W: request.All, TTL: 100 * time.Hour})
				for _, wrong := range []time.Duration{time.Second, gcScanWait, time.Hour} {
					for _, off := range []time.Duration{year, 0} {
						for _, n := range c.nodes {
							n.setClockOffset(off)
						}
						time.Sleep(wrong)
					}
				}
				time.Sleep(gcScanWait)
				c.expectOnEveryNode(t, "k", "v")
			})
		})
	}
}
