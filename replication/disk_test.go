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
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// badDisks are how a disk fails under a node that runs.
var badDisks = map[string]func(errorfs.Op) error{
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

// failing is a disk that fails from when it is bad.
func failing(bad *atomic.Bool, judge func(errorfs.Op) error) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !bad.Load() {
			return nil
		}
		return judge(op)
	}))
}

// TestADiskThatFailsIsOneNodesTrouble: the others serve all, and the node says what it
// has; nothing that it held is answered as "not found".
func TestADiskThatFailsIsOneNodesTrouble(t *testing.T) {
	for name, judge := range badDisks {
		t.Run(name, func(t *testing.T) {
			var bad atomic.Bool
			disk := func(i int) vfs.FS {
				if i > 0 {
					return vfs.NewMem()
				}
				return failing(&bad, judge)
			}
			inClusterOver(t, 3, disk, func(t *testing.T, c *cluster) {
				sick, well := c.nodes[0], c.nodes[1:]
				well[0].mustPut(t, "k", "old", request.WriteOptions{W: request.All})
				bad.Store(true)
				for _, n := range well {
					n.mustPut(t, "k", "new", request.WriteOptions{})
					n.mustGet(t, "k", "new", request.ReadOptions{})
				}
				time.Sleep(time.Second)
				synctest.Wait()
				if sick.store.Fault.Err() == nil {
					t.Fatal("the store has not noticed")
				}
				_, err := sick.Get(t.Context(), "default", "k", request.ReadOptions{})
				if !errors.Is(err, request.ErrStoreFailed) || errors.Is(err, request.ErrNotFound) {
					t.Errorf("a read through the node: %v, want ErrStoreFailed", err)
				}
				alarms := sick.Status(t.Context()).Alarms
				if !slices.ContainsFunc(alarms, func(a string) bool {
					return strings.Contains(a, "store failed") && strings.Contains(a, "start the node again")
				}) {
					t.Errorf("the status says %q", alarms)
				}
				for _, n := range well {
					n.mustPut(t, "k", "newer", request.WriteOptions{})
					n.mustGet(t, "k", "newer", request.ReadOptions{})
				}
			})
		})
	}
}

// TestALayoutChangeGoesOnBesideAFailedDisk, whose node answers that it is there: nothing is
// asked of it but to say how far it is, and, with the lowest id, to drive.
func TestALayoutChangeGoesOnBesideAFailedDisk(t *testing.T) {
	must.HaveTime(t)
	for name, pick := range map[string]func([]*testNode, func(a, b *testNode) int) *testNode{
		"of who drives": slices.MinFunc[[]*testNode], "of another": slices.MaxFunc[[]*testNode],
	} {
		t.Run(name, func(t *testing.T) {
			var bad [5]atomic.Bool
			disk := func(i int) vfs.FS { return failing(&bad[i], badDisks["a failing fsync"]) }
			inClusterOver(t, 5, disk, func(t *testing.T, c *cluster) {
				sick := pick(c.nodes, func(a, b *testNode) int { return cmp.Compare(a.self, b.self) })
				bad[slices.Index(c.nodes, sick)].Store(true)
				well := slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return n == sick })
				for i := range 20 {
					well[0].mustPut(t, fmt.Sprintf("key-%d", i), "v", request.WriteOptions{})
				}
				time.Sleep(time.Second)
				if sick.store.Fault.Err() == nil {
					t.Fatal("the store has not noticed")
				}
				_, err := well[0].agent.Propose(t.Context(), func(d *ring.Document) (*ring.Document, error) {
					next := d.Clone()
					next.Version++
					next.Change = &ring.Change{Applied: next.Version}
					for p := range next.Layout { // one that is well takes the place of another that is
						e := &next.Layout[p]
						to := slices.IndexFunc(well, func(n *testNode) bool { return !slices.Contains(e.Serving, n.self) })
						from := slices.IndexFunc(e.Serving, func(id ring.NodeID) bool { return id != sick.self })
						e.Next = slices.Clone(e.Serving)
						e.Next[from], e.Phase, e.Changed = well[to].self, ring.PhaseWait, next.Version
					}
					return next.Seal()
				})
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				for p, e := range well[0].agent.Document().Layout {
					if e.Phase != ring.PhaseSteady && e.Phase != ring.PhaseDrop { // where sick serves, the former owner keeps its copy
						t.Errorf("a minute later partition %d is in phase %q", p, e.Phase)
					}
				}
			})
		})
	}
}

// TestAShortDiskIsToldOf in the status, as long as it is one.
func TestAShortDiskIsToldOf(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		told := func(word string) bool {
			return slices.ContainsFunc(n.Status(t.Context()).Alarms, func(a string) bool { return strings.Contains(a, word) })
		}
		for _, step := range []struct {
			free       uint64
			short, out bool
			room       request.Room
		}{{diskMark / 2, true, false, request.RoomLow}, {1, false, true, request.RoomNone}, {1 << 39, false, false, ""}} {
			n.free.Store(step.free)
			time.Sleep(2 * time.Second)
			if told("the disk is short of room") != step.short || told("the disk is full") != step.out {
				t.Errorf("with %d bytes free the status says %q", step.free, n.Status(t.Context()).Alarms)
			}
			if room := n.Status(t.Context()).Room; room != step.room {
				t.Errorf("with %d bytes free the room is %q, want %q", step.free, room, step.room)
			}
		}
	})
}

// The one replica that is left has no room. Two others do, and W is two: they take the write,
// whoever is asked, unless it is strict.
func TestFallbacksTakeWhatTheLastReplicaHasNoRoomFor(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		key, p, others := c.key(0)
		p[0].free.Store(diskMark / 2)
		c.net.Kill(p[1].host)
		c.net.Kill(p[2].host)
		for _, n := range c.nodes {
			n.Health.Failed(p[1].self, "it died")
			n.Health.Failed(p[2].self, "it died")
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
