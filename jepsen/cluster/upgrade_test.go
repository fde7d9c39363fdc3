//go:build unix && long

package cluster_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file tests upgrades from the previous release.

// Finalizing is refused while a member runs the previous release or was last seen with it. Afterwards it raises the level
// at once, removes the hold, and can be repeated. The previous release then no longer starts.
func TestUpgrade_Finalize(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{Secret: true})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	c.run(c.previous, "settings", "set", fmt.Sprint("hold_level=", ring.MinLevel))

	c.roll(c.current, n1, n2)
	c.expectLevelError(n1, "n3")
	c.expectLevelError(n3, "n3")
	c.stop(n3)
	c.expectLevelError(n2, "n3")

	c.start(c.current, n3)
	c.awaitStatus("only the hold keeps the level", func(s request.Status) bool {
		return s.Level == ring.MinLevel && strings.Contains(s.HeldBack, "hold_level") && s.LevelRisesAt.IsZero()
	}, c.Nodes()...)

	for range 2 {
		c.run(c.current, "upgrade", "finalize")
	}
	must.Do(t, c.Kill())
	c.start(c.current, c.Nodes()...)
	c.awaitLevel(ring.Level, c.Nodes()...)
	if hold := must.Get(c.client(n2).Settings(t.Context()))(t).HoldLevel; hold != 0 {
		t.Errorf("hold_level is still %d", hold)
	}

	c.stop(n3)
	c.expectExit(c.previous, n3, unknownFormat)
	c.start(c.current, n3)
	c.checkOwnKeys(n3, "before")
}

// expectLevelError checks that n refuses to finalize the upgrade, with an error that contains text.
func (c *upgradeCluster) expectLevelError(n *cluster.Node, text string) {
	c.t.Helper()
	if err := c.client(n).FinalizeUpgrade(c.t.Context()); !errors.Is(err, request.ErrLevel) || !strings.Contains(err.Error(), text) {
		c.t.Errorf("finalize through %s: got %v, want ErrLevel with %q", n.Name, err, text)
	}
}

// The previous release starts on a directory in which the time of the upgrade is recorded, and clears that time, whether
// or not it is the layout leader. A crash or a restart with this version keeps it.
func TestUpgrade_RollbackRestartsPeriod(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{Secret: true})
	nodes := c.nodesByID()
	c.roll(c.current, nodes...)
	risesAt := c.awaitRollbackPeriod()

	must.Do(t, c.Kill())
	c.start(c.current, nodes...)
	if got := c.awaitRollbackPeriod(); !got.Equal(risesAt) {
		t.Errorf("a crash has moved the rise from %v to %v", risesAt, got)
	}

	for i, rolledBack := range [][]*cluster.Node{nodes[:1], nodes[2:], nodes} {
		c.stop(rolledBack...)
		c.start(c.previous, rolledBack...)
		c.awaitStatus("the rollback is recorded", func(s request.Status) bool {
			isPrevious := func(m request.MemberStatus) bool { return m.Level == ring.MinLevel }
			return s.LevelRisesAt.IsZero() && slices.ContainsFunc(s.Members, isPrevious)
		}, nodes...)
		c.writeKeys(rolledBack[0], fmt.Sprint("rollback", i, "-"), request.All)

		upgradedAgain := time.Now()
		c.roll(c.current, rolledBack...)
		if got := c.awaitRollbackPeriod(); got.Before(upgradedAgain.Add(ring.RollbackPeriod)) {
			t.Errorf("rollback %d: the level rises at %v, less than a day after the second upgrade at %v", i, got, upgradedAgain)
		}
	}
	c.checkKeys(nodes[0], request.All, "before", "rollback0-", "rollback1-", "rollback2-")
}

// awaitRollbackPeriod waits until all nodes name the time at which the format level rises, and returns it.
func (c *upgradeCluster) awaitRollbackPeriod() (risesAt time.Time) {
	c.t.Helper()
	c.awaitStatus("the rollback period has begun", func(s request.Status) bool {
		risesAt = s.LevelRisesAt
		return s.Level == ring.MinLevel && !risesAt.IsZero() && strings.Contains(s.HeldBack, "henge upgrade finalize")
	}, c.Nodes()...)
	return risesAt
}

