//go:build long

package released

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

// outdatedReleases returns the releases from which a rolling upgrade is refused.
func outdatedReleases() []string { return releases[:slices.Index(releases, ring.PreviousRelease)] }

func lastOutdatedRelease() string { return releases[len(outdatedReleases())-1] }

// Members without a majority cannot raise an outdated cluster state. They reject requests and run no background work, and they
// stop when a member appears that still runs the old release. Their directories then have the old format level.
func TestOutdated_WaitsForMajority(t *testing.T) {
	for _, version := range outdatedReleases() {
		t.Run(version, func(t *testing.T) {
			withStoppedCluster(t, version, func(ctx context.Context, c *cluster) {
				format := c.readFormat("n3")

				// n4 is joining and has no vote yet. Its hints are for n3.
				c.start(ctx, "n3")
				c.start(ctx, "n4")
				time.Sleep(4 * settleDelay)
				status := c.nodes["n4"].Status(ctx)
				if want := c.snapshot.Hints["n4"]; status.Hints.Count != want {
					c.t.Errorf("n4 has %d of its %d hints", status.Hints.Count, want)
				}
				if history := c.readHistory(ctx, "n4"); len(history.Samples) > 0 {
					c.t.Errorf("the background workers run: one has recorded %d samples", len(history.Samples))
				}
				for name, node := range c.nodes {
					_, err := node.Bucket(ring.DefaultBucket).Put(ctx, "k", []byte("v"), henge.WriteOptions{W: 1})
					if !errors.Is(err, henge.ErrNotReady) {
						c.t.Errorf("put through %s: got %v, want ErrNotReady", name, err)
					}
				}

				old := status.Members[slices.IndexFunc(status.Members, func(m request.MemberStatus) bool { return c.nodes[m.Name] == nil })]
				c.table.Join(c.net.Host(old.Name), ring.Peer{ID: old.ID, Name: old.Name, Cluster: status.Cluster, Level: status.Level})
				time.Sleep(settleDelay)
				for name, node := range c.nodes {
					if err := node.Err(); !errors.Is(err, henge.ErrLevel) || !strings.Contains(err.Error(), old.Name) {
						c.t.Errorf("%s beside the old release: got %v, want ErrLevel with the name %s", name, err, old.Name)
					}
					if got := c.readFormat(name); got != format {
						c.t.Errorf("the FORMAT file of %s has %q, want %q", name, got, format)
					}
				}
			})
		})
	}
}

// After a full stop, a node rejects requests and leaves its directory at the old level until a majority is up. The
// cluster then serves all keys, and the directories have a level that the old release refuses.
func TestOutdated_FullStop(t *testing.T) {
	withStoppedCluster(t, lastOutdatedRelease(), func(ctx context.Context, c *cluster) {
		const remedy = "henge layout force"
		c.start(ctx, "n1")
		c.checkLevel(ctx, ring.MinLevel-1, remedy)
		n1 := c.nodes["n1"]
		if n1.Status(ctx).Ready {
			c.t.Error("n1 is ready without a majority")
		}
		_, err := n1.Bucket(ring.DefaultBucket).Put(ctx, "rejected", []byte("v"), henge.WriteOptions{W: 1})
		if !errors.Is(err, henge.ErrNotReady) || !strings.Contains(err.Error(), remedy) {
			c.t.Errorf("put without a majority: got %v, want ErrNotReady with the remedy", err)
		}

		c.start(ctx, "n2")
		must.Do(c.t, n1.Ready(ctx))
		c.checkLevel(ctx, ring.MinLevel, "n3")

		// n4 has no vote, but some quorums need it while n3 is down.
		c.start(ctx, "n4")
		c.checkLevel(ctx, ring.MinLevel, "n3")
		c.checkKeys(ctx, "n1")

		c.start(ctx, "n3")
		c.checkLevel(ctx, ring.MinLevel, "henge upgrade finalize")
		c.writeKeys(ctx, "n3")
		c.checkKeys(ctx, "n3")
		c.checkWrittenKeys(ctx, "n3")
	})
}

