//go:build unix && long

package cluster_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file tests upgrades of clusters below ring.MinLevel.

// unknownFormat is what a release logs when it refuses a directory of a higher format level.
const unknownFormat = "unknown store format"

// After a full stop, a node rejects requests and leaves its directory at the old level until a majority is up. The
// cluster then serves all keys, and the old binary no longer starts.
func TestOutdated_FullStop(t *testing.T) {
	t.Parallel()
	c := startRelease(t, cluster.OutdatedRelease, cluster.Options{Secret: true})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	must.Do(t, c.Kill())

	c.launch(c.current, n1)
	c.checkWaitsForMajority(n1)

	c.start(c.current, n2)
	waitForReady(t, n1)
	c.awaitLevel(ring.MinLevel, n1, n2)
	c.checkKeys(n1, request.Quorum, "before")

	c.start(c.current, n3)
	c.awaitLevel(ring.MinLevel, n3)
	c.writeKeys(n3, "after", request.All)
	c.checkKeys(n3, request.All, "before", "after")

	c.stop(n3)
	c.expectExit(c.outdated, n3, unknownFormat)
}

// checkWaitsForMajority checks that n rejects even a write that needs no other node, and that it names the remedy.
func (c *upgradeCluster) checkWaitsForMajority(n *cluster.Node) {
	c.t.Helper()
	c.awaitStatus("waits for a majority", func(s request.Status) bool {
		return !s.Ready && strings.Contains(s.HeldBack, "henge layout force")
	}, n)

	once := must.Get(n.Client(client.Options{Attempts: 1, Timeout: waitTimeout}))(c.t)
	_, err := once.Bucket(ring.DefaultBucket).Put(c.t.Context(), "rejected", []byte("v"), request.WriteOptions{W: 1})
	if !errors.Is(err, request.ErrNotReady) || !strings.Contains(err.Error(), "henge layout force") {
		c.t.Errorf("put through %s without a majority: got %v, want ErrNotReady with the remedy", n.Name, err)
	}
	must.Do(c.t, once.Close())
	c.checkStoredLevel(n, outdatedLevel)
}

// A member that is down does not delay the upgrade. Its old binary cannot take part afterwards. With the new one, it
// fetches the cluster state and receives the hints of both releases.
func TestOutdated_MemberDown(t *testing.T) {
	t.Parallel()
	c := startRelease(t, cluster.OutdatedRelease, cluster.Options{Nodes: 4, Secret: true}) // the fourth node stores the hints
	others, down := c.Nodes()[:3], c.Nodes()[3]
	killNode(t, down)
	c.writeKeys(others[0], "missed", request.All)
	c.stop(others...)

	c.start(c.current, others...)
	c.awaitLevel(ring.MinLevel, others...)
	c.writeKeys(others[0], "after", request.All)
	hints := c.countHints(others)
	if hints == 0 {
		t.Fatal("no node has a hint")
	}

	// The old binary runs, but the others neither connect to it nor stop.
	c.launch(c.outdated, down)
	c.awaitStatus("is refused", func(s request.Status) bool {
		return slices.ContainsFunc(s.Members, func(m request.MemberStatus) bool { return strings.Contains(m.Reason, "upgrade it") })
	}, down, others[0])
	c.checkKeys(others[0], request.Quorum, "before", "missed", "after")
	killNode(t, down)
	c.checkStoredLevel(down, outdatedLevel)
	if got := c.countHints(others); got < hints {
		t.Errorf("%d of %d hints are left, although the old binary was refused", got, hints)
	}

	c.start(c.current, down)
	c.awaitLevel(ring.MinLevel, down)
	c.awaitStatus("has delivered its hints", func(s request.Status) bool { return s.Hints.Count == 0 }, others...)
	auditStores(t, "the upgrade", c.Nodes()...)
}

func (c *upgradeCluster) countHints(nodes []*cluster.Node) (sum int64) {
	c.t.Helper()
	for _, n := range nodes {
		sum += must.Get(n.Status(c.t.Context()))(c.t).Hints.Count
	}
	return sum
}

// Without a majority, the upgraded node is not ready until an operator forces the layout, which raises the level.
func TestOutdated_MajorityLost(t *testing.T) {
	t.Parallel()
	for members, lost := range map[int]string{2: "n2", 3: "n2,n3"} {
		t.Run(fmt.Sprint("one of ", members), func(t *testing.T) {
			t.Parallel()
			c := startRelease(t, cluster.OutdatedRelease, cluster.Options{Nodes: members, Secret: true})
			survivor := c.Nodes()[0]
			must.Do(t, c.Kill())

			c.launch(c.current, survivor)
			c.checkWaitsForMajority(survivor)

			id := must.Get(survivor.Status(t.Context()))(t).Cluster
			c.run(c.current, "layout", "force", "--lost", lost, "--yes-i-lost", id)
			c.awaitLevel(ring.MinLevel, survivor)
			c.checkKeys(survivor, 1, "before")
			c.writeKeys(survivor, "after", 1)
		})
	}
}