// Nodes without persistent disks are replaced by empty ones, and the cluster keeps all keys.
func TestUpgrade_NodesWithoutDisks(t *testing.T) {
	t.Parallel()

	// One member suffices, because it runs beside its successor. Each further one would add two layout changes.
	c := startPrevious(t, cluster.Options{
		Nodes: 1, Room: 1, Secret: true, Args: []string{"--auto-manage", "--leave-on-shutdown", "--replicas", "1"},
	})

	// As in a Deployment, the old node stops when its successor is ready.
	successor := must.Get(c.Another())(t)
	c.start(c.current, successor)
	c.stop(c.Nodes()[0])

	c.awaitStatus("only the successor is a member", func(s request.Status) bool { return len(s.Members) == 1 && !s.Changing }, successor)
	c.awaitLevel(ring.MinLevel, successor)
	c.checkKeys(successor, request.All, "before")
}

// The commands of both releases, and so their Go clients, work through the nodes of both until the level has risen. Those
// of the previous release also work afterwards, except for backups.
func TestUpgrade_CommandsOfBothReleases(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{Secret: true})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]

	c.roll(c.current, n1)
	c.runCommands("old-through-new", c.previous, c.previous, n1)
	c.runCommands("new-through-old", c.current, c.current, n2)
	c.runCommands("new-through-new", c.current, c.current, n1)

	c.roll(c.current, n2, n3)
	c.awaitRollbackPeriod()
	c.runCommands("new-before-rise", c.current, c.current, n2)

	c.run(c.current, "upgrade", "finalize")
	c.awaitLevel(ring.Level, c.Nodes()...)
	c.runCommands("old-after-rise", c.previous, c.current, n3)
}

// A node of this version summarizes a document from the copies that replicas of the previous release have, and names the one
// that is behind.
func TestUpgrade_ExplainsPreviousReplicas(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{Secret: true})
	n1, n3 := c.Nodes()[0], c.Nodes()[2]
	c.run(c.previous, "bucket", "create", "carts", "--policy", "merge")
	c.run(c.previous, "merge", "alice", "-b", "carts", "--inc", "visits=2", "--w", "all")
	c.roll(c.current, n1)

	awaitExplanation := func(text string) {
		t.Helper()
		cluster.Eventually(t, time.Minute, text, func() (bool, string) {
			out := c.run(c.current, "explain", "alice", "-b", "carts", "--url", n1.URL, "--pinned")
			return strings.Contains(out, text), out
		})
	}
	awaitExplanation("The key has a document with 1 field.\nEvery read returns this result.")

	// n3 misses a write, which background work does not repair. A coordinator sends nothing to a node that gossip has dropped.
	for _, n := range c.Nodes() {
		must.Get(c.client(n).Govern(t.Context(), request.Govern{Pause: request.WorkClasses()}))(t)
	}
	must.Do(t, n3.Pause())
	c.awaitStatus("only n3 is missing from gossip", func(s request.Status) bool {
		return !slices.ContainsFunc(s.Members, func(m request.MemberStatus) bool {
			if m.Name == n3.Name {
				return m.Document != ring.Name{}
			}
			return m.Health != request.HealthUp
		})
	}, c.Nodes()[:2]...)
	c.run(c.current, "merge", "alice", "-b", "carts", "--inc", "orders=1", "--url", n1.URL, "--pinned")
	must.Do(t, n3.Resume())

	awaitExplanation("The key has a document with 2 fields.\nn3 is behind: 1 field differs.\nA read with R=1 can be stale")
}

