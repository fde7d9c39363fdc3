//go:build unix && long

package cluster_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// unknownFormat is what a release logs when it refuses a directory of a higher format level.
const unknownFormat = "unknown store format"

// upgradeKeys is the number of keys that writeKeys writes.
const upgradeKeys = 50

// upgradeCluster is a cluster and the binaries that its nodes can run.
type upgradeCluster struct {
	*cluster.Cluster
	t                 *testing.T
	previous, current string
}

// startPrevious starts a cluster of the previous release, and stores the keys of the prefix "before" on all replicas.
func startPrevious(t *testing.T, o cluster.Options) *upgradeCluster {
	t.Helper()
	c := &upgradeCluster{t: t, current: hengeBinary(t), previous: cluster.PreviousRelease.Built(t)}

	o.Binary = c.previous
	c.Cluster = cluster.Run(t, o)

	// The default timeout of one second would make the tests depend on this machine's speed.
	c.run(o.Binary, "settings", "set", "timeout_ms=10000")
	c.writeKeys(c.Nodes()[0], "before", request.All)
	return c
}

// try runs a command of a binary against the initial nodes, unless args has --url.
func (c *upgradeCluster) try(binary string, args ...string) (string, error) {
	cmd := c.Command(c.t.Context(), args...)
	cmd.Path = binary
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c *upgradeCluster) run(binary string, args ...string) string {
	c.t.Helper()
	out, err := c.try(binary, args...)
	if err != nil {
		c.t.Fatalf("henge %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// stop stops the nodes gracefully, all at once.
func (c *upgradeCluster) stop(nodes ...*cluster.Node) {
	c.t.Helper()
	forEachNode(nodes, func(n *cluster.Node) {
		if err := n.Stop(c.t.Context()); err != nil {
			c.t.Error(err)
		}
	})
}

// launch starts the nodes with a binary, without waiting until they are ready.
func (c *upgradeCluster) launch(binary string, nodes ...*cluster.Node) {
	c.t.Helper()
	for _, n := range nodes {
		n.Use(binary)
	}
	launchNodes(c.t, nodes...)
}

// start starts the nodes with a binary, and waits until they are ready.
func (c *upgradeCluster) start(binary string, nodes ...*cluster.Node) {
	c.t.Helper()
	c.launch(binary, nodes...)
	waitForReady(c.t, nodes...)
}

// roll restarts the nodes with a binary, one at a time.
func (c *upgradeCluster) roll(binary string, nodes ...*cluster.Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.stop(n)
		c.start(binary, n)
	}
}

// expectExit starts a node with a binary, and checks that it fails and logs all the given texts.
func (c *upgradeCluster) expectExit(binary string, n *cluster.Node, texts ...string) {
	c.t.Helper()
	earlier := len(c.readLog(n))
	n.Use(binary)
	must.Do(c.t, n.Launch(c.t.Context()))

	err := n.Wait(c.t.Context())
	if err == nil || n.Running() {
		c.t.Fatalf("%s should have failed: %v\n%s", n.Name, err, subprocess.LastLines(n.Log, 8))
	}

	log := c.readLog(n)[earlier:]
	for _, text := range texts {
		if !strings.Contains(log, text) {
			c.t.Errorf("%s has exited without logging %q:\n%s", n.Name, text, log)
		}
	}
}

// readLog returns a node's log, which is empty before its first start.
func (c *upgradeCluster) readLog(n *cluster.Node) string {
	c.t.Helper()
	log, err := os.ReadFile(n.Log)
	if err != nil && !os.IsNotExist(err) {
		c.t.Fatal(err)
	}
	return string(log)
}

func (c *upgradeCluster) client(n *cluster.Node) *client.Client {
	c.t.Helper()
	pinned := must.Get(n.Client(client.Options{Timeout: waitTimeout}))(c.t)
	c.t.Cleanup(func() { must.Do(c.t, pinned.Close()) })
	return pinned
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

// writeKeys writes upgradeKeys keys through n. Each has its name as its value.
func (c *upgradeCluster) writeKeys(n *cluster.Node, prefix string, w request.Count) {
	c.t.Helper()
	bucket := c.client(n).Bucket(ring.DefaultBucket)
	for i := range upgradeKeys {
		key := fmt.Sprint(prefix, i)
		must.Get(bucket.Put(c.t.Context(), key, []byte(key), request.WriteOptions{W: w}))(c.t)
	}
}

// checkKeys reads the keys of each prefix through n.
func (c *upgradeCluster) checkKeys(n *cluster.Node, r request.Count, prefixes ...string) {
	c.t.Helper()
	bucket := c.client(n).Bucket(ring.DefaultBucket)
	for _, prefix := range prefixes {
		for i := range upgradeKeys {
			key := fmt.Sprint(prefix, i)
			value, err := bucket.Get(c.t.Context(), key, request.ReadOptions{R: r})
			if err != nil || len(value.Siblings) != 1 || string(value.Siblings[0].Data) != key {
				c.t.Fatalf("get %s through %s: %+v, %v", key, n.Name, value, err)
			}
		}
	}
}

// checkOwnKeys kills all other nodes, and checks that n itself stores the keys of each prefix.
func (c *upgradeCluster) checkOwnKeys(n *cluster.Node, prefixes ...string) {
	c.t.Helper()
	for _, other := range c.Nodes() {
		if other != n {
			killNode(c.t, other)
		}
	}
	c.checkKeys(n, 1, prefixes...)
}

// awaitStatus waits until the status of each node satisfies a condition.
func (c *upgradeCluster) awaitStatus(what string, holds func(request.Status) bool, nodes ...*cluster.Node) {
	c.t.Helper()
	for _, n := range nodes {
		cluster.Eventually(c.t, waitTimeout, n.Name+": "+what, func() (bool, string) {
			s, err := n.Status(c.t.Context())
			return err == nil && holds(s), fmt.Sprintf("%+v, %v", s, err)
		})
	}
}

// awaitLevel waits until the nodes report a format level, and their directories have it.
func (c *upgradeCluster) awaitLevel(level int, nodes ...*cluster.Node) {
	c.t.Helper()
	c.awaitStatus(fmt.Sprint("format level ", level), func(s request.Status) bool { return s.Level == level }, nodes...)
	for _, n := range nodes {
		c.checkStoredLevel(n, level)
	}
}

func (c *upgradeCluster) checkStoredLevel(n *cluster.Node, level int) {
	c.t.Helper()
	got := string(must.Get(os.ReadFile(filepath.Join(n.Data, "FORMAT")))(c.t))
	if want := formatText(level); got != want {
		c.t.Errorf("the FORMAT file of %s has %q, want %q", n.Name, got, want)
	}
}

func formatText(level int) string { return fmt.Sprintf("henge store format %d\n", level) }
