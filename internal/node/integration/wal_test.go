package integration

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// kill stops node i, and leaves its disk as it was before the shutdown.
func (c *testCluster) kill(i int) {
	c.t.Helper()
	synctest.Wait()
	disk := vfs.NewMem()
	must.Get(vfs.Clone(c.disks[i], disk, "node", "node"))(c.t)
	c.close(i)
	c.disks[i] = disk
}

// damageWAL changes the first byte of text in the WAL of node i.
func (c *testCluster) damageWAL(i int, text string) {
	c.t.Helper()
	for _, name := range must.Get(c.disks[i].List("node/db"))(c.t) {
		f := must.Get(c.disks[i].OpenReadWrite("node/db/"+name, vfs.WriteCategoryUnspecified))(c.t)
		if at := bytes.Index(must.Get(io.ReadAll(f))(c.t), []byte(text)); at >= 0 && strings.HasSuffix(name, ".log") {
			must.Get(f.WriteAt([]byte{^text[0]}, int64(at)))(c.t)
		}
		must.Do(c.t, f.Close())
	}
}

// deleteWAL does to node i what a job that cleans up logs would do.
func (c *testCluster) deleteWAL(i int) {
	c.t.Helper()
	for _, name := range must.Get(c.disks[i].List("node/db"))(c.t) {
		if strings.HasSuffix(name, ".log") {
			must.Do(c.t, c.disks[i].Remove("node/db/"+name))
		}
	}
}

// A cleanup job runs on every machine while one node is down after a crash. All nodes raise an alarm, and that one keeps
// its identity and is repaired at once.
func TestWAL_DeletedOnEveryNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		const keys = 200
		ctx, id := t.Context(), c.nodes[2].ID()
		time.Sleep(time.Minute)
		for i := range keys {
			must.Get(c.nodes[0].Bucket("default").Put(ctx, usageKey(i), usageValue, henge.WriteOptions{W: henge.All}))(t)
		}

		c.kill(2)
		for i := range c.nodes {
			c.deleteWAL(i)
		}
		c.open(2)
		c.waitReady()
		time.Sleep(2 * time.Second)

		for i, want := range []string{"WAL was deleted", "WAL was deleted", "WAL was missing"} {
			if alarms := fmt.Sprint(c.nodes[i].Status(ctx).Alarms); !strings.Contains(alarms, want) {
				t.Errorf("the alarms of node %d lack %q: %s", i, want, alarms)
			}
		}
		if largest := c.nodes[2].Status(ctx).LargestBuckets; c.nodes[2].ID() != id || len(largest) != 1 || largest[0].Keys != keys {
			t.Errorf("the node with the ID %v is now %v, and has %+v", id, c.nodes[2].ID(), largest)
		}
	})
}

// A node whose WAL is damaged after a crash raises an alarm, and is repaired at once.
func TestWAL_DamagedAfterCrash(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		const keys = 100
		ctx := t.Context()
		time.Sleep(time.Minute)
		for i := range keys {
			must.Get(c.nodes[0].Bucket("default").Put(ctx, usageKey(i), usageValue, henge.WriteOptions{W: henge.All}))(t)
		}

		c.kill(2)
		c.damageWAL(2, usageKey(keys-20))
		c.open(2)
		c.waitReady()
		time.Sleep(2 * time.Second)

		status := c.nodes[2].Status(ctx)
		if alarms := fmt.Sprint(status.Alarms); !strings.Contains(alarms, "WAL was damaged") || !strings.Contains(alarms, "node/damaged-wal") {
			t.Errorf("the alarms are %s", alarms)
		}
		if largest := status.LargestBuckets; len(largest) != 1 || largest[0].Keys != keys {
			t.Errorf("the node has %+v, want %d keys", largest, keys)
		}
	})
}