// A member that is down does not delay the upgrade. Its old release cannot take part afterwards. With this version, it
// fetches the cluster state and receives the hints of both releases.
func TestOutdated_MemberDown(t *testing.T) {
	withCluster(t, lastOutdatedRelease(), func(ctx context.Context, c *cluster) {
		c.checkLevel(ctx, ring.MinLevel, "n3")
		stored := c.countHints(ctx)
		c.writeKeys(ctx, "n1")
		time.Sleep(settleDelay)
		hints := c.countHints(ctx)
		if stored == 0 || hints <= stored {
			c.t.Fatalf("%d hints before the writes and %d after them, want some of each release", stored, hints)
		}

		// The old release runs, but the others neither connect to it nor stop.
		old := c.startOutdated("n3", c.readState("n3"))
		time.Sleep(settleDelay)
		for name, node := range c.nodes {
			if _, err := old.endpoint.Probe(ctx, name+":7421"); !errors.Is(err, rpc.ErrRefused) || !strings.Contains(err.Error(), "upgrade it") {
				c.t.Errorf("handshake with %s: got %v, want a refusal with the remedy", name, err)
			}
			members := node.Status(ctx).Members
			if !slices.ContainsFunc(members, func(m request.MemberStatus) bool { return m.Name == "n3" && strings.Contains(m.Reason, "upgrade it") }) {
				c.t.Errorf("%s does not report that n3 is refused: %+v", name, members)
			}
			must.Do(c.t, node.Err())
		}
		c.checkKeys(ctx, "n1")
		c.checkWrittenKeys(ctx, "n1")
		old.stop()
		if got := c.countHints(ctx); got < hints {
			c.t.Errorf("%d of %d hints are left, although the old release was refused", got, hints)
		}

		c.start(ctx, "n3")
		c.finishRebalance(ctx)
		c.checkLevel(ctx, ring.MinLevel, "henge upgrade finalize")
		c.checkReplicasAgree(ctx)
	})
}

// A node stops if the others run an outdated release, also if its old process was killed and is still in gossip. It
// changes nothing that tells a release whether it can open the directory, and loses no key.
func TestOutdated_RollingUpgradeIsRefused(t *testing.T) {
	withStoppedCluster(t, lastOutdatedRelease(), func(ctx context.Context, c *cluster) {
		formats := c.describeFormats("n1")
		state := c.readState("n2")
		peers := []*outdatedNode{c.startOutdated("n2", state), c.startOutdated("n3", state)}

		// Gossip still lists the killed process of n1.
		killed := c.table.Join(c.net.Host("killed"), outdatedPeer("n1", state))

		c.joinDelay = time.Second
		c.start(ctx, "n1")
		c.expectRefusal("n1", "n2, n3")
		if got := c.describeFormats("n1"); got != formats {
			c.t.Errorf("the formats have changed from %q to %q", formats, got)
		}
		if got := c.readState("n1"); got.Name() != state.Name() {
			c.t.Errorf("the cluster state has changed from %v to %v", state.Name(), got.Name())
		}

		// The other way that the error names still works.
		for _, peer := range peers {
			peer.stop()
		}
		must.Do(c.t, killed.Close())
		for _, name := range []string{"n1", "n2", "n4"} {
			c.start(ctx, name)
		}
		c.checkLevel(ctx, ring.MinLevel, "n3")
		if got, want := c.nodes["n1"].Status(ctx).Hints.Count, c.snapshot.Hints["n1"]; got != want {
			c.t.Errorf("n1 has %d of its %d hints", got, want)
		}
		c.checkKeys(ctx, "n1")
	})
}

// Nodes without persistent disks are replaced by empty ones. One of this version does not join an outdated cluster, whose
// data it could never receive.
func TestOutdated_EmptyNodeIsRefused(t *testing.T) {
	withStoppedCluster(t, lastOutdatedRelease(), func(ctx context.Context, c *cluster) {
		defer c.startOutdated("n1", c.readState("n1")).stop()

		c.snapshot.disks["n5"] = vfs.NewCrashableMem()
		c.start(ctx, "n5")
		c.expectRefusal("n5", "n1")
	})
}

