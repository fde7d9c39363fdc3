//go:build long

package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
)

// A backup that began during an outage gets a delete from that outage, however the members with its late records leave.
func TestBackup_LateRecordsOfMembersThatLeave(t *testing.T) {
	must.SkipUnlessLong(t)
	both := []string{"n2", "n3"}
	leave := func(c *feedCluster, joining int, interruption sim.Interruption, names ...string) {
		c.change(joining, sim.Step{Do: sim.ChangeMembers, Joining: slices.Clone(c.spares[:joining]), Leaving: names, Interruption: interruption, Node: names[0]})
	}
	cutFrom := func(c *feedCluster, stayers ...string) {
		for _, a := range stayers {
			for _, b := range both {
				c.lab.Net.Cut(a, b)
				c.lab.Net.Cut(b, a)
			}
		}
		time.Sleep(detectionDelay)
		time.AfterFunc(2*time.Minute, c.lab.Net.Heal)
	}

	for name, change := range map[string]func(c *feedCluster){
		"together":          func(c *feedCluster) { leave(c, 2, "", both...) },
		"together, shrink":  func(c *feedCluster) { leave(c, 0, "", both...) },
		"one by one":        func(c *feedCluster) { leave(c, 0, "", "n2"); leave(c, 0, "", "n3") },
		"paused":            func(c *feedCluster) { leave(c, 2, sim.InterruptPause, both...) },
		"amended":           func(c *feedCluster) { leave(c, 0, sim.InterruptAmend, both...) },
		"links of one down": func(c *feedCluster) { cutFrom(c, "n4"); leave(c, 0, "", both...) },
		"links of two down": func(c *feedCluster) { cutFrom(c, "n4", "n6"); leave(c, 0, "", both...) },
		"reverted": func(c *feedCluster) {
			leave(c, 0, sim.InterruptRevert, both...)
			if rest := slices.DeleteFunc(slices.Clone(both), func(n string) bool { return !slices.Contains(c.members, n) }); len(rest) > 0 {
				leave(c, 0, "", rest...)
			}
		},
		"expelled": func(c *feedCluster) {
			c.change(1, sim.Step{Do: sim.ChangeSwap, Node: "n2", To: c.spares[0]})
			c.change(1, sim.Step{Do: sim.ChangeSwap, Node: "n3", To: c.spares[0]})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFeedCluster(t, "6:one,one:-:lww", func(t *testing.T, c *feedCluster) {
				key, dir := c.backUpDuringLateDelete()

				change(c)
				time.Sleep(3 * time.Minute)
				c.wantRestoredAfterBackup(dir, key)
			})
		})
	}
}

// A backup that began during an outage gets a delete from that outage, although the replicas with its late records are
// expelled by the layout change that raises the replication factor.
func TestBackup_LateRecordsExpelledWhileReplicasGrow(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, replicas := range map[string]int{"unchanged": 0, "four": 4, "five": 5} {
		t.Run(name, func(t *testing.T) {
			withFeedCluster(t, "6:one:-:lww", func(t *testing.T, c *feedCluster) {
				c.change(1, sim.Step{Do: sim.ChangeMembers, Joining: slices.Clone(c.spares[:1])})
				key, dir := c.backUpDuringLateDelete()

				var steps []henge.LayoutStep
				for _, name := range []string{"n2", "n3"} {
					c.lab.Node(name).PowerOff(0)
					steps = append(steps, henge.LayoutStep{Verb: ring.VerbRemove, Node: name, Expel: true})
				}
				if replicas != 0 {
					steps = append(steps, henge.LayoutStep{Verb: ring.VerbReplicas, Replicas: replicas})
				}
				time.Sleep(time.Minute)
				must.Do(t, c.node().Stage(t.Context(), steps...))
				must.Do(t, c.node().Apply(t.Context(), must.Get(c.node().Plan(t.Context()))(t).Hash))
				time.Sleep(3 * time.Minute)
				if layout := c.node().Layout(); layout.Change != nil || len(layout.Nodes) != 5 {
					t.Fatalf("the layout change has not completed: %+v", layout.Change)
				}

				c.wantRestoredAfterBackup(dir, key)
			})
		})
	}
}

// Without a fault, a backup stays incremental if two members leave together, also when some nodes are far from the others.
func TestBackup_TwoLeaveAtADistance(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, roundTrip := range []time.Duration{0, 20 * time.Millisecond, 150 * time.Millisecond} {
		for _, joining := range []int{0, 2} {
			t.Run(fmt.Sprint(roundTrip, "/", joining), func(t *testing.T) {
				withFeedCluster(t, "7:one,one:-:lww", func(t *testing.T, c *feedCluster) {
					for _, name := range c.lab.Names() {
						if name != "n7" {
							c.lab.Net.SetDistance("n7", name, roundTrip)
						}
					}
					c.collectOneKey()
					c.putBatch("lww", numberedKeys(10), 0)
					dir := t.TempDir()
					c.backUpTo(dir)
					time.Sleep(4 * feedSkew)

					c.replace(joining, 2, "")
					c.write("lww", "new", 'P')
					if c.backUpTo(dir) {
						t.Error("the backup is a full one")
					}
				})
			})
		}
	}
}

// backUpDuringLateDelete deletes a key of n1, n2 and n3 during an outage, and starts a chain of backups before the outage ends.
func (c *feedCluster) backUpDuringLateDelete() (key, dir string) {
	key = c.keysOn("n1", "n2", "n3")[0]
	c.write("lww", key, 'P')
	c.collectOneKey()

	c.cut()
	c.write("lww", key, 'd')
	time.Sleep(4 * feedSkew)
	dir = c.t.TempDir()
	c.backUpTo(dir)
	c.heal()
	return key, dir
}

// wantRestoredAfterBackup continues a chain of backups, restores it, and compares a key with the original.
func (c *feedCluster) wantRestoredAfterBackup(dir, key string) {
	isFull := c.backUpTo(dir)
	must.Do(c.t, backup.Restore(c.t.Context(), backup.Embedded(c.node()), dir, backup.RestoreOptions{Buckets: c.buckets, As: "restored"}))
	if got, want := describeValue(c.read("restored", key)), describeValue(c.read("lww", key)); got != want {
		c.t.Errorf("the restored key is %q, want %q (full backup: %t)", got, want, isFull)
	}
}
