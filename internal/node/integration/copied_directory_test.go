package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// openCopy copies the directory of node i while that is stopped, restarts the node, and opens the copy at another address.
// Gossip never lists the two together, as in the first moments after a start.
func (c *testCluster) openCopy(i int) *henge.Node {
	c.t.Helper()
	c.close(i)
	copied := vfs.NewMem()
	must.Get(vfs.Clone(c.disks[i], copied, "node", "node"))(c.t)
	c.open(i)
	c.waitReady()

	joinNobody := func(self ring.Peer) (replication.Membership, error) { return new(roster.Roster).Join(self), nil }
	return openNode(c.t, "node", henge.Options{
		RPC: "staging:7421", Gossip: "staging:7422",
		Seams: henge.Seams{FS: copied, Network: c.net.Host("staging"), Membership: joinNobody},
	})
}

// A copy of a running member's directory never becomes ready and writes nothing, even if its program does not wait.
func TestCopiedDirectory_StopsBeforeServing(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		live := c.nodes[0].Bucket("default")
		must.Get(live.Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: henge.All}))(t)

		clone := c.openCopy(2)
		if _, err := clone.Bucket("default").Delete(t.Context(), "k", henge.WriteOptions{}); !errors.Is(err, henge.ErrClonedNode) {
			t.Errorf("a delete on the copy returned %v, want ErrClonedNode", err)
		}
		if err := clone.Ready(t.Context()); !errors.Is(err, henge.ErrClonedNode) {
			t.Errorf("Ready returned %v, want ErrClonedNode", err)
		}

		time.Sleep(5 * time.Second)
		if v, err := live.Get(t.Context(), "k", henge.ReadOptions{R: henge.All}); err != nil || string(v.Latest()) != "v" {
			t.Errorf("the live key has %q, %v", v.Latest(), err)
		}
		must.Do(t, c.nodes[2].Err())
	})
}

// The copy of a cluster's only member can change nobody else's data, so it runs beside the original.
func TestCopiedDirectory_OnlyMemberRuns(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		must.Do(t, c.openCopy(0).Ready(t.Context()))
	})
}

// A member that has moved starts, whatever has become of its old address.
func TestCopiedDirectory_MovedMemberStarts(t *testing.T) {
	for name, tc := range map[string]struct {
		oldAddressLeadsTo string
		isOldHostSilent   bool
	}{
		"refuses connections":       {},
		"does not respond":          {isOldHostSilent: true},
		"belongs to another member": {oldAddressLeadsTo: "n2:7421"},
		"leads to the node itself":  {oldAddressLeadsTo: "moved:7421"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.close(2)
				if tc.isOldHostSilent {
					c.net.Cut("moved", "n3")
				}
				c.configure = func(o *henge.Options) {
					o.RPC, o.Gossip = "moved:7421", "moved:7422"
					o.Seams.Network = c.net.Host("moved")
					if tc.oldAddressLeadsTo != "" {
						o.Seams.Routes = map[string]string{"n3:7421": tc.oldAddressLeadsTo}
					}
				}

				began := time.Now()
				c.open(2)
				c.waitReady()
				if took := time.Since(began); took > 2*time.Second {
					t.Errorf("the member was ready after %v", took)
				}
				must.Get(c.nodes[2].Bucket("default").Put(t.Context(), "k", nil, henge.WriteOptions{W: henge.All}))(t)
			})
		})
	}
}
