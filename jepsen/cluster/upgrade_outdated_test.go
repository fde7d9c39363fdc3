//go:build unix && long

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// This file tests the upgrades of clusters below ring.MinLevel that need the previous release, the henge command or fewer
// than three members. Package released tests the others, on the directories that the outdated releases have written.

// outdatedLevel is the format level of the last release from which a rolling upgrade is refused.
const outdatedLevel = ring.MinLevel - 1

// newOutdated returns a stopped cluster that has the keys of the prefix "before", and looks as if a release of outdatedLevel
// had run it with the given hold_level.
func newOutdated(t *testing.T, members, holdLevel int) *upgradeCluster {
	t.Helper()
	c := startPrevious(t, cluster.Options{Nodes: members, Secret: true})
	must.Do(t, c.Kill())

	// A node may have been killed before it had stored the last edit.
	var state *ring.State
	for _, n := range c.Nodes() {
		if stored := readStore(t, n).state; state == nil || stored.Version > state.Version {
			state = stored.Clone()
		}
	}

	state.Version++
	state.Format = outdatedLevel
	state.Settings.HoldLevel = holdLevel
	for id := range state.Levels {
		state.Levels[id] = outdatedLevel
	}
	raw := must.Get(state.Seal())(t).Raw()

	for _, n := range c.Nodes() {
		store := must.Get(storage.Open(n.Data, storage.Options{}))(t)
		must.Do(t, errors.Join(store.Meta.SaveDocument(t.Context(), raw), store.Close()))
		must.Do(t, os.WriteFile(filepath.Join(n.Data, "FORMAT"), []byte(formatText(outdatedLevel)), 0o600))
	}
	return c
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

// Without a majority, the upgraded node is not ready until an operator forces the layout, which raises the level.
func TestOutdated_MajorityLost(t *testing.T) {
	t.Parallel()
	for members, lost := range map[int]string{2: "n2", 3: "n2,n3"} {
		t.Run(fmt.Sprint("one of ", members), func(t *testing.T) {
			t.Parallel()
			c := newOutdated(t, members, 0)
			survivor := c.Nodes()[0]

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

// The first node of this version raises a cluster of the previous release that is held at an outdated level, although the
// layout leader honours the hold. The node can return to the previous release.
func TestOutdated_HeldByPreviousRelease(t *testing.T) {
	t.Parallel()
	c := newOutdated(t, 3, outdatedLevel)
	c.start(c.previous, c.Nodes()...)
	c.awaitLevel(outdatedLevel, c.Nodes()...)

	n := c.nodesByID()[2]
	c.roll(c.current, n)
	c.awaitLevel(ring.MinLevel, c.Nodes()...)
	if got := must.Get(c.client(n).Settings(t.Context()))(t).HoldLevel; got != ring.MinLevel {
		t.Errorf("hold_level is %d, want %d", got, ring.MinLevel)
	}
	c.writeKeys(n, "after", request.All)

	c.roll(c.previous, n)
	c.checkOwnKeys(n, "before", "after")
}

// A single node is its own majority, so its first start raises it to the level of the previous release.
func TestOutdated_SingleNode(t *testing.T) {
	t.Parallel()
	c := newOutdated(t, 1, 0)
	n := c.Nodes()[0]

	c.start(c.current, n)
	c.awaitLevel(ring.MinLevel, n)
	c.writeKeys(n, "after", request.All)

	c.roll(c.previous, n)
	c.checkKeys(n, request.All, "before", "after")
}