// refusalTexts are the parts of the error with which a node refuses a rolling upgrade that skips a release.
var refusalTexts = []string{"do a rolling upgrade to " + ring.PreviousRelease + " first", "stop all nodes"}

// A node exits if the others run an outdated release, also after its old process was killed and is still in gossip. The
// old binary then starts again on its directory, with all keys.
func TestOutdated_RollingUpgradeIsRefused(t *testing.T) {
	t.Parallel()
	c := startRelease(t, cluster.OutdatedRelease, cluster.Options{Secret: true})
	n1, n2 := c.Nodes()[0], c.Nodes()[1]

	c.stop(n1)
	c.expectExit(c.current, n1, append(refusalTexts, "n2", "n3")...)
	c.checkStoredLevel(n1, outdatedLevel)
	c.start(c.outdated, n1)

	killNode(t, n2)
	c.expectExit(c.current, n2, append(refusalTexts, "n1", "n3")...)
	c.start(c.outdated, n2)

	c.awaitLevel(outdatedLevel, c.Nodes()...)
	c.checkOwnKeys(n2, "before")
}

// The first node of this version raises a cluster of the previous release that is held at an outdated level, although the
// layout leader honours the hold. The node can return to the previous release, but not to an outdated one.
func TestOutdated_HeldByPreviousRelease(t *testing.T) {
	t.Parallel()
	c := startRelease(t, cluster.OutdatedRelease, cluster.Options{Secret: true})
	c.run(c.outdated, "settings", "set", fmt.Sprint("hold_level=", outdatedLevel))
	c.roll(c.previous, c.Nodes()...)
	c.awaitLevel(outdatedLevel, c.Nodes()...)

	n := c.nodesByID()[2]
	c.roll(c.current, n)
	c.awaitLevel(ring.MinLevel, c.Nodes()...)
	if got := must.Get(c.client(n).Settings(t.Context()))(t).HoldLevel; got != ring.MinLevel {
		t.Errorf("hold_level is %d, want %d", got, ring.MinLevel)
	}
	c.writeKeys(n, "after", request.All)

	c.stop(n)
	c.expectExit(c.outdated, n, unknownFormat)
	c.start(c.previous, n)
	c.checkOwnKeys(n, "before", "after")
}

// nodesByID returns the nodes in the order in which they become the layout leader.
func (c *upgradeCluster) nodesByID() []*cluster.Node {
	c.t.Helper()
	ids := make(map[*cluster.Node]ring.NodeID)
	for _, n := range c.Nodes() {
		ids[n] = must.Get(n.Status(c.t.Context()))(c.t).Node
	}
	return slices.SortedFunc(slices.Values(c.Nodes()), func(a, b *cluster.Node) int { return cmp.Compare(ids[a], ids[b]) })
}

// A single node is its own majority, so its first start raises it to the level of the previous release.
func TestOutdated_SingleNode(t *testing.T) {
	t.Parallel()
	c := startRelease(t, cluster.OutdatedRelease, cluster.Options{Nodes: 1, Secret: true})
	n := c.Nodes()[0]

	c.roll(c.current, n)
	c.awaitLevel(ring.MinLevel, n)
	c.writeKeys(n, "after", request.All)

	c.stop(n)
	c.expectExit(c.outdated, n, unknownFormat)
	c.start(c.previous, n)
	c.checkKeys(n, request.All, "before", "after")
}

// Nodes without persistent disks are replaced by empty ones. An outdated cluster must not add one of this version, which
// could never receive its data, and keeps all keys if it is rolled out with the previous release first.
func TestOutdated_NodesWithoutDisks(t *testing.T) {
	t.Parallel()

	// One member suffices, because it runs beside its successor. Each further one would add four layout changes.
	const members, room = 1, 3
	network := must.Get(cluster.Loopback(t.Context(), members+room))(t)
	joinPredecessor := func(node int) []string {
		if node <= members+1 {
			return nil
		}
		return []string{"--join", network.Address(node-1, cluster.Gossip)}
	}
	c := startRelease(t, cluster.OutdatedRelease, cluster.Options{
		Nodes: members, Room: room, Secret: true, Network: network, Each: joinPredecessor,
		Args: []string{"--auto-manage", "--leave-on-shutdown", "--replicas", fmt.Sprint(members)},
	})

	c.expectExit(c.current, must.Get(c.Another())(t), refusalTexts...)

	nodes := c.rollOut(c.previous, c.Nodes())
	c.awaitLevel(ring.MinLevel, nodes...)
	nodes = c.rollOut(c.current, nodes)
	c.checkKeys(nodes[0], request.All, "before")
}

// rollOut replaces the nodes as a Deployment does: each one stops when its empty successor is ready.
func (c *upgradeCluster) rollOut(binary string, nodes []*cluster.Node) (successors []*cluster.Node) {
	c.t.Helper()
	for _, n := range nodes {
		successor := must.Get(c.Another())(c.t)
		c.start(binary, successor)
		c.stop(n)
		successors = append(successors, successor)
	}

	c.awaitStatus("only the successors are members", func(s request.Status) bool { return len(s.Members) == len(nodes) && !s.Changing }, successors...)
	return successors
}