// expectRefusal checks that a node stops with an error that names the old nodes and both ways to upgrade, and closes it.
func (c *cluster) expectRefusal(name, oldNodes string) {
	c.t.Helper()
	time.Sleep(settleDelay)
	err := c.nodes[name].Err()
	for _, text := range []string{"older release: " + oldNodes + ";", "do a rolling upgrade to " + ring.PreviousRelease + " first", "stop all nodes"} {
		if !errors.Is(err, henge.ErrLevel) || !strings.Contains(err.Error(), text) {
			c.t.Errorf("%s beside the old release: got %v, want ErrLevel with %q", name, err, text)
		}
	}

	must.Do(c.t, c.nodes[name].Close())
	c.hosts[name].Kill()
	delete(c.nodes, name)
}

// writtenKeys is the number of keys that writeKeys writes.
const writtenKeys = 50

// writeKeys writes new keys to all replicas or their fallbacks. Each has its name as its value.
func (c *cluster) writeKeys(ctx context.Context, node string) {
	c.t.Helper()
	for i := range writtenKeys {
		key := fmt.Sprint("upgraded", i)
		must.Get(c.nodes[node].Bucket(ring.DefaultBucket).Put(ctx, key, []byte(key), henge.WriteOptions{W: henge.All}))(c.t)
	}
}

func (c *cluster) checkWrittenKeys(ctx context.Context, node string) {
	c.t.Helper()
	for i := range writtenKeys {
		key := fmt.Sprint("upgraded", i)
		value, err := c.nodes[node].Bucket(ring.DefaultBucket).Get(ctx, key, henge.ReadOptions{})
		if err != nil || len(value.Siblings) != 1 || string(value.Siblings[0].Data) != key {
			c.t.Fatalf("get %s through %s: %+v, %v", key, node, value, err)
		}
	}
}

// checkReplicasAgree compares the replicas of every partition.
func (c *cluster) checkReplicasAgree(ctx context.Context) {
	c.t.Helper()
	n1 := c.nodes["n1"]
	for p := range n1.Layout().Partitions {
		o := henge.VerifyOptions{Partition: ring.Partition(p)}
		for hasMore := true; hasMore; hasMore = o.After != "" {
			page := must.Get(n1.Verify(ctx, o))(c.t)
			if len(page.Away)+len(page.Differing) > 0 {
				c.t.Errorf("the replicas of partition %d differ: %+v", p, page)
			}
			o.After = page.Next
		}
	}
}

// describeFormats returns the format level of a node's directory, and the name of the file that has Pebble's format version.
func (c *cluster) describeFormats(name string) string {
	c.t.Helper()
	files := must.Get(c.snapshot.disks[name].List(storeDir + "/db"))(c.t)
	marker := slices.IndexFunc(files, func(file string) bool { return strings.HasPrefix(file, "marker.format-version.") })
	if marker < 0 {
		c.t.Fatalf("%s has no format version of Pebble among %q", name, files)
	}
	return c.readFormat(name) + files[marker]
}

// readHistory returns the samples of traffic, which a background worker records.
func (c *cluster) readHistory(ctx context.Context, name string) (history request.History) {
	c.t.Helper()
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, wire.ClusterHistory, http.NoBody)
	if c.snapshot.Secret != "" {
		r.Header.Set("Authorization", "Bearer "+must.Get(secret.Parse([]byte(c.snapshot.Secret)))(c.t).AdminToken(time.Now()))
	}

	w := httptest.NewRecorder()
	c.nodes[name].Handler().ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		c.t.Fatalf("read the history of %s: status %d, %s", name, w.Code, w.Body)
	}
	must.Do(c.t, json.Unmarshal(w.Body.Bytes(), &history))
	return history
}

func (c *cluster) readFormat(name string) string {
	c.t.Helper()
	file := must.Get(c.snapshot.disks[name].Open(storeDir + "/FORMAT"))(c.t)
	text := must.Get(io.ReadAll(file))(c.t)
	must.Do(c.t, file.Close())
	return string(text)
}
