//go:build unix && long

package cluster_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
)

const layoutChangeTimeout = 3 * time.Minute

// Under load, the cluster grows from three nodes to five, shrinks back to three, and rebuilds a node whose disk was
// wiped. A joining node and an existing replica crash during the rebalance. After each stage the load is paused and the
// stores of all members are audited.
func TestRebalance_GrowShrinkAndRebuild(t *testing.T) {
	t.Parallel()
	c := cluster.Run(t, cluster.Options{Binary: hengeBinary(t), Room: 2})
	all := importAll(t, c)
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	n4, n5 := addNode(t, c), addNode(t, c)
	load := startLoad(t, n1, n2, n3)

	// Grow from 3 to 5 nodes. The transfer is throttled so that it is still running when n4 and n3 crash.
	runHenge(t, c, "settings", "set", "transfer_mibps=1")
	launchNodes(t, n4, n5)
	load.routeTo(n1, n2)
	runHenge(t, c, "layout", "stage", "add", "n4")
	runHenge(t, c, "layout", "stage", "add", "n5")
	runHenge(t, c, "layout", "apply", "--yes")
	crashAndRestart(t, n4)
	crashAndRestart(t, n3)
	runHenge(t, c, "settings", "set", "transfer_mibps=64")
	cluster.Eventually(t, layoutChangeTimeout, "the change is complete", func() (bool, string) {
		out := runHenge(t, c, "layout", "show", "--output", "json")
		return !strings.Contains(out, `"change"`), out
	})
	waitForReady(t, n4, n5)
	members := []*cluster.Node{n1, n2, n3, n4, n5}
	load.whilePaused(func() { auditStores(t, "3 -> 5", members...) })
	load.routeTo(members...)
	checkRecords(t, importBucket, all, members...)

	// Shrink from 5 to 3 nodes, one at a time.
	for _, n := range []*cluster.Node{n5, n4} {
		members = members[:len(members)-1]
		runHenge(t, c, "layout", "stage", "remove", n.Name)
		runHenge(t, c, "layout", "apply", "--yes", "--wait")
		load.routeTo(members...)
		if err := n.Stop(t.Context()); err != nil {
			t.Error(err)
		}
		checkStoreEmpty(t, n)
	}
	load.whilePaused(func() { auditStores(t, "5 -> 3", members...) })

	// n3 loses its disk and restarts with its original command line.
	load.routeTo(n1, n2)

	// Without auto-join, the status shows the operator how to replace the node.
	runHenge(t, c, "settings", "set", "auto_join=false")
	if err := n3.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(n3.Data); err != nil {
		t.Fatal(err)
	}
	launchNodes(t, n3)
	cluster.Eventually(t, waitTimeout, "henge status reports the wiped disk", func() (bool, string) {
		out := runHenge(t, c, "status")
		return strings.Contains(out, "n3 has lost its disk") && strings.Contains(out, "henge layout stage replace"), out
	})
	// With auto-join, the node replaces its former identity once that has been down for long enough.
	runHenge(t, c, "settings", "set", "auto_join=true", "silent_ms=1000")
	cluster.Eventually(t, layoutChangeTimeout, "the node is rebuilt", func() (bool, string) {
		lost := strings.Contains(runHenge(t, c, "status"), "lost its disk")
		out := runHenge(t, c, "layout", "show", "--output", "json") // must follow the status, since the change may start in between
		return !lost && !strings.Contains(out, `"change"`), out
	})
	waitForReady(t, n3)
	runHenge(t, c, "verify") // exits with 0 only if all replicas were compared and are identical
	load.whilePaused(func() { auditStores(t, "n3 wiped", members...) })
	load.routeTo(members...)
	load.stopAndCheck()
	checkRecords(t, importBucket, all, members...)
}

// importAll imports the test records and returns them.
func importAll(t *testing.T, c *cluster.Cluster) []importRecord {
	t.Helper()
	all := makeRecords(t)
	im := startImport(t, c)
	im.writeRecords(all)
	if s := im.closeAndWait(); s.Acknowledged != len(all) {
		t.Fatalf("import summary is %+v, want %d records acknowledged", s, len(all))
	}
	return all
}

func addNode(t *testing.T, c *cluster.Cluster) *cluster.Node {
	t.Helper()
	n, err := c.Another()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// launchNodes starts nodes and waits until each has a cluster state, but not until it is ready.
func launchNodes(t *testing.T, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Launch(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		cluster.Eventually(t, waitTimeout, n.Name+" is up", func() (bool, string) {
			s, err := n.Status(t.Context())
			return err == nil && !s.Document.IsZero(), fmt.Sprint(s, err)
		})
	}
}

func crashAndRestart(t *testing.T, n *cluster.Node) {
	t.Helper()
	if err := n.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// runHenge runs a henge command, which must succeed, and returns its output. Wrapped lines in the output of status are
// rejoined.
func runHenge(t *testing.T, c *cluster.Cluster, args ...string) string {
	t.Helper()
	begun := time.Now()
	out, err := c.Command(t.Context(), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("henge %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	if !slices.Contains(args, "show") && !slices.Contains(args, "status") {
		t.Logf("henge %s, in %s", strings.Join(args, " "), time.Since(begun).Round(time.Millisecond))
	}
	if slices.Contains(args, "status") {
		return strings.ReplaceAll(string(out), "\n  ", " ")
	}
	return string(out)
}

func waitForReady(t *testing.T, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Ready(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// checkRecords fails the test unless every record can be read through every node.
func checkRecords(t *testing.T, bucket string, all []importRecord, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if wrong := findMissing(t, n, bucket, all); len(wrong) > 0 {
			t.Errorf("reading through %s: %d acknowledged records of %s are missing, such as %s", n.Name, len(wrong), bucket, wrong[0])
		}
	}
}
