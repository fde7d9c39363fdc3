package replication_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// When one node's disk fails, the others keep serving. That node raises an alarm, and never reports its keys as not
// found.
func TestDiskFailure_OtherNodesKeepServing(t *testing.T) {
	for name, inject := range nodetest.DiskFaults {
		t.Run(name, func(t *testing.T) {
			var bad atomic.Bool
			disk := func(i int) vfs.FS {
				if i > 0 {
					return vfs.NewMem()
				}
				return nodetest.FaultyFS(&bad, inject)
			}
			nodetest.RunWithDisks(t, 3, disk, func(t *testing.T, c *nodetest.Cluster) {
				failed, healthy := c.Nodes[0], c.Nodes[1:]
				healthy[0].MustPut(t, "k", "old", request.WriteOptions{W: request.All})
				bad.Store(true)
				for _, n := range healthy {
					n.MustPut(t, "k", "new", request.WriteOptions{})
					n.MustGet(t, "k", "new", request.ReadOptions{})
				}
				time.Sleep(time.Second)
				synctest.Wait()
				if failed.Store.Fault.Err() == nil {
					t.Fatal("the store has not detected the failure")
				}
				_, err := failed.Get(t.Context(), "default", "k", request.ReadOptions{})
				if !errors.Is(err, request.ErrStoreFailed) || errors.Is(err, request.ErrNotFound) {
					t.Errorf("a read through the node: %v, want ErrStoreFailed", err)
				}
				alarms := failed.Status(t.Context()).Alarms
				if !slices.ContainsFunc(alarms, func(a string) bool {
					return strings.Contains(a, "store failed") && strings.Contains(a, "restart the node")
				}) {
					t.Errorf("alarms: %q", alarms)
				}
				for _, n := range healthy {
					n.MustPut(t, "k", "newer", request.WriteOptions{})
					n.MustGet(t, "k", "newer", request.ReadOptions{})
				}
			})
		})
	}
}

// A layout change completes although a node that still responds has a failed disk, even if that node has the lowest ID
// and so would drive the change.
func TestDiskFailure_LayoutChangeCompletes(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, pick := range map[string]func([]*nodetest.Node, func(a, b *nodetest.Node) int) *nodetest.Node{
		"the driver": slices.MinFunc[[]*nodetest.Node], "another node": slices.MaxFunc[[]*nodetest.Node],
	} {
		t.Run(name, func(t *testing.T) {
			var bad [5]atomic.Bool
			disk := func(i int) vfs.FS { return nodetest.FaultyFS(&bad[i], nodetest.DiskFaults["a failing fsync"]) }
			nodetest.RunWithDisks(t, 5, disk, func(t *testing.T, c *nodetest.Cluster) {
				failed := pick(c.Nodes, func(a, b *nodetest.Node) int { return cmp.Compare(a.Self, b.Self) })
				bad[slices.Index(c.Nodes, failed)].Store(true)
				healthy := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *nodetest.Node) bool { return n == failed })

				for i := range 20 {
					healthy[0].MustPut(t, fmt.Sprintf("key-%d", i), "v", request.WriteOptions{})
				}
				time.Sleep(time.Second)
				if failed.Store.Fault.Err() == nil {
					t.Fatal("the store has not detected the failure")
				}

				_, err := healthy[0].Agent.Propose(t.Context(), func(d *ring.State) (*ring.State, error) {
					next := d.Clone()
					next.Version++
					next.Change = &ring.Change{Applied: next.Version}
					for p := range next.Layout { // replace one healthy replica with another healthy node
						e := &next.Layout[p]
						to := slices.IndexFunc(healthy, func(n *nodetest.Node) bool { return !slices.Contains(e.Serving, n.Self) })
						from := slices.IndexFunc(e.Serving, func(id ring.NodeID) bool { return id != failed.Self })
						e.Next = slices.Clone(e.Serving)
						e.Next[from], e.Phase, e.Changed = healthy[to].Self, ring.PhaseWait, next.Version
					}
					return next.Seal()
				})
				if err != nil {
					t.Fatal(err)
				}

				time.Sleep(time.Minute)
				for p, e := range healthy[0].Agent.ClusterState().Layout {
					if e.Phase != ring.PhaseSteady && e.Phase != ring.PhaseDrop { // where the failed node is a replica, the former owner keeps its copy
						t.Errorf("a minute later partition %d is in phase %q", p, e.Phase)
					}
				}
			})
		})
	}
}

// The status reports low disk space for as long as it lasts.
func TestDiskSpace_Alarms(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		reported := func(word string) bool {
			return slices.ContainsFunc(n.Status(t.Context()).Alarms, func(a string) bool { return strings.Contains(a, word) })
		}
		for _, step := range []struct {
			free       uint64
			short, out bool
			room       request.Room
		}{{nodetest.DiskMark / 2, true, false, request.RoomLow}, {1, false, true, request.RoomNone}, {1 << 39, false, false, ""}} {
			n.Free.Store(step.free)
			time.Sleep(2 * time.Second)
			if reported("low disk space") != step.short || reported("disk full:") != step.out {
				t.Errorf("alarms with %d bytes free: %q", step.free, n.Status(t.Context()).Alarms)
			}
			if space := n.Status(t.Context()).Room; space != step.room {
				t.Errorf("disk state with %d bytes free is %q, want %q", step.free, space, step.room)
			}
		}
	})
}