// A backup chain of the previous release continues with the commands of both, in a mixed cluster and after a rollback. Once
// the level has risen, the previous command refuses to back up the cluster, because it would omit settings.
func TestUpgrade_BackupChain(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{Secret: true})
	dir := filepath.Join(t.TempDir(), "backup")
	c.run(c.previous, "bucket", "create", "orders", "--policy", "lww", "--changes")
	c.run(c.previous, "backup", dir, "--bucket", "orders")

	var keys []string
	extendChain := func(stage string, binaries ...string) {
		for i, binary := range binaries {
			key := fmt.Sprint(stage, i)
			keys = append(keys, key)
			c.run(binary, "put", key, "v", "-b", "orders", "--w", "all")
			if out := c.run(binary, "backup", dir, "--bucket", "orders", "--extend-chain"); !strings.Contains(out, "incremental backup") {
				t.Errorf("%s: the chain has not continued:\n%s", key, out)
			}

			c.run(binary, "restore", dir, "--bucket", "orders", "--as", key)
			restored := strings.Fields(c.run(binary, "keys", "-b", key))
			if slices.ContainsFunc(keys, func(k string) bool { return !slices.Contains(restored, k) }) {
				t.Errorf("%s: restored %q, want %q", key, restored, keys)
			}
		}
	}

	c.roll(c.current, c.Nodes()[0])
	extendChain("mixed", c.current, c.previous)
	c.roll(c.current, c.Nodes()[1:]...)
	extendChain("upgraded", c.current)
	c.roll(c.previous, c.Nodes()...)
	extendChain("rolledback", c.previous, c.current)

	c.roll(c.current, c.Nodes()...)
	c.awaitRollbackPeriod()
	c.run(c.current, "upgrade", "finalize")
	c.awaitLevel(ring.Level, c.Nodes()...)
	extendChain("final", c.current)
	if out, err := c.try(c.previous, "backup", dir); err == nil || !strings.Contains(out, "use the command of the cluster's release") {
		t.Errorf("the previous command has not refused the cluster: %v\n%s", err, out)
	}
}

// runCommands runs commands of the previous release's manual with a binary through n, and the backup and the restore with
// backupBinary. It creates buckets and a token whose names begin with name.
func (c *upgradeCluster) runCommands(name, binary, backupBinary string, n *cluster.Node) {
	c.t.Helper()
	placeholders := strings.NewReplacer("NAME", name, "DIR", filepath.Join(c.t.TempDir(), "backup"))

	for _, step := range []struct{ command, want string }{
		{"bucket create NAME-stock --linearizable", ""},
		{"put apples 12 -b NAME-stock --if-none-match * --ttl 1h", ""},
		{"get apples -b NAME-stock", "12"},

		{"bucket create NAME-carts --policy merge --ttl 1h --ttl-scope document", ""},
		{"merge alice -b NAME-carts --add coupons=X --inc visits=2", ""},
		{"get alice -b NAME-carts", `"visits":2`},

		{"bucket create NAME-orders --policy lww", ""},
		{"bucket set NAME-orders --changes", ""},
		{"index create by-status status -b NAME-orders", ""},
		{`put order1 {"status":"paid"} -b NAME-orders`, ""},
		{"keys -b NAME-orders --index by-status --eq paid", "order1"},
		{"watch NAME-orders --since start --limit 1", "order1"},
		{"export -b NAME-orders --format ndjson", "paid"},
		{"explain order1 -b NAME-orders", "n3"},

		{"backup DIR --bucket NAME-orders", ""},
		{"restore DIR --bucket NAME-orders --as NAME-restored", ""},
		{"delete order1 -b NAME-orders", ""},
		{"get order1 -b NAME-restored", "paid"},

		{"lock NAME -- echo locked", "locked"},
		{"token create NAME --bucket NAME-orders --can read", ""},
		{"token revoke NAME", ""},
		{"settings set transfer_mibps=32", ""},
		{"layout show", "n3"},
		{"status", "n3"},
	} {
		command, program, _ := strings.Cut(placeholders.Replace(step.command), " -- ")
		args := strings.Fields(fmt.Sprintf("%s --url %s --pinned -- %s", command, n.URL, program))
		stepBinary := binary
		if strings.Contains(step.command, "DIR") {
			stepBinary = backupBinary
		}
		if out := c.run(stepBinary, args...); !strings.Contains(out, step.want) {
			c.t.Errorf("%s: henge %s printed no %q:\n%s", name, step.command, step.want, out)
		}
	}
}
