package replication

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// diskFaults are the ways in which a running node's disk fails in these tests.
var diskFaults = map[string]func(errorfs.Op) error{
	"a failing fsync": func(op errorfs.Op) error {
		if strings.Contains(op.Path, ".log") && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			return syscall.EIO
		}
		return nil
	},
	"a read-only disk": func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return syscall.EROFS
		}
		return nil
	},
}

// faultyFS returns a file system that injects errors while bad is set.
func faultyFS(bad *atomic.Bool, inject func(errorfs.Op) error) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !bad.Load() {
			return nil
		}
		return inject(op)
	}))
}

// When one node's disk fails, the others keep serving. That node raises an alarm, and never reports its keys as not
// found.
func TestDiskFailure_OtherNodesKeepServing(t *testing.T) {
	for name, inject := range diskFaults {
		t.Run(name, func(t *testing.T) {
			var bad atomic.Bool
			disk := func(i int) vfs.FS {
				if i > 0 {
					return vfs.NewMem()
				}
				return faultyFS(&bad, inject)
			}
			inClusterWithDisks(t, 3, disk, func(t *testing.T, c *cluster) {
				failed, healthy := c.nodes[0], c.nodes[1:]
				healthy[0].mustPut(t, "k", "old", request.WriteOptions{W: request.All})
				bad.Store(true)
				for _, n := range healthy {
					n.mustPut(t, "k", "new", request.WriteOptions{})
					n.mustGet(t, "k", "new", request.ReadOptions{})
				}
				time.Sleep(time.Second)
				synctest.Wait()
				if failed.store.Fault.Err() == nil {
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
					n.mustPut(t, "k", "newer", request.WriteOptions{})
					n.mustGet(t, "k", "newer", request.ReadOptions{})
				}
			})
		})
	}
}

// A layout change completes although a node that still responds has a failed disk, even if that node has the lowest ID
// and so would drive the change.
func TestDiskFailure_LayoutChangeCompletes(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, pick := range map[string]func([]*testNode, func(a, b *testNode) int) *testNode{
		"the driver": slices.MinFunc[[]*testNode], "another node": slices.MaxFunc[[]*testNode],
	} {
		t.Run(name, func(t *testing.T) {
			var bad [5]atomic.Bool
			disk := func(i int) vfs.FS { return faultyFS(&bad[i], diskFaults["a failing fsync"]) }
			inClusterWithDisks(t, 5, disk, func(t *testing.T, c *cluster) {
				failed := pick(c.nodes, func(a, b *testNode) int { return cmp.Compare(a.self, b.self) })
				bad[slices.Index(c.nodes, failed)].Store(true)
				healthy := slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return n == failed })

				for i := range 20 {
					healthy[0].mustPut(t, fmt.Sprintf("key-%d", i), "v", request.WriteOptions{})
				}
				time.Sleep(time.Second)
				if failed.store.Fault.Err() == nil {
					t.Fatal("the store has not detected the failure")
				}

				_, err := healthy[0].agent.Propose(t.Context(), func(d *ring.State) (*ring.State, error) {
					next := d.Clone()
					next.Version++
					next.Change = &ring.Change{Applied: next.Version}
					for p := range next.Layout { // replace one healthy replica with another healthy node
						e := &next.Layout[p]
						to := slices.IndexFunc(healthy, func(n *testNode) bool { return !slices.Contains(e.Serving, n.self) })
						from := slices.IndexFunc(e.Serving, func(id ring.NodeID) bool { return id != failed.self })
						e.Next = slices.Clone(e.Serving)
						e.Next[from], e.Phase, e.Changed = healthy[to].self, ring.PhaseWait, next.Version
					}
					return next.Seal()
				})
				if err != nil {
					t.Fatal(err)
				}

				time.Sleep(time.Minute)
				for p, e := range healthy[0].agent.ClusterState().Layout {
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
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		reported := func(word string) bool {
			return slices.ContainsFunc(n.Status(t.Context()).Alarms, func(a string) bool { return strings.Contains(a, word) })
		}
		for _, step := range []struct {
			free       uint64
			short, out bool
			room       request.Room
		}{{diskMark / 2, true, false, request.RoomLow}, {1, false, true, request.RoomNone}, {1 << 39, false, false, ""}} {
			n.free.Store(step.free)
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

// If the only live replica is out of disk space, two fallbacks still make up W=2, whichever node receives the write. A
// strict write fails.
func TestDiskSpace_FallbacksReplaceFullReplica(t *testing.T) {
	inClusterAtEachLevel(t, 5, func(t *testing.T, c *cluster) {
		key, p, others := c.nthKey(0)
		p[0].free.Store(diskMark / 2)
		c.net.Kill(p[1].host)
		c.net.Kill(p[2].host)
		for _, n := range c.nodes {
			n.Health.MarkDown(p[1].self, "down")
			n.Health.MarkDown(p[2].self, "down")
		}
		time.Sleep(5 * time.Second)
		for _, n := range []*testNode{others[0], p[0]} {
			n.mustPut(t, key, "v", request.WriteOptions{})
			if _, err := n.Put(t.Context(), "default", key, nil, request.WriteOptions{Strict: request.On, W: 1}); !errors.Is(err, request.ErrFull) {
				t.Errorf("a strict put at %s: %v", n.host, err)
			}
		}
	})
}

// A coordinator without disk space passes a write on at once: it prepares no ballot, and is not tried again through a relay.
func TestDiskSpace_FullCoordinatorPreparesNoBallot(t *testing.T) {
	for _, level := range diskFaultLevels {
		inLinearizableClusterAt(t, level, 3, func(t *testing.T, c *cluster, _ []*testNode) {
			key, p, _ := c.nthKey(0)
			etag := p[0].mustPut(t, key, "old", request.WriteOptions{W: request.All}).ETag
			p[0].free.Store(diskMark / 2)
			time.Sleep(2 * time.Second)

			defer p[0].machine.Hold(message.MethodPrepare).Release()
			began := time.Now()
			for _, n := range p {
				etag = n.mustPut(t, key, "new", request.WriteOptions{IfMatch: etag}).ETag
			}
			if took := time.Since(began); took > request.DefaultTimeout/2 {
				t.Errorf("the puts took %v, so they have waited for a ballot of the full node", took)
			}
			if relays := p[1].Counters.Relays.Load() + p[2].Counters.Relays.Load(); relays > 0 {
				t.Errorf("%d puts were relayed to the full node", relays)
			}
		})
	}
}

// A linearizable key can be deleted through any node while all disks are low on space.
func TestDiskSpace_AllFullReplicasDelete(t *testing.T) {
	inLinearizableCluster(t, 4, func(t *testing.T, c *cluster, p []*testNode) {
		must.Get(p[0].putRegister(t, "v", request.WriteOptions{}))(t)
		for _, n := range c.nodes {
			n.free.Store(diskMark / 2)
		}
		time.Sleep(2 * time.Second)

		for _, n := range c.nodes {
			must.Get(n.Delete(t.Context(), registerKey.Bucket, registerKey.Key, request.WriteOptions{}))(t)
			n.expectRegister(t, "")
		}
	})
}
