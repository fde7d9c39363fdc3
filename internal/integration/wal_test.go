package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
)

// deleteWAL does to node i what a job that cleans up logs would do.
func (c *testCluster) deleteWAL(i int) {
	c.t.Helper()
	for _, name := range must.Get(c.disks[i].List("node/db"))(c.t) {
		if strings.HasSuffix(name, ".log") {
			must.Do(c.t, c.disks[i].Remove("node/db/"+name))
		}
	}
}

// A cleanup job runs on every machine while one node is stopped. All nodes raise an alarm, and the stopped one keeps its
// identity and is repaired at once.
func TestWAL_DeletedOnEveryNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		const keys = 200
		ctx, id := t.Context(), c.nodes[2].ID()
		time.Sleep(time.Minute)
		for i := range keys {
			must.Get(c.nodes[0].Bucket("default").Put(ctx, usageKey(i), usageValue, henge.WriteOptions{W: henge.All}))(t)
		}

		c.close(2)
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
